//! Deletes the keys that a split or a move has given to another group.

use ferric_commands::slot::{shard_of, slot_of};
use ferric_engine::Op;
use ferric_runtime::sim::probe::is_broken;
use ferric_runtime::time;
use ferric_sharding::{Change, SlotSet, Trim};

use super::record::{change_group, group_record, stored_group_record};
use crate::base::clock::steady_ms;
use crate::node::catalog::explain;
use crate::node::server::Server;

/// A step of the trim visits at most this many batches of this many keys. One batch is one write.
const BATCHES_PER_STEP: usize = 16;
const BATCH_KEYS: usize = 256;
/// Each step costs a commit. At the lowest rate, one of this size is still well within a minute.
const MIN_STEP_KEYS: usize = 32;
/// A follower compacts later, when it has heard how much of the log its leader's compaction keeps.
const FOLLOWER_DELAY_MS: u64 = 3000;

/// At a low rate, a whole step would be followed by minutes without progress.
fn keys_per_step(trim: &Trim) -> usize {
    let limit = usize::try_from(trim.keys_per_second).ok().filter(|rate| *rate > 0);
    limit.unwrap_or(usize::MAX).clamp(MIN_STEP_KEYS, BATCHES_PER_STEP * BATCH_KEYS)
}

/// Deletes some keys that belong to other groups, without events, and stores how far that has
/// come. Returns the number of deleted keys. Waits for the disks of a majority.
///
/// # Errors
/// This node is not the leader, or its store accepts no writes.
pub fn trim_group(server: &Server) -> Result<u64, String> {
    let record = group_record(server)?;
    let Some(before) = record.trim else { return Ok(0) };
    let mut trim = before;
    for _ in 0..(keys_per_step(&trim) / BATCH_KEYS).max(1) {
        if trim.database < server.databases() {
            trim = trim_batch(server, &record.slots, trim)?;
        }
    }
    let is_done = trim.database >= server.databases();
    if is_done {
        // Events of other groups' keys are hidden only until then. The scan has passed all shards,
        // so no such key is still being removed.
        _ = server.engine().await_expiry(time::now());
    }
    change_group(server, Change::Trimmed((!is_done).then_some(trim)))?;
    if is_done {
        log::info!("deleted the {} keys that belong to other groups", trim.deleted);
    }
    Ok(trim.deleted - before.deleted)
}

pub(super) fn trim_batch(server: &Server, slots: &SlotSet, trim: Trim) -> Result<Trim, String> {
    let Trim { database, cursor, .. } = trim;
    let budget = keys_per_step(&trim).min(BATCH_KEYS);
    let trimmed = server.with_access(|access| {
        access.set_blocking(true);
        access.set_adds_data(false);
        // An expired key that stayed would be reported here too, once the trim has ended.
        access.set_replaying(!is_broken("a trim skips expired keys"));
        let mut names = Vec::new();
        let next = access.scan_names(database, cursor, budget, &mut |name, _| {
            names.extend((!slots.contains(slot_of(name))).then(|| name.to_vec()));
        })?;
        names.sort_unstable();
        names.dedup();
        let key = |name| access.key(database, shard_of(name, server.shards()), name);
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
pub(super) fn compact_after_trim(server: &Server, trimming_ms: &mut Option<u64>) {
    // A leader reports a record that cannot be read.
    let Some(Ok(record)) = server.groups().has_groups().then(|| stored_group_record(server)) else {
        return;
    };
    let (now_ms, delay_ms) = (steady_ms(), if server.serves() { 0 } else { FOLLOWER_DELAY_MS });
    if record.trim.is_some() {
        *trimming_ms = Some(now_ms);
    } else if trimming_ms.take_if(|at_ms| now_ms >= *at_ms + delay_ms).is_some() {
        server.engine().compact_now(Box::new(|result| match result {
            Ok(()) => log::info!("freed the disk space of the other group's keys"),
            Err(error) => log::warn!("cannot compact after deleting another group's keys: {error}"),
        }));
    }
}
