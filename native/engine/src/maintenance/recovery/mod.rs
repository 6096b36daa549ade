//! Opens a store. It is first [read](reading) without changing a file, and refused if it is
//! corrupt. Only then is a torn tail wiped, and the store prepared for writing.

mod chain;
mod completeness;
mod directory;
mod expired;
mod frames;
mod inventory;
mod load;
mod older_stores;
mod prehashed;
mod reading;
mod rebuild;
mod replay;
mod resolve;
mod resume;
mod sizes;
mod state;
#[cfg(test)]
mod tests;
mod truncate;
mod validate;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferric_io::LockGuard;
use ferric_runtime::time;

use crate::base::deferred_free::DeferredFreeQueue;
use crate::base::probe::{broken, mark};
use crate::format::error::OpenError;
use crate::format::names::{MANIFEST_FILE, OWNER_FILE};
use crate::format::record::manifest::{Identity, Manifest};
use crate::format::version::Format;
use crate::keyspace::cache::chunks::Chunks;
use crate::keyspace::chains::HeapGauge;
use crate::log::extent::is_unopened_backup;
use crate::log::replication::LogEnd;
use crate::log::settings::Durability;
use crate::log::{Committer, Files, Log, Writer};
use crate::maintenance::checkpoint::Checkpointer;
use crate::maintenance::maintain::Start;
use crate::store::core::{Core, KeySpaces};
use crate::store::options::Options;
pub(crate) use completeness::UNKNOWN_END;
use directory::open_manifest;
use frames::SharedEnd;
use inventory::Inventory;
use load::{Purpose, Source};
pub(crate) use older_stores::{CheckpointRange, required_end};
pub(crate) use reading::Report;
use reading::{Found, UsedCheckpoint};
use state::{Finished, State};
pub(crate) use validate::validate;

/// A start creates a segment for an opening frame only if the disk has space for this many.
/// Otherwise the disk budget decides later.
const AMPLE_SEGMENTS: u64 = 8;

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

/// Opens or creates the store in `options.dir`.
pub(crate) fn open(options: &Options) -> Result<Recovered, OpenError> {
    let started = time::now();
    directory::check(options)?;
    let lock = directory::lock(options)?;
    let writable = options.replication.as_ref().map_or(Format::NEWEST, |it| it.format());
    let format = writable.before_use();
    let (manifest, version) = open_manifest(options, format)?;
    let stored_format = format.max(Format::of_version(version));
    options.codec.opening(manifest.hash_seed);
    let files = directory::files(options, &manifest);
    files.await_writes().map_err(OpenError::io("wait for earlier writes in", &files.dir))?;
    // Checked now, because the segments may take all descriptors.
    let is_backup = is_unopened_backup(&*files.io, &files.dir);
    let is_backup = is_backup.map_err(OpenError::io("read", &files.dir))?;
    if broken!("a refused start removes files") {
        files.remove_leftovers().map_err(OpenError::io("clean up in", &files.dir))?;
    }
    let expected_end = completeness::verify_files(&files, options, version)?;
    if let Some(number) = options.last_frame {
        truncate::truncate_after(&files, number)?;
    }
    let source = Source { files: &files, options, manifest: &manifest, purpose: Purpose::Start };
    let found = Found::read(source, expected_end, is_backup)?;
    found.index.state.verify_spaces(options).map_err(OpenError::Config)?;

    repair(source, &found, (version < format as u32).then_some(format))?;
    let Found { inventory, segments, mut index, deferred_free, free_queue } = found;
    let expired = expired::remove_expired(&mut index.state, &segments);
    let resume = resume::resume(&files, &inventory, &segments, &index, options, &deferred_free)?;
    if !options.is_read_only {
        let recorded =
            completeness::record(&files, &inventory, &manifest, (stored_format, is_backup));
        recorded.map_err(OpenError::io("record the extent of", &files.dir))?;
    }
    inventory.remove_leftovers(&files)?;

    let tail_segment = resume.tail.segment;
    let log = Log::new(segments, resume.tail, resume.mark, &options.log_settings(), deferred_free);
    log.format.raise(writable, stored_format);
    resume.full.iter().for_each(|&(number, end)| log.segment_full(number, end));
    let log = Arc::new(log);
    let SharedEnd { log_end, uncommitted } = match &options.replication {
        Some(_) => frames::shared_end(&inventory, &index.chain)?,
        None => SharedEnd::default(),
    };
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
    // Zeros speed up syncs, for which no client waits in async mode.
    let writes_zeros = options.writes_zeros && options.durability == Durability::Quorum;
    let mut committer = Committer {
        writer: Writer::new(Arc::clone(&log), Arc::clone(&files), writes_zeros),
        reported: 0,
        delegation: Default::default(),
        log,
        files: Arc::clone(&files),
        manifest,
        clock: Arc::clone(&options.clock),
        waiting: VecDeque::new(),
        current: resume.current,
        number: resume.mark.number - 1,
        term: resume.mark.term,
    };
    if !options.is_read_only {
        // In this order, because a rejected checkpoint may be the only record of the frame number.
        write_opening_frame(&mut committer)?;
        let discarded = load::discard_rejected(&files, &inventory, index.used.id);
        discarded.map_err(OpenError::io("discard a checkpoint in", &files.dir))?;
    }
    files.adopt_reserve().map_err(OpenError::io("list the reserve files in", &files.dir))?;
    let start = start(&core, &files, &inventory, index.used, &index.report, tail_segment);
    let recovery_ms = u64::try_from(time::since(started).as_millis()).unwrap_or(u64::MAX);
    core.log.counters.recovery_ms.store(recovery_ms, Ordering::Relaxed);
    let (report, identity) = (index.report, Identity(manifest));
    Ok(Recovered { core, files, committer, start, report, free_queue, lock, identity, log_end })
}

