//! Indexes the records of received frames, on several threads if there are many.
//!
//! Most records concern only their own key. A long run of these is divided by shard, which keeps
//! the order of each key's records. Any other record is applied alone, after all earlier ones and
//! before all later ones. Readers cannot tell: they accept nothing of a frame until it is whole.

use smallvec::SmallVec;

use crate::base::thread_pool::ThreadPool;
use crate::format::error::ReceiveError;
use crate::format::record::{Header, Kind, View, frame};
use crate::format::spaces::HIDDEN;
use crate::log::Received;
use crate::log::expiry_mark::{self, RESET};
use crate::log::notes::is_note;
use crate::maintenance::sweep::reset_horizon;
use crate::store::access::{Access, Hint, Key};
use crate::store::core::{Core, LOG_TIME_UNIT_MS};

/// Number of records that are looked up ahead, so that their cache misses overlap.
const PREFETCH_RECORDS: usize = 32;
/// Records that are collected before they are applied.
const MAX_PENDING_RECORDS: usize = 16 << 10;

/// A record of a verified frame.
struct Record<'f> {
    address: u64,
    /// The rest of the frames, from this record on.
    bytes: &'f [u8],
    shard: u16,
    is_independent: bool,
}

impl<'f> Record<'f> {
    #[inline]
    fn view(&self) -> View<'f> {
        View::parse(self.bytes).expect("it has been parsed before")
    }
}

/// Whether the record may be applied before or after those of other keys. A page must precede its
/// root, a shared value the deletion of its source, and an expiry mark the keys that it spares.
fn is_independent(header: &Header) -> bool {
    !matches!(header.kind, Kind::Spaces | Kind::Shared) && !HIDDEN.contains(&header.space)
}

/// Indexes frames that have been written. `bytes` begins with the first of them.
pub(super) fn enter_frames(
    core: &Core,
    pool: &mut ThreadPool,
    mut bytes: &[u8],
    received: &[Received],
) -> Result<(), ReceiveError> {
    let mut pending = Vec::new();
    let mut entered = 0;
    for (index, frame) in received.iter().enumerate() {
        let Received { at, records, written_ms, holds_expiry, .. } = *frame;
        if index == entered {
            follow_expiry(core, frame);
        }
        // Frames that are too short for several threads each are applied together.
        let is_alike =
            |it: &Received| (it.written_ms, it.holds_expiry) == (written_ms, holds_expiry);
        let mut joins_next =
            core.stage_threads > 1 && received.get(index + 1).is_some_and(is_alike);
        pending.reserve((records as usize).min(MAX_PENDING_RECORDS - pending.len()));
        for (address, view) in frame::records(bytes, at.address, records) {
            // A note would end a run, and hide the key space that is worth prefetching.
            if is_note(&view.header, view.key) {
                continue;
            }
            let is_independent = is_independent(&view.header);
            joins_next &= is_independent;
            let bytes = &bytes[(address - at.address) as usize..];
            pending.push(Record { address, bytes, shard: core.shard_of(view.key), is_independent });
            if pending.len() == MAX_PENDING_RECORDS {
                apply(core, pool, written_ms, &pending)?;
                pending.clear();
            }
        }
        bytes = &bytes[at.len as usize..];
        if !joins_next {
            apply(core, pool, written_ms, &pending)?;
            pending.clear();
            core.time.follow(written_ms);
            // Must come last: a checkpoint that begins after a frame must include its records.
            for whole in &received[entered..=index] {
                core.log.entered(whole.mark, core.time.now_ms());
            }
            entered = index + 1;
        }
    }
    Ok(())
}

fn follow_expiry(core: &Core, frame: &Received) {
    core.log.expiry_holds.follow(frame.holds_expiry);
    // A leader that has restarted, or is of an earlier release, logs no reset.
    let behind = 1..=core.expiry.marks().horizon_ms().saturating_sub(LOG_TIME_UNIT_MS);
    if behind.contains(&frame.written_ms) {
        reset_horizon(core);
    }
}

fn apply(
    core: &Core,
    pool: &mut ThreadPool,
    written_ms: u64,
    records: &[Record<'_>],
) -> Result<(), ReceiveError> {
    let max_threads = core.stage_threads.min(core.keyspace.shards().len());
    let mut applied = 0;
    let mut end = 0;
    for run in records.chunk_by(|a, b| a.is_independent && b.is_independent) {
        let start = end;
        end += run.len();
        let threads = (run.len() / core.tuning.min_records_per_thread).min(max_threads);
        if threads < 2 {
            continue;
        }
        apply_in_order(core, written_ms, records[applied..start].iter())?;
        applied = end;
        let mut parts = vec![Vec::new(); threads];
        run.iter().for_each(|record| parts[usize::from(record.shard) % threads].push(record));
        parts.retain(|part| !part.is_empty());
        let apply = |part: Vec<_>| apply_in_order(core, written_ms, part.iter().copied());
        pool.map(parts.len(), parts, apply).into_iter().collect::<Result<(), _>>()?;
    }
    apply_in_order(core, written_ms, records[applied..].iter())
}

fn apply_in_order<'f>(
    core: &Core,
    written_ms: u64,
    mut records: impl Iterator<Item = &'f Record<'f>> + Clone,
) -> Result<(), ReceiveError> {
    let Some(first) = records.clone().next() else { return Ok(()) };
    let mut access = Access::new(core, written_ms);
    access.set_caller_syncs(true);
    let large = access.large_space(first.shard, first.view().header.space);
    loop {
        let key_of = |it: &Record<'f>| access.key(large.unwrap_or(0), it.shard, it.view().key);
        let keys: SmallVec<Key<'_>, PREFETCH_RECORDS> =
            records.clone().take(PREFETCH_RECORDS).map(key_of).collect();
        if keys.is_empty() {
            return Ok(());
        }
        if large.is_some() {
            let hints: SmallVec<Hint, PREFETCH_RECORDS> =
                keys.iter().map(|it| (*it).into()).collect();
            access.warm_up(&hints);
        }
        for &key in &keys {
            let Some(record) = records.next() else { break };
            let view = record.view();
            match expiry_mark::time_of(&view.header, view.key) {
                Some(RESET) => {
                    access.keep_locked(false);
                    reset_horizon(core);
                }
                Some(before_ms) => core.expiry.marks().receive(before_ms, record.address),
                None => {}
            }
            core.log.expiry_holds.note_record(&view.header, view.key);
            access.keep_locked(true);
            let following = records.clone().map(|it| (it.address, it.view()));
            let entered = access.enter_record((record.address, &view), key, &following);
            entered.map_err(|error| ReceiveError::Damaged(error.to_string()))?;
        }
    }
}
