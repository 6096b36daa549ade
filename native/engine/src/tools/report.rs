//! The reports that the tools return.

use std::path::PathBuf;

/// Maximum number of findings that are listed. Further ones are only counted.
const MAX_FINDINGS: usize = 10_000;

/// The consequence of a corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// Nothing is lost, and the store opens: the corrupt part is rebuilt.
    Harmless,
    /// Records are lost or cannot be trusted.
    Records,
    /// The store cannot be opened without this part, but the records may be intact.
    Store,
}

impl Impact {
    /// A one-word, machine-readable name.
    pub fn name(self) -> &'static str {
        match self {
            Impact::Harmless => "harmless",
            Impact::Records => "records",
            Impact::Store => "store",
        }
    }

    /// A one-sentence explanation for users.
    pub fn explanation(self) -> &'static str {
        match self {
            Impact::Harmless => {
                "no records are lost; the server's next scrub rebuilds what the store needs"
            }
            Impact::Records => "records are lost here; restore a backup or run salvage",
            Impact::Store => "the store cannot be opened; restore a backup or run salvage",
        }
    }
}

/// A corrupt range of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRange {
    /// The file.
    pub file: PathBuf,
    /// Byte offset in the file.
    pub offset: u64,
    /// Length in bytes; 0 if unknown.
    pub len: u64,
    /// A description of the problem.
    pub what: String,
    /// The consequence for the store.
    pub impact: Impact,
}

/// Counts of the intact parts of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Segments of the log.
    pub log_segments: u64,
    /// Merged segments.
    pub merged_segments: u64,
    /// Of these, remote ones whose values were not read.
    pub remote_segments: u64,
    /// Hint blocks.
    pub hints: u64,
    /// Checkpoints.
    pub checkpoints: u64,
    /// Frames.
    pub frames: u64,
    /// Records of every kind.
    pub records: u64,
    /// Bytes of the segment files.
    pub bytes: u64,
}

/// An upper bound on the data lost to corruption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Corrupt ranges in files.
    pub ranges: u64,
    /// Total bytes of these ranges.
    pub bytes: u64,
    /// Records, and so keys, that these ranges may have held. Such a key has an older version or
    /// none, and a key that was deleted there may be back.
    pub records: u64,
}

/// The result of [`fn@crate::tools::check`].
#[derive(Clone, Debug, Default)]
pub struct CheckReport {
    /// The corrupt ranges, by file and offset.
    pub corruptions: Vec<CorruptRange>,
    /// Number of corrupt ranges beyond those listed.
    pub more_corruptions: u64,
    /// Observations that are not corruption.
    pub notes: Vec<String>,
    /// Files that do not belong to a store.
    pub others: Vec<PathBuf>,
    /// Counts of the intact parts.
    pub totals: Totals,
    /// An upper bound on the lost data.
    pub loss: Loss,
    /// Keys that have a value, including those that have expired since the store was last open.
    /// `None` if there are too many for the memory limit,
    /// or corruption makes the count unreliable.
    pub live_keys: Option<u64>,
    /// The store was closed, and nothing was written since.
    pub clean_close: bool,
    /// The store has lost its list of files, and any part of its end may be missing.
    pub has_unknown_end: bool,
    /// Why a start refuses the store; `None` if it opens, perhaps with damaged keys.
    pub refusal: Option<String>,
}

impl CheckReport {
    /// Whether no corruption was found.
    pub fn is_intact(&self) -> bool {
        self.corruptions.is_empty()
    }

    pub(super) fn damage(
        &mut self,
        file: &std::path::Path,
        (offset, len): (u64, u64),
        what: impl Into<String>,
        impact: Impact,
    ) {
        if self.corruptions.len() >= MAX_FINDINGS {
            self.more_corruptions += 1;
            return;
        }
        let (file, what) = (file.to_owned(), what.into());
        self.corruptions.push(CorruptRange { file, offset, len, what, impact });
    }

    pub(super) fn note(&mut self, what: impl Into<String>) {
        if self.notes.len() < MAX_FINDINGS {
            self.notes.push(what.into());
        }
    }
}

