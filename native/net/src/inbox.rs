//! What other threads have to say to one that serves clients.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use ferric_server::clients::Peer;
use ferric_server::{Progress, Server, Session};
use mio::{Registry, Token, Waker};
use parking_lot::Mutex;

use crate::connection::Connection;
use crate::listener::Listener;
use crate::load::{Load, STALE};
use crate::stream::Stream;

/// Where a connection is among those of its thread; its id tells whether it is still there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub slot: usize,
    pub id: u64,
}

/// News for a thread that serves clients.
pub(crate) enum News {
    /// A socket on which clients arrive.
    Listen(Listener),
    /// A new client whose TLS handshake is complete.
    Secured(Box<(Stream, Peer)>),
    /// Another client, new or from another thread.
    Connected(Box<Connection>),
    /// There are messages for a client.
    Mail(Place),
    /// What a client's command has waited for may have happened.
    Woken(Place),
    /// A client has to go, whatever it does.
    Dismissed(Place),
    /// A long command has been run.
    Returned(Place, Box<Returned>),
    /// More of the log is durable, it has failed, or the store has been reopened.
    Synced,
    /// The server is being stopped: clients go as soon as their command is done, and at this time in any case.
    Stop(Instant),
}

/// What a long command has left; nothing if it has failed in a way that leaves the session unusable.
pub(crate) struct Returned {
    /// The opening of the store in which it has run.
    pub server: Arc<Server>,
    pub session: Session,
    pub replies: Vec<u8>,
    pub progress: Option<Progress>,
}

/// The news of one thread, in order.
pub(crate) struct Inbox {
    news: Mutex<Vec<News>>,
    /// The thread waits for sockets, or is about to, and has to be woken.
    asleep: AtomicBool,
    waker: Waker,
    /// What the thread has done lately, and when that was said; `None` once it has ended.
    load: Mutex<Option<(Load, Instant)>>,
}

impl Inbox {
    pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Arc<Inbox>> {
        Ok(Arc::new(Inbox {
            news: Mutex::default(),
            asleep: AtomicBool::new(false),
            waker: Waker::new(registry, token)?,
            load: Mutex::new(Some((Load::default(), Instant::now()))),
        }))
    }

    /// Adds news. May be called while locks are held: it waits for nobody.
    pub(crate) fn push(&self, news: News) {
        self.news.lock().push(news);
        // The thread says that it sleeps before it looks here a last time: one of both sees the other.
        if self.asleep.load(Ordering::SeqCst) && self.asleep.swap(false, Ordering::SeqCst) {
            // It fails only where a pipe is full, and then the thread is being woken already.
            let _ = self.waker.wake();
        }
    }

    /// Takes all there are.
    pub(crate) fn take(&self) -> Vec<News> {
        std::mem::take(&mut *self.news.lock())
    }

    /// The thread is about to sleep; false if it must not, since there are news.
    pub(crate) fn fall_asleep(&self) -> bool {
        self.asleep.store(true, Ordering::SeqCst);
        self.news.lock().is_empty()
    }

    /// The thread does not sleep any more.
    pub(crate) fn wake_up(&self) {
        self.asleep.store(false, Ordering::SeqCst);
    }

    pub(crate) fn set_load(&self, load: Load, now: Instant) {
        if let Some(said) = &mut *self.load.lock() {
            *said = (load, now);
        }
    }

    /// The thread serves nobody any more.
    pub(crate) fn end(&self) {
        *self.load.lock() = None;
    }
}

/// The loads of these threads; `None` for one that has ended.
pub(crate) fn loads(inboxes: &[Arc<Inbox>], now: Instant) -> Vec<Option<Load>> {
    let current = |(load, at)| if now < at + STALE { load } else { Load::default() };
    inboxes.iter().map(|inbox| inbox.load.lock().map(current)).collect()
}

/// Which thread has a client, and where: what others need who have news for it.
pub(crate) struct Address(Mutex<Option<(Arc<Inbox>, Place)>>);

impl Address {
    pub(crate) fn unknown() -> Arc<Address> {
        Arc::new(Address(Mutex::new(None)))
    }

    pub(crate) fn set(&self, inbox: &Arc<Inbox>, place: Place) {
        *self.0.lock() = Some((Arc::clone(inbox), place));
    }

    /// Adds news for the client.
    pub(crate) fn push(&self, news: impl FnOnce(Place) -> News) {
        if let Some((inbox, place)) = &*self.0.lock() {
            inbox.push(news(*place));
        }
    }
}
