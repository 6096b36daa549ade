//! The thread's end of a link. It enforces the link's bounds, also while it waits for the replica.

use std::io::{self, Write};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_engine::Engine;
use ferric_engine::feed::ReaderHold;

use crate::node::server::{Node, Server};
use crate::state::export::queue::MAX_CHUNK_BYTES;
use crate::state::replicas::link::{End, Link, Part};

/// How often a thread that waits checks the bounds.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long a replica may be silent or disconnected.
const MAX_SILENCE_S: u64 = 300;

#[derive(Clone)]
pub(super) struct Pipe {
    pub link: Arc<Link>,
    pub node: Arc<Node>,
    pub hold: Arc<ReaderHold>,
    /// Weak, because a cluster node that reopens its store needs the old engine's memory.
    engine: Weak<Engine>,
}

impl Pipe {
    pub(super) fn new(server: &Server, link: Arc<Link>, hold: ReaderHold) -> Pipe {
        let engine = Arc::downgrade(server.engine());
        Pipe { link, node: Arc::clone(&server.node), hold: Arc::new(hold), engine }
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
        server.ok_or_else(|| End::Closed("the store is closed".into()))
    }

    fn check_bounds(&self) -> Result<Arc<Engine>, End> {
        let closed = || End::Closed("the store is closed".into());
        let engine = self.engine.upgrade().ok_or_else(closed)?;
        let max_lag = self.node.observer.config.tunables().replica_max_lag.get().unsigned_abs();
        if let Some(reason) = super::obstacle(&self.node, &engine) {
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
