//! Which version of the disk format a store may write.
//!
//! A single server writes the newest one. A cluster writes format 4 until it is finalized, so that
//! its nodes can go back to release 1eb4713. The leader then raises `STORE` and marks its frames,
//! and a follower raises `STORE` before it stores a marked frame.

use std::io::{ErrorKind, Result};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::base::io::{Io, OpenMode, is_full};
use crate::engine::Engine;
use crate::format::record::manifest::Manifest;
use crate::log::Committer;
use crate::maintenance::recovery::{MANIFEST_FILE, NEW_MANIFEST_FILE};
use crate::store::access::{Access, Locked};

/// A version of the disk format that this program can write. FORMAT.md lists the differences.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// The format of release 1eb4713.
    V4 = 4,
    /// The newest.
    V5 = 5,
}

/// The format that an open store may write. It never decreases.
#[derive(Default)]
pub(crate) struct FormatGate(AtomicBool);

impl FormatGate {
    #[inline]
    pub(crate) fn get(&self) -> Format {
        if self.0.load(Ordering::Acquire) { Format::V5 } else { Format::V4 }
    }

    /// Allows format 5, once `STORE` durably records it.
    pub(crate) fn open(&self) {
        self.0.store(true, Ordering::Release);
    }
}

impl Engine {
    /// The newest format that may be written now. It can rise at any moment, and does not fall
    /// while the store is open. It does not limit what a reader may meet.
    pub fn format(&self) -> Format {
        self.core().log.format.get()
    }
}

impl Access<'_> {
    /// See [`Engine::format`].
    #[inline]
    pub fn format(&self) -> Format {
        self.core().log.format.get()
    }
}

impl Locked<'_, '_> {
    /// See [`Engine::format`].
    #[inline]
    pub fn format(&self) -> Format {
        self.core().log.format.get()
    }
}

impl Committer {
    /// Raises `STORE` to format 5, unless that has been done.
    pub(crate) fn raise_format(&mut self) -> Result<()> {
        if self.log.format.get() == Format::V5 {
            return Ok(());
        }
        let (io, dir) = (&*self.files.io, &self.files.dir);
        let written = write_manifest(io, dir, &self.manifest, Format::V5);
        if written.as_ref().is_err_and(is_full) {
            // Frames that would free space wait for this. If no file can be removed, the next try
            // fails too.
            drop(self.files.shrink_reserve(1));
        }
        written.map(|()| self.log.format.open())
    }
}

/// Creates or replaces `STORE`, durably.
pub(crate) fn write_manifest(
    io: &dyn Io,
    dir: &Path,
    manifest: &Manifest,
    format: Format,
) -> Result<()> {
    let unfinished = dir.join(NEW_MANIFEST_FILE);
    match io.remove(&unfinished) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    io.open(&unfinished, OpenMode::Create)?.write_durable(&manifest.encode(format), 0)?;
    io.rename(&unfinished, &dir.join(MANIFEST_FILE))?;
    io.sync_dir(dir)
}
