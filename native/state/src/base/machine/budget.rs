//! The memory budget of a store: its default, and its limits on this machine.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_engine::Options;
use ferric_engine::account::RESERVE_BYTES;
use ferric_runtime::thread;

use super::control_groups::Read;
use super::memory_limits::{Usage, limits};
use super::swap::swap_bytes;
use crate::base::platform::{Os, Platform};

/// The smallest budget, in bytes: enough for the log's buffers and some data.
pub const MIN: u64 = 16 << 20;

/// Memory that an idle server uses beyond its budget, in bytes: the Erlang runtime with its code
/// and tables, thread stacks, and the kernel's overhead for them.
const RUNTIME_BYTES: u64 = 128 << 20;
/// That covers this many threads of each kind.
const INCLUDED_THREADS: usize = 4;
/// Each further one adds this many bytes: schedulers, an event loop, workers, and their buffers.
const THREAD_BYTES: u64 = 3 << 20;
/// This much of the runtime's memory is not the process's anonymous memory: compiled Erlang code,
/// helper processes, and the kernel's part.
const RUNTIME_OTHER_BYTES: u64 = 32 << 20;
/// The default budget in percent of all memory, and of the memory left by the runtime. The smaller
/// result applies. The rest is for connections, compaction, the page cache and other processes.
const PERCENT_OF_ALL: u64 = 60;
const PERCENT_OF_REST: u64 = 75;
/// An embedded store leaves this many bytes free, or the memory limit divided by the divisor if
/// that is more. The application can take them faster than the store gives way.
const MIN_GUEST_RESERVE_BYTES: u64 = 72 << 20;
const GUEST_RESERVE_DIVISOR: u64 = 6;
/// It opens with at least this budget, from which a new store's segments get their size for good.
const MIN_GUEST_START_BYTES: u64 = 64 << 20;

/// The default budget on this machine, in bytes.
pub fn share_of_machine() -> u64 {
    share(available_here(), runtime_here())
}

fn runtime_here() -> u64 {
    runtime_bytes(thread::parallelism())
}

fn runtime_bytes(threads: usize) -> u64 {
    RUNTIME_BYTES + threads.saturating_sub(INCLUDED_THREADS) as u64 * THREAD_BYTES
}

/// The budget that a store gets if this many bytes are `wanted`. It is less if they would leave the
/// runtime too little of the memory limit and the swap space that the process may use.
pub fn capped(wanted: u64) -> u64 {
    // Systems other than Linux have no hard limits.
    let limit = available_here().zip(swap_bytes(&Os::read_system_file));
    let limit = limit.map(|(memory, swap)| memory.saturating_add(swap));
    limit.map_or(wanted, |limit| capped_under(limit, runtime_here(), wanted))
}

fn capped_under(limit: u64, runtime: u64, wanted: u64) -> u64 {
    let rest = limit.saturating_sub(runtime);
    if wanted <= rest { wanted } else { (rest / 100 * PERCENT_OF_REST).max(MIN) }
}

/// A warning for the operator if a budget of this many bytes does not fit the memory limit.
pub fn warning(wanted: u64) -> Option<String> {
    warning_under(available_here()?, runtime_here(), wanted, capped(wanted))
}

/// Keeps a store's index and requests within the memory of this machine or container, also while
/// it opens. The budget must be [`capped`], so one above that memory implies swap space.
pub fn limit_index(options: &mut Options) {
    let limit = available_here().filter(|limit| options.max_memory <= *limit);
    options.available_memory = limit.map(|it| it.saturating_sub(runtime_here()).max(MIN));
    options.max_index_memory = Some(options.available_memory.unwrap_or(u64::MAX));
    let Some(limit) = limit else { return };
    let usage = Arc::new(usage_under(limit));
    let [for_requests, for_start] = [&usage; 2].map(Arc::clone);
    options.free_memory = Some(Arc::new(move || limit.saturating_sub(for_requests.total())));
    options.check_memory = Some(Arc::new(start_guard(limit, move || for_start.total())));
    let beyond_runtime = limit.saturating_sub(runtime_here());
    let budget = options.max_memory;
    let has_warned = AtomicBool::new(false);
    options.affordable_memory = Some(Arc::new(move |_| {
        let affordable = beside_others(beyond_runtime, budget, usage.of_others());
        if affordable < budget / 2 && !has_warned.swap(true, Ordering::Relaxed) {
            log::warn!(
                "the memory budget has fallen below half of its {} MiB, because the container's \
                 limit was lowered, or other processes or a tmpfs take its memory",
                budget >> 20
            );
        }
        affordable
    }));
}

