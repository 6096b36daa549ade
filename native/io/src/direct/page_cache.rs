//! Whether direct writes to a file really bypass the page cache.
//!
//! ext4 accepts `O_DIRECT` for a file that it encrypts or whose data it journals, and then buffers
//! the writes. It reports a failed writeback to only one sync of a descriptor, so of two writes in
//! flight, the one that has failed could succeed.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

/// `STATX_DIOALIGN` and `STATX_ATTR_ENCRYPTED` of statx(2).
const HAS_ALIGNMENT: u32 = 0x2000;
const ENCRYPTED: u64 = 0x800;
/// `FS_JOURNAL_DATA_FL` of ioctl_iflags(2), which `chattr +j` sets.
const JOURNAL_DATA: libc::c_long = 0x4000;

/// `struct statx`, which the bindings of older versions of musl lack.
#[derive(Default)]
#[repr(C)]
struct Statx {
    mask: u32,
    _block_size: u32,
    attributes: u64,
    _before_alignment: [u64; 17],
    _direct_memory_alignment: u32,
    direct_offset_alignment: u32,
    _rest: [u64; 12],
}

const _: () = assert!(size_of::<Statx>() == 256);

/// False also if the kernel does not say, which costs only the overlap of writes.
pub(super) fn is_bypassed(file: &File) -> bool {
    statx(file).is_some_and(|status| is_direct(&status, || journals_data(file)))
}

/// Linux reports encryption since 4.11, but the alignment only since 6.1.
fn is_direct(status: &Statx, journals_data: impl FnOnce() -> bool) -> bool {
    if status.attributes & ENCRYPTED != 0 {
        false
    } else if status.mask & HAS_ALIGNMENT != 0 {
        status.direct_offset_alignment != 0
    } else {
        !journals_data()
    }
}

fn statx(file: &File) -> Option<Statx> {
    let mut status = Statx::default();
    let descriptor = libc::c_long::from(file.as_raw_fd());
    let flags = libc::c_long::from(libc::AT_EMPTY_PATH);
    let mask = libc::c_ulong::from(HAS_ALIGNMENT);
    // SAFETY: the descriptor is open while `file` is borrowed, the path ends in NUL, and `status`
    // has the 256 bytes that the kernel writes.
    let result = unsafe {
        libc::syscall(libc::SYS_statx, descriptor, c"".as_ptr(), flags, mask, &raw mut status)
    };
    (result == 0).then_some(status)
}

fn journals_data(file: &File) -> bool {
    let mut flags: libc::c_long = 0;
    // SAFETY: the descriptor is open while `file` is borrowed, and the kernel writes at most a
    // `long` to `flags`.
    let result = unsafe { libc::ioctl(file.as_raw_fd(), libc::FS_IOC_GETFLAGS, &raw mut flags) };
    let read = |path: &str| fs::read_to_string(path).ok();
    result == 0 && flags & JOURNAL_DATA != 0
        || file.metadata().is_ok_and(|it| is_mounted_journaling(it.dev(), &read))
}

/// The list of mounts omits an option that is the volume's default. ext4's own list has them all,
/// but a sandbox may hide it.
fn is_mounted_journaling(device: u64, read: &dyn Fn(&str) -> Option<String>) -> bool {
    let device = format!("{}:{}", libc::major(device), libc::minor(device));
    let of_ext4 = || {
        let variables = read(&format!("/sys/dev/block/{device}/uevent"))?;
        let name = variables.lines().find_map(|line| line.strip_prefix("DEVNAME="))?;
        read(&format!("/proc/fs/ext4/{name}/options"))
    };
    let of_mount = || {
        let mounts = read("/proc/self/mountinfo")?;
        mounts.lines().find(|line| line.split(' ').nth(2) == Some(&device)).map(str::to_owned)
    };
    let options = of_ext4().or_else(of_mount).unwrap_or_default();
    options.split([' ', ',', '\n']).any(|option| option == "data=journal")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(attributes: u64, alignment: Option<u32>) -> Statx {
        let mask = alignment.map_or(0, |_| HAS_ALIGNMENT);
        let direct_offset_alignment = alignment.unwrap_or(0);
        Statx { mask, attributes, direct_offset_alignment, ..Statx::default() }
    }

    #[test]
    fn an_encrypted_file_and_one_without_an_alignment_are_buffered() {
        assert!(is_direct(&status(0, Some(512)), || unreachable!()));
        assert!(!is_direct(&status(0, Some(0)), || false));
        assert!(!is_direct(&status(ENCRYPTED, Some(4096)), || false));
    }

    #[test]
    fn an_older_kernel_is_direct_unless_it_encrypts_or_journals_the_data() {
        assert!(is_direct(&status(0, None), || false));
        assert!(!is_direct(&status(0, None), || true));
        assert!(!is_direct(&status(ENCRYPTED, None), || false));
    }

    #[test]
    fn journaling_is_found_in_the_options_of_ext4_or_else_of_the_mount() {
        let read = |path: &str| {
            let text = match path {
                "/sys/dev/block/8:3/uevent" => "MAJOR=8\nDEVNAME=sda3\n",
                "/proc/fs/ext4/sda3/options" => "rw\ndata=journal\n",
                "/proc/self/mountinfo" => {
                    "20 1 8:1 / / rw - ext4 /dev/sda1 rw,data=ordered\n\
                     21 1 8:2 / /a rw - ext4 /dev/sda2 rw,data=journal\n\
                     22 1 8:3 / /b rw - ext4 /dev/sda3 rw\n"
                }
                _ => return None,
            };
            Some(text.to_owned())
        };
        let found = [1, 2, 3].map(|minor| is_mounted_journaling(libc::makedev(8, minor), &read));
        assert_eq!(found, [false, true, true]);
    }

    #[test]
    fn the_status_comes_from_the_kernel() {
        assert_eq!(std::mem::offset_of!(Statx, direct_offset_alignment), 0x9c);
        let status = statx(&File::open("/proc/self/status").unwrap()).unwrap();
        assert!(status.mask != 0 && status.mask & HAS_ALIGNMENT == 0);
    }
}
