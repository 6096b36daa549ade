//! Opens a store. The index comes from a checkpoint and the end of the log, or else from all
//! segments. A torn tail is truncated, and a corrupt store is refused.

mod chain;
mod completeness;
mod expired;
mod frames;
mod inventory;
mod load;
mod log_end;
mod prehashed;
mod rebuild;
mod replay;
mod resolve;
mod sizes;
mod state;
#[cfg(test)]
mod tests;
mod truncate;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferric_runtime::random::random_u64;
use ferric_runtime::time;

use crate::base::deferred_free::{DeferredFree, DeferredFreeQueue, deferred_free_channel};
use crate::base::io::{File, LOCK_FILE, LockGuard, Mapping, OpenMode};
use crate::format::error::OpenError;
use crate::format::names::MANIFEST_FILE;
use crate::format::record::frame::{BLOCK, Term};
use crate::format::record::manifest::{Identity, LEN as MANIFEST_LEN, Manifest};
use crate::format::version::{Format, write_manifest};
use crate::keyspace::cache::chunks::Chunks;
use crate::keyspace::chains::HeapGauge;
use crate::log::extent::EXTENT_FILE;
use crate::log::replication::LogEnd;
use crate::log::{Buffer, Committer, Files, Listing, Log, Memory, Segments, Tail};
use crate::maintenance::checkpoint::Checkpointer;
use crate::maintenance::disk::largest_segment;
use crate::maintenance::maintain::Start;
use crate::store::core::{Core, KeySpaces, open_segment_window};
use crate::store::options::Options;
use chain::Chain;
use frames::SharedEnd;
use inventory::{Inventory, SegmentFile};
use load::{Loaded, Unusable, load};
use log_end::CheckpointRange;
use replay::Context;
use state::{Finished, State};

/// A segment takes at most the memory budget divided by this.
const MEMORY_DIVISOR: u64 = 16;
/// The same divisor for the cloud tier's local limit.
const LOCAL_LIMIT_DIVISOR: u64 = 64;

const SEGMENT_SHIFTS: std::ops::RangeInclusive<u32> = 16..=30;

/// An opened store whose threads have not started yet.
pub(crate) struct Recovered {
    pub core: Arc<Core>,
    pub files: Arc<Files>,
    pub committer: Committer,
    /// For the maintenance thread.
    pub start: Start,
    pub report: Report,
    pub free_queue: DeferredFreeQueue,
    pub lock: Box<dyn LockGuard>,
    pub identity: Identity,
    /// The end of the log, if it is shared with other stores.
    pub log_end: LogEnd,
}

/// How the index was recovered.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// See [`crate::Stats::recovery`].
    pub kind: &'static str,
    /// Why the newest checkpoint was not used.
    pub note: Option<String>,
    /// Records read.
    pub replayed: u64,
}

