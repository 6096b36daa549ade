//! Known and suspected corruption, and the messages about it.

use std::collections::BTreeMap;

use ferric_runtime::sync::Mutex;

use crate::base::log_once::LogOnce;
use crate::store::corruption::Scrub;

/// The part of [`Core`](super::Core) that tracks faults.
#[derive(Default)]
pub(crate) struct Health {
    scrub: Scrub,
    log_once: LogOnce,
    /// Segments to search for damaged keys, by number, and whether their corruption is confirmed.
    suspects: Mutex<BTreeMap<u64, bool>>,
}

impl Health {
    #[inline]
    pub(crate) fn scrub(&self) -> &Scrub {
        &self.scrub
    }

    #[inline]
    pub(crate) fn log_once(&self) -> &LogOnce {
        &self.log_once
    }

    /// Schedules the segment with this number for inspection.
    pub(crate) fn suspect(&self, number: u64) {
        self.suspects.lock().entry(number).or_default();
    }

    /// Like `suspect`, even if the segment has been inspected before.
    pub(crate) fn confirm(&self, number: u64) {
        self.suspects.lock().insert(number, true);
    }

    /// The next segment that is confirmed or `is_new`; others before it are dropped.
    pub(crate) fn take_suspect(&self, is_new: impl Fn(u64) -> bool) -> Option<u64> {
        let mut suspects = self.suspects.lock();
        let mut all = std::iter::from_fn(|| suspects.pop_first());
        all.find(|&(number, is_confirmed)| is_confirmed || is_new(number)).map(|it| it.0)
    }

    pub(crate) fn has_suspects(&self) -> bool {
        !self.suspects.lock().is_empty()
    }
}
