//! Whether a server has its processor cores for itself, so that its schedulers can be bound to them.
//!
//! A bound scheduler that finds its core taken by somebody else waits for it, while another core may be free.

use crate::machine::control_groups::{Controller, Read, of_this_process};
use crate::platform::{Os, Platform};

/// With as few as these the server shares them with its clients: that was measured to cost up to half of the throughput.
const FEW: usize = 2;

const CPU: Controller =
    Controller { name: "cpu", files: &["cpu.max"], files_of_v1: &["cpu.cfs_quota_us"] };

/// Whether nothing is known of anybody who shares the cores with a server that starts now.
pub fn are_for_one_server() -> bool {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    cores > FEW && !is_limited(&Os::read_system_file) && Os::may_bind_schedulers()
}

/// Whether processor time is measured out to the process's control groups. They then use any core, in turn.
pub fn is_limited(read: Read<'_>) -> bool {
    // "quota period", or the quota alone; "max" and -1 are none.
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