/// Opens or creates the store in `options.dir`.
pub(crate) fn open(options: &Options) -> Result<Recovered, OpenError> {
    let started = time::now();
    check(options)?;
    let lock = lock(options)?;
    let format = options.replication.as_ref().map_or(Format::NEWEST, |it| it.format());
    let (manifest, stored_format) = open_manifest(options, format)?;
    options.codec.opening(manifest.hash_seed);
    let files = open_files(options, &manifest)?;
    if options.replication.is_none() {
        let owner = options.dir.join(crate::format::names::OWNER_FILE);
        files.remove_if_there(&owner).map_err(OpenError::io("remove", &owner))?;
    }
    // Checked now, because the segments may take all descriptors.
    let is_backup = crate::log::extent::is_unopened_backup(&*files.io, &files.dir);
    let is_backup = is_backup.map_err(OpenError::io("read", &files.dir))?;
    let expected_end = completeness::verify_files(&files, options)?;
    if let Some(number) = options.last_frame {
        truncate::truncate_after(&files, number)?;
    }
    let found = loop {
        let found = Found::read(&files, options, &manifest)?;
        let Some(number) = found.empty_last_segment(options) else { break found };
        let removed = files.forget_newest_segment().and_then(|()| files.remove_segments(&[number]));
        removed.map_err(OpenError::io("remove", &files.path_of(number)))?;
    };
    let Found { inventory, segments, mut index, deferred_free, free_queue } = found;
    completeness::verify_end(&inventory, index.chain.end, expected_end)?;
    let expired = expired::remove_expired(&mut index.state, &segments);
    // After a process was killed, a segment's name may be visible but not durable.
    files.sync_dir(&files.dir).map_err(OpenError::io("sync directory", &files.dir))?;
    let resume = resume(&files, &inventory, &segments, &index, options, &deferred_free)?;
    if !options.is_read_only {
        let recorded =
            completeness::record(&files, &inventory, &manifest, (stored_format, is_backup));
        recorded.map_err(OpenError::io("record the extent of", &files.dir))?;
        let discarded = log_end::discard_rejected(&files, &inventory, index.used.id);
        discarded.map_err(OpenError::io("discard a checkpoint in", &files.dir))?;
    }
    inventory.remove_leftovers(&files)?;
    files.adopt_reserve().map_err(OpenError::io("list the reserve files in", &files.dir))?;

    let tail_segment = resume.tail.segment;
    let (number, term) = index.chain.last();
    // Only a shared log has terms other than 1; see FORMAT.md.
    let term = Term { number: term.number.max(1), ..term };
    let settings = options.log_settings();
    let log = Log::new(segments, resume.tail, (number + 1, term), &settings, deferred_free);
    log.format.raise(format, stored_format);
    let log = Arc::new(log);
    let SharedEnd { log_end, uncommitted } = match &options.replication {
        Some(_) => frames::shared_end(&inventory, &index.chain)?,
        None => SharedEnd::default(),
    };
    let unfinished: Vec<u64> = uncommitted.full.iter().map(|(number, _)| *number).collect();
    log.await_majority(uncommitted);
    let marked_ms = index.state.expiry_marks.horizon(0);
    let core = Arc::new(make_core(options, &manifest, Arc::clone(&log), index.state)?);
    let now_ms = options.clock.now_ms();
    if index.report.kind != "new" {
        core.time.trust_only(index.chain.time_ms(now_ms).unwrap_or(index.used.time_ms));
    }
    if expired > 0 && marked_ms > now_ms {
        ::log::error!(
            "the system clock is behind the time at which this store last expired keys; \
             {expired} expired keys stay deleted. Check the clock and its synchronization"
        );
    }
    let files = Arc::new(files);
    let mut start = start(&core, &files, &inventory, index.used, &index.report, tail_segment);
    // These segments are sealed once their frames are durable.
    start.unsealed.retain(|number| !unfinished.contains(number));
    let committer = Committer {
        log,
        files: Arc::clone(&files),
        manifest,
        clock: Arc::clone(&options.clock),
        waiting: VecDeque::new(),
        current: resume.current,
        number,
        term,
    };
    let recovery_ms = u64::try_from(time::since(started).as_millis()).unwrap_or(u64::MAX);
    core.log.counters.recovery_ms.store(recovery_ms, Ordering::Relaxed);
    let (report, identity) = (index.report, Identity(manifest));
    Ok(Recovered { core, files, committer, start, report, free_queue, lock, identity, log_end })
}

/// The segments, and the index that was read from them.
struct Found {
    inventory: Inventory,
    segments: Segments,
    index: Read,
    deferred_free: DeferredFree,
    free_queue: DeferredFreeQueue,
}

impl Found {
    fn read(files: &Files, options: &Options, manifest: &Manifest) -> Result<Found, OpenError> {
        let inventory = Inventory::take(files)?;
        let segments = list_segments(&inventory, manifest);
        let (deferred_free, free_queue) = deferred_free_channel();
        let index = read_index(files, &inventory, options, manifest, &segments, &deferred_free)?;
        Ok(Found { inventory, segments, index, deferred_free, free_queue })
    }

    /// The log's last segment, if it is empty and another store may continue in the previous one.
    fn empty_last_segment(&self, options: &Options) -> Option<u64> {
        let [.., _, last] = &self.inventory.log[..] else { return None };
        let is_empty = self.index.chain.end == last.start + BLOCK;
        (options.replication.is_some() && is_empty).then_some(last.number)
    }
}

/// The store's files, after removing unfinished ones.
fn open_files(options: &Options, manifest: &Manifest) -> Result<Files, OpenError> {
    let (io, dir) = (Arc::clone(&options.io), options.dir.clone());
    let mut files = Files::new(io, dir, manifest.log_id, manifest.shift);
    files.tuning = options.tuning;
    files.cloud.clone_from(&options.cloud);
    files.remove_leftovers().map_err(OpenError::io("clean up in", &options.dir))?;
    Ok(files)
}

/// The existing segments, none of which is in memory yet.
fn list_segments(inventory: &Inventory, manifest: &Manifest) -> Segments {
    let segments = Segments::new(manifest.shift);
    for segment in inventory.segments() {
        let file = Some(Arc::clone(&segment.file));
        segments.add(segment.number, segment.header.span, None, file);
        if let Some(summary) = segment.summary {
            segments.set_summary(segment.number, summary);
        }
    }
    segments
}

