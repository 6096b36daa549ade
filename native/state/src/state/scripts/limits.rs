//! Time, memory and work limits of scripts.

use std::time::Duration;

use ferric_lua::Allowance;

use crate::base::machine::{budget, threads};

/// The limits on a normal scheduler. A script that exceeds them is rerun on a dirty one.
pub const SCHEDULER_LIMITS: Allowance =
    Allowance { time: Duration::from_micros(300), memory: 2 << 20, work: Some(10_000) };

/// The limits on a thread that only serves clients. They are higher because the thread may have to
/// wait for a CPU, and a rerun costs more than the delay to other clients.
#[inline]
pub fn client_thread_limits() -> Allowance {
    let memory = threads::inline_script_bytes();
    Allowance { time: Duration::from_millis(3), memory, work: Some(30_000) }
}

/// The limits on a dirty scheduler, or a thread for long commands. Redis has no time limit, but
/// here an endless script must end, since it would occupy its scheduler forever.
pub const LONG_LIMITS: Allowance =
    Allowance { time: Duration::from_secs(60), memory: 512 << 20, work: None };

/// The limits for a library in FUNCTION LOAD; the time limit is Redis's. Its memory does not count
/// toward the budget, so it gets at most a sixteenth of the container's.
pub(super) fn load_limits() -> Allowance {
    let share = budget::available_here().map_or(usize::MAX, |bytes| (bytes / 16) as usize);
    Allowance {
        time: Duration::from_millis(500),
        memory: share.min(LONG_LIMITS.memory),
        work: None,
    }
}
