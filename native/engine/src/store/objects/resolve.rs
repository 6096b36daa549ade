//! Resolves the chains of a store that was just opened.
//!
//! Recovery indexes the newest record of each key, which is all it knows of a chain. *Resolving*
//! follows each chain, adds it to its table and counts its records as live. A value that a command
//! needs is resolved first; the others follow in the background. Nothing is compacted until all are
//! resolved: before that, the records of a chain are not known to be live.

use ferric_runtime::sim::probe;

use crate::base::probe::broken;
use crate::format::address::ChainLocation;
use crate::format::meta::Meta;
use crate::format::record::delta::Member;
use crate::keyspace::chains::follow::{Broken, FollowedChain, Start, follow};
use crate::keyspace::chains::{Chain, ColdValue, Records};
use crate::keyspace::index::{Slot, SlotPosition};
use crate::keyspace::shard::{CorruptValue, Shard};
use crate::store::core::Core;

/// Chains that are followed at a time.
const BATCH: usize = 256;

/// An entry whose chain has not been followed.
#[derive(Clone, Copy, Debug)]
struct UnresolvedEntry {
    shard: u16,
    /// Generation of the key space.
    space: u32,
    slot: Slot,
    newest: Member,
}

impl UnresolvedEntry {
    fn of(shard: u16, space: u32, slot: Slot) -> Option<UnresolvedEntry> {
        let Some(ChainLocation::Newest(newest)) = ChainLocation::of(slot.address()) else {
            return None;
        };
        let newest = Member::bounded(newest, slot.size_bound());
        Some(UnresolvedEntry { shard, space, slot, newest })
    }

    /// The corruption report for this entry, whose chain is `broken`.
    fn damage(&self, core: &Core, broken: &Broken) -> CorruptValue {
        let of = (self.space, self.slot.hash());
        CorruptValue::new(of, broken.address, &broken.what, core.time.now_ms())
    }

    /// The entry, if it is still there.
    fn find(&self, shard: &Shard) -> Option<(usize, SlotPosition, Slot)> {
        find(shard, self.space, self.slot.hash(), self.slot.address())
    }
}

/// Finds an entry: the number of its key space, its position, and its slot.
fn find(shard: &Shard, space: u32, hash: u32, address: u64) -> Option<(usize, SlotPosition, Slot)> {
    let number = shard.spaces.iter().position(|it| it.id == space)?;
    let index = &shard.spaces[number].index;
    let place = index.find(hash, |slot| slot.address() == address)?;
    Some((number, place, index.slot(place)))
}

/// Follows the chain of one value, if the entry still exists and its chain has not been followed.
/// Reads from disk.
pub(crate) fn resolve_one(core: &Core, value: ColdValue) {
    let ColdValue { shard, space, hash, address, .. } = value;
    let found = find(&core.keyspace.shards()[usize::from(shard)].read(), space, hash, address);
    let entry = found.and_then(|(_, _, slot)| UnresolvedEntry::of(shard, space, slot));
    resolve(core, entry.as_slice());
}

/// The records of a value, from its newest one on. Reads from disk.
///
/// # Errors
/// Describes where the chain is broken.
pub(crate) fn follow_one(core: &Core, start: Start) -> Result<Records, String> {
    let outcomes = follow(&[start], &|address| core.log.segments.on_disk(address));
    match outcomes.into_iter().next() {
        Some(Ok(followed)) => Ok(followed.records),
        Some(Err(broken)) => Err(format!("{} at address {:#x}", broken.what, broken.address)),
        None => Err("the chain could not be resolved".into()),
    }
}

fn resolve(core: &Core, entries: &[UnresolvedEntry]) {
    let starts: Vec<Start> =
        entries.iter().map(|entry| Start { newest: entry.newest, space: entry.space }).collect();
    let outcomes = follow(&starts, &|address| core.log.segments.on_disk(address));
    for (entry, outcome) in entries.iter().zip(outcomes) {
        let outcome = outcome.and_then(|followed| with_hash(core, entry, followed));
        let mut shard = core.keyspace.shards()[usize::from(entry.shard)].write();
        match outcome {
            Ok(followed) => {
                let meta = Meta::of(&followed.header);
                let chain = (&*followed.key, meta, followed.records);
                enter(core, &mut shard, entry, chain, |it| it.ends_in_meta = followed.ends_in_meta);
            }
            Err(broken) => enter_broken(core, &mut shard, entry, broken),
        }
    }
}

/// The chain, if it is of a key with the entry's hash.
fn with_hash(
    core: &Core,
    entry: &UnresolvedEntry,
    followed: FollowedChain,
) -> Result<FollowedChain, Broken> {
    if core.hash(&followed.key) == entry.slot.hash() {
        return Ok(followed);
    }
    let what = "the record belongs to another key".into();
    let address = entry.newest.address();
    Err(Broken { address, what, gone: false, newest: None, members: Vec::new() })
}

