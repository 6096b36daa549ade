//! What /proc says about other processes.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

use ferric_config::Environment;

/// Names a server on its command line, with or without Erlang distribution.
pub(crate) const NODE_FLAG: &str = "-ferricstore_node";

/// The process of a server that has no control socket: it still boots, or its release is older.
pub(crate) fn of_node(node: &str) -> Option<u32> {
    let flags = [NODE_FLAG, "-name", "-sname", "--name", "--sname"];
    let names_it = |pair: &[&str]| flags.contains(&pair[0]) && pair[1] == node;
    // A server of that name in a container is a different one.
    let network = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    let is_here = |pid: &u32| {
        network(&pid.to_string()).zip(network("self")).is_none_or(|(its, own)| its == own)
    };
    with_arguments(move |arguments| arguments.windows(2).any(names_it)).find(is_here)
}

/// The processes whose arguments satisfy `test`.
pub(crate) fn with_arguments(test: impl Fn(&[&str]) -> bool) -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(move |pid| {
        fs::read(format!("/proc/{pid}/cmdline"))
            .is_ok_and(|line| test(&String::from_utf8_lossy(&line).split('\0').collect::<Vec<_>>()))
    })
}

/// The variables that a process was started with, if this user may read them.
pub(crate) fn environment(pid: u32) -> Option<Environment> {
    let path = format!("/proc/{pid}/environ");
    let bytes = fs::read(&path).ok().or_else(|| {
        // Root in a container lacks CAP_SYS_PTRACE, but may become the process's user.
        let owner = fs::metadata(&path).ok()?;
        let mut cat = Command::new("cat");
        let output = cat.arg(&path).env_clear().uid(owner.uid()).gid(owner.gid()).output().ok()?;
        output.status.success().then_some(output.stdout)
    })?;
    let text = String::from_utf8_lossy(&bytes);
    let pairs = text.split('\0').filter_map(|pair| pair.split_once('='));
    Some(Environment::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))))
}

/// Whether the process may still hold files. A zombie does until its last thread has exited.
pub(crate) fn is_alive(pid: u32) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { return false };
    match stat.rsplit_once(") ").and_then(|(_, fields)| fields.chars().next()) {
        None | Some('X') => false,
        Some('Z') => fs::read_dir(format!("/proc/{pid}/task")).is_ok_and(|it| it.count() > 1),
        Some(_) => true,
    }
}

/// Whether Erlang can run in the working directory. After `sudo -u` it often cannot.
pub(crate) fn can_use_working_directory() -> bool {
    std::env::current_dir().and_then(|dir| fs::read_dir(dir.join("."))).is_ok()
}
