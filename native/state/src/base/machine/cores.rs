//! Decides whether a server has its CPU cores to itself, so that its schedulers can be bound to
//! them.
//!
//! A bound scheduler waits when another process occupies its core, even if another core is free.

use ferric_runtime::thread;

use super::control_groups::{Controller, Read, of_this_process};
use crate::base::platform::{Os, Platform};

/// With this many cores or fewer, the server shares them with its clients, and binding was measured
/// to cost up to half of the throughput.
const MAX_SHARED_CORES: usize = 2;

const CPU: Controller =
    Controller { name: "cpu", files: &["cpu.max"], files_of_v1: &["cpu.cfs_quota_us"] };

/// Whether a server that starts now has, as far as is known, the cores to itself.
pub fn are_for_one_server() -> bool {
    let cores = thread::processors();
    cores > MAX_SHARED_CORES
        && cores == thread::parallelism()
        && !is_limited(&Os::read_system_file)
        && Os::may_bind_schedulers()
}

/// Whether the process's control groups have a CPU quota. They then take turns on all cores.
pub fn is_limited(read: Read<'_>) -> bool {
    // "quota period", or the quota alone; "max" and -1 mean no quota.
    let quota = |text: &str| text.split_whitespace().next()?.parse::<u64>().ok();
    !of_this_process(read, &CPU, quota).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_of_any_group_above_counts() {
        let is_limited = |group: &str, file: &str, text: &str| {
            is_limited(&|path| match path.to_str() {
                Some("/proc/self/cgroup") => Some(group.to_owned()),
                Some(path) if path == file => Some(text.to_owned()),
                _ => None,
            })
        };
        let v2 = "0::/pod/container\n";
        assert!(is_limited(v2, "/sys/fs/cgroup/pod/cpu.max", "150000 100000\n"));
        assert!(!is_limited(v2, "/sys/fs/cgroup/pod/cpu.max", "max 100000\n"));
        let v1 = "4:memory:/pod\n3:cpu,cpuacct:/pod\n";
        assert!(is_limited(v1, "/sys/fs/cgroup/cpu/pod/cpu.cfs_quota_us", "50000\n"));
        assert!(!is_limited(v1, "/sys/fs/cgroup/cpu/pod/cpu.cfs_quota_us", "-1\n"));
        assert!(!is_limited("", "", ""));
    }
}
