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

mod base;
mod engine;
mod features;
mod format;
mod keyspace;
mod log;
mod maintenance;
mod open;
mod store;
pub mod tools;

pub use base::account;
pub use base::clock::{Clock, ManualClock, SystemClock};
pub use base::interrupt::Interruptible;
pub use base::prefetch::{prefetch, prefetch_all};
pub use base::sort;
pub use base::tuning::Tuning;
pub use base::zeroed::ZeroedBuffer;
pub use engine::Engine;
pub use engine::capacity::{Capacity, Fit};
pub use features::backup::{Attachment, BackupDone, BackupSummary, Companion};
pub use features::cloud::{CloudOptions, CloudTier, Lease, OWNERSHIP_FILES, TIER_LOCATION_FILE};
pub use features::{erasure, feed, history, replica};
pub use ferric_io as io;
pub use ferric_io::platform::trim_memory;
pub use format::error::Corruption;
pub use format::error::{CloseError, Contended, Failure, OpenError, ReadError, WriteError};
pub use format::meta::Change;
pub use format::meta::Meta;
pub use format::origin;
pub use format::record::compressed::Compression;
pub use format::version::Format;
pub use keyspace::missing::{Missing, Part};
pub use keyspace::object::{Codec, Decoder, Image, LiveImage, Malformed, Object, Upcoming};
pub use keyspace::paged::{
    Conversion, Dirty, ErasureStep, Footprint, NewPage, PageError, PageId, PageRequest, PageSource,
    Paged, Remains, WriteBack, WriteBackRequest,
};
pub use keyspace::shard::{NameFilter, Promise};
pub use keyspace::tally::{Amount, Classify};
pub use keyspace::usage::{Usage, Use};
pub use keyspace::working_set::WorkingSet;
pub use log::SlowWrite;
pub use log::counters::Counters;
pub use log::expiry_hold::{ExpiryHold, SOURCE_KEY};
pub use log::extent::{EXTENT_FILE, record_backup_files, verify_backup_files};
pub use log::remote_file::RemoteStorage;
pub use log::remote_view::RemoteSegments;
pub use log::settings::Durability;
pub use log::{DiskWork, Pacer, SlowCommitListener};
pub use maintenance::disk::usable_space;
pub use maintenance::scrub::{Verifier, VerifyError};
pub use open::offload::offload;
pub use open::read_only::{ReadOnlyStore, ScanError, TemporaryCopy, Visitor};
pub use store::access::census::Census;
pub use store::access::{
    Access, EarlierCommands, Entry, Hint, Keep, Key, LockUsage, Locked, Op, Order, PinnedObject,
    PinnedValue, Source, ValueInfo, Victim,
};
pub use store::access::{Exported, LargeValue, NumberedPage, PageImport};
pub use store::access::{Gate, Label, MAX_UNDONE_STEPS, Memo, Restart, Role, Suspended};
pub use store::access::{KeyList, MAX_HELD_KEYS, MAX_REWRITTEN, UsedKeys, is_small_change};
pub use store::core::CLOCK_SETTLING_MS;
pub use store::core::ReaderHold;
pub use store::corruption::ScrubStatus;
pub use store::damage::DamagedKey;
pub use store::observer::{Changed, Observer};
pub use store::options::Options;
pub use store::pages::{Draft, PageReader};
pub use store::stats::CloudStats;
pub use store::stats::Stats;

/// A position in the log, in bytes from its beginning. Everything below the durable position
/// survives any crash.
pub type Lsn = u64;
