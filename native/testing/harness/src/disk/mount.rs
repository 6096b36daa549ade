//! Loop-mounted images.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::DiskError;
use super::program::run;

/// Unmount attempts while the processes that used the disk exit, and the pause between them.
const UNMOUNT_ATTEMPTS: u32 = 50;
const UNMOUNT_PAUSE: Duration = Duration::from_millis(100);

/// Size of the image that probes for loop device support, in bytes.
const PROBE_IMAGE_BYTES: u64 = 8 << 20;

/// Moves this process, which must still be single-threaded, into a private mount namespace, and
/// checks that it can mount an image in the directory `scratch`.
///
/// # Errors
/// [`DiskError::NotAllowed`] when it cannot.
pub fn enter(scratch: &Path) -> Result<(), DiskError> {
    let not_allowed = |what: &str| {
        let what = what.to_owned();
        move |error: io::Error| DiskError::NotAllowed(format!("{what}: {error}"))
    };
    // SAFETY: unshare(2) takes a number; it touches no memory.
    succeeded(unsafe { libc::unshare(libc::CLONE_NEWNS) })
        .map_err(not_allowed("no mount namespace (this needs root)"))?;
    let flags = libc::MS_REC | libc::MS_PRIVATE;
    let null = std::ptr::null();
    // SAFETY: mount(2) reads the path, which ends with a zero byte; the other pointers may be null
    // when only the propagation of mounts is changed.
    succeeded(unsafe { libc::mount(null, c"/".as_ptr(), null, flags, null.cast()) })
        .map_err(not_allowed("no private mounts"))?;
    try_a_mount(scratch).map_err(|error| DiskError::NotAllowed(error.to_string()))
}

fn succeeded(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn try_a_mount(scratch: &Path) -> Result<(), DiskError> {
    let image = scratch.join("trial.img");
    make_image(&image, PROBE_IMAGE_BYTES)?;
    let mount = Mount::direct(&image, &scratch.join("trial"));
    // A successful mount keeps the file open.
    fs::remove_file(&image).map_err(failed(&image))?;
    mount.map(drop)
}

/// Creates a sparse file of `size` bytes with an ext4 file system.
///
/// # Errors
/// There is no space, or no mkfs.ext4.
pub fn make_image(path: &Path, size: u64) -> Result<(), DiskError> {
    let file = fs::File::create(path).map_err(failed(path))?;
    file.set_len(size).map_err(failed(path))?;
    // No blocks are reserved for root, as which the test runs, and no lazy initialisation is left
    // to run during the test.
    let settings = ["-q", "-F", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0"];
    let args = settings.iter().map(OsStr::new).chain([path.as_os_str()]);
    run("mkfs.ext4", &args.collect::<Vec<_>>()).map(drop)
}

/// A mounted image. Dropping it unmounts it and detaches its loop device.
pub struct Mount {
    dir: PathBuf,
}

impl Mount {
    /// Mounts `image` at `dir`, which is created. The file system's writes bypass the page cache,
    /// so the image holds exactly what a disk would have received.
    ///
    /// # Errors
    /// The machine does not allow it, or the image is corrupt.
    pub fn direct(image: &Path, dir: &Path) -> Result<Mount, DiskError> {
        Mount::new(image, dir, &["--direct-io=on"], "rw")
    }

    /// Mounts `image` at `dir` without write barriers, for a file system that need not survive a
    /// crash.
    ///
    /// # Errors
    /// See [`Mount::direct`].
    pub fn fast(image: &Path, dir: &Path) -> Result<Mount, DiskError> {
        Mount::new(image, dir, &[], "nobarrier")
    }

    fn new(image: &Path, dir: &Path, attach: &[&str], how: &str) -> Result<Mount, DiskError> {
        fs::create_dir_all(dir).map_err(failed(dir))?;
        let args = attach.iter().chain(&["--show", "--find"]).map(OsStr::new);
        let device = run("losetup", &args.chain([image.as_os_str()]).collect::<Vec<_>>())?;
        let args = ["-t", "ext4", "-o", how, &device].map(OsStr::new).into_iter();
        let mounted = run("mount", &args.chain([dir.as_os_str()]).collect::<Vec<_>>());
        // A device in use is only marked: the kernel detaches it when its last user is gone.
        let detached = run("losetup", &["--detach", &device]);
        mounted?;
        let mount = Mount { dir: dir.to_owned() };
        detached.map(|_| mount)
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.dir
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        for _ in 0..UNMOUNT_ATTEMPTS {
            if run("umount", &[&self.dir]).is_ok() {
                return;
            }
            thread::sleep(UNMOUNT_PAUSE);
        }
        // The mount would also disappear with the namespace when this process exits.
        if let Err(error) = run("umount", &[OsStr::new("--lazy"), self.dir.as_os_str()]) {
            eprintln!("{} stays mounted until we end: {error}", self.dir.display());
        }
    }
}

/// An error that names the file.
pub(super) fn failed(path: &Path) -> impl FnOnce(io::Error) -> DiskError {
    move |error| DiskError::Failed(format!("{}: {error}", path.display()))
}
