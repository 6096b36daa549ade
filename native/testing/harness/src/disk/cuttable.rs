//! A disk of which a point-in-time copy can be taken.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::mount::{Mount, failed, make_image};
use super::program::output;
use super::{DiskError, program};

/// Extra space for the outer file system, which holds the inner image, in bytes.
const OUTER_EXTRA_BYTES: u64 = 128 << 20;

/// Freezes the file system at `$1` while `$2` is copied to `$3`. A file system left frozen would
/// keep everything that uses it from exiting, so the shell ignores the signals that may end the
/// test, and always thaws.
const FREEZE_AND_COPY: &str = r#"
    trap "" HUP INT TERM
    fsfreeze --freeze "$1" || exit
    cp --sparse=always "$2" "$3"
    status=$?
    fsfreeze --unfreeze "$1"
    exit "$status"
"#;

/// A file system in an image file, which is itself on a dedicated file system.
///
/// The server uses the inner one. It is on a loop device with direct I/O, so data that it has not
/// written to its device is not in the image. The outer one is frozen (FIFREEZE) while the image is
/// copied, which holds back every write of the loop device. Otherwise the inner file system would
/// keep writing during the copy, and a journal copied later than the blocks it describes is not a
/// state that any disk can be in. Freezing the inner one instead would flush its cached data, which
/// is exactly what a power cut loses.
///
/// The copy shows which writes had been submitted to the device. A real device with a cache may
/// lose writes that were not followed by a flush, and may reorder them; this one never does. So a
/// server whose syncs do not reach the device would not be detected.
pub struct CuttableDisk {
    // Dropped, and so unmounted, in this order.
    inner: Mount,
    outer: Mount,
    image: PathBuf,
}

impl CuttableDisk {
    /// An empty disk of `size` bytes, with everything it needs below the directory `scratch`.
    ///
    /// # Errors
    /// See [`Mount::direct`].
    pub fn new(scratch: &Path, size: u64) -> Result<CuttableDisk, DiskError> {
        let below = scratch.join("below.img");
        make_image(&below, size + OUTER_EXTRA_BYTES)?;
        let outer = Mount::fast(&below, &scratch.join("below"))?;
        // The mount keeps the file open. Once it is unlinked, its space is freed however the test
        // exits.
        fs::remove_file(&below).map_err(failed(&below))?;
        let image = outer.path().join("disk.img");
        make_image(&image, size)?;
        let inner = Mount::direct(&image, &scratch.join("disk"))?;
        Ok(CuttableDisk { inner, outer, image })
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        self.inner.path()
    }

    /// Flushes the file system to its device.
    ///
    /// # Errors
    /// `sync` fails.
    pub fn sync(&self) -> Result<(), DiskError> {
        let args = ["--file-system".as_ref(), self.path().as_os_str()];
        program::run("sync", &args).map(drop)
    }

    /// Copies the device's current content to a file, and runs file system recovery on the copy, as
    /// after a power cut.
    ///
    /// # Errors
    /// There is no space, or the copy's file system is beyond repair.
    pub fn copy(&self, to: &Path) -> Result<(), DiskError> {
        let mut command = Command::new("sh");
        command.args(["-c", FREEZE_AND_COPY, "sh"]).arg(self.outer.path());
        command.arg(&self.image).arg(to).process_group(0);
        output(command)?;
        let status = Command::new("e2fsck").arg("-p").arg(to).output().map_err(failed(to))?;
        // Status 1 means that e2fsck repaired something, which can be just a journal replay.
        match status.status.code() {
            Some(0 | 1) => Ok(()),
            _ => Err(DiskError::Failed(format!(
                "e2fsck ended with {}: {}",
                status.status,
                String::from_utf8_lossy(&status.stdout).trim_end()
            ))),
        }
    }
}
