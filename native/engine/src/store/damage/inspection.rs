//! Inspects a segment with an unreadable record, to find other live records that are unreadable. A
//! value that is still in memory is written again, and any other is noted as damaged.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_epoch as epoch;
use ferric_io::File;
use ferric_runtime::random::HashSet;
use ferric_runtime::time;

use crate::base::sort::sort_by_key;
use crate::format::address::ChainLocation;
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{Hint, HintEntry};
use crate::format::record::{HEADER, Header, View};
use crate::keyspace::chains::ColdValue;
use crate::keyspace::shard::{CorruptValue, Name, Shard};
use crate::log::counters::Counters;
use crate::log::remote_file::RemoteFile;
use crate::log::remote_view::{remains_of, whole_file};
use crate::store::access::{Access, Op};
use crate::store::core::Core;

/// Approximate duration of one step. A device may be slow to fail each unreadable block.
const STEP_DURATION: Duration = Duration::from_millis(100);
/// How long the repair of a value waits for its key.
const REWRITE_LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// A segment that is being inspected.
pub(super) struct Inspection {
    pub number: u64,
    /// Its live records that have yet to be read, in descending address order.
    left: Vec<LiveRecord>,
    /// A remote segment, downloaded once instead of once for each record.
    downloaded: Option<Arc<dyn File>>,
}

/// A record, and the entry that needs it.
#[derive(Clone, Copy)]
struct LiveRecord {
    record: u64,
    shard: u16,
    space: u32,
    hash: u32,
}

/// The owner of a live record.
enum Holder {
    /// An entry that points to it on disk.
    Entry,
    /// An entry whose record is in memory: its key space's number, and a copy.
    InMemory(u16, Name, Vec<u8>),
    /// A chain, whose entry has this address; and whether its object is in memory.
    Chain(u64, bool),
}

impl Inspection {
    /// Starts inspecting the segment with this number. Uses the index, because not every segment
    /// has a hint. `None` if the segment is remote and the bucket does not answer.
    pub(super) fn begin(core: &Core, number: u64) -> Option<Inspection> {
        let segments = &core.log.segments;
        let downloaded = match segments.file(number).filter(|it| RemoteFile::of(&**it).is_some()) {
            Some(remote) => Some(download(remote)?),
            None => None,
        };
        let span = segments.state(number).map_or(0, |state| u64::from(state.span));
        let range = segments.start(number)..segments.start(number + span);
        let mut left = Vec::new();
        for shard in 0..core.keyspace.shards().len() as u16 {
            for space in 0..usize::from(core.keyspace.spaces().count) {
                let mut table = 0;
                while add_needed(core, (shard, space, table), &range, &mut left) {
                    table += 1;
                }
            }
        }
        // Records that are not on disk yet would appear unreadable.
        let unwritten = core.log.durable()..crate::format::address::MERGED;
        left.retain(|needed| !unwritten.contains(&needed.record));
        sort_by_key(&mut left, |needed| std::cmp::Reverse(needed.record));
        Some(Inspection { number, left, downloaded })
    }

    /// Continues; false at the end.
    pub(super) fn step(&mut self, core: &Core) -> bool {
        let began = time::now();
        while time::since(began) < STEP_DURATION {
            match self.left.pop().filter(|_| !core.is_closed()) {
                Some(needed) => inspect_record(core, needed, self.downloaded.as_deref()),
                None => return false,
            }
        }
        true
    }
}

fn download(remote: Arc<dyn File>) -> Option<Arc<dyn File>> {
    let is_readable = |file: &Arc<dyn File>| file.read_exact_at(&mut [0], BLOCK).is_ok();
    let whole = whole_file(remote);
    if is_readable(&whole) { Some(whole) } else { remains_of(&*whole).filter(is_readable) }
}

