//! Stops scripts that run too long.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Lua's error message for reaching the memory limit.
pub(crate) const NO_MEMORY: &[u8] = b"not enough memory";

/// Lua instructions between two checks of the clock.
pub const INSTRUCTIONS_PER_CHECK: u32 = 1_000;

/// Why a script was stopped from outside. The script cannot catch this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// A short run has used up its allowance.
    Long,
    /// A kill was requested.
    Killed,
    /// The host asked to stop.
    Host,
}

/// The resource limits of a script run.
#[derive(Clone, Copy, Debug)]
pub struct Allowance {
    /// The time after which the run ends with [`Stop::Long`].
    pub time: Duration,
    /// Memory for the script's values, in bytes.
    pub memory: usize,
    /// Bytes or elements that one function may process without checking the clock. `None` means
    /// unlimited, and marks a long run.
    pub work: Option<u64>,
}

/// Tracks the limits of an interpreter's running script. Other threads can use it to kill the
/// script.
#[derive(Debug)]
pub struct Watch {
    epoch: Instant,
    /// The script's deadline, in nanoseconds after `epoch`.
    deadline: AtomicU64,
    work: AtomicU64,
    memory: AtomicUsize,
    killed: AtomicBool,
}

impl Watch {
    pub(crate) fn new() -> Watch {
        Watch {
            epoch: Instant::now(),
            deadline: AtomicU64::new(u64::MAX),
            work: AtomicU64::new(u64::MAX),
            memory: AtomicUsize::new(usize::MAX),
            killed: AtomicBool::new(false),
        }
    }

    /// Resets the limits for a new script.
    pub(crate) fn begin(&self, allowance: &Allowance) {
        let end = self.epoch.elapsed().saturating_add(allowance.time);
        self.deadline.store(u64::try_from(end.as_nanos()).unwrap_or(u64::MAX), Relaxed);
        self.work.store(allowance.work.unwrap_or(u64::MAX), Relaxed);
        self.memory.store(allowance.memory, Relaxed);
    }

    /// Makes a script stop at its next check, even if it has yet to begin.
    pub fn kill(&self) {
        self.killed.store(true, Relaxed);
    }

    /// Undoes [`Watch::kill`] for the next script.
    pub fn revive(&self) {
        self.killed.store(false, Relaxed);
    }

    /// Why the script must stop, if it must.
    pub(crate) fn check(&self) -> Option<Stop> {
        if self.killed.load(Relaxed) {
            return Some(Stop::Killed);
        }
        let now = self.epoch.elapsed().as_nanos() as u64;
        (now > self.deadline.load(Relaxed)).then_some(Stop::Long)
    }

    /// Whether this is a short run, which is retried with higher limits if it exceeds its own.
    pub(crate) fn is_short(&self) -> bool {
        self.work.load(Relaxed) != u64::MAX
    }

    /// Whether an output of `len` bytes exceeds the script's memory allowance.
    pub(crate) fn is_too_long(&self, len: usize) -> bool {
        len > self.memory.load(Relaxed)
    }

    /// The time since the interpreter was created.
    pub(crate) fn elapsed(&self) -> Duration {
        self.epoch.elapsed()
    }

    /// Stops a short run before native code recurses to `depth`, because a normal scheduler has
    /// half the stack of a dirty one.
    pub(crate) fn check_depth(&self, depth: usize) -> Option<Stop> {
        /// A depth that fits on any stack.
        const SAFE_DEPTH: usize = 100;
        if depth > SAFE_DEPTH { self.check_work(f64::INFINITY) } else { None }
    }

    /// Stops a short run if `amount` of uninterruptible work exceeds its allowance.
    pub(crate) fn check_work(&self, amount: f64) -> Option<Stop> {
        let allowed = self.work.load(Relaxed);
        (allowed != u64::MAX && amount > allowed as f64).then_some(Stop::Long)
    }
}
