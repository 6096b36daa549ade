//! Reports of a writer's verifications. All fields of a report are in its object's name.

use super::Folder;
use crate::Result;

const REPORTS: &str = "verified";

/// The result of reading back the newest snapshot and the log after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// When the verification began, in Unix milliseconds.
    pub time_ms: u64,
    /// The last frame that it covers.
    pub frame: u64,
    /// The number of missing or corrupt objects that a restore of that frame needed.
    pub damaged: u64,
}

impl Folder {
    /// The newest report.
    pub(crate) fn report(&self) -> Result<Option<Report>> {
        let newest = self.list(REPORTS, None, usize::MAX)?.pop();
        Ok(newest.map(|([_, time_ms, frame, damaged], _)| Report { time_ms, frame, damaged }))
    }

    /// Reports are numbered, because the clock may go back.
    pub(crate) fn add_report(&self, report: Report, may_delete: bool) -> Result<()> {
        let older = self.list::<4>(REPORTS, None, usize::MAX)?;
        let number = older.last().map_or(1, |([number, ..], _)| number + 1);
        let name = self.name(REPORTS, [number, report.time_ms, report.frame, report.damaged]);
        self.create(&name, b"report\n".to_vec())?;
        let mut older = older.into_iter().filter(|_| may_delete);
        older.try_for_each(|(numbers, _)| self.delete(&self.name(REPORTS, numbers)))
    }
}
