//! Cluster membership, as MEMBER stores it and as a joining node receives it.
//!
//! A membership change is a Raft entry, but its frame has no record of it: any frame can carry one.
//! Every node stores the change under the frame's number and term *before* it stores the frame, and
//! keeps it for as long as it may send that frame to others. Number and term identify an entry, so
//! this is equivalent to having the change in the frame, and a backup carries no membership.

use ferric_consensus::member::Member;
use ferric_consensus::{Change, FrameId, History, Members};
use ferric_engine::Format;
use ferric_engine::replica::Identity;
use ferric_fields::{Reader, Writer};
use sha2::{Digest, Sha256};

/// The cluster version of release 1eb4713, whose members are fixed.
pub const FIRST_VERSION: u32 = 1;
/// The cluster version of release 8adf7f8a, which has added membership changes and disk format 5.
pub const SECOND_VERSION: u32 = 2;
/// The highest cluster version that this build supports. It allows disk format 7. Version 5, of
/// release 3b7a3d59, has rules for single databases, and version 4, of 3327e68a, has let slots move.
pub const VERSION: u32 = 6;
/// The maximum size of a cluster, including learners.
pub const MAX_NODES: usize = 15;
/// The longest name or address of a node, in bytes.
pub const MAX_NAME: usize = 300;
/// Applied changes are forgotten beyond these limits. A node that lacks them gets a snapshot.
const MAX_RETAINED_CHANGES: usize = 32;
const MAX_RETAINED_BYTES: usize = 48 << 10;

/// The disk format that a cluster of this version writes.
pub(crate) fn format_of(version: u32) -> Format {
    match version {
        ..SECOND_VERSION => Format::V4,
        SECOND_VERSION => Format::V5,
        // Version 3 is that of release 34875108.
        3..=5 => Format::V6,
        _ => Format::V7,
    }
}

/// A member's name and address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its Raft ID. A node that replaces another has the same name and a new ID.
    pub id: u64,
    /// The node's name.
    pub name: String,
    /// Where it listens for its peers, `host:port`.
    pub address: String,
}

/// The data that a membership change carries besides IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The cluster version.
    pub version: u32,
    /// All members.
    pub nodes: Vec<Entry>,
}

/// A short name of a cluster that anyone may learn, unlike its ID, which contains the hash seed.
#[must_use]
pub fn tag_of(cluster: u128) -> u64 {
    Sha256::digest(cluster.to_le_bytes()).first_chunk().copied().map_or(0, u64::from_le_bytes)
}

fn read_frame(input: &mut Reader<'_>) -> Option<FrameId> {
    Some(FrameId { number: input.number()?, term: input.number()? })
}

impl Roster {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(self.version).list(&self.nodes, |out, node| {
            out.number(node.id).bytes(node.name.as_bytes()).bytes(node.address.as_bytes());
        });
        out.finish()
    }

    /// The roster in a `Change::Begin`, or `None` for any other change.
    pub(crate) fn of(change: &Change) -> Option<Roster> {
        let Change::Begin { context, .. } = change else { return None };
        Roster::decode(context)
    }

    fn decode(bytes: &[u8]) -> Option<Roster> {
        let mut input = Reader(bytes);
        let version = input.number()?;
        let nodes = input.list(|input| {
            Some(Entry { id: input.number()?, name: input.text()?, address: input.text()? })
        })?;
        // Releases 0.2.0 and 0.3.0 append the learners that leave in a split.
        Some(Roster { version, nodes })
    }
}

/// The extension of MEMBER. Clusters of release 1eb4713 have none until they are finalized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The identity that all stores of the cluster share.
    pub identity: Identity,
    /// The roster that is in effect.
    pub roster: Roster,
    /// Frames up to this one are never sent, because their changes are no longer known or because
    /// they are older than the cluster.
    pub horizon: u64,
    /// The changes after the horizon, applied or not, in log order.
    pub changes: Vec<(FrameId, Change)>,
    /// The fingerprint of the store that seeded the cluster, or 0.
    pub seed: u64,
    /// This node is starting a cluster from its own store, whose last frame is not known yet.
    pub is_seeding: bool,
}

