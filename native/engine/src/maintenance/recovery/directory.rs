//! The steps before a store is read: its options, the directory's lock and the manifest.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use ferric_io::{File, LOCK_FILE, LockGuard, OpenMode};
use ferric_runtime::random::random_u64;

use crate::format::error::OpenError;
use crate::format::names::MANIFEST_FILE;
use crate::format::record::manifest::{LEN as MANIFEST_LEN, Manifest};
use crate::format::version::{Format, write_manifest};
use crate::log::extent::EXTENT_FILE;
use crate::log::{Files, Listing};
use crate::maintenance::disk::largest_segment;
use crate::store::options::Options;

/// A segment takes at most the memory budget divided by this.
const MEMORY_DIVISOR: u64 = 16;
/// The same divisor for the cloud tier's local limit.
const LOCAL_LIMIT_DIVISOR: u64 = 64;

const SEGMENT_SHIFTS: std::ops::RangeInclusive<u32> = 16..=30;

pub(super) fn check(options: &Options) -> Result<(), OpenError> {
    let shift = options.segment_size.trailing_zeros();
    if !options.segment_size.is_power_of_two() || !SEGMENT_SHIFTS.contains(&shift) {
        return Err(OpenError::Config(format!(
            "segment size {} is not a power of two from 64 KiB to 1 GiB",
            options.segment_size
        )));
    }
    if options.shards == 0 || options.spaces == 0 || options.spaces >= u16::MAX - 1 {
        let what = "a store needs at least one shard and 1 to 65533 keyspaces";
        return Err(OpenError::Config(what.into()));
    }
    Ok(())
}

/// A new store's segments are smaller than requested if they are too large for its memory or disk.
fn segment_shift(options: &Options) -> u32 {
    let max_shift = (options.max_memory / MEMORY_DIVISOR).max(1 << SEGMENT_SHIFTS.start()).ilog2();
    let volume = options.io.volume(&options.dir);
    let max_shift =
        volume.map_or(max_shift, |volume| max_shift.min(largest_segment(&volume).ilog2()));
    let limit = options.cloud.as_ref().and_then(|tier| tier.local_limit()).unwrap_or(u64::MAX);
    let max_shift =
        max_shift.min((limit / LOCAL_LIMIT_DIVISOR).max(1 << SEGMENT_SHIFTS.start()).ilog2());
    options.segment_size.trailing_zeros().min(max_shift)
}

/// Locks the directory, creating it if necessary.
pub(super) fn lock(options: &Options) -> Result<Box<dyn LockGuard>, OpenError> {
    options.io.create_dir(&options.dir).map_err(OpenError::io("create directory", &options.dir))?;
    let path = options.dir.join(LOCK_FILE);
    options.io.lock(&path).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => OpenError::Locked(options.dir.clone()),
        _ => OpenError::io("lock", &path)(error),
    })
}

/// The store's files.
pub(super) fn files(options: &Options, manifest: &Manifest) -> Files {
    let io = Arc::clone(&options.io);
    let mut files = Files::new(io, options.dir.clone(), manifest.log_id, manifest.shift);
    files.tuning = options.tuning;
    files.cloud.clone_from(&options.cloud);
    files
}

/// The manifest and its version. A new store gets one of `format`.
pub(super) fn open_manifest(
    options: &Options,
    format: Format,
) -> Result<(Manifest, u32), OpenError> {
    if let Some(found) = find_manifest(options)? {
        return Ok(found);
    }
    let new = || Manifest {
        log_id: random_u64(),
        hash_seed: random_u64(),
        shift: segment_shift(options),
    };
    let manifest = options.identity.map_or_else(new, |identity| identity.0);
    let written = write_manifest(&*options.io, &options.dir, &manifest, format);
    written.map_err(OpenError::io("create", &options.dir.join(MANIFEST_FILE)))?;
    Ok((manifest, format as u32))
}

/// The manifest and its version; `None` if the directory has no store.
pub(super) fn find_manifest(options: &Options) -> Result<Option<(Manifest, u32)>, OpenError> {
    let path = options.dir.join(MANIFEST_FILE);
    match options.io.open(&path, OpenMode::Read) {
        Ok(file) => read_manifest(&*file, path).map(Some),
        Err(error) if error.kind() == ErrorKind::NotFound => verify_new(options).map(|()| None),
        Err(error) => Err(OpenError::io("open", &path)(error)),
    }
}

fn read_manifest(file: &dyn File, path: PathBuf) -> Result<(Manifest, u32), OpenError> {
    let len = file.len().map_err(OpenError::io("read", &path))?;
    let mut bytes = vec![0u8; (len as usize).min(MANIFEST_LEN + 1)];
    file.read_exact_at(&mut bytes, 0).map_err(OpenError::reading(&path))?;
    Manifest::decode(&bytes).map_err(|what| OpenError::Corrupt { file: path, offset: 0, what })
}

/// Refuses a directory that has segments or an extent, and so has lost its manifest.
fn verify_new(options: &Options) -> Result<(), OpenError> {
    let (io, dir) = (&*options.io, &options.dir);
    // Listing depends on neither the identity nor the segment size.
    let files = Files::new(Arc::clone(&options.io), dir.clone(), 0, 0);
    let path = dir.join(MANIFEST_FILE);
    let Listing { log, merged, list, .. } = files.listing().map_err(OpenError::io("list", dir))?;
    if list || !log.is_empty() || !merged.is_empty() {
        let what = "the file is missing, but the directory has segments; copy it again, or run \
                    `ferricstore salvage`";
        return Err(OpenError::Corrupt { file: path, offset: 0, what: what.into() });
    }
    // A cluster node notices a missing store by itself, and copies the leader's.
    if options.replication.is_none() {
        let extent = dir.join(EXTENT_FILE);
        if io.list(dir).map_err(OpenError::io("list", dir))?.contains(&extent) {
            let what = "the file is missing, and so are the segments that EXTENT lists; copy the \
                        store again, or empty the directory for a new one";
            return Err(OpenError::Corrupt { file: path, offset: 0, what: what.into() });
        }
    }
    Ok(())
}
