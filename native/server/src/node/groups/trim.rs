//! Chooses the slots that a split moves, and afterwards deletes the keys of the other group.

use ferric_commands::slot::{shard_of, slot_of};
use ferric_commands::stored::paged_bytes;
use ferric_engine::Op;
use ferric_runtime::random::random_u64;
use ferric_sharding::{Change, SlotSet, Trim};

use crate::base::clock::steady_ms;
use crate::node::catalog::explain;
use crate::node::server::Server;

/// A step of the trim visits this many batches of this many keys. One batch is one write.
const BATCHES_PER_STEP: usize = 16;
const BATCH_KEYS: usize = 256;
/// How many keys are sampled to find the middle of the data.
const SAMPLES: u64 = 2000;
/// With fewer keys, the slots are halved instead.
const MIN_SAMPLED_KEYS: u64 = 1000;
/// A follower compacts later, when it has heard how much of the log its leader's compaction keeps.
const FOLLOWER_DELAY_MS: u64 = 3000;

impl Server {
    /// Deletes some keys that belong to other groups, without events, and stores how far that has
    /// come. Returns the number of deleted keys. Waits for the disks of a majority.
    ///
    /// # Errors
    /// This node is not the leader, or its store accepts no writes.
    pub fn trim_group(&self) -> Result<u64, String> {
        let record = self.group_record()?;
        let Some(before) = record.trim else { return Ok(0) };
        let mut trim = before;
        // At a low rate, a whole step would be followed by minutes without progress.
        let per_second = usize::try_from(trim.keys_per_second).unwrap_or(usize::MAX) / BATCH_KEYS;
        let is_limited = trim.keys_per_second > 0;
        for _ in
            0..if is_limited { per_second.clamp(1, BATCHES_PER_STEP) } else { BATCHES_PER_STEP }
        {
            if trim.database < self.databases() {
                trim = self.trim_batch(&record.slots, trim)?;
            }
        }
        let is_done = trim.database >= self.databases();
        self.change_group(Change::Trimmed((!is_done).then_some(trim)))?;
        if is_done {
            log::info!("deleted the {} keys that belong to other groups", trim.deleted);
        }
        Ok(trim.deleted - before.deleted)
    }

    pub(super) fn trim_batch(&self, slots: &SlotSet, trim: Trim) -> Result<Trim, String> {
        let Trim { database, cursor, .. } = trim;
        let trimmed = self.with_access(|access| {
            access.set_blocking(true);
            access.set_adds_data(false);
            let mut names = Vec::new();
            let next = access.scan_names(database, cursor, BATCH_KEYS, &mut |name, _| {
                names.extend((!slots.contains(slot_of(name))).then(|| name.to_vec()));
            })?;
            names.sort_unstable();
            names.dedup();
            let key = |name| access.key(database, shard_of(name, self.shards()), name);
            let keys: Vec<_> = names.iter().map(Vec::as_slice).map(key).collect();
            let mut locked = access.acquire_all(&keys)?;
            let mut deletes = Vec::new();
            for key in keys.iter().copied() {
                deletes.extend(locked.exists(&key)?.then_some(Op::Delete { key }));
            }
            if !deletes.is_empty() {
                locked.write(&deletes)?;
            }
            Ok((next, deletes.len() as u64))
        });
        let (cursor, deleted) = trimmed.map_err(explain)?;
        let database = database + u16::from(cursor == 0);
        Ok(Trim { database, cursor, deleted: trim.deleted + deleted, ..trim })
    }

    /// Compacts this node's store when a trim has ended. That leaves every segment about half full,
    /// which a large store would tolerate for as long as it is being written to.
    pub(super) fn compact_after_trim(&self, trimming_ms: &mut Option<u64>) {
        // A leader reports a record that cannot be read.
        let Some(Ok(record)) = self.is_sharded().then(|| self.stored_group_record()) else {
            return;
        };
        let (now_ms, delay_ms) = (steady_ms(), if self.serves() { 0 } else { FOLLOWER_DELAY_MS });
        if record.trim.is_some() {
            *trimming_ms = Some(now_ms);
        } else if trimming_ms.take_if(|at_ms| now_ms >= *at_ms + delay_ms).is_some() {
            self.engine().compact_now(Box::new(|result| match result {
                Ok(()) => log::info!("freed the disk space of the other group's keys"),
                Err(error) => log::warn!("cannot compact after the split: {error}"),
            }));
        }
    }

    /// The upper slots of `own` that hold about half of the bytes, by a sample. Reads from disk.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn upper_half(&self, own: &SlotSet) -> Result<SlotSet, String> {
        Ok(upper_half_by(own, self.sample_sizes()?))
    }

    /// The slots and sizes of random keys. Empty if there are too few to tell anything.
    fn sample_sizes(&self) -> Result<Vec<(u16, u64)>, String> {
        let count = |db| self.with_access(|access| Ok(access.len(db))).map_err(explain);
        let counts = (0..self.databases()).map(count).collect::<Result<Vec<u64>, _>>()?;
        let (total, mut sizes) = (counts.iter().sum::<u64>(), Vec::new());
        for (db, count) in (0..).zip(counts).filter(|_| total >= MIN_SAMPLED_KEYS) {
            for _ in 0..SAMPLES * count / total {
                let seed = random_u64();
                let sample = self.with_access(|access| {
                    let Some(name) = access.random(db, seed)? else { return Ok(None) };
                    let key = access.key(db, shard_of(&name, self.shards()), &name);
                    let bytes = access.acquire(&key)?.peek(&key)?.map(|entry| match entry.object {
                        Some(it) => it.heap_bytes() as u64 + paged_bytes(&entry).unwrap_or(0),
                        None => entry.value.len() as u64,
                    });
                    Ok(bytes.map(|bytes| (slot_of(&name), bytes + name.len() as u64)))
                });
                sizes.extend(sample.map_err(explain)?);
            }
        }
        Ok(sizes)
    }
}

/// The upper slots of `own` that come closest to half of these sizes, each of which has its slot.
fn upper_half_by(own: &SlotSet, mut sizes: Vec<(u16, u64)>) -> SlotSet {
    sizes.retain(|(slot, _)| own.contains(*slot));
    sizes.sort_unstable();
    let (total, mut lower) = (sizes.iter().map(|(_, bytes)| bytes).sum::<u64>(), 0);
    let cuts = sizes.chunk_by(|a, b| a.0 == b.0).filter_map(|of_slot| {
        lower += of_slot.iter().map(|(_, bytes)| bytes).sum::<u64>();
        (lower < total).then_some((lower.abs_diff(total - lower), of_slot[0].0))
    });
    match cuts.min() {
        Some((_, last_kept)) => own.iter().filter(|slot| *slot > last_kept).collect(),
        None => own.iter().skip(own.len().div_ceil(2)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_slot_goes_to_the_side_that_has_less_besides() {
        let upper = |sizes: &[(u16, u64)]| upper_half_by(&SlotSet::all(), sizes.into()).to_string();
        assert_eq!(upper(&[(10, 40), (20, 30), (20, 28), (30, 2)]), "11-16383");
        assert_eq!(upper(&[(10, 2), (20, 58), (30, 40)]), "21-16383");
        assert_eq!([upper(&[]), upper(&[(5, 9)])], ["8192-16383"; 2]);
    }
}
