//! The corruption monitor, run by the maintenance thread. It finds the keys of corrupt records,
//! logs them, searches for more corruption, and retries failed reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::time;

use super::inspection::{Inspection, check, names, own_name};
use super::restore::restore_from_memory;
use crate::Lsn;
use crate::base::probe::broken;
use crate::format::address::{ChainLocation, is_in_log};
use crate::format::spaces::{PAGES, is_hidden};
use crate::keyspace::chains::ColdValue;
use crate::keyspace::index::Slot;
use crate::keyspace::shard::{CorruptValue, Name, Shard};
use crate::log::Files;
use crate::store::core::Core;
use crate::store::objects::resolve_one;

/// Corrupt records that are named and reported in one round.
const BATCH: usize = 4096;
/// Up to this many corrupt records get a log line each. After that, a line is logged whenever their
/// number has doubled.
const MAX_LOG_LINES: u64 = 100;
/// Maximum records rechecked in one round, and the approximate time limit for that.
const MAX_RECHECKS: usize = 64;
const MAX_RECHECK_TIME: Duration = Duration::from_millis(100);
/// Delay before an unreadable record is retried. It doubles each time, up to the maximum.
const MIN_RECHECK_MS: u64 = 1_000;
const MAX_RECHECK_MS: u64 = 300_000;
/// Longest part of a key that is shown, in bytes.
const MAX_SHOWN_KEY_BYTES: usize = 100;

/// The corruption monitor's state, owned by the maintenance thread.
pub(crate) struct CorruptionMonitor {
    files: Arc<Files>,
    /// Segments that have been inspected.
    inspected: HashSet<u64>,
    inspection: Option<Inspection>,
    /// The end of a corrupt segment, which the next start must not have to read. A checkpoint is
    /// due when the durable position has passed it.
    checkpoint_after: Option<Lsn>,
    /// How many corrupt records have been reported, and the count at which the next summary is
    /// logged.
    reported: u64,
    next_line: u64,
}

/// A damaged entry: its shard's number and its address.
type At = (usize, u64);

impl CorruptionMonitor {
    pub(crate) fn new(files: Arc<Files>) -> CorruptionMonitor {
        CorruptionMonitor {
            files,
            inspected: HashSet::default(),
            inspection: None,
            checkpoint_after: None,
            reported: 0,
            next_line: 2 * MAX_LOG_LINES,
        }
    }

    /// Whether more work is ready now.
    pub(crate) fn is_busy(&self) -> bool {
        self.inspection.is_some()
    }

    /// Whether a checkpoint is due because of corruption. Clears the request.
    pub(crate) fn take_checkpoint_request(&mut self, core: &Core) -> bool {
        let is_early = broken!("a checkpoint begins in a corrupt segment");
        self.checkpoint_after.take_if(|limit| core.log.durable() > *limit || is_early).is_some()
    }

    /// Does one bounded round of work.
    pub(crate) fn round(&mut self, core: &Core) {
        let is_intact =
            core.keyspace.shards().iter().all(|shard| shard.read().corrupt_values.is_empty());
        if is_intact && self.inspection.is_none() && !core.health.has_suspects() {
            return;
        }
        core.forget_replaced();
        self.recheck(core);
        self.report_new(core);
        self.inspect(core);
    }

    /// Up to `limit` damaged entries that `wanted` accepts.
    fn find(
        core: &Core,
        limit: usize,
        wanted: impl Fn(&CorruptValue) -> bool,
    ) -> Vec<(At, CorruptValue)> {
        let mut found = Vec::new();
        for (number, shard) in core.keyspace.shards().iter().enumerate() {
            let shard = shard.read();
            let some = shard.corrupt_values.by_entry.iter().filter(|(_, damage)| wanted(damage));
            let some = some.map(|(at, damage)| ((number, *at), damage.clone()));
            found.extend(some.take(limit - found.len()));
        }
        found
    }

