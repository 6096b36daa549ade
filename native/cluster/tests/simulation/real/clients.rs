//! Client commands, and the state that a store must have after them.
//!
//! Each command appends its number to a list, its *journal*, and in the same batch runs another
//! operation that is derived from this number alone. So the journals show which commands a store
//! has, and those determine the rest of its contents.

use ferric_engine::{Access, Engine, Lsn, Meta, Op, ReadError, WriteError};

use super::WallClock;
use crate::checks::Write;
use crate::common::list::{KIND, List, delta, strings};
use crate::common::model::{Model, Step, execute_in, random_step};
use crate::common::rng::Rng;
use crate::common::{NOW, key, run};
use crate::world::MAX_KEYS;

/// The key space of the journals. The other key spaces are emptied now and then.
const JOURNALS: u16 = 3;
const META: Meta = Meta { expiry_ms: 0, contents_expiry_ms: 0, kind: KIND, flags: 0 };
/// Bytes of an entry, enough for a journal to soon become an object with deltas.
const ENTRY: usize = 40;
/// Brings the expiry times of the engine's random steps within the reach of a run.
const EXPIRY_DIVISOR: u64 = 16;

/// Executes a command, and returns the position that its reply depends on.
pub fn execute(engine: &Engine, write: Write, now_ms: u64) -> Result<Lsn, WriteError> {
    let command = |access: &mut Access<'_>| {
        access.set_caller_syncs(true);
        access.begin(None).expect("nobody keeps a shard");
        execute_in(engine, access, &step_of(write.id))?;
        note(engine, access, write)?;
        access.commit()
    };
    run(engine, now_ms, command).map(|((), lsn)| lsn)
}

fn step_of(id: u64) -> Step {
    let mut step = random_step(&mut Rng(id), id);
    if let Step::Put { expiry_ms: expiry_ms @ NOW.., .. } = &mut step {
        *expiry_ms = NOW + (*expiry_ms - NOW) / EXPIRY_DIVISOR;
    }
    step
}

fn name(journal: u64) -> Vec<u8> {
    format!("journal{journal}").into_bytes()
}

fn note(engine: &Engine, access: &mut Access<'_>, write: Write) -> Result<(), WriteError> {
    let mut entry = write.id.to_le_bytes().to_vec();
    entry.resize(ENTRY, 0);
    let name = name(write.key);
    let key = key(engine, access, JOURNALS, &name);
    let mut locked = access.acquire(&key).expect("nobody keeps a shard");
    let known = locked.get(&key)?.map(|entry| (strings(&entry), entry.object.is_some()));
    let (mut list, is_object) = known.unwrap_or_default();
    if is_object {
        let delta = delta(list.len(), &entry);
        return locked.write(&[Op::Patch { key, meta: META, delta: &delta }]);
    }
    list.push(entry);
    locked.put(&key, META, &List::of(&list).image())
}

/// The commands that a journal lists, and the position that this read depends on.
pub fn journal(engine: &Engine, journal: u64) -> Result<(Vec<u64>, Lsn), ReadError> {
    let name = name(journal);
    run(engine, NOW, |access| {
        let key = key(engine, access, JOURNALS, &name);
        let id = |entry: &Vec<u8>| u64::from_le_bytes(entry[..8].try_into().expect("eight"));
        access.read(&key, true, |entry| {
            entry.map_or(Vec::new(), |entry| strings(&entry).iter().map(id).collect())
        })
    })
}

/// The last command in each journal, and whether a follower may show that.
pub fn newest_of_all(engine: &Engine, journals: u64) -> Result<(Vec<u64>, bool), ReadError> {
    let read = |access: &mut Access<'_>| {
        let (read, mut ids) = (access.begin_follower_read(), Vec::new());
        for name in (0..journals).map(name) {
            let key = key(engine, access, JOURNALS, &name);
            let last = access.read(&key, true, |entry| strings(&entry?).pop())?;
            ids.push(last.map_or(0, |it| u64::from_le_bytes(it[..8].try_into().expect("eight"))));
        }
        Ok((ids, access.end_follower_read(read)))
    };
    run(engine, NOW, read).map(|(found, _)| found)
}

/// A few journals from a cursor on, and the next cursor.
pub fn scan(engine: &Engine, cursor: u64) -> Result<(Vec<u64>, u64), ReadError> {
    let scan = |access: &mut Access<'_>| {
        let mut found = Vec::new();
        let next = access.scan_names(JOURNALS, cursor, 2, &mut |key, _| {
            found.extend((0..MAX_KEYS).find(|journal| name(*journal) == key));
        })?;
        Ok((found, next))
    };
    run(engine, NOW, scan).map(|(page, _)| page)
}

/// All commands in the journals, in order. An error if the store does not show their effects.
pub fn commands(engine: &Engine, journals: u64, clock: &WallClock) -> Result<Vec<u64>, String> {
    let mut all = Vec::new();
    for number in 0..journals {
        let (ids, _) = journal(engine, number).map_err(|error| format!("{number}: {error}"))?;
        if !ids.is_sorted() {
            return Err(format!("journal {number} is in no order: {ids:?}"));
        }
        all.extend(ids);
    }
    // Later frames have later commands, because a leader has every committed frame.
    all.sort_unstable();
    let mut expected = Model::default();
    all.iter().for_each(|id| expected.apply(&step_of(*id)));
    let mut found = Model::read(engine);
    for content in found.0.iter_mut().chain(&mut expected.0) {
        content.retain(|_, (_, expiry_ms)| *expiry_ms == 0 || *expiry_ms > clock.latest_ms());
    }
    if found.digest() != expected.digest() {
        return Err(format!("the store does not show what its {} commands have done", all.len()));
    }
    Ok(all)
}
