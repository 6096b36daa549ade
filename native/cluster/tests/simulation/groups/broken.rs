//! Rules of sharding that the simulation can break on purpose, all of them in its model of the
//! server.

/// One broken rule, on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    /// A target serves the slots once it has their last batch.
    SealedSlotsAreServed,
    /// A source ends its pause as soon as it has written the handover.
    ResumesBeforeCommit,
    /// A source accepts writes to paused slots.
    PausedSlotsAreServed,
    /// A target replies to a batch, and seals, without waiting for a majority.
    BatchesAreNotCommitted,
    /// An entry node sends a write again whose reply it has not received.
    LostWritesAreRetried,
    /// A source trims while it copies.
    TrimsWhileCopying,
    /// A leader answers a read from whatever its store holds.
    ReadsIgnoreTheRecord,
    /// A leader executes a page of a scan whatever epoch the entry node expects.
    EpochIsNotChecked,
    /// A scan shows keys that have yet to be trimmed.
    ForeignKeysAreShown,
    /// A target never asks whether its move goes on.
    TargetNeverAsks,
    /// Nodes exchange maps only with the members of their own group and of their map.
    ListedNodesAreNotAsked,
    /// A node says nothing of its group until its store is open.
    MapsAreAnnouncedAfterOpening,
    /// A group that starts with data serves at once.
    OnlyEmptyGroupsWait,
    /// A node does not read the reminder of its group.
    RemindersAreIgnored,
    /// Empty nodes form a cluster whatever their settings say.
    EmptyNodesBootstrap,
    /// A record from before the first split is not compared with the map.
    FirstRecordIsNotCorrected,
}

/// Each rule with the number of its invariant in the README of `ferric-sharding`, the expected
/// violation, and a seed that shows it. If that seed misses, the test searches for another.
pub const RULES: [(Broken, u8, &str, u64); 16] = [
    (Broken::SealedSlotsAreServed, 1, "two owners", 1),
    (Broken::ResumesBeforeCommit, 2, "lost write", 1),
    (Broken::PausedSlotsAreServed, 2, "lost write", 1),
    (Broken::BatchesAreNotCommitted, 2, "lost write", 1),
    (Broken::LostWritesAreRetried, 2, "repeated write", 1),
    (Broken::TrimsWhileCopying, 3, "early trim", 1),
    (Broken::ReadsIgnoreTheRecord, 4, "stale read", 1),
    (Broken::EpochIsNotChecked, 5, "incomplete scan", 1),
    (Broken::ForeignKeysAreShown, 5, "foreign key", 1),
    (Broken::TargetNeverAsks, 6, "no progress", 1),
    (Broken::ListedNodesAreNotAsked, 6, "no progress", 1),
    (Broken::MapsAreAnnouncedAfterOpening, 7, "usurped slots", 1),
    (Broken::OnlyEmptyGroupsWait, 7, "usurped slots", 1),
    (Broken::RemindersAreIgnored, 7, "usurped slots", 2),
    (Broken::EmptyNodesBootstrap, 7, "second cluster", 1),
    (Broken::FirstRecordIsNotCorrected, 8, "unreported loss", 1),
];
