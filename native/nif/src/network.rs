//! The sockets of a server's clients, which threads of our own serve; see `ferric_net`.

use std::os::fd::{BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use ferric_net::{Host, Network, Options};
use rustler::types::LocalPid;
use rustler::{Atom, Encoder, Env, Monitor, Resource, ResourceArc, Term};

use crate::store::Store;
use crate::{atoms, waiting};

/// The threads that serve the clients of a process that listens for them.
pub(crate) struct Clients(pub(crate) Network);

#[rustler::resource_impl]
impl Resource for Clients {
    const IMPLEMENTS_DOWN: bool = true;

    /// Who listened for them has ended, and could not stop them.
    fn down<'a>(&'a self, _env: Env<'a>, _pid: LocalPid, _monitor: Monitor) {
        self.0.end();
    }
}

/// What the threads tell the virtual machine.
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

/// Starts the threads for the clients of the calling process.
#[rustler::nif(schedule = "DirtyIo")]
fn network(env: Env<'_>, store: ResourceArc<Store>) -> Term<'_> {
    let server = Arc::clone(&store.server());
    let (listener, messenger) = (env.pid(), store.messenger);
    let host = Vm { listener, messenger };
    match Network::start(server, Arc::new(host), Options::default()) {
        Err(error) => (atoms::error(), error.to_string()).encode(env),
        Ok(network) => {
            let clients = ResourceArc::new(Clients(network));
            // Without it the clients would stay until somebody listens in the place of this process.
            let _ = env.monitor(&clients, &listener);
            (atoms::ok(), clients).encode(env)
        }
    }
}

/// Serves the clients that arrive on a listening socket, which may be closed after this.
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

/// A socket of the calling process, for us to keep.
pub(crate) fn duplicate(fd: RawFd) -> std::io::Result<OwnedFd> {
    // SAFETY: the calling process has the socket open while it calls.
    unsafe { BorrowedFd::borrow_raw(fd) }.try_clone_to_owned()
}

/// Ends all connections, each when its command is done, and returns when they have ended.
#[rustler::nif(schedule = "DirtyIo")]
fn network_stop(clients: ResourceArc<Clients>, patience_ms: u64) -> Atom {
    clients.0.stop(Duration::from_millis(patience_ms));
    atoms::ok()
}
