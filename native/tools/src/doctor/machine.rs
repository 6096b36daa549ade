//! Checks the memory, file descriptors and processors that the kernel gives a process. A check is
//! skipped if the kernel does not report its values.

use std::path::Path;

use ferric_server::machine::swap::{may_swap, swappiness};
use ferric_server::machine::{budget, cores};

use super::finding::{Finding, Read};

pub(super) fn examine(read: Read<'_>, cores: usize, clients: u64) -> Vec<Finding> {
    [swap(read), huge_pages(read), open_files(read, clients), Some(processors(read, cores))]
        .into_iter()
        .flatten()
        .collect()
}

/// Reports a budget that does not fit the memory limit. `setting` is 0 for the default.
pub(super) fn memory(setting: u64) -> Option<Finding> {
    let wanted = if setting == 0 { budget::share_of_machine() } else { setting };
    let warning = budget::warning(wanted)?;
    let found = format!("a budget of {} MiB", budget::capped(wanted) >> 20);
    Some(Finding::new("memory", found).advise(&warning))
}

fn swap(read: Read<'_>) -> Option<Finding> {
    if !may_swap(read)? {
        return Some(Finding::new("swap", "none"));
    }
    let swappiness = swappiness(read)?;
    let remedy = "All clients of a thread wait while a page is swapped in. Run: sysctl vm.swappiness=0\nFor a container, set --memory-swap equal to --memory.";
    Some(
        Finding::new("swap", format!("on, swappiness {swappiness}"))
            .advise_if(swappiness > 1, remedy),
    )
}

fn huge_pages(read: Read<'_>) -> Option<Finding> {
    const SWITCH: &str = "/sys/kernel/mm/transparent_hugepage/enabled";
    let choices = read(Path::new(SWITCH))?;
    let chosen = choices.split(['[', ']']).nth(1)?;
    let remedy = format!(
        "The process may hold more memory than it uses, and stall while pages are compacted.\nRun: echo madvise >{SWITCH}"
    );
    Some(Finding::new("huge pages", chosen).advise_if(chosen == "always", &remedy))
}

/// The start script raises the soft limit to the hard one, of which the store takes an eighth at
/// most.
fn open_files(read: Read<'_>, clients: u64) -> Option<Finding> {
    let limits = read(Path::new("/proc/self/limits"))?;
    let limits = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    let hard: u64 = limits.split_whitespace().nth(1)?.parse().ok()?;
    let needed = clients.saturating_add(128).saturating_mul(8) / 7;
    let remedy = format!(
        "Raise the limit to {needed}: ulimit -Hn, systemd's LimitNOFILE= or Docker's --ulimit nofile=."
    );
    Some(
        Finding::new("open files", format!("{hard}, for up to {clients} clients"))
            .advise_if(hard < needed, &remedy),
    )
}

fn processors(read: Read<'_>, cores: usize) -> Finding {
    if !cores::is_limited(read) {
        return Finding::new("processors", format!("{cores}, no CPU quota"));
    }
    Finding::new("processors", format!("{cores}, under a CPU quota")).advise(
        "A server that exhausts its quota is throttled until the next period. Give it whole cores:\n--cpuset-cpus, or on Kubernetes no CPU limit or the static CPU manager.",
    )
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;
    use super::*;

    /// A file, its contents on a good machine and on a bad one, and the subject of the finding.
    const FILES: [(&str, &str, &str, &str); 4] = [
        ("/proc/sys/vm/swappiness", "0\n", "60\n", "swap"),
        (
            "/sys/kernel/mm/transparent_hugepage/enabled",
            "always [madvise]",
            "[always] madvise",
            "huge pages",
        ),
        (
            "/proc/self/limits",
            "Max open files  1024  524288  files",
            "Max open files  1024  4096  files",
            "open files",
        ),
        ("/sys/fs/cgroup/cpu.max", "max 100000", "50000 100000", "processors"),
    ];

    #[test]
    fn each_flaw_gets_its_advice_and_no_other() {
        for (.., flawed) in FILES {
            let read = |path: &Path| match FILES.iter().find(|file| Path::new(file.0) == path) {
                Some((_, good, bad, subject)) => {
                    Some(if *subject == flawed { bad } else { good }.to_string())
                }
                None if path.ends_with("cgroup") => Some("0::/\n".into()),
                None => path.ends_with("swaps").then(|| "Filename\n/swap file 4\n".into()),
            };
            let findings = examine(&read, 4, 10_000);
            let advised = findings.iter().filter(|finding| finding.severity != Severity::Good);
            assert_eq!(advised.map(|finding| finding.subject).collect::<Vec<_>>(), [flawed]);
        }
    }
}
