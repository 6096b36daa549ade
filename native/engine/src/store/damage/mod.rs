//! Tracking and handling of corruption on disk.
//!
//! A thread that finds a value unreadable notes its entry in its shard. From then on, reading the
//! value fails at once. Other operations still work: the key is listed if its name is known, and
//! can be replaced, deleted, evicted and expired. The maintenance thread finds the names, searches
//! for more corruption nearby, logs it, and periodically retries the unreadable records.

mod inspection;
mod monitor;
mod restore;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use ferric_runtime::random::HashSet;

pub(crate) use monitor::CorruptionMonitor;
use monitor::own_name_of;

use crate::base::sort::sort_by;
use crate::format::address::ChainLocation;
use crate::format::spaces::is_hidden;
use crate::keyspace::shard::CorruptValue;
use crate::log::Files;
use crate::store::core::Core;

/// For this long after it was found, a damaged value may turn out to be readable, if the disk was
/// only busy or offline.
const RECOVERY_WINDOW_MS: u64 = 3_600_000;

/// A key whose value cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedKey {
    /// Key space; `None` for the reserved one, and for pages.
    pub space: Option<u16>,
    /// The key, if it could be read from the record or is known from elsewhere.
    pub key: Option<Vec<u8>>,
    /// The file with the record that cannot be read.
    pub file: PathBuf,
    /// Where in the file the record begins, in bytes.
    pub offset: u64,
    /// A description of the error.
    pub what: String,
    /// When it was found, Unix milliseconds.
    pub since_ms: u64,
}

impl Core {
    /// How many damaged keys are known.
    pub(crate) fn damaged_keys(&self) -> u64 {
        self.keyspace.shards().iter().map(|shard| shard.read().corrupt_values.len() as u64).sum()
    }

    /// Up to `limit` damaged keys, by file and offset. May read from disk.
    pub(crate) fn list_damaged(&self, files: &Files, limit: usize) -> Vec<DamagedKey> {
        let mut listed = Vec::new();
        for (shard_number, shard) in self.keyspace.shards().iter().enumerate() {
            let shard = shard.read();
            for (at, damage) in &shard.corrupt_values.by_entry {
                if let Some((number, space, _)) = damage.find(&shard, *at) {
                    let space = (!is_hidden(space.id)).then_some(number as u16);
                    let is_new = damage.name.is_none() && !damage.reported;
                    let to_name = is_new.then(|| ((shard_number, *at), damage.clone()));
                    listed.push((self.describe(files, damage, space), to_name));
                }
            }
        }
        sort_by(&mut listed, |(a, _), (b, _)| {
            (&a.file, a.offset, &a.key).cmp(&(&b.file, b.offset, &b.key))
        });
        listed.truncate(limit);
        // The monitor names new entries only in its next round, and no name means that it is lost.
        for (key, to_name) in &mut listed {
            if let Some((at, damage)) = to_name.take_if(|(_, it)| !self.is_remote(it.record)) {
                key.key = own_name_of(self, at, &damage).map(|name| name.key.to_vec());
            }
        }
        listed.into_iter().map(|(key, _)| key).collect()
    }

    fn describe(&self, files: &Files, damage: &CorruptValue, space: Option<u16>) -> DamagedKey {
        // Files are named by segment number. A record whose segment is gone has no file.
        let number = self.log.segments.number_of(damage.record).unwrap_or_default();
        DamagedKey {
            space,
            key: damage.name.as_ref().map(|name| name.key.to_vec()),
            file: files.path_of(number),
            offset: damage.record - self.log.segments.start(number),
            what: damage.what.to_string(),
            since_ms: damage.since_ms,
        }
    }

    /// Numbers of the segments with records that are needed and cannot be read.
    pub(crate) fn corrupt_segments(&self) -> HashSet<u64> {
        let mut numbers = HashSet::default();
        for shard in self.keyspace.shards() {
            let shard = shard.read();
            for (at, damage) in &shard.corrupt_values.by_entry {
                // The remaining records of a chain must stay in place too.
                let found = damage.find(&shard, *at);
                let chain = found.and_then(|(_, space, slot)| space.chains.of_slot(slot));
                let members = chain.iter().flat_map(|(_, chain)| chain.records.members());
                let records = members.map(|member| member.address()).chain([damage.record]);
                numbers.extend(records.filter_map(|record| self.log.segments.number_of(record)));
            }
        }
        numbers
    }

    /// Whether a record that refers to others of its chain may become readable again. Until then
    /// these others are unknown, and compaction would take them for garbage.
    pub(crate) fn awaits_records(&self) -> bool {
        let since_ms = self.time.now_ms().saturating_sub(RECOVERY_WINDOW_MS);
        self.keyspace.shards().iter().any(|shard| {
            let shard = shard.read();
            shard.corrupt_values.by_entry.iter().any(|(at, damage)| {
                let leads_on = match ChainLocation::of(*at) {
                    None => false,
                    Some(ChainLocation::Newest(_)) => true,
                    Some(ChainLocation::Handle(_)) => {
                        damage.find(&shard, *at).is_some_and(|(_, space, slot)| {
                            let chain = space.chains.of_slot(slot);
                            chain.is_some_and(|(_, chain)| chain.records.is_broken())
                        })
                    }
                };
                leads_on && !damage.is_permanent && damage.since_ms >= since_ms
            })
        })
    }

    /// Forgets damaged values that have been replaced or deleted.
    fn forget_replaced(&self) {
        for shard in self.keyspace.shards() {
            if shard.read().corrupt_values.is_empty() {
                continue;
            }
            let mut shard = shard.write();
            let mut corrupt_values = std::mem::take(&mut shard.corrupt_values);
            corrupt_values.by_entry.retain(|at, damage| damage.find(&shard, *at).is_some());
            shard.corrupt_values = corrupt_values;
        }
    }
}
