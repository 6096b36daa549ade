//! Starts and stops the native threads that serve client sockets; see `ferric_net`.

use std::os::fd::{BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use ferric_net::{Host, Network, Options};
use rustler::types::LocalPid;
use rustler::{Atom, Encoder, Env, Monitor, Resource, ResourceArc, Term};

use crate::store::Store;
use crate::{atoms, waiting};

/// The network threads of one listener process.
pub(crate) struct Clients(pub(crate) Network);

#[rustler::resource_impl]
impl Resource for Clients {
    const IMPLEMENTS_DOWN: bool = true;

    /// The listener process has exited without stopping the threads.
    fn down<'a>(&'a self, _env: Env<'a>, _pid: LocalPid, _monitor: Monitor) {
        self.0.end();
    }
}

/// Reports events from the network threads to the Erlang VM.
struct Vm {
    listener: LocalPid,
    messenger: LocalPid,
}

impl Host for Vm {
    fn shut_down(&self) {
        waiting::note_shutdown(self.listener);
    }

    fn after_commands(&self) {
        waiting::deliver(self.messenger);
    }

    fn failed(&self) {
        waiting::note_failure(self.listener);
        waiting::deliver(self.messenger);
    }
}

/// Starts the network threads, with the calling process as their listener.
#[rustler::nif(schedule = "DirtyIo")]
fn network(env: Env<'_>, store: ResourceArc<Store>) -> Term<'_> {
    let server = Arc::clone(&store.server());
    if store.closed.get().is_some() {
        return atoms::ended().encode(env);
    }
    let (listener, messenger) = (env.pid(), store.messenger);
    let host = Vm { listener, messenger };
    match Network::start(server, Arc::new(host), Options::default()) {
        Err(error) => (atoms::error(), error.to_string()).encode(env),
        Ok(network) => {
            let clients = ResourceArc::new(Clients(network));
            // Without the monitor, clients would stay connected until another listener replaces
            // this one.
            let _ = env.monitor(&clients, &listener);
            (atoms::ok(), clients).encode(env)
        }
    }
}

/// Accepts clients on a listening socket. The caller may close its descriptor afterwards.
#[rustler::nif]
fn serve(clients: ResourceArc<Clients>, fd: RawFd) -> Result<Atom, String> {
    let served = duplicate(fd).and_then(|socket| clients.0.listen(socket));
    served.map(|()| atoms::ok()).map_err(|error| error.to_string())
}

/// See [`ferric_server::Server::publish_sentinel_events`].
#[rustler::nif]
fn publish_sentinel_events(store: ResourceArc<Store>) -> Atom {
    store.server().publish_sentinel_events();
    atoms::ok()
}

/// Duplicates a socket of the calling process, so that native code can keep it.
pub(crate) fn duplicate(fd: RawFd) -> std::io::Result<OwnedFd> {
    // SAFETY: the calling process keeps the socket open during the call.
    unsafe { BorrowedFd::borrow_raw(fd) }.try_clone_to_owned()
}

/// Closes each connection once its command has finished, and returns when all are closed.
#[rustler::nif(schedule = "DirtyIo")]
fn network_stop(clients: ResourceArc<Clients>, timeout_ms: u64) -> Atom {
    clients.0.stop(Duration::from_millis(timeout_ms));
    atoms::ok()
}
