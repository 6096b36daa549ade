//! Time, memory and work limits of scripts.

use std::time::Duration;

use ferric_lua::Allowance;

use crate::base::machine::threads;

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

/// The most that libraries may take with any budget, in bytes.
pub const MAX_LIBRARY_BYTES: usize = 256 << 20;
/// A thread keeps an interpreter of this size with any budget.
pub(super) const MIN_OWN_BYTES: usize = 1 << 20;

/// The limits that are derived from a memory budget of this many bytes.
#[derive(Clone, Copy)]
pub struct Shares(pub(super) u64);

impl Shares {
    fn part(self, divisor: u64, min: usize, max: usize) -> usize {
        (self.0 / divisor).clamp(min as u64, max as u64) as usize
    }

    /// The memory of all function libraries.
    pub fn libraries(self) -> usize {
        self.part(8, 4 << 20, MAX_LIBRARY_BYTES)
    }

    /// The memory of all cached scripts.
    pub(super) fn scripts(self) -> usize {
        self.libraries()
    }

    /// The memory of a thread's own interpreter. A larger one becomes a spare one.
    pub(super) fn own_interpreter(self) -> usize {
        self.part(32, MIN_OWN_BYTES, 4 << 20)
    }

    /// The memory of all spare interpreters.
    pub(super) fn spare_interpreters(self) -> usize {
        self.part(8, 4 << 20, 32 << 20)
    }

    /// The limits for a library in FUNCTION LOAD; the time limit is Redis's.
    pub(super) fn loading(self) -> Allowance {
        let memory = self.part(2, 16 << 20, LONG_LIMITS.memory);
        Allowance { time: Duration::from_millis(500), memory, work: None }
    }
}
