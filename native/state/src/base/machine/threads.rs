//! The number of threads of each kind, and the memory that scripts may use outside the budget.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::thread;

use super::budget::available_here;

/// By default, there is at most one thread for this many bytes of the memory limit.
const MEMORY_BYTES_PER_THREAD: u64 = 128 << 20;
/// No memory limit lowers the default below this.
const MIN_THREADS: usize = 2;
/// The most schedulers that the Erlang VM supports.
const MAX_THREADS: usize = 1024;
const MIN_INLINE_SCRIPT_BYTES: usize = 512 << 10;
const MAX_INLINE_SCRIPT_BYTES: usize = 8 << 20;

static INLINE_SCRIPT_BYTES: AtomicUsize = AtomicUsize::new(MAX_INLINE_SCRIPT_BYTES);

/// Applies the setting `threads` to the stores that this process opens from now on, and returns the
/// number. 0 follows the CPU and memory limits.
pub fn configure(wanted: usize) -> usize {
    let memory = available_here();
    let threads = for_setting(wanted);
    thread::set_parallelism(threads);
    INLINE_SCRIPT_BYTES.store(inline_script_share(memory, threads), Relaxed);
    threads
}

/// The number that [`configure`] would choose.
pub fn for_setting(wanted: usize) -> usize {
    if wanted > 0 { wanted } else { within_memory(thread::processors()) }
}

/// The configured number.
pub fn count() -> usize {
    thread::parallelism()
}

/// How many of these threads the memory limit would allow by default.
pub fn within_memory(threads: usize) -> usize {
    within(available_here(), threads)
}

fn within(memory: Option<u64>, threads: usize) -> usize {
    let allowed = memory.map_or(usize::MAX, |bytes| (bytes / MEMORY_BYTES_PER_THREAD) as usize);
    threads.min(allowed.clamp(MIN_THREADS, MAX_THREADS))
}

/// The memory of a script on an event loop. One that needs more is run again on a worker, where it
/// counts toward the budget.
#[inline]
pub(crate) fn inline_script_bytes() -> usize {
    INLINE_SCRIPT_BYTES.load(Relaxed)
}

/// All event loops together get a sixteenth of the memory.
fn inline_script_share(memory: Option<u64>, threads: usize) -> usize {
    let share = memory.map_or(usize::MAX, |bytes| (bytes / 16) as usize / threads);
    share.clamp(MIN_INLINE_SCRIPT_BYTES, MAX_INLINE_SCRIPT_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_follows_the_tighter_of_the_cpu_and_memory_limits() {
        for (mib, processors, expected) in [
            (512, 64, 4),
            (2048, 64, 16),
            (65_536, 64, 64),
            (2048, 3, 3),
            (160, 64, 2),
            (160, 1, 1),
        ] {
            assert_eq!(within(Some(mib << 20), processors), expected, "{mib} MiB");
        }
        assert_eq!(within(None, 64), 64);
    }

    #[test]
    fn more_threads_than_the_default_share_the_memory_for_scripts() {
        assert_eq!(inline_script_share(Some(512 << 20), 4), 8 << 20);
        assert_eq!(inline_script_share(Some(512 << 20), 32), 1 << 20);
        assert_eq!(inline_script_share(None, 64), 8 << 20);
    }
}
