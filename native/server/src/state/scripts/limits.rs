//! Time, memory and work limits of scripts.

use std::time::Duration;

use ferric_lua::Allowance;

/// The limits on a normal scheduler. A script that exceeds them is rerun on a dirty one.
pub(crate) const SCHEDULER_LIMITS: Allowance =
    Allowance { time: Duration::from_micros(300), memory: 2 << 20, work: Some(10_000) };
/// The limits on a thread that only serves clients. They are higher because the thread may have to
/// wait for a CPU, and a rerun costs more than the delay to other clients.
pub(crate) const CLIENT_THREAD_LIMITS: Allowance =
    Allowance { time: Duration::from_millis(3), memory: 8 << 20, work: Some(30_000) };
/// The limits on a dirty scheduler, or a thread for long commands. Redis has no time limit, but
/// here an endless script must end, since it would occupy its scheduler forever.
pub(crate) const LONG_LIMITS: Allowance =
    Allowance { time: Duration::from_secs(60), memory: 512 << 20, work: None };
/// The limits for a library in FUNCTION LOAD; the time limit is Redis's.
pub(super) const LOAD_LIMITS: Allowance =
    Allowance { time: Duration::from_millis(500), ..LONG_LIMITS };
