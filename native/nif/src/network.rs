//! Starts and stops the native threads that serve client sockets; see `ferric_net`.

use std::os::fd::{BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use ferric_net::{Host, Network, Options};
use rustler::types::LocalPid;
use rustler::{Atom, Encoder, Env, Resource, ResourceArc, Term};

use crate::exits::ExitHook;
use crate::store::Store;
use crate::{atoms, waiting};

/// The network threads of one listener process.
pub(crate) struct Clients {
    pub network: Arc<Network>,
    /// Without it, the clients of a listener that has crashed would stay connected while any
    /// reference to this resource remains.
    _exit_hook: ExitHook,
}

#[rustler::resource_impl]
impl Resource for Clients {}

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
            let network = Arc::new(network);
            let ended = Arc::clone(&network);
            let Some(hook) = ExitHook::new(env, move |_| ended.end()) else {
                return atoms::ended().encode(env);
            };
            (atoms::ok(), ResourceArc::new(Clients { network, _exit_hook: hook })).encode(env)
        }
    }
}

/// Accepts clients on a listening socket. The caller may close its descriptor afterwards.
#[rustler::nif]
fn serve(clients: ResourceArc<Clients>, fd: RawFd) -> Result<Atom, String> {
    let served = duplicate(fd).and_then(|socket| clients.network.listen(socket));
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
    clients.network.stop(Duration::from_millis(timeout_ms));
    atoms::ok()
}