/// Adds a chain to its table, unless the entry points elsewhere by now; returns its handle.
fn enter(
    core: &Core,
    shard: &mut Shard,
    entry: &UnresolvedEntry,
    (key, meta, records): (&[u8], Meta, Records),
    describe: impl FnOnce(&mut Chain),
) -> Option<u32> {
    let (number, place, slot) = entry.find(shard)?;
    let now_s = core.time.now_s();
    let used_s = now_s.saturating_sub(slot.idle_s(now_s));
    let mut chain = Chain::new((key, slot.hash()), meta, records, None, used_s);
    describe(&mut chain);
    let Shard { spaces, live, .. } = shard;
    let space = &mut spaces[number];
    // A census passes an unresolved chain only if it is damaged.
    space.tally.take_if(|tally| tally.covers(slot.hash()));
    // Handles cannot run out: memory would be exhausted first.
    let handle = space.chains.insert(chain, live)?;
    space.chains.note_resolved(entry.newest.address(), live);
    space.index.set(place, slot.moved_to(ChainLocation::Handle(handle).address()));
    Some(handle)
}

/// The chain of an entry cannot be followed: its key is damaged, unless it has expired.
fn enter_broken(core: &Core, shard: &mut Shard, entry: &UnresolvedEntry, broken: Broken) {
    let Some((number, place, slot)) = entry.find(shard) else { return };
    let damage = entry.damage(core, &broken);
    let has_expired = broken.has_expired(core.expiry_limit_ms());
    let newest = broken.newest.filter(|(key, _)| core.hash(key) == slot.hash());
    let Some((key, header)) = newest else {
        let Shard { spaces, live, .. } = shard;
        spaces[number].chains.keep_unreadable(entry.newest, live);
        core.note_corrupt_value(shard, slot.address(), damage);
        return;
    };
    let end = header.end();
    if has_expired {
        core.note_expired(number, &key, end);
        let Shard { spaces, live, .. } = shard;
        let space = &mut spaces[number];
        space.ends.remove(slot);
        space.index.remove(place);
        space.chains.note_resolved(entry.newest.address(), live);
        core.count_expired(end);
        return;
    }
    let mut members = broken.members;
    if members.is_empty() {
        members.push(entry.newest);
    }
    members.reverse();
    let meta = Meta::of(&header);
    let chain = (&*key, meta, Records::broken(members));
    let handle = enter(core, shard, entry, chain, |chain| chain.damaged = true);
    let chain = handle.and_then(|it| Some((it, shard.spaces[number].chains.get(it)?.stamp())));
    if let Some((handle, stamp)) = chain {
        let damage = damage.of_chain(stamp, &key, meta);
        core.note_corrupt_value(shard, ChainLocation::Handle(handle).address(), damage);
    }
}

/// One pass through all entries, in the background.
pub(crate) struct ChainResolver {
    /// The shard that is being scanned, and the generations of its remaining key spaces.
    shard: usize,
    spaces: Option<Vec<u32>>,
    /// Where the next table of the last of these begins.
    table: u64,
    /// It has skipped chains, because the store is being closed.
    is_incomplete: bool,
}

impl ChainResolver {
    pub(crate) fn new() -> ChainResolver {
        ChainResolver { shard: 0, spaces: None, table: 0, is_incomplete: false }
    }

    /// Whether the pass has no further step.
    pub(crate) fn has_ended(&self, core: &Core) -> bool {
        self.shard >= core.keyspace.shards().len()
    }

    /// Whether all chains are resolved, so that a record which is not counted as live is garbage.
    pub(crate) fn is_done(&self, core: &Core) -> bool {
        self.has_ended(core) && (!self.is_incomplete || broken!("skipped chains count as resolved"))
    }

    /// Resolves the chains of the next table; false when there is none.
    pub(crate) fn step(&mut self, core: &Core) -> bool {
        let Some(shard) = core.keyspace.shards().get(self.shard) else { return false };
        let spaces = self.spaces.get_or_insert_with(|| {
            let shard = shard.read();
            let with = shard.spaces.iter().filter(|space| space.chains.has_unresolved());
            with.map(|space| space.id).collect()
        });
        let Some(&id) = spaces.last() else {
            (self.shard, self.spaces) = (self.shard + 1, None);
            return true;
        };
        let copy = {
            let shard = shard.read();
            let space = shard.spaces.iter().find(|space| space.id == id);
            space.and_then(|space| space.index.copy_table(self.table))
        };
        let Some(copy) = copy else {
            spaces.pop();
            self.table = 0;
            return true;
        };
        self.table = copy.next;
        let of_slot = |slot: &Slot| UnresolvedEntry::of(self.shard as u16, id, *slot);
        let entries: Vec<UnresolvedEntry> = copy.slots.iter().filter_map(of_slot).collect();
        // Closing the store does not wait for the remaining chains.
        for batch in entries.chunks(BATCH) {
            probe::delay("before chains are resolved");
            self.is_incomplete |= core.is_closed();
            if !self.is_incomplete {
                resolve(core, batch);
            }
        }
        true
    }
}
