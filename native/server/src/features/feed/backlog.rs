//! Reports a named consumer whose log keeps the store above the cloud tier's local limit.

use ferric_runtime::sync::Mutex;

use crate::base::clock::steady_ms;

/// Time between two warnings while that lasts.
const WARNING_INTERVAL_MS: u64 = 600_000;

#[derive(Default)]
pub struct Backlog(Mutex<State>);

#[derive(Default)]
struct State {
    held_bytes: u64,
    warned_ms: Option<u64>,
}

impl Backlog {
    pub fn held_bytes(&self) -> u64 {
        self.0.lock().held_bytes
    }

    /// Takes the name of the consumer that is furthest behind, if there is one, and the bytes that
    /// it keeps from moving.
    pub(super) fn set(&self, slowest: Option<(&[u8], u64)>) {
        let (mut state, now_ms) = (self.0.lock(), steady_ms());
        let (name, bytes) = slowest.unwrap_or_default();
        state.held_bytes = bytes;
        if bytes > 0 && state.warned_ms.is_none_or(|at| now_ms >= at + WARNING_INTERVAL_MS) {
            state.warned_ms = Some(now_ms);
            log::warn!(
                "change feed: consumer \"{}\" is so far behind that {bytes} bytes of log cannot \
                 move to the cloud tier, and the local disk keeps filling. Let it catch up, delete \
                 it, or lower feed-retention",
                name.escape_ascii()
            );
        }
    }
}
