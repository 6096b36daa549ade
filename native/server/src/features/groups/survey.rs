//! Measures how much data each slot has, for the plan of a split or a move.
//!
//! A large store is sampled. If the sample does not account for the store's size, a few keys have
//! much of it, and all keys are measured, as they are in a small store.

use ferric_commands::slot::{shard_of, slot_of};
use ferric_commands::stored::paged_bytes;
use ferric_engine::ReadError;
use ferric_runtime::random::random_u64;
use ferric_sharding::{Size, SlotSet, SlotSizes};

use crate::base::clock::steady_ms;
use crate::node::catalog::explain;
use crate::node::server::Server;
use crate::state::groups::Survey;

/// A store with more data is sampled first.
const MAX_UNSAMPLED_BYTES: u64 = 256 << 20;
const SAMPLE_KEYS: u64 = 4000;
/// The keys of one batch are fetched from disk together.
const BATCH_KEYS: usize = 256;
/// After this long, a call reports its progress.
const STEP_MS: u64 = 1000;
/// A key's record header and index entry, which count in the size of the store.
const KEY_OVERHEAD_BYTES: u64 = 48;

/// How far [`measure_slots`] has come.
pub enum Measurement {
    /// It has measured this many keys, and has to be called again.
    Partial(u64),
    /// The result.
    Complete(SlotSizes),
}

/// What a measurement of a large store has to get right.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// The size of wide ranges of slots, for which a sample is enough.
    Ranges,
    /// The keys of each slot. All names are read, and a sample gives the size of an average key.
    EachSlot,
}

/// Continues the measurement with this random ID. Reads from disk.
///
/// # Errors
/// The store cannot be read.
pub fn measure_slots(
    server: &Server,
    id: u64,
    precision: Precision,
) -> Result<Measurement, String> {
    let mut surveys = server.groups().surveys.lock();
    let earlier = surveys.iter().position(|survey| survey.id == id);
    let mut survey = match earlier.and_then(|at| surveys.remove(at)) {
        Some(survey) => survey,
        None => match estimate_slots(server)? {
            Some(sizes) if precision == Precision::Ranges => {
                return Ok(Measurement::Complete(sizes));
            }
            estimate => {
                let total = estimate.map(|sizes| sizes.of(&SlotSet::all()));
                let mean_bytes = total.map(|total| total.bytes / total.keys.max(1));
                Survey { id, mean_bytes, ..Survey::default() }
            }
        },
    };
    let deadline_ms = steady_ms() + STEP_MS;
    while survey.database < server.databases() {
        if steady_ms() >= deadline_ms {
            let keys = survey.keys;
            surveys.truncate(Survey::MAX_UNFINISHED - 1);
            surveys.push_front(survey);
            return Ok(Measurement::Partial(keys));
        }
        measure_batch(server, &mut survey)?;
    }
    Ok(Measurement::Complete(survey.sizes))
}

fn estimate_slots(server: &Server) -> Result<Option<SlotSizes>, String> {
    let bytes = server.engine().stats().data_bytes;
    let count = |db| server.with_access(|access| Ok(access.len(db))).map_err(explain);
    let counts = (0..server.databases()).map(count).collect::<Result<Vec<u64>, _>>()?;
    let keys: u64 = counts.iter().sum();
    if bytes <= MAX_UNSAMPLED_BYTES || keys <= SAMPLE_KEYS {
        return Ok(None);
    }
    let mut sample = Vec::new();
    for (database, count) in (0..).zip(counts) {
        for _ in 0..SAMPLE_KEYS * count / keys {
            let seed = random_u64();
            let name = server.with_access(|access| Ok(access.random(database, seed)?));
            if let Some(name) = name.map_err(explain)? {
                sample.push((slot_of(&name), size_of_key(server, database, &name)?));
            }
        }
    }
    Ok(SlotSizes::estimate(&sample, Size { keys, bytes }))
}

fn measure_batch(server: &Server, survey: &mut Survey) -> Result<(), String> {
    let Survey { database, cursor, mean_bytes, .. } = *survey;
    let scanned = server.with_access(|access| {
        access.set_blocking(true);
        let mut names = Vec::new();
        let mut note = |name: &[u8], _| names.push(name.to_vec());
        let next = access.scan_names(database, cursor, BATCH_KEYS, &mut note)?;
        for name in names.iter().filter(|_| mean_bytes.is_none()) {
            let key = access.key(database, shard_of(name, server.shards()), name);
            if !access.is_fetch_full() {
                access.look_for_short_value(&key);
            }
        }
        if access.has_missing() {
            access.wait_for_missing(0);
        }
        Ok((next, names))
    });
    let (next, names) = scanned.map_err(explain)?;
    for name in &names {
        let bytes = mean_bytes.map_or_else(|| size_of_key(server, database, name), Ok)?;
        survey.sizes.add(slot_of(name), bytes);
    }
    survey.keys += names.len() as u64;
    (survey.database, survey.cursor) = (database + u16::from(next == 0), next);
    Ok(())
}

/// Pages are not read: their root knows their size.
fn size_of_key(server: &Server, database: u16, name: &[u8]) -> Result<u64, String> {
    let value_bytes = server.with_access(|access| {
        let key = access.key(database, shard_of(name, server.shards()), name);
        match access.acquire(&key)?.peek(&key) {
            Ok(Some(entry)) => Ok(entry.image_len() as u64 + paged_bytes(&entry).unwrap_or(0)),
            Ok(None) | Err(ReadError::Damaged) => Ok(0),
            Err(error) => Err(error.into()),
        }
    });
    Ok(value_bytes.map_err(explain)? + name.len() as u64 + KEY_OVERHEAD_BYTES)
}
