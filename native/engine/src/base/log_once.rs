//! Suppression of repeated log messages.

use ::log::Level;
use ferric_runtime::random::HashSet;
use ferric_runtime::sync::Mutex;

/// Bounds the memory. At this many texts all are forgotten, so that each may be logged once more.
const MAX_REMEMBERED_TEXTS: usize = 10_000;

/// Logs the messages of conditions that are checked repeatedly.
#[derive(Default)]
pub(crate) struct LogOnce {
    logged: Mutex<HashSet<String>>,
}

impl LogOnce {
    /// Logs `text`, unless it has been logged before.
    pub(crate) fn log(&self, level: Level, text: &str) {
        let mut logged = self.logged.lock();
        if logged.contains(text) {
            return;
        }
        if logged.len() == MAX_REMEMBERED_TEXTS {
            logged.clear();
        }
        logged.insert(text.to_owned());
        ::log::log!(level, "{text}");
    }
}

#[cfg(test)]
mod tests {
    use ferric_test_support::CapturedLog;

    use super::*;

    #[test]
    fn each_text_is_logged_once_even_beyond_the_bound() {
        let (log, once) = (CapturedLog::start(), LogOnce::default());
        let count = 2 * MAX_REMEMBERED_TEXTS + 1;
        for n in (0..count).flat_map(|n| [n, n]) {
            once.log(Level::Error, &format!("repeated text {n}"));
        }
        assert_eq!(log.lines_with("repeated text").len(), count);
        assert!(once.logged.lock().len() <= MAX_REMEMBERED_TEXTS);
    }
}