impl Membership {
    pub(crate) fn new(identity: Identity, roster: Roster) -> Membership {
        Membership { identity, roster, horizon: 0, changes: Vec::new(), seed: 0, is_seeding: false }
    }

    /// Notes a new group's voters as promoted, so that a group of one waits for no second node.
    pub(crate) fn note_promotion(&mut self, frame: FrameId, voters: Vec<u64>) {
        let (learners, removed, context) = (Vec::new(), Vec::new(), self.roster.encode());
        self.changes.push((frame, Change::Begin { voters, learners, removed, context }));
    }

    /// Reads the extension of MEMBER. `None` if it is empty or malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Membership> {
        let mut input = Reader(bytes);
        Some(Membership {
            identity: Identity::from_bytes(input.bytes()?).ok()?,
            roster: Roster::decode(input.bytes()?)?,
            horizon: input.number()?,
            changes: input
                .list(|input| Some((read_frame(input)?, Change::decode(input.bytes()?)?)))?,
            seed: input.number()?,
            is_seeding: input.flag()?,
        })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.bytes(self.identity.to_bytes()).bytes(self.roster.encode()).number(self.horizon);
        out.list(&self.changes, |out, (frame, change)| {
            out.number(frame.number).number(frame.term).bytes(change.encode());
        });
        out.number(self.seed).number(self.is_seeding);
        out.finish()
    }

    /// The highest cluster version of the roster and the changes. A change that this node has not
    /// applied may be committed, and followed by frames of that version's format.
    pub(crate) fn highest_version(&self) -> u32 {
        let rosters = self.changes.iter().filter_map(|(_, change)| Roster::of(change));
        rosters.map(|roster| roster.version).fold(self.roster.version, u32::max)
    }

    pub(crate) fn change_at(&self, frame: FrameId) -> Option<&Change> {
        self.changes.iter().find(|(id, _)| *id == frame).map(|(_, change)| change)
    }

    /// Applies the changes in the frames after `before` up to `last`, which resulted in `members`.
    pub(crate) fn apply(&mut self, before: u64, last: u64, members: &Members) {
        let applied = self.changes.iter().filter(|(id, _)| id.number > before && id.number <= last);
        if let Some(roster) = applied.rev().find_map(|(_, change)| Roster::of(change)) {
            self.roster = roster;
        }
        self.roster.nodes.retain(|node| members.contains(node.id));
        while let Some((oldest, _)) = self.changes.first()
            && oldest.number <= last
            && (self.changes.len() > MAX_RETAINED_CHANGES
                || self.encode().len() > MAX_RETAINED_BYTES)
        {
            self.horizon = self.changes.remove(0).0.number;
        }
    }
}

/// The committed configuration of a cluster. It precedes every snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// The cluster's ID.
    pub cluster: u128,
    /// Its voters and learners.
    pub members: Members,
    /// The frame whose change resulted in `members`.
    pub members_of: FrameId,
    /// The membership, without changes after that frame.
    pub membership: Membership,
    /// The terms of the sender's log. Release 0.2.0 sends none, and ignores them.
    pub history: History,
}

impl Configuration {
    pub(crate) fn of(member: &Member, membership: &Membership) -> Configuration {
        let mut membership = membership.clone();
        membership.changes.retain(|(frame, _)| frame.number <= member.members_of.number);
        let Member { cluster, members_of, .. } = *member;
        let (members, history) = (member.members.clone(), member.history.clone());
        Configuration { cluster, members, members_of, membership, history }
    }

    /// Returns `member` with this configuration.
    pub(crate) fn install(self, member: Member) -> Member {
        let Configuration { cluster, members, members_of, membership, history } = self;
        let extension = membership.encode();
        Member { cluster, members, members_of, extension, history, divergence: None, ..member }
    }

