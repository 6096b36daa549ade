//! The marker `ORIGIN.node`, which tells a node's directory from its copies.
//!
//! It also holds a committed frame. Each frame records the commit of those before it, so after a
//! crash the log alone would not show that its last frames were acknowledged.

use std::sync::Arc;

use ferric_consensus::member::Member;
use ferric_consensus::{FrameId, Log, Trust};
use ferric_engine::origin::{Marked, Marker};

use super::{Environment, Machine};
use crate::Settings;
use crate::event::Refusal;

/// The marker's name in the data directory.
pub const ORIGIN_MARKER: &str = "ORIGIN.node";
/// Minimum interval between two saves within a term.
const SAVE_INTERVAL_MS: u64 = 1000;

/// A committed frame's number and term, and the ID of that term.
pub type OriginValues = [u64; 3];

/// What the node knows about its directory. It survives reopening the store.
#[derive(Default)]
pub(super) struct Origin {
    /// As of the last tick.
    pub trust: Trust,
    /// The same for the last frame that is known to be committed.
    pub committed: FrameId,
    saved: FrameId,
    saved_at: u64,
}

/// The marker in the directory of a node with these settings.
pub(crate) fn marker(settings: &Settings) -> Marker {
    Marker::new(Arc::clone(&settings.io), &settings.dir, ORIGIN_MARKER)
}

impl Origin {
    /// Reads the marker of a node that is starting.
    pub(super) fn read(settings: &Settings, member: &Member) -> std::io::Result<Origin> {
        // A node without a cluster has acknowledged nothing.
        let mut origin = Origin::default();
        if member.cluster != 0 {
            origin.trust = Trust::Starting;
        }
        // Release 0.2.0 writes neither a marker nor IDs of terms. With IDs, the marker was left out
        // of a copy or deleted, because it is created before the first of them.
        let term = member.end.and_then(|end| member.history.at(end.number));
        let missing =
            term.filter(|it| it.id != 0).map(|_| Marked { values: vec![], is_copy: true });
        let marker = marker(settings);
        let Some(marked) = marker.read()?.or(missing).filter(|_| member.cluster != 0) else {
            if let Err(error) = marker.write(&[]) {
                log::warn!("cannot write {ORIGIN_MARKER}: {error}");
            }
            return Ok(origin);
        };
        if let [number, term, id] = marked.values[..] {
            // The marker is written later than MEMBER, so it can be left from another history.
            let start = member.history.at(number).filter(|it| it.id == id && id != 0);
            if start.is_some_and(|start| start.first.term == term) {
                origin.committed = FrameId { number, term };
            }
        }
        if marked.is_copy {
            log::warn!(
                "the data directory {} is a copy, which may lack writes that this node has \
                 acknowledged. The node counts toward a majority once a leader has confirmed it, \
                 or together with all other voters",
                settings.dir.display()
            );
            origin.trust = Trust::Copied;
        } else {
            origin.saved = origin.committed;
        }
        Ok(origin)
    }

    /// Adds what the marker knows to the commit index of a log that has just been opened.
    pub(super) fn raise_commit_index(&self, log: &mut Log) {
        if log.frames.iter().any(|(frame, _)| frame.id == self.committed) {
            log.committed = log.committed.max(self.committed.number);
        }
    }

    /// Called when the node's log is replaced by that of another history.
    pub(super) fn forget_committed(&mut self) {
        (self.committed, self.saved) = Default::default();
    }
}

impl<E: Environment> Machine<E> {
    /// Saves the commit index when the log pauses, and once in each term. Called at every tick.
    pub(super) fn update_origin(&mut self, now: u64) {
        let (Some(open), origin) = (&self.open, &mut self.origin) else { return };
        let (trust, committed) = (open.set.trust(), open.set.last_committed());
        if std::mem::replace(&mut origin.trust, trust) == Trust::Copied && trust != Trust::Copied {
            log::info!("this node's copied directory has been confirmed");
        }
        let has_paused = std::mem::replace(&mut origin.committed, committed) == committed;
        let is_due = has_paused && now >= origin.saved_at + SAVE_INTERVAL_MS
            || committed.term != origin.saved.term;
        if trust == Trust::Copied || committed == origin.saved || !is_due {
            return;
        }
        let id = open.set.history().at(committed.number).map_or(0, |term| term.id);
        if self.env.save_origin([committed.number, committed.term, id]) {
            (origin.saved, origin.saved_at) = (committed, now);
        }
    }

    /// Lets this node count toward a majority although its directory is a copy.
    pub(super) fn accept_copy(&mut self) -> Result<(), Refusal> {
        if self.origin.trust != Trust::Copied {
            let reason = "this node's data directory is not a copy, or has been confirmed";
            return Err(Refusal::Invalid(reason.into()));
        }
        let written = marker(&self.settings).write(&[]);
        written.map_err(|error| Refusal::Invalid(format!("writing {ORIGIN_MARKER}: {error}")))?;
        log::warn!("the operator has accepted this node's copied directory");
        self.origin.trust = Trust::Unconfirmed;
        self.open.iter_mut().for_each(|open| open.set.accept_copy());
        Ok(())
    }
}
