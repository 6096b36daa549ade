//! Loads a checkpoint.

use std::collections::BTreeSet;
use std::io::Result as IoResult;
use std::sync::atomic::{AtomicU64, Ordering};

use ferric_io::{OpenMode, is_full, lacks_descriptors};

use super::inventory::{Inventory, SegmentFile};
use super::older_stores::CheckpointRange;
use super::state::{Parts, State, in_parallel};
use crate::base::deferred_free::DeferredFree;
use crate::base::probe::{broken, mark};
use crate::format::address::{MAX_LOG, POSITION_BITS, disk_record, is_in_log, position};
use crate::format::record::manifest::Manifest;
use crate::format::record::segments_file::SegmentsFile;
use crate::keyspace::index::{IndexLoader, Slot};
use crate::log::Files;
use crate::maintenance::checkpoint::{FIRST_VERSION, Footer, SectionReader, read_footer};
use crate::store::options::Options;

/// The one reason for an unusable checkpoint that is no fault.
pub(super) const OTHER_SHARDS: &str = "it was taken with";

/// Why a store is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To open it.
    Start,
    /// To learn whether it would open. No index is built.
    Validate,
    /// The same for a start that cannot load a checkpoint, such as one with other shards.
    ValidateRebuild,
}

/// The store that is read.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub files: &'a Files,
    pub options: &'a Options,
    pub manifest: &'a Manifest,
    pub purpose: Purpose,
}

/// A checkpoint in memory.
pub(crate) struct Loaded {
    pub footer: Footer,
    pub state: State,
    /// The highest address of the log that an entry points to; 0 if there is none.
    pub newest_record: u64,
}

/// Why a checkpoint cannot be used.
pub(crate) struct Unusable {
    pub reason: String,
    /// What the checkpoint says about the log all the same, if it applies to this log.
    pub range: Option<CheckpointRange>,
}

impl From<String> for Unusable {
    fn from(reason: String) -> Unusable {
        Unusable { reason, range: None }
    }
}

/// Loads checkpoint `id`.
pub(crate) fn load(
    Source { files, options, manifest, purpose }: Source<'_>,
    inventory: &Inventory,
    deferred_free: &DeferredFree,
    id: u64,
) -> Result<Loaded, Unusable> {
    let path = files.checkpoint_path(id);
    let file = files.open(&path, OpenMode::Read).map_err(|error| error.to_string())?;
    let footer = read_footer(&file)?;
    verify_applies(&footer, inventory, manifest, id)?;
    let of = &footer.of;
    let range = Some(CheckpointRange { begin: of.mark, end: of.end });
    let unusable = |reason| Unusable { reason, range };
    let has_other_shards = match purpose {
        Purpose::Start => footer.sections.len() != usize::from(options.shards),
        Purpose::Validate => false,
        Purpose::ValidateRebuild => true,
    };
    if has_other_shards {
        return Err(unusable(format!("{OTHER_SHARDS} {} shards", footer.sections.len())));
    }
    let known = KnownSegments::of(inventory, files.shift);
    let slots = footer.sections.iter().fold(0, |sum, it| it.slots.saturating_add(sum));
    let sections = footer.sections.iter().enumerate().collect();
    let newest_record = AtomicU64::new(0);
    let parts: Result<Vec<Parts>, String> = in_parallel(sections, slots, |(shard, section)| {
        let blocks = SectionReader::new(&*file, *section);
        load_section(shard as u32, blocks, &known, deferred_free, |slots| {
            options.check_can_continue().map_err(|error| error.to_string())?;
            let addresses = slots.iter().map(|slot| disk_record(slot.address()));
            let newest = addresses.filter(|address| is_in_log(*address)).max();
            newest_record.fetch_max(newest.unwrap_or(0), Ordering::Relaxed);
            adopt(slots, &footer, options).map(|()| purpose == Purpose::Start)
        })
    })
    .into_iter()
    .collect();
    let mut state = State::new(parts.map_err(unusable)?, deferred_free.clone());
    (state.table, state.sequence) = (of.spaces.clone(), of.sequence);
    Ok(Loaded { footer, state, newest_record: newest_record.into_inner() })
}

/// Takes the checkpoints that were rejected in favor of `used` (0 = none) out of the store. The
/// log may now continue in another place than they expect, and the next start could load them, for
/// instance with the former number of shards. It would then miss the new frames.
pub(super) fn discard_rejected(files: &Files, inventory: &Inventory, used: u64) -> IoResult<()> {
    let Some(list) = inventory.list.as_ref().filter(|list| list.newest != used) else {
        return Ok(());
    };
    if broken!("a rejected checkpoint is kept") {
        return Ok(());
    }
    mark!("rejected checkpoint discarded");
    match files.replace_list(&SegmentsFile { newest: used, older: 0, ..list.clone() }.encode()) {
        Err(error) if is_full(&error) || lacks_descriptors(&error) => {
            for id in [list.newest, list.older].into_iter().filter(|id| ![0, used].contains(id)) {
                files.remove_if_there(&files.checkpoint_path(id))?;
            }
            files.sync_dir(&files.dir)
        }
        replaced => replaced,
    }
}

