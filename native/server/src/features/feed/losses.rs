//! Logs and counts consumers that have fallen too far behind.

use ferric_runtime::random::HashSet;
use ferric_runtime::sync::Mutex;

use crate::base::clock::steady_ms;

/// Minimum time between two log lines about expired cursors, since a client may retry in a loop.
const LOG_INTERVAL_MS: u64 = 10_000;

#[derive(Default)]
pub struct Losses(Mutex<State>);

#[derive(Default)]
struct State {
    /// The named consumers for which no log is kept at present.
    behind: HashSet<Vec<u8>>,
    dropped: u64,
    expired: u64,
    logged_ms: Option<u64>,
}

impl Losses {
    pub fn dropped(&self) -> u64 {
        self.0.lock().dropped
    }

    pub fn expired(&self) -> u64 {
        self.0.lock().expired
    }

    /// Takes the name and lag of every consumer for which no log is kept, and reports the new ones.
    pub(super) fn set_behind(&self, consumers: &[(&[u8], u64)]) {
        let mut state = self.0.lock();
        let names = consumers.iter().map(|(name, _)| name.to_vec()).collect();
        let known = std::mem::replace(&mut state.behind, names);
        for (name, lag) in consumers.iter().filter(|(name, _)| !known.contains(*name)) {
            state.dropped += 1;
            log::warn!(
                "change feed: the log is no longer kept for consumer \"{}\", which is {lag} bytes \
                 behind. That exceeds feed-retention, or the disk space was needed. Without an \
                 archive, its cursor will expire",
                name.escape_ascii()
            );
        }
    }

    /// Records that a client's cursor has expired because this frame is no longer kept.
    pub fn note_expired(&self, client: u64, frame: u64) {
        let (mut state, now_ms) = (self.0.lock(), steady_ms());
        state.expired += 1;
        if state.logged_ms.is_none_or(|at| now_ms >= at + LOG_INTERVAL_MS) {
            state.logged_ms = Some(now_ms);
            log::warn!(
                "change feed: the cursor of client {client} has expired, because frame {frame} is \
                 no longer kept. That consumer has to copy the data again"
            );
        }
    }
}
