//! Decides when a snapshot is sent, and whether one that has arrived replaces the store.

use std::sync::atomic::Ordering;

use ferric_consensus::member::Member;
use ferric_consensus::{Frame, FrameId};

use super::peers::KnownPeer;
use super::{Environment, Machine, Store};
use crate::configuration::Configuration;
use crate::event::Snapshot;
use crate::seed;
use crate::status::NodeRole;

/// How long a node may take to open a snapshot, and the pause after a transfer.
const OPEN_TIMEOUT_MS: u64 = 600_000;
const RETRY_MS: u64 = 1_000;

/// A snapshot whose receiver has not resumed replication yet. There is one transfer at a time.
pub(super) struct OutgoingSnapshot {
    to: u64,
    /// The log is kept from this frame on, so that the receiver can catch up.
    pub from: Frame,
    /// When the transfer ended, and whether the snapshot was installed.
    outcome: Option<(u64, bool)>,
}

impl<E: Environment> Machine<E> {
    /// Sends a member a snapshot, unless any transfer is running or the member is still opening
    /// one.
    pub(super) fn send_snapshot(&mut self, to: u64) {
        let now = self.env.now_ms();
        let is_obstacle =
            |it: &OutgoingSnapshot| it.outcome.is_none() || it.to == to && self.awaits(it, now);
        if self.sending.iter().any(is_obstacle) {
            return;
        }
        let Some(KnownPeer { hello, .. }) = self.known_by_id(to) else { return };
        if self.repair.corruption.is_some() {
            let name = &hello.name;
            let text = format!("{name} needs a snapshot, but this node's store is corrupt");
            return self.published.warnings.warn(&text);
        }
        let version = hello.version;
        let peer = self.peers.iter().find(|peer| peer.name == hello.name);
        let Some((peer, open)) = peer.zip(self.open.as_mut()) else { return };
        // Only committed frames: later ones may need this receiver to reach a majority.
        let last = open.set.applied();
        if let Some(from) = open.set.frame(last.number).or(open.set.frame(last.number + 1)) {
            open.store.commit(last.number);
            self.env.send_snapshot(to, peer, version, last);
            self.sending.retain(|sending| sending.to != to);
            self.sending.push(OutgoingSnapshot { to, from, outcome: None });
            // The later frames may be committed and compacted before the next tick.
            self.release_log(now);
        }
    }

    /// Whether a snapshot is being sent, or a receiver has yet to resume replication after one.
    pub(super) fn is_sending_snapshot(&self, now: u64) -> bool {
        self.sending.iter().any(|sending| self.awaits(sending, now))
    }

    /// Whether the receiver is still busy with this snapshot. One that answers again has opened it,
    /// so if it still needs a snapshot, it needs a new one.
    fn awaits(&self, sending: &OutgoingSnapshot, now: u64) -> bool {
        let Some((ended_at, is_installed)) = sending.outcome else { return true };
        let is_silent = |known: &KnownPeer| known.last_contact < ended_at + RETRY_MS;
        now < ended_at + RETRY_MS
            || is_installed && self.known_by_id(sending.to).is_some_and(is_silent)
    }

    /// Forgets the snapshots whose receivers no longer need the retained log.
    pub(super) fn conclude_snapshots(&mut self, now: u64) {
        let (Some(open), members) = (&self.open, &self.member.member().members) else { return };
        // A removed node may be gone for good, and its connection would take minutes to time out.
        if self.sending.iter().any(|it| it.outcome.is_none() && !members.contains(it.to)) {
            self.env.cancel_snapshot();
        }
        self.sending.retain(|OutgoingSnapshot { to, from, outcome }| {
            let Some((ended_at, is_installed)) = *outcome else { return true };
            // A node that is being repaired has those frames only in the store that it discards.
            let is_behind = open.set.matched(*to) < from.id.number
                || open.set.is_peer_corrupt(*to)
                || open.set.is_peer_lossy(*to);
            let wait = if is_installed { OPEN_TIMEOUT_MS } else { RETRY_MS };
            is_behind && members.contains(*to) && now < ended_at + wait
        });
    }

    /// A node that is blank exchanges no Raft messages, so Raft never asks for its snapshot.
    pub(super) fn send_snapshots_to_new_members(&mut self, now: u64) {
        let member = self.member.member();
        // A blank voter takes the current term from the snapshot's last frame.
        let leading = self.leading().filter(|open| open.set.applied().term == open.set.term());
        let Some(membership) = leading.and(self.membership.as_ref()) else { return };
        let is_blank = |known: &&KnownPeer| known.is_blank(now);
        let joining =
            self.known.values().filter(is_blank).map(|known| known.hello.node).filter(|id| {
                member.members.contains(*id)
                    && !Configuration::of(member, membership).is_initial_for(*id)
                    && self.sending.iter().all(|sending| sending.to != *id)
            });
        let joining: Vec<u64> = joining.collect();
        if !joining.is_empty() {
            // Chosen at random, so that a node whose transfers keep failing does not block the
            // others.
            let to = joining[self.env.random() as usize % joining.len()];
            self.send_snapshot(to);
        }
    }

