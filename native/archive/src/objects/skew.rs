//! Records that a server's clock and the bucket's disagreed when the server started.
//!
//! The log alone cannot show that: with a clock that is behind, every upload looks as if an outage
//! had delayed it. All fields of a record are in its object's name.

use super::Folder;
use crate::Result;

const SKEWS: &str = "skews";
/// A smaller difference counts as poor synchronization, and the server's clock is used.
pub(crate) const MAX_SKEW_MS: u64 = 300_000;
/// Frames and objects are dated to the second.
pub(crate) const TOLERANCE_MS: u64 = 2000;

/// Simultaneous readings of both clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Skew {
    pub server_ms: u64,
    pub bucket_ms: u64,
}

impl Skew {
    /// For a reading of the bucket's clock between two of the server's. `None` if they agree.
    pub(crate) fn between(before_ms: u64, bucket_ms: u64, after_ms: u64) -> Option<Skew> {
        let commit = bucket_ms + MAX_SKEW_MS >= before_ms && bucket_ms <= after_ms + MAX_SKEW_MS;
        (!commit).then_some(Skew { server_ms: before_ms, bucket_ms })
    }

    /// Converts a server time to the bucket's clock, assuming that the skew has not changed.
    pub(crate) fn convert(&self, time_ms: u64) -> u64 {
        (time_ms + self.bucket_ms).saturating_sub(self.server_ms)
    }

    /// Whether an event that the server dated `time_ms` may have happened at `end_ms` or later. No
    /// event is later than its upload, so the upload time shows when the clock has been corrected.
    pub(crate) fn may_hide(&self, time_ms: u64, uploaded_ms: u64, end_ms: u64) -> bool {
        let converted = self.convert(time_ms);
        self.server_ms < self.bucket_ms
            && uploaded_ms >= end_ms
            && time_ms + MAX_SKEW_MS >= self.server_ms
            && (end_ms.saturating_sub(TOLERANCE_MS)..=uploaded_ms + TOLERANCE_MS)
                .contains(&converted)
    }
}

impl std::fmt::Display for Skew {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let seconds = self.server_ms.abs_diff(self.bucket_ms) / 1000;
        let direction = if self.server_ms < self.bucket_ms { "behind" } else { "ahead of" };
        write!(f, "{seconds} s {direction} the bucket's")
    }
}

impl Folder {
    /// In the order of the server's times.
    pub(crate) fn skews(&self) -> Result<Vec<Skew>> {
        let listed = self.list(SKEWS, None, usize::MAX)?.into_iter();
        Ok(listed.map(|([server_ms, bucket_ms], _)| Skew { server_ms, bucket_ms }).collect())
    }

    pub(crate) fn add_skew(&self, skew: Skew) -> Result<()> {
        let name = self.name(SKEWS, [skew.server_ms, skew.bucket_ms]);
        self.create(&name, b"skew\n".to_vec()).map(drop)
    }
}