fn usage_under(limit: u64) -> Usage {
    Usage::new(limit, Os::memory().machine)
}

/// The most that a server's `budget` may be while `others` take bytes of its container. It shrinks
/// only once they leave it less room than a default budget has, and by no more than they take.
fn beside_others(beyond_runtime: u64, budget: u64, others: u64) -> u64 {
    let Some(taken) = others.checked_sub(RUNTIME_OTHER_BYTES) else { return u64::MAX };
    let share = beyond_runtime.saturating_sub(taken) / 100 * PERCENT_OF_REST;
    share.max(budget.saturating_sub(taken)).max(MIN)
}

/// Makes a store give way to the application that embeds it. This lowers the budget with which it
/// opens, so set the wanted one again afterwards.
pub fn share_process(options: &mut Options) {
    let Some(limit) = available_here().filter(|limit| options.max_memory <= *limit) else { return };
    let usage = usage_under(limit);
    let measure = move |resident| affordable(limit, usage.total(), resident);
    options.max_memory = options.max_memory.min(measure(0).max(MIN_GUEST_START_BYTES));
    options.affordable_memory = Some(Arc::new(measure));
}

/// The budget of a store that has `resident` of the bytes that its container has `used`.
fn affordable(limit: u64, used: u64, resident: u64) -> u64 {
    let reserve = (limit / GUEST_RESERVE_DIVISOR).max(MIN_GUEST_RESERVE_BYTES);
    limit.saturating_add(resident).saturating_sub(used + reserve).max(MIN)
}

/// Returns a check that fails permanently once the `used` memory leaves only half of the reserve,
/// so that a store which has run under this `limit` starts again.
fn start_guard(limit: u64, used: impl Fn() -> u64) -> impl Fn() -> Result<(), String> {
    let (checked_ms, has_failed) = (AtomicU64::new(0), AtomicBool::new(false));
    move || {
        let now_ms = crate::base::clock::steady_ms();
        let is_due = checked_ms.swap(now_ms, Ordering::Relaxed) != now_ms;
        if is_due && used() > limit.saturating_sub(RESERVE_BYTES / 2) {
            has_failed.store(true, Ordering::Relaxed);
        }
        match has_failed.load(Ordering::Relaxed) {
            false => Ok(()),
            true => Err(format!(
                "the index of this store's keys does not fit into the memory limit of {} MiB. Raise \
                 the limit, or free what else counts toward it",
                limit >> 20
            )),
        }
    }
}

/// Without Linux's system files, only the machine's memory is known.
pub(crate) fn available_here() -> Option<u64> {
    available(&Os::read_system_file).or_else(|| Some(Os::memory().machine).filter(|it| *it > 0))
}

/// The memory of the machine, or the smallest limit that applies to this process.
fn available(read: Read<'_>) -> Option<u64> {
    limits(read).into_iter().map(|(bytes, _)| bytes).chain(machine_memory(read)).min()
}

fn share(available: Option<u64>, runtime: u64) -> u64 {
    share_of_limit(available.unwrap_or(0), runtime).max(MIN)
}

fn share_of_limit(limit: u64, runtime: u64) -> u64 {
    (limit / 100 * PERCENT_OF_ALL).min(limit.saturating_sub(runtime) / 100 * PERCENT_OF_REST)
}

