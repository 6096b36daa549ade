//! Logs problems that recur with every retry, without flooding the log.

use std::collections::HashMap;

use parking_lot::Mutex;

use crate::platform::now_ms;

/// The same text is logged at most once in this time.
const REPEAT_MS: u64 = 60_000;
/// Limit on distinct texts in that time. Some texts contain the address of a connecting peer.
const MAX_TEXTS: usize = 64;

#[derive(Default)]
pub(crate) struct Warnings(Mutex<HashMap<String, u64>>);

impl Warnings {
    pub(crate) fn warn(&self, text: &str) {
        if self.is_due(text, now_ms()) {
            log::warn!("{text}");
        }
    }

    fn is_due(&self, text: &str, now: u64) -> bool {
        let mut logged = self.0.lock();
        logged.retain(|_, at| now < *at + REPEAT_MS);
        let is_due = logged.len() < MAX_TEXTS && !logged.contains_key(text);
        if is_due {
            logged.insert(text.to_owned(), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_limited_per_minute() {
        let warnings = Warnings::default();
        assert!(warnings.is_due("a", 0) && !warnings.is_due("a", REPEAT_MS - 1));
        let others = (0..1000).filter(|n| warnings.is_due(&n.to_string(), 1));
        assert_eq!(others.count(), MAX_TEXTS - 1);
        assert!(warnings.is_due("a", REPEAT_MS));
    }
}
