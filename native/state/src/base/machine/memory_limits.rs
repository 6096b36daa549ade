//! The memory limits of this process's control groups, and what the kernel counts toward them.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::sync::Mutex;

use super::control_groups::{Controller, Read, groups};
use crate::base::clock::steady_ms;
use crate::base::platform::{Os, Platform};

/// The fields of `memory.stat` that the kernel cannot reclaim. Version 1 has no field for its own
/// memory, and counts sockets toward another limit.
const COUNTED: &[&str] =
    &["anon", "shmem", "sock", "pagetables", "kernel_stack", "slab_unreclaimable", "percpu"];
const COUNTED_IN_V1: &[&str] = &["total_rss", "total_shmem"];
/// In version 1, this file has the kernel's memory for threads, rings and files. It includes caches
/// that the kernel can reclaim, so only this much of it counts beyond the page tables.
const KERNEL_FILE_IN_V1: &str = "memory.kmem.usage_in_bytes";
const MAX_KERNEL_BYTES_IN_V1: u64 = 16 << 20;
/// Reading that file can take long on a large machine, and its sums lag. It therefore only supplies
/// the part that is not this process's heap, which is measured each time.
const REFRESH_INTERVAL_MS: u64 = 100;
/// A running container can be resized.
const LIMITS_INTERVAL_MS: u64 = 1_000;

/// The cgroup files that limit memory. Above `memory.high` the kernel throttles a group almost to a
/// halt, so it counts as a limit like `memory.max`.
const MEMORY: Controller = Controller {
    name: "memory",
    files: &["memory.max", "memory.high"],
    files_of_v1: &["memory.limit_in_bytes", "memory.stat"],
};

/// Parses the limit in one of these files; `max` means none. In version 1, `memory.stat` also shows
/// the limits of parent groups that a container cannot see.
fn limit(text: &str) -> Option<u64> {
    let inherited = text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(text).trim().parse().ok()
}

/// Each group's limit in bytes, and the file with its usage.
pub(super) fn limits(read: Read<'_>) -> Vec<(u64, PathBuf)> {
    let limited = groups(read, &MEMORY).into_iter().filter_map(|group| {
        let bytes = group.texts(read).iter().filter_map(|text| limit(text)).min()?;
        Some((bytes, group.directory.join("memory.stat")))
    });
    limited.collect()
}

/// The sum of these fields; `None` if there is none of them.
fn sum_of(stat: &str, names: &[&str]) -> Option<u64> {
    let fields = stat.lines().filter_map(|line| line.split_once(' '));
    let named = fields.filter(|(name, _)| names.contains(name));
    named.filter_map(|(_, bytes)| bytes.parse().ok()).reduce(u64::saturating_add)
}

/// The bytes in use in the group with this `memory.stat`, given the `page_tables` of this process.
fn counted_bytes(read: Read<'_>, path: &Path, page_tables: u64) -> Option<u64> {
    let stat = read(path)?;
    let Some(of_v1) = sum_of(&stat, COUNTED_IN_V1) else {
        return Some(sum_of(&stat, COUNTED).unwrap_or(0));
    };
    let kernel = read(&path.with_file_name(KERNEL_FILE_IN_V1));
    let kernel = kernel.and_then(|text| text.trim().parse::<u64>().ok()).unwrap_or(0);
    Some(of_v1 + kernel.clamp(page_tables, page_tables + MAX_KERNEL_BYTES_IN_V1))
}

/// Measures how much of its limit the process can no longer have.
pub(super) struct Usage {
    limit: u64,
    machine: u64,
    /// The groups that have a limit, and the steady time from which they are outdated.
    groups: Mutex<(Vec<(u64, PathBuf)>, u64)>,
    /// The last result of [`Usage::of_others`], and the steady time from which it is outdated.
    others: AtomicU64,
    refresh_ms: AtomicU64,
}

impl Usage {
    /// `limit` is the smallest of all limits at the start. If it is lowered later, the difference
    /// counts as used by others. A group whose own is at least the `machine`'s memory has none.
    pub(super) fn new(limit: u64, machine: u64) -> Usage {
        Usage { limit, machine, groups: Mutex::default(), others: 0.into(), refresh_ms: 0.into() }
    }

