//! Reads a store without changing it. The index comes from a checkpoint and the end of the log, or
//! else from all segments.

use std::sync::Arc;

use ferric_io::Mapping;

use super::chain::Chain;
use super::inventory::{Inventory, SegmentFile};
use super::load::{Loaded, OTHER_SHARDS, Purpose, Source, Unusable, load};
use super::older_stores::{self, CheckpointRange};
use super::replay::{self, Context};
use super::state::State;
use super::{completeness, rebuild};
use crate::base::deferred_free::{DeferredFree, DeferredFreeQueue, deferred_free_channel};
use crate::base::probe::{broken, mark};
use crate::format::error::OpenError;
use crate::format::record::frame::BLOCK;
use crate::format::record::manifest::Manifest;
use crate::log::{Memory, Segments};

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

/// The segments, and the index that was read from them.
pub(super) struct Found {
    pub inventory: Inventory,
    pub segments: Segments,
    pub index: Read,
    pub deferred_free: DeferredFree,
    pub free_queue: DeferredFreeQueue,
}

impl Found {
    /// Reads a store whose frames must reach `expected_end`.
    pub(super) fn read(
        source: Source<'_>,
        expected_end: completeness::ExpectedEnd,
        is_backup: bool,
    ) -> Result<Found, OpenError> {
        let mut inventory = Inventory::take(source.files)?;
        if source.purpose == Purpose::Start {
            inventory.verify_bucket(source.files)?;
        }
        loop {
            let segments = list_segments(&inventory, source.manifest);
            let (deferred_free, free_queue) = deferred_free_channel();
            let mut index = read_index(source, &inventory, &segments, &deferred_free)?;
            let end = index.chain.end;
            completeness::verify_end(&inventory, end, expected_end)?;
            let is_empty = matches!(&inventory.log[..], [.., _, last] if end == last.start + BLOCK);
            if older_stores::has_left_last_frame(&inventory, is_empty, is_backup) {
                index.chain.committed = index.chain.committed.max(end);
            } else if is_empty && source.options.replication.is_some() {
                // Another store may continue in the previous segment.
                mark!("a node abandons an empty segment");
                inventory.abandon_last();
                continue;
            }
            return Ok(Found { inventory, segments, index, deferred_free, free_queue });
        }
    }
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

impl Report {
    /// The level at which the note is logged.
    pub(crate) fn level(&self) -> ::log::Level {
        let is_fault = self.note.as_ref().is_some_and(|note| !note.contains(OTHER_SHARDS));
        if is_fault { ::log::Level::Error } else { ::log::Level::Info }
    }
}

/// The recovered index, and where the log ends.
pub(super) struct Read {
    pub state: State,
    pub chain: Chain,
    /// The bytes of the last segment of the log, if the log ends in it.
    pub last: Option<Arc<Memory>>,
    /// End of the previous segment's frames, if the log ends where a segment would begin.
    pub previous_end: u64,
    pub used: UsedCheckpoint,
    pub report: Report,
}

/// Id, start position and sequence number of the checkpoint that was used; zeros without one.
#[derive(Clone, Copy, Default)]
pub(super) struct UsedCheckpoint {
    pub id: u64,
    pub begin: u64,
    pub sequence: u64,
    /// When it was taken, in Unix milliseconds.
    pub time_ms: u64,
}

/// Recovers the index from the newest usable checkpoint, or else from all segments.
fn read_index(
    source: Source<'_>,
    inventory: &Inventory,
    segments: &Segments,
    deferred_free: &DeferredFree,
) -> Result<Read, OpenError> {
    let Source { files, options, manifest, .. } = source;
    let mut note = None;
    let (mut rejected, mut used) = (None, None);
    let ids = inventory.list.as_ref().map_or([0, 0], |list| [list.newest, list.older]);
    for (id, kind) in ids.into_iter().zip(["checkpoint", "older checkpoint"]) {
        if id == 0 {
            continue;
        }
        match load(source, inventory, deferred_free, id) {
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
            read_end(source, inventory, context, loaded, Report { kind, note, replayed: 0 })?
        }
        None => read_all(source, inventory, context, note)?,
    };
    if let Some(rejected) = rejected {
        rejected.verify_reached(files, inventory, index.chain.end)?;
    }
    let used_begin = (index.used.id != 0).then_some(index.used.begin);
    if older_stores::settle(files, inventory, &mut index.chain, used_begin, rejected)? {
        index.last = None;
    }
    Ok(index)
}

/// Rebuilds the index from all segments. `note` says why no checkpoint was used.
fn read_all(
    source: Source<'_>,
    inventory: &Inventory,
    Context { segments, deferred_free, .. }: Context<'_>,
    note: Option<String>,
) -> Result<Read, OpenError> {
    let rebuilt = rebuild::rebuild(source, inventory, deferred_free)?;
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
    source: Source<'_>,
    inventory: &Inventory,
    context: Context<'_>,
    loaded: Loaded,
    report: Report,
) -> Result<Read, OpenError> {
    let Context { segments, deferred_free, .. } = context;
    let Loaded { footer, mut state, newest_record } = loaded;
    let of = &footer.of;
    let begin = of.mark.position;
    context.options.check_can_continue()?;
    let behind: Vec<&SegmentFile> =
        inventory.log.iter().filter(|segment| segment.limit >= begin).collect();
    if let Some(first) = behind.first() {
        let inside = first.start < begin;
        let expected = if inside { of.mark.previous_end } else { begin };
        // Compaction may have removed segments before the first frame of a segment.
        let is_unknown = inside && [expected, first.header.previous_end].contains(&0);
        if first.header.previous_end != expected && !is_unknown {
            return Err(first.corrupt(first.start, "this segment has an unexpected predecessor"));
        }
    }
    let mut chain = Chain::from(source.files.log_id, &of.mark);
    let mut mappings = Vec::new();
    if source.purpose == Purpose::Start {
        mappings = behind.iter().map(|segment| segment.map()).collect::<Result<_, _>>()?;
        let segments = behind.iter().copied().zip(&mappings).collect();
        replay::replay(context, &replay::Tail { begin, segments }, &mut chain, &mut state)?;
    } else {
        // One segment at a time, since no record is needed again.
        for (at, segment) in behind.iter().enumerate() {
            chain.follow_tail(begin, (&behind, at), &segment.map()?, |_, _| {})?;
        }
    }
    if let Some((last, mapping)) = behind.last().zip(mappings.last())
        && broken!("a refused start wipes a frame")
    {
        drop(chain.make_durable(last, mapping));
    }
    chain.committed = chain.committed.max(of.end);
    let range = CheckpointRange { begin: of.mark, end: of.end };
    range.verify_reached(source.files, inventory, chain.end)?;
    older_stores::verify_record_reached(inventory, newest_record, chain.end)?;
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