    /// Whether a blank node may start with this configuration and an empty log. Otherwise it needs
    /// a snapshot.
    pub(crate) fn is_initial_for(&self, id: u64) -> bool {
        let is_initial = self.members_of.number == 0 && self.membership.seed == 0;
        is_initial && self.members.votes(id)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.bytes(self.cluster.to_le_bytes());
        let Members { voters, learners, leaving, demoted } = &self.members;
        for ids in [voters, learners, leaving, demoted] {
            out.list(ids, |out, id| {
                out.number(*id);
            });
        }
        out.number(self.members_of.number).number(self.members_of.term);
        out.bytes(self.membership.encode());
        if !self.history.terms().is_empty() {
            out.bytes(self.history.encode());
        }
        out.finish()
    }

    /// Reads a snapshot's header. `None` if it is empty or malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Configuration> {
        let mut input = Reader(bytes);
        let cluster = u128::from_le_bytes(input.bytes()?.try_into().ok()?);
        let mut ids = || input.list(Reader::number);
        let members =
            Members { voters: ids()?, learners: ids()?, leaving: ids()?, demoted: ids()? };
        let (members_of, membership) =
            (read_frame(&mut input)?, Membership::decode(input.bytes()?)?);
        let history = match input.0.is_empty() {
            true => History::default(),
            false => History::decode(input.bytes()?)?,
        };
        Some(Configuration { cluster, members, members_of, membership, history })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn roster(ids: impl IntoIterator<Item = u64>) -> Roster {
        let long = "n".repeat(MAX_NAME);
        let entry = |id| Entry { id, name: long.clone(), address: long.clone() };
        Roster { version: VERSION, nodes: ids.into_iter().map(entry).collect() }
    }

    fn adding(id: u64, roster: &Roster) -> Change {
        let context = roster.encode();
        Change::Begin { voters: vec![], learners: vec![id], removed: vec![], context }
    }

    #[test]
    fn a_configuration_is_read_back_without_pending_changes_and_never_from_a_part() {
        let mut membership = Membership::new(Identity::new(1, 2, 20), roster([1, 2]));
        let [applied, pending] = [4, 5].map(|number| FrameId { number, term: 2 });
        membership.changes = vec![(applied, adding(2, &roster([1, 2]))), (pending, Change::Finish)];
        let members = Members { learners: vec![2], leaving: vec![1], ..Members::voting(&[1]) };
        let member =
            Member { cluster: 9 << 100, members, members_of: applied, ..Member::default() };
        let sent = Configuration::of(&member, &membership);
        assert_eq!(sent.membership.changes, membership.changes[..1]);
        let bytes = sent.encode();
        assert_eq!(Configuration::decode(&bytes), Some(sent));
        assert!((0..bytes.len()).all(|len| Configuration::decode(&bytes[..len]).is_none()));
    }

    #[test]
    fn the_history_follows_what_release_0_2_0_reads_of_a_configuration() {
        let membership = Membership::new(Identity::new(1, 2, 20), roster([1]));
        let first = FrameId { number: 1, term: 1 };
        let term = ferric_consensus::TermStart { first, id: 7, is_doubtful: false };
        let member = Member { history: [term].into_iter().collect(), ..Member::default() };
        let sent = Configuration::of(&member, &membership);
        let without = Configuration::of(&Member::default(), &membership);
        assert!(sent.encode().starts_with(&without.encode()));
        assert_eq!(Configuration::decode(&sent.encode()), Some(sent));
    }

    #[test]
    fn the_largest_rosters_fit_into_a_change_and_old_ones_are_forgotten() {
        let ids: Vec<u64> = (1..=MAX_NODES as u64).collect();
        let largest = roster(ids.clone());
        assert!(largest.encode().len() <= Change::MAX_CONTEXT);
        let mut membership = Membership::new(Identity::new(1, 2, 20), roster([1]));
        for number in 1..100 {
            membership.changes.push((FrameId { number, term: 1 }, adding(2, &largest)));
            membership.apply(number - 1, number, &Members::voting(&ids[1..]));
            assert!(membership.encode().len() <= MAX_RETAINED_BYTES);
            assert_eq!(membership.changes[0].0.number, membership.horizon + 1);
        }
        assert_eq!(membership.roster.nodes, largest.nodes[1..]);
    }
}
