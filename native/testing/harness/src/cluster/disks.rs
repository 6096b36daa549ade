//! Disks that fill up, fail, hang or corrupt data.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::Failure;
use crate::disk::{DiskError, Mount, make_image};

/// Mounts a file system of `size` bytes below `dir`, and points `data` to a directory on it.
pub(super) fn mount(dir: &Path, size: u64, data: &mut PathBuf) -> Result<Mount, Failure> {
    let failed = |error: DiskError| Failure::Program(error.to_string());
    let image = dir.join("disk.img");
    make_image(&image, size).map_err(failed)?;
    let mount = Mount::direct(&image, &dir.join("disk")).map_err(failed)?;
    *data = mount.path().join("data");
    Ok(mount)
}

/// The behavior of a node's syncs.
#[derive(Clone, Copy)]
pub(super) enum Syncs {
    Work,
    Fail,
    Hang,
}

/// Intercepts a node's syncs with a preloaded library. Unlike a frozen file system, that needs no
/// root and leaves nothing behind when the test is killed.
pub(super) struct FaultyDisk {
    library: PathBuf,
    link: PathBuf,
}

impl FaultyDisk {
    /// Compiles the library. Its files are named like `base`, with other extensions.
    pub(super) fn new(base: &Path) -> Result<FaultyDisk, Failure> {
        let [source, library, link] = ["c", "so", "syncs"].map(|it| base.with_extension(it));
        fs::write(&source, include_str!("faulty_disk.c")).map_err(Failure::io("faulty_disk.c"))?;
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]);
        match compiler.status().map_err(Failure::io("cc"))?.success() {
            true => Ok(FaultyDisk { library, link }),
            false => Err(Failure::Program(format!("cannot compile {}", source.display()))),
        }
    }

    /// Prepares the command that starts the node. io_uring would bypass the library.
    pub(super) fn attach(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library).env("FERRIC_HARNESS_SYNCS", &self.link);
        command.env("FERRICSTORE_IO", "posix");
    }

    pub(super) fn set(&self, syncs: Syncs) -> Result<(), Failure> {
        let target = match syncs {
            Syncs::Work => "work",
            Syncs::Fail => "fail",
            Syncs::Hang => "hang",
        };
        let next = self.link.with_extension("next-syncs");
        let replaced = symlink(target, &next).and_then(|()| fs::rename(next, &self.link));
        replaced.map_err(Failure::io("the state of a disk"))
    }
}

/// Overwrites `from` with `to` in the segments of a node. Returns whether it was found.
pub(super) fn overwrite(data: &Path, from: &[u8], to: &[u8]) -> Result<bool, Failure> {
    let Some((path, offset)) = find(data, from)? else { return Ok(false) };
    let written = OpenOptions::new().write(true).open(path).and_then(|file| {
        file.write_all_at(to, offset)?;
        file.sync_data()
    });
    unless_deleted(written).map(|written| written.is_some())
}

/// The newest segment of a node that contains `bytes`, and where.
pub(super) fn find(data: &Path, bytes: &[u8]) -> Result<Option<(PathBuf, u64)>, Failure> {
    let mut segments = Vec::new();
    for store in list(data, "store")? {
        segments.extend(list(&store, "segment-")?);
    }
    segments.sort_unstable();
    for path in segments.into_iter().rev() {
        let contents = unless_deleted(fs::read(&path))?.unwrap_or_default();
        let is_match = |window: &[u8]| window[0] == bytes[0] && window == bytes;
        if let Some(offset) = contents.windows(bytes.len()).position(is_match) {
            return Ok(Some((path, offset as u64)));
        }
    }
    Ok(None)
}

fn list(dir: &Path, prefix: &str) -> Result<Vec<PathBuf>, Failure> {
    let entries = unless_deleted(fs::read_dir(dir))?.into_iter().flatten().flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    Ok(named.map(|entry| entry.path()).collect())
}

/// A running node deletes files and whole stores at any time.
fn unless_deleted<T>(result: io::Result<T>) -> Result<Option<T>, Failure> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(Failure::io("a node's files")),
    }
}