/// Builds the state that the threads share from the recovered index.
fn make_core(
    options: &Options,
    manifest: &Manifest,
    log: Arc<Log>,
    state: State,
) -> Result<Core, OpenError> {
    let chunks = Chunks::new(options.max_memory, options.shards, log.deferred_free.clone());
    let heap = HeapGauge::default();
    let finished = state.finish(options, manifest.shift, &chunks, &heap);
    let Finished { mut shards, next_space, logged_spaces } = finished.map_err(OpenError::Config)?;
    sizes::calibrate(&mut shards, &log.segments, &*options.io);
    let spaces = KeySpaces::new(options.spaces + 2, next_space, logged_spaces);
    Ok(Core::new(options, manifest, log, shards, spaces, chunks, heap))
}

/// The recovered index, and where the log ends.
struct Read {
    state: State,
    chain: Chain,
    /// The bytes of the last segment of the log, if the log ends in it.
    last: Option<Arc<Memory>>,
    /// End of the previous segment's frames, if the log ends where a segment would begin.
    previous_end: u64,
    used: UsedCheckpoint,
    report: Report,
}

/// Id, start position and sequence number of the checkpoint that was used; zeros without one.
#[derive(Clone, Copy, Default)]
struct UsedCheckpoint {
    id: u64,
    begin: u64,
    sequence: u64,
    /// When it was taken, in Unix milliseconds.
    time_ms: u64,
}

/// Recovers the index from the newest usable checkpoint, or else from all segments.
fn read_index(
    files: &Files,
    inventory: &Inventory,
    options: &Options,
    manifest: &Manifest,
    segments: &Segments,
    deferred_free: &DeferredFree,
) -> Result<Read, OpenError> {
    let mut note = None;
    let (mut rejected, mut used) = (None, None);
    let ids = inventory.list.as_ref().map_or([0, 0], |list| [list.newest, list.older]);
    for (id, kind) in ids.into_iter().zip(["checkpoint", "older checkpoint"]) {
        if id == 0 {
            continue;
        }
        match load(files, inventory, options, manifest, deferred_free, id) {
            Ok(loaded) => {
                used = Some((loaded, kind));
                break;
            }
            Err(Unusable { reason, range }) => {
                options.check_can_continue()?;
                rejected = rejected.or(range);
                note = note.or(Some(format!("checkpoint {id}: {reason}")));
            }
        }
    }
    let context = Context { options, segments, hash_seed: manifest.hash_seed, deferred_free };
    let mut index = match used {
        Some((loaded, kind)) => {
            read_end(files, inventory, context, loaded, Report { kind, note, replayed: 0 })?
        }
        None => read_all(files, inventory, context, note)?,
    };
    log_end::settle(files, inventory, &mut index, rejected)?;
    Ok(index)
}

/// Rebuilds the index from all segments. `note` says why no checkpoint was used.
fn read_all(
    files: &Files,
    inventory: &Inventory,
    Context { options, segments, hash_seed, deferred_free }: Context<'_>,
    note: Option<String>,
) -> Result<Read, OpenError> {
    let rebuilt = rebuild::rebuild(inventory, options, (files.log_id, hash_seed), deferred_free)?;
    let last = inventory.log.last().zip(rebuilt.last);
    let last = last.map(|(segment, mapping)| keep(segments, segment, mapping, deferred_free));
    let empty = inventory.log.is_empty() && inventory.merged.is_empty();
    let kind = if empty { "new" } else { "rebuild" };
    let report = Report { kind, note, replayed: rebuilt.state.replayed };
    let (state, chain) = (rebuilt.state, rebuilt.chain);
    Ok(Read { state, chain, last, previous_end: 0, used: UsedCheckpoint::default(), report })
}