    /// Finds the keys of corrupt records that have not been reported yet, and logs them.
    fn report_new(&mut self, core: &Core) {
        let new = Self::find(core, BATCH, |damage| !damage.reported);
        let mut unnamed: BTreeMap<u64, HashSet<u64>> = BTreeMap::new();
        for (_, damage) in &new {
            if let Some(number) = core.log.segments.number_of(damage.record) {
                core.health.suspect(number);
                if damage.name.is_none() || damage.is_meta_doubtful {
                    unnamed.entry(number).or_default().insert(damage.record);
                }
            }
        }
        let named = unnamed.iter().flat_map(|(number, records)| names(core, *number, records));
        let mut named: HashMap<u64, Name> = named.collect();
        for ((number, at), damage) in new {
            let name = named.remove(&damage.record).filter(|it| core.hash(&it.key) == damage.hash);
            if name.is_none() && damage.name.is_none() {
                core.name_from_record((number, at));
            }
            let shard = &mut *core.keyspace.shards()[number].write();
            let Some((space, ..)) = damage.find(shard, at) else { continue };
            let is_reserved = is_hidden(shard.spaces[space].id);
            let Some(damage) = shard.corrupt_values.by_entry.get_mut(&at) else { continue };
            if name.is_some() {
                core.note_name(damage, name, false);
            }
            damage.reported = true;
            let space = (!is_reserved).then_some(space as u16);
            self.reported += 1;
            if self.reported <= MAX_LOG_LINES {
                let text = core.describe(&self.files, damage, space).to_string();
                ::log::error!("{text}");
            }
        }
        if self.reported >= self.next_line {
            self.next_line = 2 * self.reported;
            ::log::error!(
                "{} damaged records found so far; FERRICSTORE.DAMAGED lists their keys",
                self.reported
            );
        }
    }

    /// Retries unreadable records: the device may have been busy or offline.
    fn recheck(&self, core: &Core) {
        let (now_ms, began) = (core.time.now_ms(), time::now());
        let due = |damage: &CorruptValue| !damage.is_permanent && damage.next_check_ms <= now_ms;
        // One failed request covers all records of an object that is still lost.
        let mut lost_objects = HashSet::default();
        for (at, damage) in Self::find(core, MAX_RECHECKS, due) {
            if time::since(began) > MAX_RECHECK_TIME || core.is_closed() {
                return;
            }
            let object = core.log.segments.number_of(damage.record);
            let object = object.filter(|_| core.is_remote(damage.record));
            let is_lost = object.is_some_and(|number| lost_objects.contains(&number));
            if !is_lost && check(core, damage.record).is_ok() {
                self.clear_corruption(core, at, &damage);
                continue;
            }
            lost_objects.extend(object);
            if let Some(damage) =
                core.keyspace.shards()[at.0].write().corrupt_values.by_entry.get_mut(&at.1)
            {
                let wait =
                    MIN_RECHECK_MS.saturating_mul(1 << damage.rechecks.min(20)).min(MAX_RECHECK_MS);
                (damage.rechecks, damage.next_check_ms) = (damage.rechecks + 1, now_ms + wait);
            }
        }
    }

    /// Clears the corruption of a record that is readable again. Its value is then read on demand,
    /// like any other.
    fn clear_corruption(&self, core: &Core, (number, at): At, damage: &CorruptValue) {
        let mut shard = core.keyspace.shards()[number].write();
        if damage.find(&shard, at).is_none() {
            return;
        }
        shard.corrupt_values.forget(at);
        let unresolved = mark_unresolved(&mut shard, at, damage);
        drop(shard);
        let CorruptValue { space, hash, .. } = *damage;
        if let Some(address) = unresolved {
            resolve_one(core, ColdValue { shard: number as u16, space, hash, address, stamp: 0 });
        }
        // A chain may have further unreadable records, or be malformed although all are readable.
        let shard = &mut *core.keyspace.shards()[number].write();
        let mut still = shard.corrupt_values.by_entry.values_mut().filter(|it| it.hash == hash);
        if let Some(still) = still.find(|it| (it.space, it.record) == (space, damage.record)) {
            (still.is_permanent, still.reported) = (true, damage.reported);
        } else if damage.reported {
            let segment = core.log.segments.number_of(damage.record).unwrap_or_default();
            let offset = damage.record - core.log.segments.start(segment);
            let file = self.files.path_of(segment).display().to_string();
            ::log::info!("{file} can be read again at offset {offset}");
        }
    }

    fn restore(&self, core: &Core, number: u64) {
        let file = self.files.path_of(number).display().to_string();
        let text = match restore_from_memory(core, &self.files, number) {
            Ok(0) => return,
            Ok(blocks) => format!("{blocks} corrupt blocks of {file} were rewritten from memory"),
            Err(error) => format!("cannot rewrite the corrupt blocks of {file}: {error}"),
        };
        ::log::error!("{text}. Check the disk, and run the scrub again");
    }

