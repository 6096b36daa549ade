//! A log-structured key-value engine: bytes in, durable bytes out.
//!
//! The log is the store. Every write appends a record to one append-only log; an in-memory index
//! says where the newest record of each key is; a committer thread writes the accumulated records
//! as one checksummed frame, syncs it, and publishes the durable address (group commit). FORMAT.md
//! describes the files, and README.md the write path.
//!
//! The engine handles only bytes. Its caller defines what keys and values mean, and what a
//! "database" is.

// Helpers shared by unit and integration tests refer to the crate by name.
#[cfg(test)]
extern crate self as ferric_engine;

mod access;
mod address;
mod agreement;
mod backup;
mod cache;
mod chains;
mod checkpoint;
mod clock;
mod cloud;
mod core;
mod damage;
mod disk;
mod engine;
mod error;
mod expiry_hold;
mod expiry_mark;
mod extent;
pub mod feed;
mod fetch;
mod format;
pub mod history;
mod index;
pub mod io;
mod lasting;
mod live;
mod log;
mod maintain;
mod merge;
mod meta;
mod missing;
mod notices;
mod object;
mod objects;
mod observer;
mod options;
pub mod origin;
mod paged;
mod pages;
mod platform;
mod prefetch;
mod read_only;
mod record;
mod recovery;
pub mod replica;
mod scrub;
mod seal;
mod shard;
mod spaces;
mod stats;
mod sweep;
mod sync;
mod tier;
pub mod tools;
mod trash;
mod usage;
mod zeroed;

pub use crate::core::CLOCK_SETTLING_MS;
pub use access::{
    About, Access, Entry, Hint, Keep, Key, Loan, Locked, Locking, Op, Order, Source, Victim,
};
pub use access::{MAX_REWRITTEN, MAX_REWRITTEN_FOR_META};
pub use backup::{Attachment, BackupDone, BackupSummary, Companion};
pub use clock::{Clock, ManualClock, SystemClock};
pub use cloud::{CloudOptions, CloudStats, CloudTier, Lease, OWNERSHIP_FILES, RemoteSegments};
pub use damage::DamagedKey;
pub use disk::usable_space;
pub use engine::Engine;
pub use error::{CloseError, Contended, Failure, OpenError, ReadError, WriteError};
pub use expiry_hold::{ExpiryHold, SOURCE_KEY};
pub use extent::{EXTENT_FILE, verify_backup_files};
pub use format::Format;
pub use meta::Meta;
pub use missing::{Missing, Part};
pub use notices::Notice;
pub use object::{Codec, Decoder, Image, LiveImage, Malformed, Object, Upcoming};
pub use observer::{Change, Changed, Observer};
pub use options::{Durability, Options};
pub use paged::{Footprint, NewPage, PageError, PageId, PageRequest, PageSource, Paged};
pub use pages::PageReader;
pub use platform::trim_memory;
pub use prefetch::{prefetch, prefetch_all};
pub use read_only::{ReadOnlyStore, ScanError, TemporaryCopy, Visitor};
pub use record::compressed::Compression;
pub use scrub::{Corruption, ScrubStatus, Verifier, VerifyError};
pub use stats::Stats;
pub use usage::{Usage, Use};
pub use zeroed::ZeroedBuffer;

/// A position in the log, in bytes from its beginning. Everything below the durable position
/// survives any crash.
pub type Lsn = u64;