fn warning_under(limit: u64, runtime: u64, wanted: u64, budget: u64) -> Option<String> {
    let [limit_mib, wanted_mib, runtime_mib] = [limit, wanted, runtime].map(|bytes| bytes >> 20);
    if share_of_limit(limit, runtime) < MIN {
        let remedy = if runtime > RUNTIME_BYTES {
            ", or lower FERRICSTORE_THREADS"
        } else {
            " to 256 MiB or more"
        };
        return Some(format!(
            "the memory limit of {limit_mib} MiB is too small: the runtime alone needs about \
             {runtime_mib} MiB, so the kernel may kill the server. Raise the limit{remedy}"
        ));
    }
    (wanted > limit - runtime).then(|| {
        let effect = match budget < wanted {
            true => format!("the budget is capped at {} MiB", budget >> 20),
            false => "the server will swap, and is killed if the swap space runs out".into(),
        };
        format!(
            "the memory budget of {wanted_mib} MiB and the runtime's {runtime_mib} MiB exceed the \
             memory limit of {limit_mib} MiB, so {effect}. Raise the limit, or lower \
             FERRICSTORE_MAX_MEMORY to {} MiB",
            share_of_limit(limit, runtime) >> 20
        )
    })
}

/// Total memory of the machine, in bytes.
pub(super) fn machine_memory(read: Read<'_>) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kilobytes = line.split_ascii_whitespace().next()?.parse::<u64>().ok()?;
    kilobytes.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// The default budget on a system with these files.
    fn share_of(files: &[(&str, &str)]) -> u64 {
        share(
            available(&|path| {
                let found = files.iter().find(|(name, _)| Path::new(name) == path);
                found.map(|(_, text)| (*text).to_owned())
            }),
            RUNTIME_BYTES,
        )
    }

    const MACHINE: (&str, &str) = ("/proc/meminfo", "MemTotal:  8388608 kB\nMemFree: 1 kB\n");

    #[test]
    fn startup_fails_permanently_before_memory_runs_out() {
        assert_eq!(start_guard(GIB, || GIB / 2)(), Ok(()));
        let used = AtomicU64::new(GIB - MIN / 2);
        let guard = start_guard(GIB, || used.swap(0, Ordering::Relaxed));
        for _ in 0..2 {
            assert!(guard().is_err_and(|why| why.contains("limit of 1024 MiB")));
        }
    }

    #[test]
    fn a_server_gives_way_to_the_rest_of_its_container() {
        let mib = |budget: u64, others: u64| {
            budget.min(beside_others(1_000 << 20, budget << 20, others << 20) >> 20)
        };
        assert_eq!([20, 132, 432, 2_000].map(|others| mib(600, others)), [600, 600, 450, 16]);
        assert_eq!([20, 132].map(|others| mib(950, others)), [950, 850]);
    }

    #[test]
    fn an_embedded_store_gets_what_the_application_leaves() {
        let mib = |used: u64, own: u64| affordable(600 << 20, used << 20, own << 20) >> 20;
        assert_eq!([mib(100, 0), mib(400, 300), mib(590, 300)], [400, 400, 210]);
        assert_eq!(mib(590, 20), MIN >> 20);
    }

    #[test]
    fn budget_without_cgroups_uses_machine_memory() {
        assert_eq!(share_of(&[MACHINE]), 8 * GIB / 100 * 60);
    }

    #[test]
    fn budget_uses_the_smallest_ancestor_limit() {
        let files = [
            MACHINE,
            ("/proc/self/cgroup", "0::/outer/inner\n"),
            ("/sys/fs/cgroup/outer/memory.max", "1073741824\n"),
            ("/sys/fs/cgroup/outer/inner/memory.max", "max\n"),
        ];
        assert_eq!(share_of(&files), GIB / 100 * 60);
    }

    #[test]
    fn budget_uses_the_smaller_of_max_and_high() {
        for (max, high, expected) in [
            ("max", "1073741824", GIB),
            ("2147483648", "1073741824", GIB),
            ("1073741824", "max", GIB),
        ] {
            let files = [
                MACHINE,
                ("/proc/self/cgroup", "0::/outer/inner\n"),
                ("/sys/fs/cgroup/outer/memory.high", high),
                ("/sys/fs/cgroup/outer/inner/memory.high", "max\n"),
                ("/sys/fs/cgroup/outer/inner/memory.max", max),
            ];
            assert_eq!(share_of(&files), expected / 100 * 60, "{max} {high}");
        }
    }

    #[test]
    fn budget_uses_the_root_limit_in_a_container() {
        let files = [
            MACHINE,
            ("/proc/self/cgroup", "0::/../host/path\n"),
            ("/sys/fs/cgroup/memory.max", "2147483648\n"),
        ];
        assert_eq!(share_of(&files), 2 * GIB / 100 * 60);
    }

    #[test]
    fn budget_uses_cgroup_v1_limits() {
        let files = [
            MACHINE,
            ("/proc/self/cgroup", "5:cpu,cpuacct:/a\n4:memory:/a\n"),
            ("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "1073741824\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ];
        assert_eq!(share_of(&files), GIB / 100 * 60);
    }

    #[test]
    fn budget_uses_the_limit_of_a_hidden_parent() {
        let files = [
            MACHINE,
            ("/proc/self/cgroup", "4:memory:/task/container\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("/sys/fs/cgroup/memory/memory.stat", "rss 7\nhierarchical_memory_limit 1073741824\n"),
        ];
        assert_eq!(share_of(&files), GIB / 100 * 60);
    }

    #[test]
    fn leaves_space_for_the_runtime_under_a_small_limit() {
        for limit in [160 << 20, 256 << 20, 512 << 20, GIB, 64 * GIB] {
            let budget = share_of_limit(limit, RUNTIME_BYTES);
            assert!(budget >= MIN && budget + budget / 4 + RUNTIME_BYTES < limit, "{limit}");
            assert_eq!(warning_under(limit, RUNTIME_BYTES, budget, budget), None);
            assert_eq!(capped_under(limit, RUNTIME_BYTES, budget), budget);
        }
    }

    #[test]
    fn a_limit_that_is_too_small_or_a_budget_above_it_is_named() {
        let text = warning_under(128 << 20, RUNTIME_BYTES, MIN, MIN).expect("a warning");
        assert!(text.contains("limit of 128 MiB is too small"), "{text}");
        let text = warning_under(256 << 20, RUNTIME_BYTES, GIB, 95 << 20).expect("a warning");
        assert!(text.contains("budget of 1024 MiB") && text.contains("limit of 256 MiB"), "{text}");
        assert!(text.contains("capped at 95 MiB"), "{text}");
    }

    #[test]
    fn a_budget_that_leaves_the_runtime_too_little_is_capped() {
        let mib = |wanted: u64| capped_under(256 << 20, RUNTIME_BYTES, wanted << 20) >> 20;
        assert_eq!([16, 128, 129, 256, 384].map(mib), [16, 128, 95, 95, 95]);
        assert_eq!(capped_under(100 << 20, RUNTIME_BYTES, GIB), MIN);
    }

    #[test]
    fn many_threads_take_their_memory_from_the_budget() {
        let budget_mib = |threads| share_of_limit(512 << 20, runtime_bytes(threads)) >> 20;
        assert_eq!([2, 4, 64].map(budget_mib), [287, 287, 152]);
        let text = warning_under(256 << 20, runtime_bytes(64), MIN, MIN).expect("a warning");
        assert!(text.contains("lower FERRICSTORE_THREADS"), "{text}");
    }

    #[test]
    fn the_memory_of_this_machine_is_known_on_every_platform() {
        assert!(share_of_machine() > MIN);
    }

    #[test]
    fn budget_is_never_below_the_minimum() {
        assert_eq!(share_of(&[]), MIN);
        assert_eq!(share_of(&[("/proc/meminfo", "MemTotal: 1000 kB\n")]), MIN);
    }
}
