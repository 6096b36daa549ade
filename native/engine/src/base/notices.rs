//! Messages for operators.

use std::collections::VecDeque;

use ferric_runtime::random::HashSet;
use ferric_runtime::sync::Mutex;

/// Maximum queued messages. Further ones are dropped.
const MAX_QUEUED_MESSAGES: usize = 200;

/// A log message for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// Whether the operator has to act.
    pub is_bad: bool,
    /// The message, on one line.
    pub text: String,
}

/// A bounded queue of messages for operators.
#[derive(Default)]
pub(crate) struct Notices {
    waiting: Mutex<VecDeque<Notice>>,
    /// Messages that are logged only once, however often they occur.
    known: Mutex<HashSet<String>>,
}

impl Notices {
    pub(crate) fn push(&self, is_bad: bool, text: String) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < MAX_QUEUED_MESSAGES {
            waiting.push_back(Notice { is_bad, text });
        }
    }

    /// Like `push`, unless this text has been pushed before.
    pub(crate) fn push_once(&self, is_bad: bool, text: &str) {
        let mut known = self.known.lock();
        if known.len() < MAX_QUEUED_MESSAGES && known.insert(text.to_owned()) {
            self.push(is_bad, text.to_owned());
        }
    }

    /// Takes all queued messages, in order.
    pub(crate) fn take(&self) -> Vec<Notice> {
        std::mem::take(&mut *self.waiting.lock()).into()
    }
}