/// Replays the end of the log over a checkpoint.
fn read_end(
    files: &Files,
    inventory: &Inventory,
    context: Context<'_>,
    loaded: Loaded,
    report: Report,
) -> Result<Read, OpenError> {
    let Context { segments, deferred_free, .. } = context;
    let Loaded { footer, mut state } = loaded;
    let of = &footer.of;
    let begin = of.mark.position;
    context.options.check_can_continue()?;
    let behind: Vec<&SegmentFile> =
        inventory.log.iter().filter(|segment| segment.limit >= begin).collect();
    if let Some(first) = behind.first() {
        let inside = first.start < begin;
        let expected = if inside { of.mark.previous_end } else { begin };
        // Compaction may have removed segments before the first frame of a segment.
        if first.header.previous_end != expected && !(inside && of.mark.previous_end == 0) {
            return Err(first.corrupt(first.start, "this segment has an unexpected predecessor"));
        }
    }
    let mappings = behind.iter().map(|segment| segment.map()).collect::<Result<Vec<_>, _>>()?;
    let mut chain = Chain::from(files.log_id, &of.mark);
    let tail = replay::Tail { begin, segments: behind.iter().copied().zip(&mappings).collect() };
    replay::replay(context, &tail, &mut chain, &mut state)?;
    chain.committed = chain.committed.max(of.end);
    let range = CheckpointRange { begin: of.mark, end: of.end };
    log_end::verify_reaches(files, inventory, &chain, range)?;
    let kept = behind
        .iter()
        .zip(mappings)
        .map(|(segment, mapping)| keep(segments, segment, mapping, deferred_free));
    let last = kept.last();
    let used = UsedCheckpoint {
        id: of.id,
        begin,
        sequence: of.sequence,
        time_ms: u64::from(of.used_s) * 1000,
    };
    let report = Report { replayed: state.replayed, ..report };
    Ok(Read { state, chain, last, previous_end: of.mark.previous_end, used, report })
}

/// Serves a segment from the mapping that it was read through.
fn keep(
    segments: &Segments,
    segment: &SegmentFile,
    mapping: Mapping,
    deferred_free: &DeferredFree,
) -> Arc<Memory> {
    segments.replace(segment.number, Some(Memory::Mapped(mapping)), deferred_free);
    segments.memory(segment.number).expect("just given")
}

/// The initial state of the maintenance thread.
fn start(
    core: &Arc<Core>,
    files: &Arc<Files>,
    inventory: &Inventory,
    used: UsedCheckpoint,
    report: &Report,
    tail_segment: u64,
) -> Start {
    let listed = inventory.list.as_ref().map_or([0, 0], |list| [list.newest, list.older]);
    let ids = inventory.checkpoints.iter().copied().chain(listed);
    let next_id = ids.max().unwrap_or(0) + 1;
    // An unusable checkpoint is not kept as the fallback.
    let kept = if used.id == listed[0] { (listed[0], listed[1]) } else { (used.id, 0) };
    let unsealed = inventory
        .segments()
        .filter(|segment| segment.summary.is_none() && segment.number != tail_segment)
        .map(|segment| segment.number);
    Start {
        checkpointer: Checkpointer::new(Arc::clone(core), Arc::clone(files), kept, next_id),
        log_id: files.log_id,
        files: Arc::clone(files),
        unsealed: unsealed.collect(),
        begin: used.begin,
        sequence: used.sequence,
        // A list has no checkpoint after the checkpoints were deleted to free space.
        rebuilt: report.note.is_some() || inventory.list.is_some() && used.id == 0,
    }
}

fn check(options: &Options) -> Result<(), OpenError> {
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
fn lock(options: &Options) -> Result<Box<dyn LockGuard>, OpenError> {
    options.io.create_dir(&options.dir).map_err(OpenError::io("create directory", &options.dir))?;
    let path = options.dir.join(LOCK_FILE);
    options.io.lock(&path).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => OpenError::Locked(options.dir.clone()),
        _ => OpenError::io("lock", &path)(error),
    })
}

/// Reads or creates the manifest, and upgrades it to `format` if it is older. Also returns the
/// resulting version.
fn open_manifest(options: &Options, format: Format) -> Result<(Manifest, Format), OpenError> {
    let (io, dir) = (&*options.io, &options.dir);
    let path = dir.join(MANIFEST_FILE);
    let (manifest, version) = match io.open(&path, OpenMode::Read) {
        Ok(file) => read_manifest(&*file, path.clone())?,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Ok((create_manifest(options, format)?, format));
        }
        Err(error) => return Err(OpenError::io("open", &path)(error)),
    };
    if version < format as u32 {
        // The new manifest no longer says that this is a backup.
        crate::log::extent::verify_backup_files(io, dir)?;
        // Older releases would mistake records of unknown kinds for a torn tail.
        write_manifest(io, dir, &manifest, format).map_err(OpenError::io("upgrade", &path))?;
    }
    Ok((manifest, format.max(Format::of_version(version))))
}

