//! What the kernel reports about the machine, the server's process and its files.

use std::fs;
use std::path::Path;

use ferric_server::platform::{Os, Platform};

use super::unavailable;

const MAX_LISTED_FILES: usize = 20_000;
/// Deeper than any file of a store.
const MAX_DEPTH: usize = 5;
/// `USER_HZ`, in which Linux reports CPU time on all supported processors.
const TICKS_PER_SECOND: f64 = 100.0;

const MACHINE_FILES: [&str; 7] = [
    "/proc/version",
    "/proc/loadavg",
    "/proc/pressure/cpu",
    "/proc/pressure/memory",
    "/proc/pressure/io",
    "/proc/meminfo",
    "/proc/self/limits",
];
const CGROUP_FILES: [&str; 8] = [
    "memory.max",
    "memory.high",
    "memory.current",
    "memory.swap.max",
    "memory.events",
    "cpu.max",
    "cpu.stat",
    "pids.max",
];

fn read(path: &str) -> Option<String> {
    Os::read_system_file(Path::new(path))
}

/// Each of the files that exists, under its path.
fn contents(paths: impl Iterator<Item = String>) -> String {
    paths.filter_map(|path| Some(format!("# {path}\n{}\n", read(&path)?.trim_end()))).collect()
}

/// The limits of a process's control group. A container may see its own group as the root.
fn cgroup(process: &str) -> String {
    let groups = read(&format!("/proc/{process}/cgroup")).unwrap_or_default();
    let group = groups.lines().find_map(|line| line.strip_prefix("0::")).unwrap_or_default();
    let own = format!("/sys/fs/cgroup{}", group.trim_end_matches('/'));
    let dir = if Path::new(&own).is_dir() { &own } else { "/sys/fs/cgroup" };
    contents(CGROUP_FILES.iter().map(|name| format!("{dir}/{name}")))
}

pub(super) fn machine() -> String {
    use std::env::consts::{ARCH, OS};
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let release = read("/etc/os-release").unwrap_or_default();
    let name = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME=")).unwrap_or(OS);
    let files = contents(MACHINE_FILES.into_iter().map(str::to_owned));
    format!("{} on {ARCH}, {cores} processors\n{files}{}", name.trim_matches('"'), cgroup("self"))
}

/// Neither the arguments nor the variables, which have secrets.
pub(super) fn process(pid: u32) -> String {
    let paths = ["status", "limits", "io"].into_iter().map(|name| format!("/proc/{pid}/{name}"));
    format!("process {pid}\n{}{}", contents(paths), cgroup(&pid.to_string()))
}

pub(super) fn threads(pid: u32) -> String {
    let entries = match fs::read_dir(format!("/proc/{pid}/task")) {
        Ok(entries) => entries.flatten(),
        Err(error) => return unavailable(error),
    };
    let mut ids: Vec<u32> =
        entries.filter_map(|it| it.file_name().to_str()?.parse().ok()).collect();
    ids.sort_unstable();
    let line = |id: u32| {
        let file = |name| read(&format!("/proc/{pid}/task/{id}/{name}"));
        thread(&file("stat")?, &file("wchan").unwrap_or_default())
    };
    let lines: String = ids.into_iter().filter_map(line).collect();
    format!("      id name             state     user_s   system_s wchan\n{lines}")
}

/// `stat` is as in proc_pid_stat(5). A name may have spaces and parentheses.
fn thread(stat: &str, wchan: &str) -> Option<String> {
    let (start, rest) = stat.rsplit_once(") ")?;
    let (id, name) = start.split_once(" (")?;
    let fields: Vec<&str> = rest.split(' ').collect();
    let seconds = |at: usize| Some(fields.get(at)?.parse::<f64>().ok()? / TICKS_PER_SECOND);
    let state = fields.first()?;
    let user = seconds(11)?;
    let system = seconds(12)?;
    Some(format!("{id:>8} {name:16} {state:5} {user:10.2} {system:10.2} {wchan}\n"))
}

/// The files below a directory, with their sizes in bytes. It follows no link.
pub(super) fn files(dir: &Path) -> String {
    let mut lines = Vec::new();
    list(dir, Path::new(""), &mut lines);
    let rest = if lines.len() >= MAX_LISTED_FILES { "(no more files are listed)\n" } else { "" };
    format!("{}\n{}{rest}", dir.display(), lines.concat())
}

fn list(root: &Path, dir: &Path, lines: &mut Vec<String>) {
    let mut entries: Vec<_> = match fs::read_dir(root.join(dir)) {
        Ok(entries) => entries.flatten().take(MAX_LISTED_FILES).collect(),
        Err(error) => return lines.push(unavailable(error)),
    };
    entries.sort_by_cached_key(fs::DirEntry::file_name);
    for entry in entries {
        // A running server deletes files.
        let Ok(found) = entry.metadata() else { continue };
        if lines.len() >= MAX_LISTED_FILES {
            return;
        }
        let path = dir.join(entry.file_name());
        let slash = if found.is_dir() { "/" } else { "" };
        lines.push(format!("{:>14} {}{slash}\n", found.len(), path.display()));
        if found.is_dir() && path.components().count() < MAX_DEPTH {
            list(root, &path, lines);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_has_its_name_state_cpu_time_and_wait() {
        let stat = "17 (a (b) c) D 1 1 1 0 -1 4194368 5 0 0 0 1234 56 0 0 20 0 30 0 99\n";
        let line = thread(stat, "io_schedule").expect("valid");
        let words: Vec<_> = line.split_whitespace().collect();
        assert_eq!(words, ["17", "a", "(b)", "c", "D", "12.34", "0.56", "io_schedule"]);
    }
}
