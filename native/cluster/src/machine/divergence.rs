//! Replaces a store whose history differs from that of the cluster's leader, and keeps it.
//!
//! It may hold the only copy of acknowledged writes, so it is never changed or deleted. The node
//! moves it to `diverged-1`, `diverged-2`, … and continues with an empty store and a snapshot.
//! MEMBER records each step, so a restart continues where the node stopped.

use std::path::PathBuf;

use ferric_consensus::member::{Divergence, Member, MemberError};
use ferric_consensus::{FrameId, History};

use super::{Environment, Machine};
use crate::hello::Hello;
use crate::{ownership, quarantine};

/// Time between two attempts to move a store, and between two looks at the kept ones.
const INTERVAL_MS: u64 = 2000;
const RUNBOOK: &str = "see \"A node has diverged\" in docs/operations/cluster-repair.md";

/// What the node has to report about other histories. It survives reopening the store.
#[derive(Default)]
pub(super) struct Diverged {
    /// The directories of the kept stores.
    pub stores: Vec<PathBuf>,
    /// Why a store that has diverged cannot be set aside.
    pub obstacle: Option<String>,
    /// How often frames that may have been committed were discarded since the node started.
    pub doubtful_discards: u64,
    /// The end of the log when that was last reported.
    doubted_end: FrameId,
    /// The store to be moved has been closed.
    is_closed: bool,
    /// `stores` is complete.
    is_listed: bool,
    checked_at: u64,
}

impl<E: Environment> Machine<E> {
    /// Records the terms of the log. Must precede storing or sending a frame of a new term.
    pub(super) fn write_history(&mut self) -> Result<(), MemberError> {
        let history = self.open.as_ref().map(|open| open.set.history());
        match history.filter(|it| **it != self.member.member().history).cloned() {
            Some(history) => self.write_member(Member { history, ..self.member.member().clone() }),
            None => Ok(()),
        }
    }

    /// Whether a peer lacks frames that this node has committed. It may also only be behind.
    pub(super) fn has_other_history(&self, peer: &Hello) -> bool {
        let own = &self.member.member().history;
        peer.history.as_ref().is_some_and(|theirs| theirs.excludes(own, self.origin.committed))
    }

    /// Gives up the open store, whose log differs from that of `leader` from the frame `first` on.
    pub(super) fn diverge(&mut self, leader: u64, first: u64) {
        let Some(open) = self.open.as_ref().filter(|open| !open.closing) else { return };
        let (last, dir) = (open.set.last().number, &self.settings.dir);
        let number = match quarantine::unused_diverged_number(&*self.settings.io, dir) {
            Ok(number) => number,
            Err(error) => return self.note_obstacle(&error.to_string()),
        };
        log::error!(
            "this node's frames {first} to {last} are not in the log of the leader {}: was a node \
             restored from an older copy? They hold acknowledged writes that the cluster has lost, \
             so this store is kept in {}, and the node takes a snapshot; {RUNBOOK}",
            self.known_by_id(leader).map_or("of the cluster", |known| &known.hello.name),
            quarantine::diverged_dir(dir, number).display(),
        );
        // What it has seen the others acknowledge belongs to its own history.
        let (divergence, acknowledged) = (Some(Divergence::Moving(number)), Vec::new());
        let member = Member { divergence, acknowledged, ..self.member.member().clone() };
        if let Err(error) = self.write_member(member) {
            return self.suspend(&error);
        }
        self.published.own.write().acknowledged.clear();
        self.origin.forget_committed();
        self.diverged.is_closed = false;
        let mut opening = self.published.opening.lock();
        (opening.is_withheld, opening.last_frame) = (true, None);
        drop(opening);
        self.reopen(None);
    }

    /// The frame of the latest membership change that this node can vouch for. Those of a history
    /// that has lost must not tell any node of its removal, or hide the leader.
    pub(super) fn members_of(&self) -> Option<u64> {
        let member = self.member.member();
        member.divergence.is_none().then_some(member.members_of.number)
    }

    /// Called when the node starts, before the host may open the store.
    pub(super) fn find_diverged_stores(&mut self) {
        self.set_diverged_store_aside();
        self.list_diverged_stores();
        for store in &self.diverged.stores {
            let store = store.display();
            log::error!("{store} holds acknowledged writes that the cluster has lost; {RUNBOOK}");
        }
    }

    /// Moves a store that has diverged. It must be closed.
    pub(super) fn set_diverged_store_aside(&mut self) {
        let Some(Divergence::Moving(number)) = self.member.member().divergence else { return };
        self.diverged.is_closed = true;
        let moved = self.move_diverged_store(number);
        self.published.opening.lock().is_withheld = moved.is_err();
        match moved {
            Ok(()) => {
                self.diverged.obstacle = None;
                self.list_diverged_stores();
                self.published.joined.notify_all();
            }
            Err(error) => self.note_obstacle(&error.to_string()),
        }
    }

    fn move_diverged_store(&mut self, number: u8) -> Result<(), Box<dyn std::error::Error>> {
        let (io, dir) = (&*self.settings.io, &self.settings.dir);
        let store = dir.join(&self.member.member().store);
        quarantine::move_files(io, &store, &quarantine::diverged_dir(dir, number))?;
        self.member.repair(io, dir)?;
        ownership::check(io, dir, &mut self.member)?;
        let (divergence, history) = (Some(Divergence::AwaitsSnapshot), History::default());
        Ok(self.write_member(Member { divergence, history, ..self.member.member().clone() })?)
    }

    fn note_obstacle(&mut self, cause: &str) {
        let text = format!("its store has diverged, and cannot be set aside: {cause}");
        self.published.warnings.warn(&format!("this node is not ready: {text}"));
        self.diverged.obstacle = Some(text);
    }

    /// Repeats a move that has failed, and notices when the operator has removed a kept store.
    pub(super) fn watch_diverged_stores(&mut self, now: u64) {
        if now < self.diverged.checked_at + INTERVAL_MS {
            return;
        }
        self.diverged.checked_at = now;
        if self.member.member().divergence.is_none() {
            // The leader's next message brings it back.
            self.diverged.obstacle = None;
        } else if self.diverged.is_closed {
            self.set_diverged_store_aside();
        }
        if !self.diverged.stores.is_empty() || !self.diverged.is_listed {
            self.list_diverged_stores();
        }
    }

    fn list_diverged_stores(&mut self) {
        let listed = quarantine::diverged_stores(&*self.settings.io, &self.settings.dir);
        self.diverged.is_listed = listed.is_ok();
        match listed {
            Ok(stores) => self.diverged.stores = stores,
            Err(error) => self.published.warnings.warn(&format!("cannot list stores: {error}")),
        }
    }

    /// Reports, once, that the frames from `first` to `last` are about to be discarded.
    pub(super) fn report_doubtful_frames(&mut self, first: u64, last: FrameId) {
        if std::mem::replace(&mut self.diverged.doubted_end, last) == last {
            return;
        }
        self.diverged.doubtful_discards += 1;
        self.published.status.lock().doubtful_discards = self.diverged.doubtful_discards;
        log::warn!(
            "discarding frames {first} to {}, which the leader lacks. It was elected while this \
             node was away, by nodes that had been restarted. If one of those was restored from an \
             older copy, the frames may have held acknowledged writes",
            last.number
        );
    }
}
