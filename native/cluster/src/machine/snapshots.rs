//! Decides when a snapshot is sent, and whether one that has arrived replaces the store.

use ferric_consensus::member::Member;
use ferric_consensus::{Frame, FrameId, ReplicaSet};

use super::{Environment, Machine};
use crate::configuration::Configuration;
use crate::event::Snapshot;
use crate::seed;
use crate::status::Standing;

/// How long a node may take to open a snapshot, and the pause after a failed transfer.
const OPENING_MS: u64 = 600_000;
const RETRY_MS: u64 = 1_000;

/// The last snapshot that this node has begun to send. It sends one at a time.
pub(super) struct Sending {
    to: u64,
    /// The log is kept from this frame on, so that the receiver can catch up.
    from: Frame,
    /// For how long. `None` during the transfer.
    until: Option<u64>,
}

impl Sending {
    /// The frame from which the receiver still needs the log.
    pub(super) fn held(&self, set: &ReplicaSet, now: u64) -> Option<Frame> {
        // A node that is being repaired has those frames only in the store that it will give up.
        let is_awaited = set.matched(self.to) < self.from.id.number
            || set.is_peer_corrupt(self.to)
            || set.is_peer_lossy(self.to);
        (is_awaited && self.until.is_none_or(|until| now < until)).then_some(self.from)
    }
}

impl<E: Environment> Machine<E> {
    /// Sends a member a snapshot, unless one is on its way to any.
    pub(super) fn send_snapshot(&mut self, to: u64) {
        let now = self.env.now_ms();
        if self.is_sending_snapshot(now) {
            return;
        }
        let (Some(open), Some(known)) = (&self.open, self.known_by_id(to)) else { return };
        if self.repair.corruption.is_some() {
            let name = &known.greeting.name;
            let text = format!("{name} needs a snapshot, but this node's store is corrupt");
            return self.board.warnings.warn(&text);
        }
        let version = known.greeting.version;
        let peer = self.peers.iter().find(|peer| peer.name == known.greeting.name);
        if let Some((peer, from)) = peer.zip(open.set.wanted_from(0)) {
            self.env.send_snapshot(to, peer, version, from.id);
            self.sending = Some(Sending { to, from, until: None });
        }
    }

    /// Whether a snapshot is on its way, or its receiver has yet to go on from it.
    pub(super) fn is_sending_snapshot(&self, now: u64) -> bool {
        let (Some(open), Some(sending)) = (&self.open, &self.sending) else { return false };
        // One that has been replaced meanwhile will never catch up.
        let is_there = self.known_by_id(sending.to).is_some()
            && self.member.member().members.contains(sending.to);
        sending.until.is_none() || is_there && sending.held(&open.set, now).is_some()
    }

    /// Ends the wait for a receiver that has gone on from its snapshot, so that the wait does not
    /// begin again if that store turns out to be corrupt.
    pub(super) fn conclude_snapshot(&mut self, now: u64) {
        if !self.is_sending_snapshot(now)
            && let Some(Sending { until: Some(until), .. }) = &mut self.sending
        {
            *until = now.min(*until);
        }
    }

    /// A blank node exchanges no Raft messages, so Raft never asks for its snapshot.
    pub(super) fn send_snapshots_to_new_members(&mut self, now: u64) {
        let member = self.member.member();
        let Some(membership) = self.leading().and(self.membership.as_ref()) else { return };
        let blank = self.known.values().filter(|known| known.is_blank(now));
        let mut joining = blank.map(|known| known.greeting.node).filter(|id| {
            member.members.contains(*id)
                && !Configuration::of(member, membership).is_initial_for(*id)
        });
        // One whose transfers keep failing must not block the others.
        let previous = self.sending.as_ref().map(|sending| sending.to);
        let next = joining.clone().find(|id| Some(*id) > previous).or_else(|| joining.next());
        if let Some(id) = next {
            self.send_snapshot(id);
        }
    }

    pub(super) fn snapshot_sent(&mut self, to: u64, is_installed: bool) {
        *self.board.progress.lock() = None;
        if let Some(sending) = self.sending.as_mut().filter(|sending| sending.to == to) {
            let wait = if is_installed { OPENING_MS } else { RETRY_MS };
            sending.until = Some(self.env.now_ms() + wait);
        }
    }

    /// Makes a snapshot the node's store if it is an improvement. Returns whether it has.
    pub(super) fn install_snapshot(&mut self, snapshot: Snapshot) -> bool {
        let Snapshot { last, store, header } = snapshot;
        let sent = Configuration::decode(&header);
        let is_blank = self.member.member().cluster == 0;
        let member = if is_blank { self.joined(last, sent) } else { self.updated(last, sent) };
        let Some(member) = member else { return false };
        if let Err(error) = self.write_member(Member { store: store.into(), stamp: 0, ..member }) {
            if is_blank {
                self.board.warnings.warn(&format!("cannot install a snapshot: {error}"));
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
            self.board.warnings.warn(&format!("cannot install a snapshot: {error}"));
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
        // A corrupt store has gone on replicating while the current leader's snapshot was sent.
        let repairs = self.repair.corruption.is_some() && last.term == open.set.term();
        if is_foreign || !(is_newer || repairs) || open.closing || open.standing == Standing::Leader
        {
            return None;
        }
        // A node that has lost frames may have acknowledged more than the snapshot has.
        if !open.set.is_lossy() {
            // If the snapshot ends before its own log, it has no vote until it has caught up.
            member.end = Some(if is_newer { last } else { open.set.last() });
        }
        // Changes that are not applied belong to the log that is being replaced.
        let own = self.membership.as_ref().map(|own| Configuration::of(&member, own));
        let newest = own.into_iter().chain(sent).max_by_key(|it| it.members_of.number);
        Some(match newest {
            Some(configuration) => configuration.install(member),
            None => member,
        })
    }
}
