//! Rules of sharding that the simulation can break on purpose, all of them in its model of the
//! server or of the network.

/// One broken rule, on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    /// A new group serves the slots of the record that it has copied.
    InheritedSlotsAreServed,
    /// The parent activates the new group before it has committed the handover.
    ActivatesBeforeHandOver,
    /// The parent accepts writes to frozen slots.
    FrozenSlotsAreServed,
    /// An entry node sends a write again whose reply it has not received.
    LostWritesAreRetried,
    /// The parent hands over as soon as one node has left, without waiting for a commit there.
    HandsOverWithoutLeader,
    /// A leader answers a read from whatever its store holds.
    ReadsIgnoreTheRecord,
    /// A leader executes a page of a scan whatever epoch the entry node expects.
    EpochIsNotChecked,
    /// An entry node skips a group's other slots by its own map, without asking that group.
    SkipsAreNotConfirmed,
    /// A scan shows keys that have yet to be trimmed.
    ForeignKeysAreShown,
    /// Nodes of the parent and of the new group stay connected.
    ParentIsHeard,
    /// A learner that a split names is promoted like any other.
    NewNodesArePromoted,
    /// A split stays frozen for as long as the new group has no leader.
    FreezeHasNoTimeout,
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
pub const RULES: [(Broken, u8, &str, u64); 18] = [
    (Broken::InheritedSlotsAreServed, 1, "two owners", 1),
    (Broken::ActivatesBeforeHandOver, 1, "two owners", 1),
    (Broken::FrozenSlotsAreServed, 2, "lost write", 2),
    (Broken::LostWritesAreRetried, 2, "repeated write", 1),
    (Broken::HandsOverWithoutLeader, 3, "early trim", 5),
    (Broken::ReadsIgnoreTheRecord, 4, "stale read", 1),
    (Broken::EpochIsNotChecked, 5, "incomplete scan", 2),
    (Broken::SkipsAreNotConfirmed, 5, "incomplete scan", 2),
    (Broken::ForeignKeysAreShown, 5, "foreign key", 2),
    (Broken::ParentIsHeard, 6, "no majority", 3),
    (Broken::NewNodesArePromoted, 6, "foreign voter", 1),
    (Broken::FreezeHasNoTimeout, 7, "no progress", 59),
    (Broken::ListedNodesAreNotAsked, 7, "no progress", 1),
    (Broken::MapsAreAnnouncedAfterOpening, 8, "usurped slots", 1),
    (Broken::OnlyEmptyGroupsWait, 8, "usurped slots", 1),
    (Broken::RemindersAreIgnored, 8, "usurped slots", 2),
    (Broken::EmptyNodesBootstrap, 8, "second cluster", 1),
    (Broken::FirstRecordIsNotCorrected, 9, "unreported loss", 1),
];
