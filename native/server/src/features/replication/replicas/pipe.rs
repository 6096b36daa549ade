//! The thread's end of a link. It enforces the link's bounds, also while it waits for the replica.

use std::io::{self, Write};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_engine::Engine;
use ferric_engine::feed::ReaderHold;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;

use super::history;
use super::history::History;
use super::limit::Limit;
use super::link::{End, Link, Part};
use crate::base::clock::steady_ms;
use crate::features::replication::Replication;
use crate::features::replication::export::queue::MAX_CHUNK_BYTES;
use crate::node::catalog::explain;
use crate::node::server::{Node, Server};

/// How often a thread that waits checks the bounds.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long a replica may be silent or disconnected.
const MAX_SILENCE_S: u64 = 300;
/// A node that is cut off for this long ends a link, whose replica may find a better node.
const MAX_STALENESS_MS: u64 = 10_000;
/// The first wait for a limit to be committed.
const MIN_DELAY: Duration = Duration::from_micros(500);

/// This node has all that was committed at the returned time; 0 if none is known.
///
/// # Errors
/// It has been out of date for too long since `began_ms`.
pub(super) fn fresh_at_ms(server: &Server, began_ms: u64, asks_leader: bool) -> Result<u64, End> {
    let now_ms = steady_ms();
    if server.is_sole_leader() {
        return Ok(now_ms);
    } else if asks_leader {
        server.engine().read_barrier(None);
    }
    let fresh_ms = server.engine().staleness_ms().map_or(0, |it| now_ms.saturating_sub(it));
    match now_ms - fresh_ms.max(began_ms) {
        ..MAX_STALENESS_MS => Ok(fresh_ms),
        _ => Err(End::Closed("this node is not up to date with a leader".into())),
    }
}

#[derive(Clone)]
pub(super) struct Pipe {
    pub link: Arc<Link>,
    pub node: Arc<Node>,
    pub replication: Arc<Replication>,
    pub hold: Arc<ReaderHold>,
    /// A standby needs none, because it has a cursor.
    limit: Option<Arc<Mutex<Limit>>>,
    /// Weak, because a cluster node that reopens its store needs the old engine's memory.
    engine: Weak<Engine>,
}

impl Pipe {
    pub(super) fn new(server: &Server, link: Arc<Link>, hold: ReaderHold) -> Pipe {
        let engine = Arc::downgrade(server.engine());
        let limit = link.plan.standby.is_none().then(Arc::default);
        let replication = Arc::clone(Replication::of(server));
        Pipe {
            link,
            node: Arc::clone(&server.node),
            replication,
            hold: Arc::new(hold),
            limit,
            engine,
        }
    }

    /// The engine, unless the link has ended or must end now.
    pub(super) fn check(&self) -> Result<Arc<Engine>, End> {
        self.link.ended().map_or(Ok(()), Err)?;
        self.check_bounds().inspect_err(|end| self.link.end(end.clone()))
    }

    /// Like [`Pipe::check`], for the engine's server.
    pub(super) fn server(&self) -> Result<Arc<Server>, End> {
        let engine = self.check()?;
        let server =
            self.node.openings.current.get().filter(|it| Arc::ptr_eq(it.engine(), &engine));
        let server = server.ok_or_else(|| End::Closed("the store is closed".into()));
        server.inspect_err(|end| self.link.end(end.clone()))
    }

    /// Waits until this node has all that is committed, so that a follower that lags is not taken
    /// for an older copy, and returns the store's history.
    pub(super) fn await_current(&self) -> Result<History, End> {
        let began_ms = steady_ms();
        while fresh_at_ms(&*self.server()?, began_ms, true)? < began_ms {
            thread::sleep(CHECK_INTERVAL);
        }
        self.history()
    }

    pub(super) fn history(&self) -> Result<History, End> {
        let history = self.server()?.with_access(history::read);
        self.check_history(history.map_err(|fault| End::Closed(explain(fault)))?)
    }

    /// Ends the link unless it belongs to this history. The replica then asks again, and is judged.
    pub(super) fn check_history(&self, history: History) -> Result<History, End> {
        match self.link.id.starts_with(&history.name(&*self.check()?)) {
            true => Ok(history),
            false => Err(End::Closed("a full copy has replaced this store's data".into())),
        }
    }

    /// Lets the next limit reach this offset, up to which the commands are already determined.
    pub(super) fn announce(&self, offset: u64) {
        self.limit.as_ref().inspect(|limit| limit.lock().announced = offset);
    }

    /// Waits until the stored limit allows so many more bytes of commands.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), End> {
        let Some(limit) = &self.limit else { return Ok(()) };
        limit.lock().offset += bytes as u64;
        let mut delay = MIN_DELAY;
        while !limit.lock().poll(&*self.server()?, &self.link.id) {
            thread::sleep(delay);
            delay = CHECK_INTERVAL.min(delay * 3 / 2);
        }
        Ok(())
    }

    fn check_bounds(&self) -> Result<Arc<Engine>, End> {
        let closed = || End::Closed("the store is closed".into());
        let engine = self.engine.upgrade().ok_or_else(closed)?;
        let max_lag = self.node.observer.config.tunables().replica_max_lag.get().unsigned_abs();
        if let Some(reason) = super::obstacle(&self.node, &self.replication, &engine) {
            Err(End::Closed(reason.into()))
        } else if engine.durable().saturating_sub(self.hold.get()) > max_lag {
            Err(End::Restart(format!("it is more than serve-replicas-max-lag ({max_lag}) behind")))
        } else if self.link.plan.standby.is_some() && !self.link.is_attached() {
            // It returns with its cursor, and needs nothing of this link.
            Err(End::Closed("it has disconnected".into()))
        } else if self.link.silent_ms() > MAX_SILENCE_S * 1000 {
            Err(End::Closed(format!("it has been silent for {MAX_SILENCE_S} s")))
        } else {
            Ok(engine)
        }
    }

    /// Waits until the link has taken the bytes.
    pub(super) fn send(&self, part: Part, bytes: &[u8]) -> Result<(), End> {
        if let Part::Commands = part {
            self.reserve(bytes.len())?;
        }
        for chunk in bytes.chunks(MAX_CHUNK_BYTES) {
            self.check()?;
            while !self.link.offer(part, chunk, CHECK_INTERVAL) {
                self.check()?;
            }
        }
        Ok(())
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(Part::Commands, bytes).map_err(|end| io::Error::other(end.reason()))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
