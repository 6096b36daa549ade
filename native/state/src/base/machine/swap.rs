//! Whether the kernel swaps this process out at its memory limit, or kills it.

use std::path::Path;

use super::budget::machine_memory;
use super::control_groups::{Controller, Read, groups};
use super::memory_limits::limits;

/// In version 2, each group may limit its swap space. Version 1 limits the sum of memory and swap
/// space, and `memory.stat` has the limits that result from all ancestors.
const SWAP: Controller =
    Controller { name: "memory", files: &["memory.swap.max"], files_of_v1: &["memory.stat"] };
/// Only version 1 has a setting for each group.
const SWAPPINESS: Controller =
    Controller { name: "memory", files: &[], files_of_v1: &["memory.swappiness"] };

/// Whether the machine has swap space, and the process's control groups may use it. `None` on a
/// system without Linux's files.
pub fn may_swap(read: Read<'_>) -> Option<bool> {
    swap_bytes(read).map(|bytes| bytes > 0)
}

/// The swap space that the process may use. `None` on a system without Linux's files.
pub(super) fn swap_bytes(read: Read<'_>) -> Option<u64> {
    let machine = machine_memory(read);
    // A kernel that was built without swap has no such file.
    let Some(devices) = read(Path::new("/proc/swaps")) else { return machine.map(|_| 0) };
    let kilobytes = |line: &str| line.split_ascii_whitespace().nth(2)?.parse::<u64>().ok();
    let of_devices = devices.lines().skip(1).filter_map(kilobytes).sum::<u64>() << 10;
    let settings = groups(read, &SWAP).into_iter().flat_map(|group| group.texts(read));
    let bytes = settings.filter_map(|text| allowance(&text)).fold(of_devices, u64::min);
    // With a swappiness of 0, only a machine that runs out of memory swaps, and a group does not.
    let is_limited = limits(read).iter().any(|(bytes, _)| Some(*bytes) < machine);
    Some(if is_limited && swappiness(read) == Some(0) { 0 } else { bytes })
}

/// The swappiness that applies to the process.
pub fn swappiness(read: Read<'_>) -> Option<u64> {
    let own = groups(read, &SWAPPINESS).into_iter().flat_map(|group| group.texts(read)).next();
    own.or_else(|| read(Path::new("/proc/sys/vm/swappiness")))?.trim().parse().ok()
}

/// The swap space that one of the files of [`SWAP`] allows, if it has a limit.
fn allowance(text: &str) -> Option<u64> {
    /// Version 1 shows a number just below 2^63 if there is no limit.
    const UNLIMITED_BYTES: u64 = 1 << 62;
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok());
    match field("hierarchical_memory_limit ").zip(field("hierarchical_memsw_limit ")) {
        Some((memory, with_swap)) => {
            (memory < UNLIMITED_BYTES).then(|| with_swap.saturating_sub(memory))
        }
        None => text.trim().parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: (&str, &str) = ("/proc/self/cgroup", "4:memory:/pod/own\n");
    const V2: (&str, &str) = ("/proc/self/cgroup", "0::/pod/own\n");
    const STAT: &str = "/sys/fs/cgroup/memory/pod/own/memory.stat";
    const MACHINE: [(&str, &str); 3] = [
        ("/proc/meminfo", "MemTotal: 1000 kB\n"),
        ("/proc/swaps", "Filename Type Size\n/swap file 4\n"),
        ("/proc/sys/vm/swappiness", "60\n"),
    ];

    /// On a machine with swap space, unless `files` say otherwise.
    fn may_swap_with(files: &[(&str, &str)]) -> bool {
        swap_bytes_with(files) > 0
    }

    fn swap_bytes_with(files: &[(&str, &str)]) -> u64 {
        let read = |path: &Path| {
            let found = files.iter().chain(&MACHINE).find(|(name, _)| Path::new(name) == path);
            found.map(|(_, text)| (*text).to_owned())
        };
        swap_bytes(&read).expect("Linux")
    }

    #[test]
    fn a_machine_needs_a_swap_device() {
        assert!(may_swap_with(&[V2]));
        assert!(!may_swap_with(&[V2, ("/proc/swaps", "Filename\n")]));
        assert_eq!(may_swap(&|_| None), None);
    }

    #[test]
    fn any_ancestor_can_forbid_swap_in_version_2() {
        assert!(may_swap_with(&[V2, ("/sys/fs/cgroup/pod/memory.swap.max", "max\n")]));
        assert!(!may_swap_with(&[V2, ("/sys/fs/cgroup/pod/memory.swap.max", "0\n")]));
    }

    #[test]
    fn the_swap_space_is_the_least_of_the_devices_and_the_groups() {
        assert_eq!(swap_bytes_with(&[V2]), 4096);
        assert_eq!(swap_bytes_with(&[V2, ("/sys/fs/cgroup/pod/memory.swap.max", "300\n")]), 300);
        let stat = "hierarchical_memory_limit 100\nhierarchical_memsw_limit 250\n";
        assert_eq!(swap_bytes_with(&[V1, (STAT, stat)]), 150);
    }

    #[test]
    fn equal_limits_forbid_swap_in_version_1() {
        let none = 9_223_372_036_854_771_712_u64;
        for (memory, sum, expected) in [(100, 100, false), (100, 200, true), (none, none, true)] {
            let stat =
                format!("hierarchical_memory_limit {memory}\nhierarchical_memsw_limit {sum}\n");
            assert_eq!(may_swap_with(&[V1, (STAT, &stat)]), expected, "{memory} {sum}");
        }
    }

    #[test]
    fn a_swappiness_of_0_forbids_swap_only_under_a_limit() {
        let global = ("/proc/sys/vm/swappiness", "0\n");
        assert!(may_swap_with(&[V2, global]));
        assert!(!may_swap_with(&[V2, global, ("/sys/fs/cgroup/pod/memory.max", "100\n")]));
        let own = ("/sys/fs/cgroup/memory/pod/own/memory.swappiness", "0\n");
        assert!(!may_swap_with(&[V1, own, (STAT, "hierarchical_memory_limit 100\n")]));
    }
}
