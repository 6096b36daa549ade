//! Replaces a corrupt store with a copy of a healthy leader's.
//!
//! Every message says whether the sender's store is corrupt. A corrupt leader transfers leadership
//! to a healthy node, and a healthy leader sends a snapshot to a corrupt node, which votes and
//! replicates until then. Without a healthy node, nothing happens.

use std::collections::BTreeMap;

use ferric_consensus::Message;
use ferric_runtime::sim::probe::mark_if;

use super::{Environment, Machine, OpenStore, Store};
use crate::status::NodeRole;
use crate::{ownership, quarantine};

/// A follower whose log has not grown for this many election timeouts is stuck.
const STUCK_ELECTIONS: u64 = 3;
/// A store that rejects frames again within this time is not reopened at once.
const REPEATED_REJECTION_MS: u64 = 10_000;

/// A node's corruption and repair state. It survives reopening the store.
#[derive(Default)]
pub(super) struct Repair {
    /// The location of a corruption in the store, whether that is open or cannot be opened.
    pub corruption: Option<String>,
    /// Corrupt stores that have been replaced since the node started.
    pub completed: u64,
    /// The store does not open, and stays as it is until a healthy leader is known.
    is_unopenable: bool,
    /// A corrupt store has been replaced by one that has yet to catch up.
    is_restoring: bool,
    /// The store that a snapshot has replaced was removed early.
    has_made_space: bool,
    /// Stores that were replaced or set aside may still hold frames that the open one lacks.
    keeps_old_stores: bool,
    /// Until this time, repairs yield to snapshots for nodes that cannot continue without one.
    yields_until: u64,
    /// By member, while this node leads with a corrupt store: where its log ends, and since when.
    ends: BTreeMap<u64, (u64, u64)>,
    /// By member: the end of its log when this node last resigned because it was stuck.
    resigned_at: BTreeMap<u64, u64>,
    /// When the store last rejected frames.
    rejected_at: Option<u64>,
}

impl Repair {
    /// Why the node has no open store, if corruption is the reason.
    pub(super) fn problem(&self) -> Option<&'static str> {
        self.is_unopenable.then_some("the store is corrupt and does not open; waiting for a leader")
    }

    /// Records that the store has rejected frames, and returns whether it also did so recently. A
    /// leader of release 1eb4713 keeps resending a corrupt frame.
    pub(super) fn is_repeated_rejection(&mut self, now: u64) -> bool {
        self.rejected_at.replace(now).is_some_and(|before| now < before + REPEATED_REJECTION_MS)
    }

    /// Records that the node's store is about to be replaced.
    pub(super) fn note_replaced(&mut self) {
        self.is_restoring |= self.corruption.take().is_some();
        self.has_made_space = false;
    }
}

impl<E: Environment> Machine<E> {
    /// Called at every tick, and before a store that has just been opened sends any message.
    pub(super) fn watch_store(&mut self) {
        let Some(open) = self.open.as_mut().filter(|open| !open.closing) else { return };
        let (repair, found) = (&mut self.repair, open.store.corruption());
        match (&repair.corruption, &found) {
            (None, Some(location)) => log::error!(
                "this node's store is corrupt, and will be replaced by a snapshot if a healthy \
                 node can lead: {location}"
            ),
            (Some(_), None) => log::info!("this node's store is no longer corrupt"),
            _ => {}
        }
        open.set.report_corruption(found.is_some());
        repair.corruption = found;
        let is_lossy = open.set.is_lossy();
        if repair.is_restoring && !is_lossy {
            log::info!("this node's corrupt store has been replaced");
            (repair.is_restoring, repair.completed) = (false, repair.completed + 1);
        }
        if repair.is_restoring && open.store.is_full() && !repair.has_made_space {
            // Without space, the node could never catch up.
            repair.has_made_space = true;
            self.env.remove_old_store();
        }
        // Only a leader can confirm that the old stores are redundant. A forced recovery cannot.
        if repair.keeps_old_stores && !is_lossy && open.role == NodeRole::Follower {
            repair.keeps_old_stores = false;
            self.env.remove_old_store();
            self.env.remove_quarantined_stores();
        }
    }

    /// Removes the store that a snapshot has replaced, unless the new one may lack frames.
    pub(super) fn release_old_store(&mut self, is_lossy: bool) {
        self.repair.keeps_old_stores = true;
        // Any other old store is behind the snapshot, and its space may be needed to catch up.
        if !is_lossy || !self.repair.is_restoring {
            self.env.remove_old_store();
        }
    }

    /// Runs the leader's part of repair. Called at every tick.
    pub(super) fn continue_repair(&mut self, now: u64) {
        // Corruption can keep a new leader from committing the frame that lets it serve.
        let is_corrupt = self.repair.corruption.is_some();
        let is_free =
            self.leading().is_some_and(|OpenStore { set, leader_transfer, closing, .. }| {
                let is_established =
                    set.serves_until().is_some() || is_corrupt && !set.is_transferring();
                is_established && leader_transfer.is_none() && !closing
            });
        if !is_free || !is_corrupt {
            self.repair.ends.clear();
        }
        match (is_free, &self.repair.corruption) {
            (false, _) => {}
            (true, Some(_)) => self.resign_for_corruption(now),
            (true, None) => self.repair_a_peer(now),
        }
    }

