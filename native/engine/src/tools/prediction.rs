//! Adds to a report what a start does with the store.
//!
//! The tools read more than a start, and continue after a fault. Whether the store opens is still
//! decided by recovery alone.

use std::path::Path;
use std::sync::Arc;

use ferric_io::Io;

use super::report::{CheckReport, Impact};
use crate::base::probe::broken;
use crate::base::sort::sort_by;
use crate::format::error::{Corruption, OpenError};
use crate::maintenance::recovery::{UNKNOWN_END, validate};

pub(super) fn predict_start(io: &Arc<dyn Io>, dir: &Path, report: &mut CheckReport) {
    if broken!("check does not ask recovery") {
        return;
    }
    let refusal = |rebuilds| match validate(io, dir, rebuilds) {
        Ok(verdict) => verdict.refusal,
        Err(OpenError::Io { path, source, .. }) => {
            Some(Corruption { file: path, offset: 0, what: format!("it cannot be read: {source}") })
        }
        Err(error) => Some(Corruption { file: dir.to_owned(), offset: 0, what: error.to_string() }),
    };
    let has_loss =
        |report: &CheckReport| report.corruptions.iter().any(|it| it.impact != Impact::Harmless);
    if let Some(refusal) = refusal(false) {
        report.has_unknown_end |= refusal.what == UNKNOWN_END;
        report.refusal = Some(refusal.to_string());
        if !has_loss(report) {
            report.corruptions.retain(|it| it.file != refusal.file);
            report.damage(&refusal.file, (refusal.offset, 0), refusal.what, Impact::Store);
        }
    } else {
        // These are in files that a start removes unread.
        let unused = report.corruptions.iter_mut().filter(|it| it.impact == Impact::Store);
        unused.for_each(|it| it.impact = Impact::Harmless);
        if !has_loss(report)
            && let Some(Corruption { file, offset, what }) = refusal(true)
        {
            let what = format!("a start without the checkpoint fails: {what}");
            report.damage(&file, (offset, 0), what, Impact::Records);
        }
    }
    sort_by(&mut report.corruptions, |a, b| (&a.file, a.offset).cmp(&(&b.file, b.offset)));
}
