//! Stamps: empty files that identify a directory where inode numbers do not.
//!
//! No program can set a file's status change time (`ctime`). A file that is never changed therefore
//! keeps its time across mounts, and each copy of it gets another.

use std::fs;
use std::io::{ErrorKind, Result};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use ferric_runtime::sync::Mutex;

/// gVisor reports this fixed build date for its kernel.
const GVISOR_BUILD: &str = "Sun Jan 10 15:06:54 PST 2016";
/// An arbitrary past time that every file system can store.
const MODIFIED_AT: Duration = Duration::from_secs(1_000_000_000);

/// See [`super::Io::stamp`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The status change time in Unix nanoseconds; never 0.
    pub changed_ns: u64,
    /// The inode number, or 0 where those are known to mean nothing.
    pub inode: u64,
}

/// Whether this process runs under gVisor. Each sandbox numbers the files of a volume in the order
/// of their first use, and has file locks of its own.
pub fn is_gvisor() -> bool {
    static IS_GVISOR: LazyLock<bool> = LazyLock::new(|| {
        fs::read_to_string("/proc/version").is_ok_and(|text| text.contains(GVISOR_BUILD))
    });
    *IS_GVISOR
}

pub(super) fn create(path: &Path) -> Result<()> {
    // The markers of a directory have different threads, and none may record an unfinished stamp.
    static CREATING: Mutex<()> = Mutex::new(());
    let _creating = CREATING.lock();
    let file = match crate::private::options(path).create_new(true).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
        file => file?,
    };
    // After a change, gVisor would report a time from its own clock instead of the volume's.
    if !is_gvisor() {
        // If this fails, `read` ignores the stamp.
        let _ = file.set_modified(UNIX_EPOCH + MODIFIED_AT);
    }
    file.sync_all()
}

pub(super) fn read(path: &Path) -> Result<Option<Stamp>> {
    let file = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    // Some file systems report the modification time instead, which a copy can keep.
    let is_genuine = file.ctime() > 0 && (is_gvisor() || file.ctime() != file.mtime());
    let changed = Duration::new(file.ctime() as u64, file.ctime_nsec() as u32);
    let inode = if is_gvisor() { 0 } else { file.ino() };
    Ok(is_genuine.then_some(Stamp { changed_ns: changed.as_nanos() as u64, inode }))
}
