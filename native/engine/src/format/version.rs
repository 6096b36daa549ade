//! Which version of the disk format a store may write.
//!
//! A single server writes the newest one. A cluster keeps its format until it is finalized, so that
//! its nodes can go back to the release that they ran before. The leader then raises `STORE` and
//! marks its frames, and a follower raises `STORE` before it stores a marked frame.
//!
//! Format 7 only adds types. `STORE` is raised to it before the first frame with a value of one of
//! them, so that a store without any can still go back.

use std::io::{ErrorKind, Result};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use ferric_io::{File, Io, OpenMode};

use crate::base::probe::broken;
use crate::format::names::{MANIFEST_FILE, NEW_MANIFEST_FILE};
use crate::format::record::manifest::Manifest;

/// A version of the disk format that this program can write. FORMAT.md lists the differences.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// The format of release 1eb4713.
    #[default]
    V4 = 4,
    /// The format of release 8adf7f8a.
    V5 = 5,
    /// Hashes, sets and sorted sets can have pages.
    V6 = 6,
    /// There are values of the types from 12 on.
    V7 = 7,
}

/// The lowest [type](crate::Meta::kind) that needs format 7.
pub(crate) const FIRST_KIND_OF_FORMAT_7: u8 = 12;

impl Format {
    /// The format that a single server may write.
    pub const NEWEST: Format = Format::V7;

    /// The format that `STORE` gets as soon as this one may be written.
    pub(crate) fn before_use(self) -> Format {
        self.min(Format::V6)
    }

    /// The format of a readable version of `STORE`. Older stores are continued in format 4.
    #[inline]
    pub(crate) fn of_version(version: u32) -> Format {
        match version {
            ..=4 => Format::V4,
            5 => Format::V5,
            6 => Format::V6,
            _ => Format::V7,
        }
    }
}

/// The formats of an open store. Neither ever decreases.
#[derive(Default)]
pub(crate) struct FormatGate {
    writable: AtomicU32,
    stored: AtomicU32,
    /// A value that needs format 7 is about to be logged, or has been.
    is_used: AtomicBool,
}

impl FormatGate {
    /// The format that the store may write.
    #[inline]
    pub(crate) fn get(&self) -> Format {
        Format::of_version(self.writable.load(Ordering::Acquire))
    }

    /// The format in `STORE`, which covers all data. It is higher than [`Self::get`] on a node that
    /// has restarted between storing a newer frame and learning that its cluster is finalized, and
    /// lower while the newest types are unused.
    pub(crate) fn stored(&self) -> Format {
        Format::of_version(self.stored.load(Ordering::Acquire))
    }

    /// Call before logging a value that needs format 7. False if that may not be written.
    pub(crate) fn use_newest_types(&self) -> bool {
        let is_allowed = self.get() >= Format::V7;
        self.is_used.fetch_or(is_allowed, Ordering::SeqCst);
        is_allowed
    }

    /// Whether `STORE` needs format 7 before a frame that has been sealed is written.
    pub(crate) fn are_newest_types_used(&self) -> bool {
        self.is_used.load(Ordering::SeqCst)
    }

    /// Allows `writable`, once `STORE` durably records `stored`, which must not be lower than
    /// [`Format::before_use`].
    pub(crate) fn raise(&self, writable: Format, stored: Format) {
        self.stored.fetch_max(stored as u32, Ordering::AcqRel);
        self.writable.fetch_max(writable as u32, Ordering::AcqRel);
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
    let write = if broken!("the manifest is not synced") {
        File::write_all_at
    } else {
        File::write_durable
    };
    write(&*io.open(&unfinished, OpenMode::Create)?, &manifest.encode(format), 0)?;
    io.rename(&unfinished, &dir.join(MANIFEST_FILE))?;
    io.sync_dir(dir)
}
