//! Events that other threads send to an event loop.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use ferric_runtime::sync::Mutex;
use ferric_server::clients::Peer;
use ferric_server::{Progress, Server, Session};
use mio::{Registry, Token, Waker};

use crate::connection::Connection;
use crate::listener::Listener;
use crate::load::{Load, STALE_AFTER};
use crate::stream::Stream;

/// Identifies a connection within its event loop. The client id detects that a slot has been
/// reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionKey {
    pub slot: usize,
    pub id: u64,
}

/// An event for an event loop.
pub(crate) enum LoopEvent {
    /// A new listening socket.
    Listen(Listener),
    /// A new client whose TLS handshake is complete.
    Secured(Box<(Stream, Peer)>),
    /// A client to serve, either new or moved from another thread.
    Connected(Box<Connection>),
    /// There are messages for a client.
    Mail(ConnectionKey),
    /// The event that a client's command waits for may have happened.
    Woken(ConnectionKey),
    /// A client must be disconnected, whatever its state.
    Dismissed(ConnectionKey),
    /// A worker has finished a long command.
    Returned(ConnectionKey, Box<Returned>),
    /// More of the log is durable, it has failed, or the store has been reopened.
    Synced,
    /// The server is stopping. Clients are closed as soon as their command is done, and at this
    /// time at the latest.
    Stop(Instant),
}

/// The result of a long command. `progress` is `None` after a panic, which leaves the session
/// unusable.
pub(crate) struct Returned {
    /// The server instance on which the command ran.
    pub server: Arc<Server>,
    pub session: Session,
    pub replies: Vec<u8>,
    pub progress: Option<Progress>,
}

/// The event queue of one event loop.
pub(crate) struct Inbox {
    events: Mutex<Vec<LoopEvent>>,
    /// The thread waits for sockets, or is about to, and has to be woken.
    asleep: AtomicBool,
    waker: Waker,
    /// The thread's latest load and when it was reported. `None` once the thread has ended.
    load: Mutex<Option<(Load, Instant)>>,
}

impl Inbox {
    pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Arc<Inbox>> {
        Ok(Arc::new(Inbox {
            events: Mutex::default(),
            asleep: AtomicBool::new(false),
            waker: Waker::new(registry, token)?,
            load: Mutex::new(Some((Load::default(), Instant::now()))),
        }))
    }

    /// Adds an event. It does not block, so it may be called while locks are held.
    pub(crate) fn push(&self, events: LoopEvent) {
        self.events.lock().push(events);
        // The thread sets `asleep` before it checks the queue a last time, so at least one side
        // sees the other.
        if self.asleep.load(Ordering::SeqCst) && self.asleep.swap(false, Ordering::SeqCst) {
            // This fails only if the pipe is full, and then a wake-up is already pending.
            let _ = self.waker.wake();
        }
    }

    /// Takes all queued events.
    pub(crate) fn take(&self) -> Vec<LoopEvent> {
        std::mem::take(&mut *self.events.lock())
    }

    /// Marks the thread as about to sleep. Returns false if it must not, because events are queued.
    pub(crate) fn fall_asleep(&self) -> bool {
        self.asleep.store(true, Ordering::SeqCst);
        self.events.lock().is_empty()
    }

    /// Marks the thread as awake.
    pub(crate) fn wake_up(&self) {
        self.asleep.store(false, Ordering::SeqCst);
    }

    pub(crate) fn set_load(&self, load: Load, now: Instant) {
        if let Some(said) = &mut *self.load.lock() {
            *said = (load, now);
        }
    }

    /// Marks the thread as ended, so that it gets no more clients.
    pub(crate) fn end(&self) {
        *self.load.lock() = None;
    }
}

/// The loads of these threads; `None` for one that has ended.
pub(crate) fn loads(inboxes: &[Arc<Inbox>], now: Instant) -> Vec<Option<Load>> {
    let current = |(load, at)| if now < at + STALE_AFTER { load } else { Load::default() };
    inboxes.iter().map(|inbox| inbox.load.lock().map(current)).collect()
}

/// A client's current event loop and slot, which other threads need to send events for it.
pub(crate) struct Address(Mutex<Option<(Arc<Inbox>, ConnectionKey)>>);

impl Address {
    pub(crate) fn unknown() -> Arc<Address> {
        Arc::new(Address(Mutex::new(None)))
    }

    pub(crate) fn set(&self, inbox: &Arc<Inbox>, key: ConnectionKey) {
        *self.0.lock() = Some((Arc::clone(inbox), key));
    }

    /// Sends an event for the client.
    pub(crate) fn push(&self, events: impl FnOnce(ConnectionKey) -> LoopEvent) {
        if let Some((inbox, key)) = &*self.0.lock() {
            inbox.push(events(*key));
        }
    }
}