/// Adds the records in `range` that one table of an index leads to. False if there is no such
/// table.
fn add_needed(
    core: &Core,
    (number, space, table): (u16, usize, usize),
    range: &Range<u64>,
    needed: &mut Vec<LiveRecord>,
) -> bool {
    let (shard, guard) = (core.keyspace.shards()[usize::from(number)].read(), epoch::pin());
    let space = &shard.spaces[space];
    for slot in space.index.entries(table) {
        let chain = space.chains.of_slot(slot).map(|(_, chain)| chain.records.members());
        let members = chain.unwrap_or_default().iter().map(|member| member.address());
        let records = members.chain([core.origin(slot, &guard)]).filter(|it| range.contains(it));
        let (shard, space, hash) = (number, space.id, slot.hash());
        needed.extend(records.map(|record| LiveRecord { record, shard, space, hash }));
    }
    table < space.index.tables()
}

/// The hint of a sealed segment, and its file.
fn load_hint(core: &Core, number: u64) -> Option<(Arc<dyn File>, Hint)> {
    let start = core.log.segments.start(number);
    let place = core.log.segments.on_disk(start)?;
    let hint = Hint::load(&place.file, place.end, core.storage.log_id(), start)?;
    Some((place.file, hint))
}

/// Names of the records at these addresses of a segment, as its hint has them.
pub(super) fn names(core: &Core, number: u64, records: &HashSet<u64>) -> Vec<(u64, Name)> {
    let Some((_, hint)) = load_hint(core, number) else { return Vec::new() };
    let (start, mut names) = (core.log.segments.start(number), Vec::new());
    // An error in the rest of the hint does not affect the names already found.
    let _ = hint.each(|entry| {
        if records.contains(&(start + entry.offset)) {
            names.push((start + entry.offset, name_of(&entry)));
        }
    });
    names
}

fn name_of(entry: &HintEntry<'_>) -> Name {
    Name::of_record(entry.key, &entry.header)
}

/// The header and name stored in a record, read without verifying its checksum.
pub(super) fn own_name(core: &Core, record: u64) -> Option<(Header, Name)> {
    let place = core.log.segments.on_disk(record)?;
    let mut head = [0; HEADER];
    place.file.read_exact_at(&mut head, place.offset).ok()?;
    let header = Header::decode(&head)?;
    let end = place.end.min(place.file.len().ok()?);
    if u64::from(header.key_len) > end.checked_sub(place.offset + HEADER as u64)? {
        return None;
    }
    let mut key = vec![0; header.key_len as usize];
    place.file.read_exact_at(&mut key, place.offset + HEADER as u64).ok()?;
    Some((header, Name::of_record(&key, &header)))
}

/// Reads and verifies the record at an address.
pub(super) fn check(core: &Core, record: u64) -> Result<(), String> {
    check_in(core, record, None)
}

fn check_in(core: &Core, record: u64, downloaded: Option<&dyn File>) -> Result<(), String> {
    let place = core.log.segments.on_disk(record).ok_or("no segment at this address")?;
    let downloaded = downloaded.filter(|_| RemoteFile::of(&*place.file).is_some());
    let (file, mut head) = (downloaded.unwrap_or(&*place.file), [0; HEADER]);
    let read = file.read_exact_at(&mut head, place.offset);
    read.map_err(|error| error.to_string())?;
    if downloaded.is_some() && head == [0; HEADER] {
        return Err("its object in the cloud tier is missing or truncated".into());
    }
    let header = Header::decode(&head).ok_or("no record at this address")?;
    check_bytes(file, place.offset, place.end, header.total_len(), record)
}

fn check_bytes(
    file: &dyn File,
    offset: u64,
    end: u64,
    len: u64,
    record: u64,
) -> Result<(), String> {
    // The padding after a file's last record may be missing.
    let end = end.min(file.len().map_err(|error| error.to_string())?);
    let len = len.min(end.saturating_sub(offset));
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, offset).map_err(|error| error.to_string())?;
    View::read(&bytes, record).map(drop).map_err(str::to_owned)
}

