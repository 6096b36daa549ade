//! Which version of the disk format a store may write.
//!
//! A single server writes the newest one. A cluster writes format 4 until it is finalized, so that
//! its nodes can go back to release 1eb4713. The leader then raises `STORE` and marks its frames,
//! and a follower raises `STORE` before it stores a marked frame.

use std::io::{ErrorKind, Result};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::base::io::{Io, OpenMode};
use crate::format::names::{MANIFEST_FILE, NEW_MANIFEST_FILE};
use crate::format::record::manifest::Manifest;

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
