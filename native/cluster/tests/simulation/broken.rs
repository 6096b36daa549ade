//! Rules that the simulation can break on purpose, to show that its checks detect it. All of them
//! are broken in the store, the network, the host or the operator: the product has no such switch.

/// One broken rule, on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    /// MEMBER loses its term and vote in a restart.
    VotesAreForgotten,
    /// A follower reports frames as written before it has synced them.
    AcknowledgesBeforeSync,
    /// A follower reports frames as written as soon as it has queued them for its store.
    AcknowledgesBeforeWrite,
    /// A leader's store reports a frame as written before it has synced it.
    LeaderAcknowledgesBeforeSync,
    /// A leader's store commits what it has synced itself.
    LeaderCommitsAlone,
    /// After a restart, the whole log counts as committed.
    AllOnDiskIsCommitted,
    /// A leader answers reads after its lease has ended.
    ReadsIgnoreTheLease,
    /// With ReadIndex and clocks that stop, reads do not wait for their confirmation.
    ReadsAreNotConfirmed,
    /// Followers count more ticks than time has passed.
    HastyTicks,
    /// The store is reopened with the frames that it was to discard.
    LogIsNotTruncated,
    /// MEMBER is made to accept an empty store as the node's own.
    LostStoreVotes,
    /// A snapshot comes with the first configuration that its sender saw the receiver in.
    SnapshotHeaderIsStale,
    /// Members of the old cluster stay connected to a node after its forced recovery.
    OldClusterIsHeard,
    /// Nodes of the previous release claim to support the current cluster version.
    VersionIsMisreported,
    /// The end of a failed snapshot transfer is not reported.
    SnapshotFailureIsNotReported,
    /// A leader takes no snapshot while it has frames that are not committed.
    SnapshotWaitsForCommit,
    /// Compaction removes frames that the node has asked it to keep.
    NothingIsKept,
    /// A backup links the segment that the store still writes to.
    BackupLinksTheLastSegment,
    /// Messages arrive without their sender's history.
    HistoriesAreNotSent,
    /// Histories arrive without the IDs of their terms.
    TermsHaveNoIds,
    /// Histories do not show which elections were doubtful.
    DoubtsAreNotSent,
    /// The marker is written without the commit index.
    CommitsAreNotSaved,
    /// A copy of a node's files has their inodes and birth times.
    CopiesLookOriginal,
    /// Votes do not show that their senders have just started.
    StartIsNotAwaited,
    /// A follower reads at once, without a read index.
    ReadsSkipTheBarrier,
    /// A barrier is released when the read index arrives, before its frame has been applied.
    BarrierIsPassedEarly,
    /// A follower shows whatever its index holds.
    ReadsAreNotValidated,
    /// A follower shows a committed frame that it is still applying.
    FramesAreNotAtomic,
    /// A leader reads without a barrier for as long as it counts as leader.
    ReadsIgnoreTheReadLease,
    /// Shards are not consecutive ranges of one order of keys.
    ShardsAreNotRanges,
}

impl Broken {
    /// Whether it shows only in runs with readers on all nodes.
    pub fn needs_readers(self) -> bool {
        self as u8 >= Broken::ReadsSkipTheBarrier as u8
    }
}

/// The rules that can be broken with model stores, each with the expected violation text and a seed
/// that shows it. If a change makes that seed miss, the test searches for another, which is slower.
pub const WITH_MODELS: [(Broken, &str, u64); 20] = [
    (Broken::VotesAreForgotten, "two leaders", 16),
    (Broken::AcknowledgesBeforeSync, "no majority", 1),
    (Broken::LeaderCommitsAlone, "no majority", 1),
    (Broken::AllOnDiskIsCommitted, "no majority", 1),
    (Broken::ReadsIgnoreTheLease, "stale read", 3),
    (Broken::ReadsAreNotConfirmed, "stale read", 2),
    (Broken::HastyTicks, "stale read", 68),
    (Broken::LogIsNotTruncated, "no progress", 32),
    (Broken::LostStoreVotes, "lost frame", 133),
    (Broken::SnapshotHeaderIsStale, "different configuration", 3),
    (Broken::OldClusterIsHeard, "no majority", 56),
    (Broken::VersionIsMisreported, "cluster version exceeded", 3),
    (Broken::SnapshotFailureIsNotReported, "no progress", 9),
    (Broken::SnapshotWaitsForCommit, "no progress", 12),
    (Broken::NothingIsKept, "no progress", 32),
    (Broken::ReadsSkipTheBarrier, "stale read", 2),
    (Broken::BarrierIsPassedEarly, "stale read", 2),
    (Broken::ReadsAreNotValidated, "uncommitted read", 1),
    (Broken::FramesAreNotAtomic, "partial frame", 2),
    (Broken::ReadsIgnoreTheReadLease, "stale read", 46),
];

/// The same for runs in which whole nodes are rolled back.
pub const WITH_ROLLBACKS: [(Broken, &str, u64); 6] = [
    (Broken::HistoriesAreNotSent, "different data", 24),
    (Broken::TermsHaveNoIds, "different data", 24),
    (Broken::DoubtsAreNotSent, "unreported loss", 51),
    (Broken::CommitsAreNotSaved, "unkept loss", 2),
    (Broken::CopiesLookOriginal, "lost frame", 2),
    (Broken::StartIsNotAwaited, "lost frame", 6),
];

/// The same for real stores, whose runs also change with the engine.
pub const WITH_STORES: [(Broken, &str, u64); 8] = [
    (Broken::VotesAreForgotten, "two leaders", 1),
    (Broken::AcknowledgesBeforeWrite, "no majority", 3),
    (Broken::LeaderAcknowledgesBeforeSync, "lost frame", 3),
    (Broken::ReadsSkipTheBarrier, "stale read", 5),
    (Broken::LeaderCommitsAlone, "no majority", 3),
    (Broken::BackupLinksTheLastSegment, "shared inode", 1),
    (Broken::ReadsAreNotValidated, "uncommitted read", 1),
    (Broken::ShardsAreNotRanges, "incomplete scan", 2),
];
