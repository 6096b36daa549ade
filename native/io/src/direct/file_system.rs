//! Which file systems make a write durable on `RWF_DSYNC` alone.
//!
//! The flag is a request that each file system implements for itself. FUSE passes it to its daemon
//! as a hint and sends no sync for an asynchronous direct write; stacked and network file systems
//! depend on what is below them. So the flag is trusted only where it is known to work, and
//! everywhere else a write is followed by `fdatasync`.

use std::fs::File;
use std::mem::MaybeUninit;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

/// `f_type` of ext4 and of XFS, from statfs(2).
const TRUSTED: [u32; 2] = [0xef53, 0x5846_5342];

/// Whether a completed write with `RWF_DSYNC` to `file` is durable.
pub(super) fn honours_dsync(file: &File) -> bool {
    is_local_ext4_or_xfs(file)
}

pub(crate) fn is_local_ext4_or_xfs(file: &File) -> bool {
    type_of(file).is_some_and(|kind| file.metadata().is_ok_and(|it| is_trusted(kind, it.dev())))
}

/// 9p reports the type of the host's file system as its own. Unlike a local file system, it has no
/// block device, so its major number is 0.
fn is_trusted(kind: u32, device: u64) -> bool {
    TRUSTED.contains(&kind) && libc::major(device) != 0
}

fn type_of(file: &File) -> Option<u32> {
    let mut stat = MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: the descriptor is open while `file` is borrowed and `stat` has space for the result,
    // which is read only after the call has succeeded.
    let stat = unsafe {
        (libc::fstatfs(file.as_raw_fd(), stat.as_mut_ptr()) == 0).then(|| stat.assume_init())
    };
    // The field's type differs between platforms; all magic numbers have 32 bits.
    stat.map(|stat| stat.f_type as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_ext4_and_xfs_are_trusted() {
        let (disk, anonymous) = (libc::makedev(8, 1), libc::makedev(0, 44));
        let (ext4, xfs, fuse, overlay) = (0xef53, 0x5846_5342, 0x6573_5546, 0x794c_7630);
        assert!(is_trusted(ext4, disk) && is_trusted(xfs, disk));
        assert!(!is_trusted(fuse, disk), "fuseblk");
        for kind in [fuse, overlay, ext4] {
            assert!(!is_trusted(kind, anonymous), "{kind:#x}");
        }
    }

    #[test]
    fn the_type_comes_from_the_kernel() {
        assert_eq!(type_of(&File::open("/proc/self/status").unwrap()), Some(0x9fa0));
    }
}