    /// All that counts toward the limit, in bytes.
    pub(super) fn total(&self) -> u64 {
        self.of_others() + Os::memory().anonymous
    }

    /// The part of it that is not this process's anonymous memory: other processes, files in a
    /// tmpfs, sockets and page tables.
    pub(super) fn of_others(&self) -> u64 {
        let now_ms = steady_ms();
        let renew = |due_ms| (due_ms <= now_ms).then_some(now_ms + REFRESH_INTERVAL_MS);
        if self.refresh_ms.try_update(Relaxed, Relaxed, renew).is_ok() {
            let before = Os::memory();
            let counted = self.counted(&Os::read_system_file, before.page_tables, now_ms);
            // What another thread takes or frees meanwhile must not count as another process's.
            let own = before.anonymous.max(Os::memory().anonymous);
            self.others.store(counted.saturating_sub(own).max(before.page_tables), Relaxed);
        }
        self.others.load(Relaxed)
    }

    /// The limit, less what the fullest group has left.
    fn counted(&self, read: Read<'_>, page_tables: u64, now_ms: u64) -> u64 {
        let (groups, due_ms) = &mut *self.groups.lock();
        if *due_ms <= now_ms {
            *groups = limits(read);
            groups.retain(|(bytes, _)| *bytes < self.machine);
            *due_ms = now_ms + LIMITS_INTERVAL_MS;
        }
        let free = groups.iter().filter_map(|(limit, stat)| {
            Some(limit.saturating_sub(counted_bytes(read, stat, page_tables)?))
        });
        free.min().map_or(0, |free| self.limit.saturating_sub(free))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What counts toward a limit of 1,000, on a machine of 10,000 and with page tables of 7.
    fn counted(listed: &str, files: &[(&str, &str)]) -> u64 {
        let read = |path: &Path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => files.iter().find(|it| Path::new(it.0) == path).map(|it| it.1.to_owned()),
            Err(_) => Some(listed.to_owned()),
        };
        Usage::new(1_000, 10_000).counted(&read, 7, 0)
    }

    #[test]
    fn a_limit_that_is_lowered_later_counts_as_used() {
        let usage = Usage::new(1_000, 10_000);
        for (round, limit, expected) in [(0, "1000", 100), (1, "400", 700), (2, "1000", 100)] {
            let read = |path: &Path| match path.file_name()?.to_str()? {
                "cgroup" => Some("0::/".to_owned()),
                "memory.max" => Some(limit.to_owned()),
                "memory.stat" => Some("anon 100".to_owned()),
                _ => None,
            };
            assert_eq!(usage.counted(&read, 7, round * LIMITS_INTERVAL_MS), expected);
        }
    }

    #[test]
    fn all_but_the_page_cache_counts_in_both_versions() {
        let stat = "anon 500\nfile 400\nshmem 40\nsock 3\npagetables 2\nslab_reclaimable 30\n";
        assert_eq!(counted("0::/", &[("memory.max", "1000"), ("memory.stat", stat)]), 545);
        let stat = "rss 1\nshmem 1\nhierarchical_memory_limit 1000\ntotal_cache 400\n\
                    total_rss 500\ntotal_rss_huge 200\ntotal_shmem 40\n";
        assert_eq!(counted("4:memory:/", &[("memory/memory.stat", stat)]), 547);
        let files = [("memory/memory.stat", stat), ("memory/memory.kmem.usage_in_bytes", "60\n")];
        assert_eq!(counted("4:memory:/", &files), 600);
    }

    #[test]
    fn a_fuller_parent_decides_unless_it_has_no_limit() {
        for (limit, expected) in [("5000", 900), ("9000", 300), ("10000", 300), ("max", 300)] {
            let files = [
                ("pod/memory.max", limit),
                ("pod/memory.stat", if limit == "10000" { "anon 9900" } else { "anon 4900" }),
                ("pod/own/memory.max", "1000"),
                ("pod/own/memory.stat", "anon 300"),
            ];
            assert_eq!(counted("0::/pod/own", &files), expected, "{limit}");
        }
    }
}
