//! Information about other processes and about mounts on Linux, mostly from /proc.

use std::fs;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::instance::owner::Owner;

/// The IDs of all processes.
pub(crate) fn processes() -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// A process's arguments, each ending in NUL.
pub(crate) fn arguments(pid: u32) -> Option<Vec<u8>> {
    fs::read(format!("/proc/{pid}/cmdline")).ok()
}

/// The variables that a process was started with, each ending in NUL, if this user may read them.
pub(crate) fn environment(pid: u32) -> Option<Vec<u8>> {
    let path = format!("/proc/{pid}/environ");
    fs::read(&path).ok().or_else(|| {
        // Root in a container lacks CAP_SYS_PTRACE, but may become the process's user.
        let owner = fs::metadata(&path).ok()?;
        let mut cat = Command::new("cat");
        let output = cat.arg(&path).env_clear().uid(owner.uid()).gid(owner.gid()).output().ok()?;
        output.status.success().then_some(output.stdout)
    })
}

/// The real user and the groups of a process.
pub(crate) fn owner(pid: u32) -> Option<Owner> {
    let status = fs::read(format!("/proc/{pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let numbers = |name| -> Option<Vec<u32>> {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().map(|number| number.parse().ok()).collect()
    };
    let (user, group) = (*numbers("Uid:")?.first()?, *numbers("Gid:")?.first()?);
    Some(Owner { user, group, groups: numbers("Groups:")? })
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

/// False if the process is known to be in another network namespace, as in a container.
pub(crate) fn shares_network(pid: u32) -> bool {
    let network = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    network(&pid.to_string()).zip(network("self")).is_none_or(|(its, own)| its == own)
}

/// The path at which this process reaches `path` of process `pid`, which may be in a container.
pub(crate) fn path_in(pid: u32, path: &Path) -> PathBuf {
    format!("/proc/{pid}/root{}", path.display()).into()
}

/// The process at the other end of a Unix socket, unless it is in a hidden PID namespace.
pub(crate) fn peer(socket: BorrowedFd<'_>) -> Option<u32> {
    let mut peer = libc::ucred { pid: 0, uid: 0, gid: 0 };
    let mut len = size_of::<libc::ucred>() as libc::socklen_t;
    let (fd, buffer) = (socket.as_raw_fd(), (&raw mut peer).cast());
    // SAFETY: the descriptor is open, and the kernel writes at most `len` bytes to `peer`.
    let status =
        unsafe { libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_PEERCRED, buffer, &mut len) };
    u32::try_from(peer.pid).ok().filter(|pid| status == 0 && *pid != 0)
}

/// Mounts in the form of fstab(5), among them the one that holds `dir`.
pub(crate) fn mounts(_dir: &Path) -> Option<String> {
    fs::read_to_string("/proc/self/mounts").ok()
}