    /// Continues the search for more corruption in suspect segments.
    fn inspect(&mut self, core: &Core) {
        if self.inspection.is_none() {
            let is_new = |number| !self.inspected.contains(&number);
            let Some(number) = core.health.take_suspect(is_new) else { return };
            self.inspected.insert(number);
            if !core.is_remote(core.log.segments.start(number)) {
                self.restore(core, number);
            }
            self.inspection = Inspection::begin(core, number);
            if self.inspection.is_none() {
                core.health.confirm(number);
            }
        }
        let Some(inspection) = &mut self.inspection else { return };
        if inspection.step(core) {
            return;
        }
        let number = inspection.number;
        self.inspection = None;
        if core.is_corrupt_at(core.log.segments.start(number)) {
            // A start reads the segment in which its checkpoint begins, and all after it.
            core.log.leave(number);
            let segments = &core.log.segments;
            let in_log = segments.state(number).filter(|_| is_in_log(segments.start(number)));
            let limit = in_log.map_or(0, |state| segments.start(number + u64::from(state.span)));
            self.checkpoint_after = self.checkpoint_after.max(Some(limit));
        }
        if !core.corrupt_segments().contains(&number) && !core.is_closed() {
            let file = self.files.path_of(number).display().to_string();
            ::log::info!("parts of {file} could not be read; no key is affected");
        }
    }
}

/// Turns a damaged entry back into one whose value is read on demand. If its chain could not be
/// followed to its base, returns the entry's address: the chain must be resolved again before any
/// compaction.
fn mark_unresolved(shard: &mut Shard, at: u64, damage: &CorruptValue) -> Option<u64> {
    let handle = match ChainLocation::of(at)? {
        ChainLocation::Newest(_) => return Some(at),
        ChainLocation::Handle(handle) => handle,
    };
    let Shard { spaces, live, .. } = shard;
    let space = spaces.iter_mut().find(|space| space.id == damage.space)?;
    let chain = space.chains.get_mut(handle)?;
    if !chain.records.is_broken() {
        chain.damaged = false;
        return None;
    }
    let place = space.index.find(damage.hash, |slot| slot.address() == at)?;
    let slot = space.chains.disk_slot(space.index.slot(place));
    space.chains.take(handle, live);
    space.chains.add_unresolved();
    space.index.set(place, slot);
    Some(slot.address())
}

impl Core {
    /// Gives a damaged entry the name stored in its record. Reads from disk.
    pub(crate) fn name_from_record(&self, (number, at): At) {
        let damage = self.keyspace.shards()[number].read().corrupt_values.get(at).cloned();
        let damage = damage.filter(|damage| damage.name.is_none());
        let name = damage.and_then(|damage| own_name_of(self, (number, at), &damage));
        let mut shard = self.keyspace.shards()[number].write();
        let damage = shard.corrupt_values.by_entry.get_mut(&at);
        if let Some(damage) = damage.filter(|damage| damage.name.is_none() && name.is_some()) {
            self.note_name(damage, name, true);
        }
    }

    fn note_name(&self, damage: &mut CorruptValue, name: Option<Name>, is_meta_doubtful: bool) {
        // The page registry skipped this page while it had no name, so it could never be freed.
        if damage.space == PAGES && damage.name.is_none() {
            self.collections.pages().is_complete.store(false, Ordering::Release);
            self.collections.pages().note_dropped();
        }
        (damage.name, damage.is_meta_doubtful) = (name, is_meta_doubtful);
    }
}

/// The name stored in a corrupt record, if it is consistent with the index entry.
pub(super) fn own_name_of(core: &Core, (number, at): At, damage: &CorruptValue) -> Option<Name> {
    let (header, name) = own_name(core, damage.record)?;
    let shard = core.keyspace.shards()[number].read();
    let (_, _, slot) = damage.find(&shard, at)?;
    let fits = header.space == damage.space
        && core.hash(&name.key) == damage.hash
        && Slot::new(slot.hash(), at, slot.size_bound() / 2, header.end(), 0).end() == slot.end();
    fits.then_some(name)
}

impl std::fmt::Display for super::DamagedKey {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let super::DamagedKey { file, offset, what, .. } = self;
        write!(out, "damaged data in {} at offset {offset}: {what}; ", file.display())?;
        match &self.key {
            Some(key) => {
                let more = if key.len() > MAX_SHOWN_KEY_BYTES { "…" } else { "" };
                let shown = key[..key.len().min(MAX_SHOWN_KEY_BYTES)].escape_ascii();
                write!(out, "the value of key \"{shown}{more}\"")?;
            }
            None => write!(out, "the value of a key without a readable name")?,
        }
        match self.space {
            Some(space) => write!(out, " in database {space} cannot be read"),
            None => write!(out, " in internal storage cannot be read"),
        }
    }
}
