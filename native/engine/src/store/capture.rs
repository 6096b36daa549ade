//! The seam by which backups, exports, archives and cluster snapshots get a consistent set of
//! files.

use std::io::Result;

use ferric_runtime::sync::MutexGuard;

use crate::format::address::is_in_log;
use crate::format::record::segments_file::SegmentsFile;
use crate::log::files::read_list;
use crate::log::{Files, SegmentState};
use crate::store::core::Core;

/// While this exists, no file of the store is removed or replaced. Link or open the files, and drop
/// it before reading them.
pub(crate) struct Capture<'c> {
    core: &'c Core,
    /// The list of segments, which also names the checkpoints. `None` before the first checkpoint.
    pub list: Option<SegmentsFile>,
    _layout: MutexGuard<'c, ()>,
}

impl<'c> Capture<'c> {
    pub(crate) fn begin(core: &'c Core, files: &Files) -> Result<Capture<'c>> {
        let layout = core.storage.lock_layout();
        Ok(Capture { core, list: read_list(files)?, _layout: layout })
    }

    /// The segments that recovery would use now: the listed ones, and those that the log has begun
    /// since. The log keeps growing, so the caller chooses where its copy ends.
    pub(crate) fn segments(&self) -> Vec<SegmentState> {
        let segments = &self.core.log.segments;
        let (listed, log_next) =
            self.list.as_ref().map_or((&[][..], 0), |list| (&list.segments, list.log_next));
        let belongs = |number: u64| {
            self.list.is_none()
                || is_in_log(segments.start(number)) && number >= log_next
                || listed.binary_search_by_key(&number, |it| it.number).is_ok()
        };
        segments.states().into_iter().filter(|it| it.has_file && belongs(it.number)).collect()
    }
}
