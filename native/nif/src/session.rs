//! Sessions as Erlang resources. The store owns them, and monitors the process that holds each.
//!
//! A session ends when it is closed, when its process ends or when its store closes. Garbage
//! collection plays no part, because any process can get hold of a reference.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::sync::{Arc, Weak};

use ferric_server::clients::{self, Peer, Transport};
use ferric_server::errors::OwnError;
use ferric_server::statistics::requests::RequestTimer;
use ferric_server::{Server, Session};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use rustler::{
    Atom, Encoder, Env, Error, NifMap, NifResult, OwnedEnv, Resource, ResourceArc, Term,
};

use crate::exits::ExitHook;
use crate::store::Store;
use crate::waiting::WaitCondition;
use crate::{atoms, waiting};

/// Bytes of replies that a transaction over HTTP may produce: the limit of `REST.Runner` for a
/// pipeline.
const MAX_HTTP_EXEC_REPLY: usize = 256 << 20;

/// A client's addresses and transport.
#[derive(NifMap)]
#[rustler(decode)]
struct PeerTerm {
    peer: String,
    local: String,
    transport: Atom,
    loopback: bool,
}

impl From<PeerTerm> for Peer {
    fn from(peer: PeerTerm) -> Peer {
        let transport = match peer.transport {
            transport if transport == atoms::embedded() => Transport::Embedded,
            _ => Transport::Tcp,
        };
        Peer { address: peer.peer, local: peer.local, transport, loopback: peer.loopback }
    }
}

/// One client's connection.
pub(crate) struct Client {
    pub store: ResourceArc<Store>,
    id: u64,
    /// The part of the session that can be reached while a worker has the rest.
    pub shared: Weak<clients::Client>,
    /// `None` once the session has ended.
    state: Mutex<Option<SessionState>>,
    has_ended: AtomicBool,
    /// Ends the session with its process, and keeps this resource alive until it is taken.
    exit_hook: Mutex<Option<ExitHook>>,
}

/// A session and its reply buffer.
pub(crate) struct SessionState {
    pub session: Session,
    pub replies: Vec<u8>,
    pub request: RequestTimer,
    /// The condition that the last embedded command must wait for before it is retried.
    pub awaited: Option<WaitCondition>,
    /// The store's generation when `awaited` was set. Reopening the store changes it.
    pub generation: u64,
    /// Set if the store has closed while the session may hold the only copy of a reply.
    pub closed_server: Option<Arc<Server>>,
}

#[rustler::resource_impl]
impl Resource for Client {}

impl Client {
    /// The session, or `None` if it has ended.
    ///
    /// # Errors
    /// Another call is using it.
    #[inline]
    pub(crate) fn state(&self) -> NifResult<Option<MappedMutexGuard<'_, SessionState>>> {
        let guard = match self.state.try_lock() {
            Some(guard) => guard,
            // The worker of a cancelled call may still have it.
            None if self.has_ended.load(Ordering::SeqCst) => return Ok(None),
            // The closing thread has it only for a moment.
            None if self.store.closed.get().is_some() => self.state.lock(),
            None => return Err(Error::BadArg),
        };
        Ok(MutexGuard::try_map(guard, Option::as_mut).ok())
    }

    /// The error for a command of a session that has ended.
    pub(crate) fn ending(&self) -> OwnError {
        if self.store.closed.get().is_some() { OwnError::Stopped } else { OwnError::Disconnected }
    }

    /// Ends the session, and with it the command that a worker may be running.
    pub(crate) fn end(&self, env: Env<'_>) {
        if self.has_ended.swap(true, Ordering::SeqCst) {
            return;
        }
        self.store.sessions.remove(self.id);
        self.exit_hook.lock().take();
        self.release_if_ended(env);
        if let Some(shared) = self.shared.upgrade() {
            shared.kill();
            shared.cancellation.cancel();
            self.store.server().node.scripts.running.cancel(self.id);
        }
    }

    /// Drops a session that has ended, unless a worker has it. That worker calls this afterwards.
    pub(crate) fn release_if_ended(&self, env: Env<'_>) {
        fence(Ordering::SeqCst);
        if self.has_ended.load(Ordering::SeqCst) {
            let state = self.state.try_lock().and_then(|mut state| state.take());
            drop(state);
            // Another session may have been queued behind this one.
            waiting::deliver_here(env);
        }
    }
}

/// The sessions of a store by their IDs, or `None` once it has closed.
pub(crate) struct Sessions(Mutex<Option<HashMap<u64, ResourceArc<Client>>>>);

impl Sessions {
    pub(crate) fn new() -> Sessions {
        Sessions(Mutex::new(Some(HashMap::new())))
    }

    fn add(&self, client: &ResourceArc<Client>) -> bool {
        self.0.lock().as_mut().map(|all| all.insert(client.id, client.clone())).is_some()
    }

    fn remove(&self, id: u64) {
        let client = self.0.lock().as_mut().and_then(|all| all.remove(&id));
        drop(client);
    }

    /// Ends all sessions, except those that may have a reply. Their processes are waiting, and end
    /// them when they have looked.
    pub(crate) fn close(&self, server: &Arc<Server>) {
        let clients = self.0.lock().take().unwrap_or_default();
        for client in clients.into_values() {
            let mut state = client.state.lock();
            let ended = state.take_if(|state| !state.session.has_pending_outcome());
            if let Some(state) = &mut *state {
                state.closed_server = Some(Arc::clone(server));
            } else {
                client.exit_hook.lock().take();
            }
            drop(state);
            drop(ended);
            if client.has_ended.load(Ordering::SeqCst) {
                client.state.lock().take();
            }
        }
    }
}

#[rustler::nif]
fn session<'a>(env: Env<'a>, store: ResourceArc<Store>, peer: PeerTerm) -> Term<'a> {
    let is_http = peer.transport == atoms::http();
    let connected = store.server().connect(peer.into());
    let mut session = match connected {
        Ok(session) => session,
        Err(reply) => return (atoms::refused(), reply).encode(env),
    };
    if is_http {
        session.set_http(MAX_HTTP_EXEC_REPLY);
    }
    session.on_mail(waiting::for_mail(env, store.messenger));
    let pid = env.pid();
    let has_ended = move || !OwnedEnv::new().run(|env| env.is_process_alive(pid));
    let _ = session.client().has_ended.set(Box::new(has_ended));
    let client = ResourceArc::new(Client {
        store,
        id: session.id(),
        shared: Arc::downgrade(session.client()),
        state: Mutex::new(Some(SessionState {
            session,
            replies: Vec::new(),
            request: RequestTimer::default(),
            awaited: None,
            generation: 0,
            closed_server: None,
        })),
        has_ended: AtomicBool::new(false),
        exit_hook: Mutex::new(None),
    });
    let held = client.clone();
    let hook = ExitHook::new(env, move |env| held.end(env));
    let is_alive = hook.is_some();
    // Before the store knows the session, so that closing the store finds the hook.
    *client.exit_hook.lock() = hook;
    if !is_alive || !client.store.sessions.add(&client) {
        client.end(env);
    }
    (atoms::ok(), client).encode(env)
}

#[rustler::nif]
fn session_close(env: Env<'_>, client: ResourceArc<Client>) -> Atom {
    client.end(env);
    atoms::ok()
}