    pub(super) fn snapshot_sent(&mut self, to: u64, is_installed: bool) {
        *self.published.progress.lock() = None;
        if let Some(sending) = self.sending.iter_mut().find(|sending| sending.to == to) {
            sending.outcome = Some((self.env.now_ms(), is_installed));
        }
    }

    /// Makes a snapshot the node's store if it is newer or repairs corruption. Returns whether it
    /// did.
    pub(super) fn install_snapshot(&mut self, snapshot: Snapshot) -> bool {
        let Snapshot { last, store, header } = snapshot;
        let sent = Configuration::decode(&header);
        let is_blank = self.member.member().cluster == 0;
        let member = if is_blank { self.joined(last, sent) } else { self.updated(last, sent) };
        let Some(member) = member else { return false };
        if let Err(error) = self.write_member(Member { store: store.into(), stamp: 0, ..member }) {
            self.published.is_store_uncertain.store(true, Ordering::Release);
            if is_blank {
                self.published.warnings.warn(&format!("cannot install a snapshot: {error}"));
            } else {
                self.suspend(&error);
            }
            return false;
        }
        log::info!("installing a snapshot that reaches frame {}", last.number);
        self.repair.note_replaced();
        if is_blank {
            self.bootstrap();
        } else {
            self.reopen(None);
        }
        true
    }

    /// Overwrites what a failed installation may have left in MEMBER.
    pub(super) fn repair_store_name(&mut self) {
        let (io, dir) = (&*self.settings.io, &self.settings.dir);
        if !self.published.is_spare_store_free() && self.member.repair(io, dir).is_ok() {
            self.published.is_store_uncertain.store(false, Ordering::Release);
        }
    }

    /// MEMBER for a blank node that joins with a snapshot.
    fn joined(&mut self, last: FrameId, sent: Option<Configuration>) -> Option<Member> {
        let sent = sent.filter(|sent| sent.members.contains(self.id()))?;
        let (io, dir) = (&*self.settings.io, &self.settings.dir);
        let mut prepared = self.member.repair(io, dir).map_err(|error| error.to_string());
        if let Some(seed) = &self.seed {
            if seed.fingerprint != sent.membership.seed {
                return None;
            }
            // This copy of the cluster's data is removed like any store that a snapshot replaces.
            let moved = || seed::move_into(io, dir, &self.member.member().store);
            prepared = prepared.and_then(|()| moved().map_err(|error| error.to_string()));
        }
        if let Err(error) = prepared {
            self.published.warnings.warn(&format!("cannot install a snapshot: {error}"));
            return None;
        }
        // A blank voter may be an old image of a disk that has since acknowledged frames.
        let end =
            if sent.members.votes(self.id()) { FrameId::end_of_term(last.term) } else { last };
        Some(sent.install(Member { end: Some(end), ..self.member.member().clone() }))
    }

    /// MEMBER for a member whose store is replaced by a snapshot.
    fn updated(&self, last: FrameId, sent: Option<Configuration>) -> Option<Member> {
        let open = self.open.as_ref()?;
        let mut member = self.member.member().clone();
        let is_foreign = sent.as_ref().is_some_and(|sent| sent.cluster != member.cluster);
        let is_newer = last.is_after(open.set.last());
        // A corrupt store has kept replicating while the current leader's snapshot was sent.
        let repairs = self.repair.corruption.is_some() && last.term == open.set.term();
        if is_foreign || !(is_newer || repairs) || open.closing || open.role == NodeRole::Leader {
            return None;
        }
        let history = sent.as_ref().map(|sent| sent.history.clone()).unwrap_or_default();
        if history.excludes(open.set.history(), open.set.last_committed()) {
            // This store must be kept. The sender's next heartbeat sees to that.
            return None;
        }
        // A node that has lost frames may have acknowledged more than the snapshot has.
        if !open.set.is_lossy() {
            // If the snapshot ends before the node's own log, the node has no vote until it catches
            // up.
            member.end = Some(if is_newer { last } else { open.set.last() });
        }
        // Changes that are not applied belong to the log that is being replaced.
        let own = self.membership.as_ref().map(|own| Configuration::of(&member, own));
        let own = own.filter(|_| member.divergence.is_none());
        let newest = own.into_iter().chain(sent).max_by_key(|it| it.members_of.number);
        let member = match newest {
            Some(configuration) => configuration.install(member),
            None => member,
        };
        Some(Member { history, divergence: None, ..member })
    }
}
