//! Messages for operators.

use std::collections::{BTreeMap, HashSet, VecDeque};

use parking_lot::Mutex;

/// Maximum queued messages. Further ones are dropped.
const MOST: usize = 200;

/// A log message for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// Whether the operator has to act.
    pub is_bad: bool,
    /// The message, on one line.
    pub text: String,
}

/// The queue of log messages, and the segments to inspect before there is something to log.
#[derive(Default)]
pub(crate) struct Notices {
    waiting: Mutex<VecDeque<Notice>>,
    /// Messages that are logged only once, however often they occur.
    known: Mutex<HashSet<String>>,
    /// Numbers of segments in which something could not be read, and whether that is confirmed.
    suspects: Mutex<BTreeMap<u64, bool>>,
}

impl Notices {
    pub(crate) fn push(&self, is_bad: bool, text: String) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < MOST {
            waiting.push_back(Notice { is_bad, text });
        }
    }

    /// Like `push`, unless this text has been pushed before.
    pub(crate) fn push_once(&self, is_bad: bool, text: &str) {
        let mut known = self.known.lock();
        if known.len() < MOST && known.insert(text.to_owned()) {
            self.push(is_bad, text.to_owned());
        }
    }

    /// Takes all queued messages, in order.
    pub(crate) fn take(&self) -> Vec<Notice> {
        std::mem::take(&mut *self.waiting.lock()).into()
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