    fn resign_for_corruption(&mut self, now: u64) {
        let Some(open) = self.leading() else { return };
        let voters = self.member.member().members.voters.iter().copied();
        let able = voters.filter(|id| *id != self.id() && self.is_caught_up(*id));
        let best = able.max_by_key(|id| (!open.set.is_peer_corrupt(*id), open.set.matched(*id)));
        let Some(to) = best else { return };
        mark_if("a corrupt leader does not serve yet", || open.set.serves_until().is_none());
        if open.set.is_peer_corrupt(to) {
            // That node may be corrupt in other frames. Trying only once for each position at which
            // a follower is stuck keeps leadership from circling.
            let Some((stuck, end)) = self.newly_stuck(now) else { return };
            self.repair.resigned_at.insert(stuck, end);
        }
        let name = self.known_by_id(to).map_or("another node", |known| &known.hello.name);
        log::warn!("transferring leadership to {name}, because this node's store is corrupt");
        self.step(|set| set.resign(to).ok());
    }

    /// A healthy follower that answers and lags but receives nothing, and the end of its log.
    fn newly_stuck(&self, now: u64) -> Option<(u64, u64)> {
        let set = &self.leading()?.set;
        let mut ends = self.repair.ends.iter().filter(|(id, (end, since))| {
            *end < set.committed()
                && now > since + STUCK_ELECTIONS * self.election_ms()
                && self.repair.resigned_at.get(id) != Some(end)
                && self.is_answering(**id, now)
                && !set.is_peer_corrupt(**id)
                && !set.is_peer_impaired(**id)
        });
        ends.next().map(|(id, (end, _))| (*id, *end))
    }

    fn is_answering(&self, id: u64, now: u64) -> bool {
        self.known_by_id(id).is_some_and(|known| now <= known.last_contact + self.election_ms())
    }

    fn repair_a_peer(&mut self, now: u64) {
        if self.is_sending_snapshot(now) {
            self.repair.yields_until = now + self.election_ms();
        }
        let Some(open) = self.leading().filter(|_| now >= self.repair.yields_until) else { return };
        let (set, members) = (&open.set, &self.member.member().members);
        let ids = members.voters.iter().chain(&members.learners).copied();
        let answering: Vec<u64> = ids.filter(|id| self.is_answering(*id, now)).collect();
        // A repair can briefly cost a node its vote, so it waits while another node lacks its vote.
        let can_spare = |id: u64| answering.iter().all(|it| *it == id || !set.is_peer_lossy(*it));
        let mut corrupt: Vec<u64> = answering.clone();
        corrupt.retain(|id| set.is_peer_corrupt(*id) && can_spare(*id));
        if !corrupt.is_empty() {
            // Chosen at random, so that a node whose transfers keep failing does not block the
            // others.
            let to = corrupt[self.env.random() as usize % corrupt.len()];
            self.send_snapshot(to);
        }
    }

    /// Sees every message before the replica set does.
    pub(super) fn note_message(&mut self, message: &Message, now: u64) {
        let from = message.from();
        if self.repair.corruption.is_none() {
            return;
        }
        // Without an open store, this node cannot learn that the leader has become a member.
        if self.repair.is_unopenable && message.is_from_leader() && !message.is_corrupt() {
            mark_if("an unknown leader restores a store", || {
                !self.member.member().members.contains(from)
            });
            self.set_store_aside();
        } else if self.leading().is_some() && self.member.member().members.contains(from) {
            let (end, since) = self.repair.ends.entry(from).or_insert((message.end(), now));
            if std::mem::replace(end, message.end()) != message.end() {
                *since = now;
            }
        }
    }

    /// Handles a store that does not open. Returns whether another node may be able to replace it.
    pub(super) fn unopenable(&mut self, location: String) -> bool {
        let (id, members) = (self.id(), &self.member.member().members);
        if members.voters.iter().chain(&members.leaving).all(|voter| *voter == id) {
            return false;
        }
        log::error!(
            "this node's store does not open: {location}. It will be restored once the other nodes \
             have a healthy leader, and is left as it is until then. If they have no majority \
             without this node, see docs/operations/cluster-repair.md"
        );
        (self.repair.corruption, self.repair.is_unopenable) = (Some(location), true);
        self.published.opening.lock().is_withheld = true;
        self.publish_status(self.env.now_ms());
        true
    }

    /// Lets the host open an empty store, with which the node has no vote until it has caught up.
    fn set_store_aside(&mut self) {
        let (io, dir) = (&*self.settings.io, &self.settings.dir);
        let moved = quarantine::move_store(io, dir, &self.member.member().store);
        let recorded = moved.map_err(|error| error.to_string()).and_then(|location| {
            self.member.repair(io, dir).map_err(|error| error.to_string())?;
            ownership::check(io, dir, &mut self.member).map_err(|error| error.to_string())?;
            Ok(location)
        });
        match recorded {
            Ok(location) => log::warn!(
                "moved the corrupt store to {}; it is deleted once this node has caught up",
                location.display()
            ),
            // The next heartbeat tries again.
            Err(error) => {
                let text = format!("cannot set the corrupt store aside: {error}");
                return self.published.warnings.warn(&text);
            }
        }
        self.repair.is_unopenable = false;
        self.repair.note_replaced();
        let mut opening = self.published.opening.lock();
        (opening.is_withheld, opening.last_frame) = (false, None);
        self.published.joined.notify_all();
    }
}