/// Removes what a crash has left of unfinished work, makes the frames that were read durable, and
/// raises the format to `upgrade`.
fn repair(source: Source<'_>, found: &Found, upgrade: Option<Format>) -> Result<(), OpenError> {
    let Source { files, options, manifest, .. } = source;
    files.remove_leftovers().map_err(OpenError::io("clean up in", &files.dir))?;
    if let Some(format) = upgrade {
        // Older releases would mistake records of unknown kinds for a torn tail.
        let upgraded = files.write_manifest(manifest, format);
        upgraded.map_err(OpenError::io("upgrade", &files.dir.join(MANIFEST_FILE)))?;
    }
    if options.replication.is_none() {
        let owner = files.dir.join(OWNER_FILE);
        files.remove_if_there(&owner).map_err(OpenError::io("remove", &owner))?;
    }
    for &number in &found.inventory.abandoned {
        let removed = files.forget_newest_segment().and_then(|()| files.remove_segments(&[number]));
        removed.map_err(OpenError::io("remove", &files.path_of(number)))?;
    }
    if let Some((last, memory)) = found.inventory.log.last().zip(found.index.last.as_ref()) {
        let synced = found.index.chain.make_durable(last, memory.mapped().unwrap_or_default());
        synced.map_err(OpenError::io("recover the end of", &last.path))?;
    }
    if broken!("a start does not sync the directory") {
        return Ok(());
    }
    // After a process was killed, a segment's name may be visible but not durable.
    files.sync_dir(&files.dir).map_err(OpenError::io("sync directory", &files.dir))
}

/// Makes the log state its end, if it continues in a segment without a frame.
fn write_opening_frame(committer: &mut Committer) -> Result<(), OpenError> {
    let files = Arc::clone(&committer.files);
    let has_space =
        || files.io.free_space(&files.dir).is_ok_and(|free| free >= AMPLE_SEGMENTS << files.shift);
    if !committer.log.needs_opening_frame() || committer.current.is_none() && !has_space() {
        return Ok(());
    }
    mark!("start writes an opening frame");
    committer.open_segment().map_err(OpenError::io("continue the log in", &files.dir))
}

/// Builds the state that the threads share from the recovered index.
fn make_core(
    options: &Options,
    manifest: &Manifest,
    log: Arc<Log>,
    state: State,
) -> Result<Core, OpenError> {
    let chunks = Chunks::new(options.max_memory, options.shards);
    let heap = HeapGauge::default();
    let finished = state.finish(options, manifest.shift, &chunks, &heap);
    let Finished { mut shards, next_space, logged_spaces } = finished.map_err(OpenError::Config)?;
    sizes::calibrate(&mut shards, &log.segments, &*options.io);
    let spaces = KeySpaces::new(options.spaces + 2, next_space, logged_spaces);
    Ok(Core::new(options, manifest, log, shards, spaces, chunks, heap))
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
        .map(|segment| segment.number)
        .filter(|&number| !core.log.awaits_frame_after(number));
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
