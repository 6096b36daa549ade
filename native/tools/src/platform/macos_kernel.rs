//! Information about other processes and about mounts on macOS. `linux_kernel.rs` has the same
//! functions.

use std::ffi::{CStr, CString};
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use ferric_server::platform::macos::StartStrings;

use crate::instance::owner::Owner;

/// Process IDs have five digits.
const MAX_PROCESSES: usize = 100_000;

pub(crate) fn processes() -> Vec<u32> {
    let mut pids = vec![0u32; MAX_PROCESSES];
    let len = size_of_val(&pids[..]) as libc::c_int;
    // SAFETY: the kernel writes at most `len` bytes.
    let count = unsafe { libc::proc_listallpids(pids.as_mut_ptr().cast(), len) };
    pids.truncate(usize::try_from(count).unwrap_or(0));
    pids
}

/// Unlike Linux, macOS shows them only to the process's user and to root.
pub(crate) fn arguments(pid: u32) -> Option<Vec<u8>> {
    StartStrings::of(pid).ok().map(|strings| strings.arguments)
}

pub(crate) fn environment(pid: u32) -> Option<Vec<u8>> {
    StartStrings::of(pid).ok().map(|strings| strings.environment)
}

/// Without its supplementary groups.
pub(crate) fn owner(pid: u32) -> Option<Owner> {
    info(pid).map(|it| Owner { user: it.pbsi_ruid, group: it.pbsi_rgid, groups: Vec::new() })
}

/// A process closes its files before it becomes a zombie.
pub(crate) fn is_alive(pid: u32) -> bool {
    info(pid).is_some_and(|info| info.pbsi_status != libc::SZOMB)
}

fn info(pid: u32) -> Option<libc::proc_bsdshortinfo> {
    let mut info = MaybeUninit::<libc::proc_bsdshortinfo>::uninit();
    let (pid, len) = (pid as libc::c_int, size_of_val(&info) as libc::c_int);
    // Without this argument, a process that is still exiting would not be found.
    let include_zombies = 1;
    // SAFETY: the buffer has `len` bytes, and is read only after the call has filled all of them.
    unsafe {
        let buffer = info.as_mut_ptr().cast();
        let got =
            libc::proc_pidinfo(pid, libc::PROC_PIDT_SHORTBSDINFO, include_zombies, buffer, len);
        (got == len).then(|| info.assume_init())
    }
}

pub(crate) fn shares_network(_pid: u32) -> bool {
    true
}

pub(crate) fn path_in(_pid: u32, path: &Path) -> PathBuf {
    path.to_owned()
}

pub(crate) fn peer(socket: BorrowedFd<'_>) -> Option<u32> {
    let mut pid: libc::pid_t = 0;
    let mut len = size_of_val(&pid) as libc::socklen_t;
    let (fd, buffer) = (socket.as_raw_fd(), (&raw mut pid).cast());
    // SAFETY: the descriptor is open, and the kernel writes at most `len` bytes to `pid`.
    let status =
        unsafe { libc::getsockopt(fd, libc::SOL_LOCAL, libc::LOCAL_PEERPID, buffer, &mut len) };
    u32::try_from(pid).ok().filter(|pid| status == 0 && *pid != 0)
}

pub(crate) fn mounts(dir: &Path) -> Option<String> {
    let path = CString::new(dir.as_os_str().as_bytes()).ok()?;
    let mut stat = MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: `path` ends in NUL, and there is space for the result. It is read only after the call
    // has filled it, and its names end in NUL.
    let [mount_point, kind] = unsafe {
        (libc::statfs(path.as_ptr(), stat.as_mut_ptr()) == 0).then(|| {
            let stat = stat.assume_init_ref();
            [stat.f_mntonname.as_ptr(), stat.f_fstypename.as_ptr()]
                .map(|name| CStr::from_ptr(name).to_string_lossy().into_owned())
        })
    }?;
    // The data volume is mounted at /System/Volumes/Data, but its folders also appear in the root.
    let mount_point = if dir.starts_with(&mount_point) { &mount_point } else { "/" };
    Some(format!("- {} {kind} rw 0 0", mount_point.replace(' ', "\\040")))
}