/// Verifies that the checkpoint is of this store, and that the segments it refers to are present.
fn verify_applies(
    footer: &Footer,
    inventory: &Inventory,
    manifest: &Manifest,
    id: u64,
) -> Result<(), String> {
    let of = &footer.of;
    if (of.log_id, of.id, of.hash_seed) != (manifest.log_id, id, manifest.hash_seed) {
        return Err("it does not belong to this store".into());
    }
    if of.mark.number == 0 || of.mark.position >= MAX_LOG || of.end < of.mark.position {
        return Err("its start position is invalid".into());
    }
    let present: BTreeSet<u64> = inventory.segments().map(|segment| segment.number).collect();
    if let Some(missing) = of.segments.iter().find(|number| !present.contains(number)) {
        return Err(format!("it needs segment {missing:#x}, which has been compacted"));
    }
    if !is_complete_from(inventory, of.mark.position, manifest.shift) {
        return Err("later segments have been compacted".into());
    }
    Ok(())
}

/// Whether all log segments from `begin` on are present.
fn is_complete_from(inventory: &Inventory, begin: u64, shift: u32) -> bool {
    let behind = inventory.log.iter().filter(|segment| segment.limit >= begin);
    // A removed earlier segment may have ended exactly at `begin`.
    let follows = |first: &SegmentFile| first.start < begin || first.header.previous_end == begin;
    if !behind.clone().next().is_none_or(follows) {
        return false;
    }
    let limit = behind.clone().next_back().map_or(begin, |last| last.limit);
    if limit < inventory.log_next() << shift
        && !broken!("the older checkpoint hides a compacted end")
    {
        return false;
    }
    let pairs = behind.clone().zip(behind.skip(1));
    pairs.into_iter().all(|(one, next)| one.limit == next.start)
}

/// Loads a shard's tables, except those for which `adopt` returns false.
fn load_section(
    shard: u32,
    mut blocks: SectionReader<'_>,
    known: &KnownSegments,
    deferred_free: &DeferredFree,
    adopt: impl Fn(&mut [Slot]) -> Result<bool, String>,
) -> Result<Parts, String> {
    let mut parts = Parts::default();
    let mut current: Option<(u32, IndexLoader)> = None;
    while let Some(mut block) = blocks.next()? {
        if block.shard != shard {
            return Err("a block belongs to another shard".into());
        }
        if !block.table.slots.iter().all(|slot| known.contains(disk_record(slot.address()))) {
            return Err("an entry points to no segment".into());
        }
        if !adopt(&mut block.table.slots)? {
            continue;
        }
        if current.as_ref().is_none_or(|(id, _)| *id != block.space) {
            finish_index(current.take(), &mut parts)?;
        }
        let (_, loader) =
            current.get_or_insert_with(|| (block.space, IndexLoader::new(deferred_free.clone())));
        let table = &block.table;
        loader
            .load_table(table.prefix, table.depth, &table.slots)
            .map_err(|error| error.to_string())?;
    }
    finish_index(current, &mut parts)?;
    Ok(parts)
}

/// Adapts a checkpoint's entries to the open store: the idle time of keys excludes the time since
/// the checkpoint was taken.
fn adopt(slots: &mut [Slot], footer: &Footer, options: &Options) -> Result<(), String> {
    let expires = |slot: &Slot| slot.expired_in_first_version();
    if footer.version == FIRST_VERSION && slots.iter().any(expires) {
        return Err("its format version does not record which keys have a TTL".into());
    }
    let (then_s, now_s) = (footer.of.used_s, (options.clock.steady_ms() / 1000) as u32);
    if then_s != 0 {
        slots
            .iter_mut()
            .for_each(|slot| slot.touch(options.usage.after_restart(*slot, then_s, now_s)));
    }
    Ok(())
}

fn finish_index(loader: Option<(u32, IndexLoader)>, parts: &mut Parts) -> Result<(), String> {
    let Some((id, loader)) = loader else { return Ok(()) };
    match parts.insert(id, loader.finish().map_err(|error| error.to_string())?) {
        None => Ok(()),
        Some(_) => Err("duplicate keyspace".into()),
    }
}

/// The segments that entries may point to, for a quick look-up.
struct KnownSegments {
    shift: u32,
    regions: [Vec<bool>; 2],
}

impl KnownSegments {
    fn of(inventory: &Inventory, shift: u32) -> KnownSegments {
        let mut known = KnownSegments { shift, regions: [Vec::new(), Vec::new()] };
        for segment in inventory.segments() {
            let region = (segment.start >> POSITION_BITS) as usize;
            let first = (position(segment.start) >> shift) as usize;
            let end = first + segment.header.span as usize;
            let present = &mut known.regions[region];
            present.resize(present.len().max(end), false);
            present[first..end].fill(true);
        }
        known
    }

    fn contains(&self, address: u64) -> bool {
        let region = self.regions.get((address >> POSITION_BITS) as usize);
        let number = (position(address) >> self.shift) as usize;
        region.is_some_and(|present| present.get(number).is_some_and(|known| *known))
    }
}
