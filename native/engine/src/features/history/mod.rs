//! The log as a history that others read: archives and change feeds.
//!
//! - A [`Timeline`] identifies one linear history.
//! - [`Engine::read_log`](crate::Engine::read_log) returns committed frames, and [`fn@frames`]
//!   walks them.
//! - [Pins](PinOptions) keep compaction from removing frames that have not been read yet.
//! - A [`Snapshot`] is the store's files at a frame boundary. An [`Appender`] adds later frames to
//!   a copy of them, which gives the store as it was at any of those frames. [`fn@crate::offload`]
//!   makes space in such a copy.

mod append;
mod frames;
mod read;
mod snapshot;

use std::path::Path;

use ferric_io::{Io, OpenMode};

pub use crate::engine::timeline::{Lineage, TIMELINE_FILE, Upload};
use crate::format::error::OpenError;
pub use crate::format::spaces::Flush;
pub use crate::format::timeline::LogPosition;
pub use crate::format::timeline::Timeline;
pub use crate::store::pins::PinOptions;
pub use append::Appender;
pub use frames::{LogFrame, frames};
pub use read::LogError;
pub use snapshot::{Snapshot, SnapshotFile};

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