/// Reads a record from disk. If that fails, rewrites its value or notes the corruption.
fn inspect_record(core: &Core, needed: LiveRecord, downloaded: Option<&dyn File>) {
    let LiveRecord { record, shard: part, space, hash } = needed;
    let Err(what) = check_in(core, record, downloaded) else { return };
    let mut locked = core.keyspace.shards()[usize::from(part)].write();
    let (shard, named) = (&mut *locked, (space, hash));
    let damage = CorruptValue::new(named, record, &what, core.time.now_ms());
    match holder(core, shard, record, named) {
        None => {}
        Some(Holder::InMemory(space, name, value)) => {
            drop(locked);
            rewrite(core, needed, space, (&name, &value));
        }
        Some(Holder::Entry) if shard.corrupt_values.get(record).is_some() => {}
        Some(Holder::Entry) => {
            shard.corrupt_values.note(record, damage);
            Counters::add(&core.log.counters.damaged, 1);
        }
        Some(Holder::Chain(address, has_object)) => {
            let Some(ChainLocation::Handle(handle)) = ChainLocation::of(address) else { return };
            let Some(space) = shard.spaces.iter_mut().find(|it| it.id == named.0) else { return };
            let Some(chain) = space.chains.get_mut(handle) else { return };
            let (space, stamp) = (space.id, chain.stamp());
            if has_object {
                // The value is in memory, so a base rewrite repairs it.
                let value = ColdValue { shard: part, space, hash, address, stamp };
                core.collections.objects().request_rewrite(value, Box::new(|_| {}));
            } else if !chain.damaged {
                chain.damaged = true;
                let damage = damage.of_chain(stamp, &chain.key, chain.meta);
                shard.corrupt_values.note(address, damage);
                Counters::add(&core.log.counters.damaged, 1);
            }
        }
    }
}

/// Writes a value again that was copied from memory, unless its key has changed since. If the log
/// refuses it, or a command keeps the key reserved, the corruption stays listed and the next scrub
/// tries again. That command may be waiting for this thread to compact.
fn rewrite(core: &Core, needed: LiveRecord, space: u16, (name, value): (&Name, &[u8])) {
    let mut access = Access::new(core, core.time.now_ms());
    access.set_replaying(true);
    let key = access.key(space, needed.shard, &name.key);
    access.set_lock_timeout(REWRITE_LOCK_TIMEOUT);
    let Ok(mut locked) = access.acquire(&key) else { return };
    if locked.is_stored_at(&key, needed.record) {
        let _ = locked.tend(&[Op::Put { key, meta: name.meta, value }]);
    }
}

/// Finds the owner of the record at an address.
fn holder(core: &Core, shard: &Shard, record: u64, (id, hash): (u32, u32)) -> Option<Holder> {
    let (number, space) = (0..).zip(&shard.spaces).find(|(_, space)| space.id == id)?;
    let guard = epoch::pin();
    let Some(place) = space.index.find(hash, |slot| core.origin(slot, &guard) == record) else {
        let (place, handle) = space.chain_with(hash, record)?;
        let has_object = space.chains.object(handle?).is_some();
        return Some(Holder::Chain(space.index.slot(place).address(), has_object));
    };
    let address = space.index.slot(place).address();
    let Some(copy) = core.record(address, &guard) else { return Some(Holder::Entry) };
    let header = copy.header();
    // SAFETY: the shard is locked, and the guard keeps the record's memory.
    let (key, value) = unsafe { copy.content(&header) };
    // A memory mapping is no independent copy of the file.
    let segment = core.log.segments.number_of(address).and_then(|it| core.log.segments.state(it));
    if address == record && segment.is_some_and(|state| state.mapped) {
        return Some(Holder::Entry);
    }
    let name = Name::of_record(key, &header);
    Some(Holder::InMemory(number, name, value.to_vec()))
}
