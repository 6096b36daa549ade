//! The log as a history that others read: archives and change feeds.
//!
//! - A [`Timeline`] identifies one linear history.
//! - [`Engine::read_log`](crate::Engine::read_log) returns committed frames, and [`fn@frames`]
//!   walks them.
//! - [Pins](PinOptions) keep compaction from removing frames that have not been read yet.
//! - A [`Snapshot`] is the store's files at a frame boundary. An [`Appender`] adds later frames to
//!   a copy of them, which gives the store as it was at any of those frames. [`fn@offload`] makes
//!   space in such a copy.

mod append;
mod frames;
mod offload;
mod pins;
mod read;
mod snapshot;
mod timeline;

use std::path::Path;

use crate::base::io::{Io, OpenMode};
use crate::format::error::OpenError;
pub use append::Appender;
pub use frames::{Flush, LogFrame, frames};
pub use offload::offload;
pub use pins::PinOptions;
pub use read::{LogError, LogPosition};
pub use snapshot::{Snapshot, SnapshotFile};
pub use timeline::{Lineage, TIMELINE_FILE, Timeline, Upload};

pub(crate) use pins::Pins;
pub(crate) use snapshot::Snapshots;
pub(crate) use timeline::History;

/// Marks a directory whose restore has not finished.
pub const RESTORE_MARKER: &str = "RESTORING";

/// Refuses a partly restored directory: it can look like a store, but has an earlier state than was
/// requested.
///
/// # Errors
/// `dir` has the marker.
pub fn refuse_unfinished_restore(io: &dyn Io, dir: &Path) -> Result<(), OpenError> {
    if io.open(&dir.join(RESTORE_MARKER), OpenMode::Read).is_err() {
        return Ok(());
    }
    let dir = dir.display();
    Err(OpenError::Config(format!(
        "a restore to {dir} has not finished; run `ferricstore restore` again"
    )))
}