/// The result of [`fn@crate::tools::salvage`].
#[derive(Clone, Debug, Default)]
pub struct SalvageReport {
    /// The findings in the corrupt store.
    pub found: CheckReport,
    /// Keys written to the new store, by the number of their key space.
    pub keys: Vec<u64>,
    /// Bytes of these keys and their values.
    pub bytes: u64,
    /// Number of times that the corrupt store was read.
    pub passes: u64,
    /// Records that were intact at first and could not be read again.
    pub unreadable: u64,
    /// The newest keyspace table may have been lost.
    pub spaces_lost: bool,
    /// The keys that differ from the original, as far as their names are known.
    pub changed: Vec<ChangedKey>,
    /// Corrupt ranges that may have held further keys.
    pub unnamed: u64,
    /// The companions that the caller has found missing or unusable, each with the consequence.
    pub lost_files: Vec<String>,
}

/// A key that a salvage could not keep as it was.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangedKey {
    /// Its key space in the new store; `None` for the reserved one.
    pub space: Option<u16>,
    /// Its name.
    pub key: Vec<u8>,
    /// How the key has changed.
    pub loss: KeyLoss,
}

/// How a key has changed, from most to least severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyLoss {
    /// No version of the key is intact.
    Dropped,
    /// The root of the value is lost, and it has the contents of its pages. It lacks what was only
    /// in the root, and removed elements may be back.
    Rebuilt {
        /// The number of its elements.
        kept: u64,
    },
    /// The value lacks the elements of corrupt pages.
    Shortened {
        /// Their number. It is 0 if only an index or a stream's pending entries were affected.
        lost: u64,
    },
    /// The key has an earlier value, or is back after its deletion.
    Reverted,
    /// One flipped bit in the root of the value was corrected by its checksum.
    Repaired,
}

impl KeyLoss {
    /// A one-word name.
    pub fn name(self) -> &'static str {
        match self {
            KeyLoss::Dropped => "dropped",
            KeyLoss::Shortened { .. } => "shortened",
            KeyLoss::Rebuilt { .. } => "rebuilt",
            KeyLoss::Reverted => "reverted",
            KeyLoss::Repaired => "repaired",
        }
    }
}

impl SalvageReport {
    /// Whether the new store has everything that the old one had.
    pub fn is_complete(&self) -> bool {
        self.found.loss.ranges == 0
            && !self.found.has_unknown_end
            && self.unreadable == 0
            && self.changed.is_empty()
            && self.lost_files.is_empty()
    }

    /// Counts a key written to a keyspace. Keys of the reserved keyspace belong to no database.
    pub(super) fn count(&mut self, space: u16) {
        if let Some(keys) = self.keys.get_mut(usize::from(space)) {
            *keys += 1;
        }
    }
}

/// The result of [`fn@crate::tools::stat`].
#[derive(Clone, Debug, Default)]
pub struct StatReport {
    /// Files that do not belong to a store.
    pub others: Vec<PathBuf>,
    /// Identity of the store.
    pub log_id: u64,
    /// Size of a segment in bytes.
    pub segment_size: u64,
    /// Files and records, according to headers and hints.
    pub totals: Totals,
    /// Records that delete a key.
    pub tombstones: u64,
    /// Records that hold changes to a value.
    pub deltas: u64,
    /// Records that list the parts of a large value's image.
    pub bases: u64,
    /// Records that hold such parts.
    pub base_parts: u64,
    /// Records by size: `sizes[n]` are those of less than `2^n` bytes and not less than `2^(n-1)`.
    pub sizes: Vec<u64>,
    /// Lowest and highest sequence number seen; 0 without records.
    pub sequences: (u64, u64),
    /// The newest checkpoint's id; 0 if there is none.
    pub checkpoint: u64,
    /// The log position at which replay begins after that checkpoint.
    pub replay_from: u64,
    /// The end of the log.
    pub log_end: u64,
    /// Bytes of log that opening the store reads, besides the checkpoint.
    pub replay_bytes: u64,
    /// Number of keys in the newest checkpoint.
    pub keys: Option<u64>,
    /// Bytes of the records that these keys use, according to their size classes.
    pub live_bytes: Option<u64>,
    /// Bytes of all records.
    pub record_bytes: u64,
    /// The term of the last frame; see FORMAT.md.
    pub term: u32,
    /// The last frame says that the store was closed.
    pub clean_close: bool,
    /// Further observations.
    pub notes: Vec<String>,
}
