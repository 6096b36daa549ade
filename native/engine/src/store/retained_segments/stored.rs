//! Stores and loads the list of retained segments as a record.

use super::{KEY, RetainedList};
use crate::format::address::{Region, region};
use crate::format::error::WriteError;
use crate::format::meta::Meta;
use crate::log::counters::Counters;
use crate::log::{SegmentState, Tier};
use crate::store::core::Core;

impl Core {
    /// Whether a record that is logged now may refer to the one at `address`.
    pub(crate) fn may_be_referenced(&self, address: u64) -> bool {
        // Without a list, a single server's snapshots have every segment that it still has.
        !self.retention.is_replayable() || self.is_everywhere(address)
    }

    fn is_everywhere(&self, address: u64) -> bool {
        region(address) == Region::Log
            && self
                .log
                .segments
                .number_of(address)
                .is_some_and(|number| self.retention.segments().has(number))
    }

    /// Logs that this store has compacted the segments `gone`, which still exist. May block.
    ///
    /// # Errors
    /// See [`WriteError`]; the segments must then be kept.
    pub(crate) fn log_segments_without(&self, gone: &[u64]) -> Result<(), WriteError> {
        let in_log =
            |state: &SegmentState| region(self.log.segments.start(state.number)) == Region::Log;
        let states: Vec<SegmentState> =
            self.log.segments.states().into_iter().filter(in_log).collect();
        let next = states.last().map_or(0, |last| last.number);
        let numbers = states.iter().map(|state| state.number);
        let is_kept = |number: &u64| {
            *number < next && !gone.contains(number) && self.retention.segments().has(*number)
        };
        let kept = RetainedList { next, numbers: numbers.filter(is_kept).collect() };
        let mut access = crate::Access::new(self, self.time.now_ms());
        access.tier = Tier::Compaction;
        access.ignore_reservations();
        let key = access.key(self.reserved_space(), self.shard_of(KEY), KEY);
        // The previous list may be on disk only.
        access.retry_while(
            |error| *error == WriteError::Cold,
            |access| access.lock(&key).put(&key, Meta::default(), &kept.encode()),
        )?;
        drop(access);
        Counters::add(&self.log.counters.own_writes, 1);
        *self.retention.segments().kept.write() = kept;
        Ok(())
    }

    /// Reads the list of a store that was just opened. May block.
    pub(crate) fn load_retained(&self) -> Result<(), String> {
        let mut access = crate::Access::new(self, self.time.now_ms());
        let key = access.key(self.reserved_space(), self.shard_of(KEY), KEY);
        let loaded = access.retry_cold(|access| {
            access.lock(&key).get(&key)?.inspect(|it| self.retention.segments().set(&it.image()));
            Ok(())
        });
        loaded.map_err(|error| error.to_string())
    }
}
