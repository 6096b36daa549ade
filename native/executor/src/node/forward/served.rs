//! The links that other nodes have opened, as far as an [inquiry](super::doubts) needs them.

use std::sync::{Arc, Weak};

use ferric_engine::{Lsn, ReaderHold};
use ferric_runtime::sync::Mutex;

use super::calls::Emptied;
use crate::node::server::Server;
use crate::state::forward::outbox::Outbox;

/// Exists for as long as any lane of a link may run commands.
pub struct ServedLink {
    pub token: u64,
    outbox: Arc<Outbox>,
}

#[derive(Default)]
pub struct ServedLinks {
    open: Mutex<Vec<Weak<ServedLink>>>,
    /// The log with the receipts of lanes that have ended, and until when it is kept.
    kept: Mutex<Vec<(ReaderHold, u64)>>,
}

impl ServedLinks {
    pub fn add(&self, token: u64, outbox: &Arc<Outbox>) -> Arc<ServedLink> {
        let link = Arc::new(ServedLink { token, outbox: Arc::clone(outbox) });
        let mut open = self.open.lock();
        open.retain(|link| link.strong_count() > 0);
        open.push(Arc::downgrade(&link));
        link
    }

    /// Closes a link. True once all of its clients have been killed.
    pub fn end(&self, token: u64) -> bool {
        let link = self.open.lock().iter().filter_map(Weak::upgrade).find(|it| it.token == token);
        link.inspect(|link| link.outbox.close()).is_none()
    }

    pub fn keep_log(&self, hold: ReaderHold, until_ms: u64) {
        self.kept.lock().push((hold, until_ms));
    }

    pub(super) fn release_log(&self, now_ms: u64) {
        self.kept.lock().retain(|(_, until_ms)| now_ms < *until_ms);
    }
}

/// Waits until clients that have been killed can write no more, and their writes are committed.
#[derive(Default)]
pub struct LastWrites {
    emptied: Emptied,
    /// The store's generation, and the end of its log.
    end: Option<(u64, Lsn)>,
}

impl LastWrites {
    /// `None` until it is known whether they are committed.
    pub fn are_committed(&mut self, server: &Server) -> Option<bool> {
        let engine = server.engine();
        if self.end.is_none() && server.node.router.calls.has_passed(&mut self.emptied) {
            self.end = Some((server.generation(), engine.written()));
            engine.sync_soon();
        }
        let (generation, end) = self.end?;
        match generation == server.generation() {
            true if engine.is_durable(end) => Some(true),
            true if engine.wait_failure().is_none() => None,
            _ => Some(false),
        }
    }
}