fn read_manifest(file: &dyn File, path: PathBuf) -> Result<(Manifest, u32), OpenError> {
    let len = file.len().map_err(OpenError::io("read", &path))?;
    let mut bytes = vec![0u8; (len as usize).min(MANIFEST_LEN + 1)];
    file.read_exact_at(&mut bytes, 0).map_err(OpenError::reading(&path))?;
    Manifest::decode(&bytes).map_err(|what| OpenError::Corrupt { file: path, offset: 0, what })
}

/// Writes the manifest of a new store. A directory that has segments or an extent but no manifest
/// has lost it, and is refused.
fn create_manifest(options: &Options, format: Format) -> Result<Manifest, OpenError> {
    let (io, dir) = (&*options.io, &options.dir);
    let new = || Manifest {
        log_id: random_u64(),
        hash_seed: random_u64(),
        shift: segment_shift(options),
    };
    let manifest = options.identity.map_or_else(new, |identity| identity.0);
    let files = Files::new(Arc::clone(&options.io), dir.clone(), manifest.log_id, manifest.shift);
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
    write_manifest(io, dir, &manifest, format).map_err(OpenError::io("create", &path))?;
    Ok(manifest)
}

struct Resume {
    tail: Tail,
    current: Option<(u64, Arc<dyn File>)>,
}

/// Determines where writing resumes: after the last frame, whose segment is copied into a buffer
/// for that, or in a new segment.
fn resume(
    files: &Files,
    inventory: &Inventory,
    segments: &Segments,
    index: &Read,
    options: &Options,
    deferred_free: &DeferredFree,
) -> Result<Resume, OpenError> {
    let is_shared = options.replication.is_some();
    let size = segments.size();
    let end = index.chain.end;
    let sequence = index.state.sequence;
    let buffer = |len: u64| {
        Buffer::new(len as usize).map_err(OpenError::io("reserve memory for", &files.dir))
    };
    let begin = |number: u64, previous_end: u64| {
        segments.add(number, 1, Some(Memory::Buffer(buffer(size)?)), None);
        let limit = (number + 1) * size;
        let mut tail = Tail::at(number * size + BLOCK, number, 1, limit, sequence);
        tail.previous_end = previous_end;
        Ok(Resume { tail, current: None })
    };
    let Some((last, memory)) = inventory.log.last().zip(index.last.as_ref()) else {
        // The log continues in a segment that has no file yet.
        let number = if index.used.id == 0 { inventory.log_next() } else { end / size };
        if index.used.id != 0 && end != number * size + BLOCK {
            let (file, what) = (files.path_of(number), "the segment is missing".into());
            return Err(OpenError::Corrupt { file, offset: 0, what });
        }
        return begin(number, index.previous_end);
    };
    // Another store's frames may continue right after the last one.
    let has_space = is_shared || last.header.span == 1 && end + 2 * BLOCK <= last.limit;
    // Never write to a segment that has an unreadable block.
    if !has_space || last.unreadable().is_some() {
        return begin(last.number + u64::from(last.header.span), end);
    }
    let bytes = memory.mapped().unwrap_or_default();
    let (span, len) = (last.header.span, last.limit - last.start);
    let used = &bytes[..bytes.len().min((end - last.start) as usize)];
    // Of a segment that is too large for the budget, only the end is kept in memory.
    let window = open_segment_window(options.max_memory, size).unwrap_or(u64::MAX);
    let skipped = (used.len() as u64).saturating_sub(window) & !(segments.granule() - 1);
    let buffer = writable_copy(buffer(len)?, used, skipped as usize);
    let file = files.open(&last.path, OpenMode::Write);
    let file = file.map_err(OpenError::io("open", &last.path))?;
    segments.add(last.number, span, Some(Memory::Buffer(buffer)), Some(Arc::clone(&file)));
    segments.release(last.number, last.start + skipped, deferred_free);
    files.growth.begin(last.len, len);
    let mut tail = Tail::at(end, last.number, span, last.limit, sequence);
    tail.previous_end = last.header.previous_end;
    Ok(Resume { tail, current: Some((last.number, file)) })
}

/// Copies the beginning of a segment into `buffer`, without the first `skipped` bytes.
fn writable_copy(buffer: Buffer, used: &[u8], skipped: usize) -> Buffer {
    assert!(used.len() <= buffer.len(), "a segment of one size");
    let kept = &used[skipped..];
    // SAFETY: `used` fits in the buffer, which is new, so no other code has it and the two do not
    // overlap.
    unsafe { std::ptr::copy_nonoverlapping(kept.as_ptr(), buffer.base().add(skipped), kept.len()) };
    buffer
}
