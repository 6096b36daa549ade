//! Reading short records through the system's page cache.
//!
//! A page of a collection always goes through it: it is compressed there, and serves hundreds of
//! elements, so it is soon needed again. Other records do while the machine has memory for much of
//! the store, because a walk over the keys then needs every record of a block. Beyond that, the
//! kernel would spend more on replacing pages than they save.
//!
//! A record that is in the page cache is read by the thread that needs it, because that takes less
//! time than waking a fetch thread.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::format::address::is_in_log;
use crate::format::spaces::PAGES;
use crate::keyspace::fetch::{ColdRef, Destination, Waiter};
use crate::keyspace::missing::Missing;
use crate::store::core::Core;

/// A thread that may not block reads at most this many records at a time, of at most this length.
const MAX_QUICK_RECORDS: usize = 32;
const MAX_QUICK_BYTES: usize = 16 << 10;
/// The log is written past the page cache, so the kernel should not read ahead up to its end.
const READ_AHEAD_BYTES: u64 = 2 << 20;

impl Core {
    /// Whether a record is worth it, and lies where its file no longer changes.
    pub(super) fn uses_page_cache(&self, cold: &ColdRef) -> bool {
        let segment_end = (cold.address + 1).next_multiple_of(self.log.segments.size());
        let is_final = || segment_end.min(cold.address + READ_AHEAD_BYTES) <= self.log.durable();
        let is_page = cold.space == PAGES && cold.to == Destination::Cache;
        (is_page || self.residency.memory().fits_page_cache.load(Ordering::Relaxed))
            && cold.len as usize <= MAX_QUICK_BYTES
            && (!is_in_log(cold.address) || is_final())
    }

    /// See [`crate::Engine::fetch_eagerly`].
    pub(crate) fn fetch_eagerly(self: &Arc<Self>, mut missing: Missing, waiter: Waiter) {
        let is_quick = missing.only_records().is_some_and(|records| {
            records.len() <= MAX_QUICK_RECORDS
                && records.iter().all(|it| it.to == Destination::Cache && self.uses_page_cache(it))
        });
        // Without free memory, the fetch has to wait for its turn.
        if !is_quick || self.residency.working_sets().read_ahead_bytes() == 0 {
            return self.fetch_in_turn(missing, waiter);
        }
        let waiter = self.join_working_set(&mut missing, waiter);
        let (mut records, ..) = missing.into_parts();
        let mut buffer = Vec::new();
        // After one miss, the command has to wait for a fetch thread in any case.
        while records.last().is_some_and(|cold| self.read_from_page_cache(cold, &mut buffer)) {
            records.pop();
        }
        match records.is_empty() {
            true => waiter(),
            false => self.residency.fetcher().fetch(records, waiter),
        }
    }

    /// False if that would have to wait, or anything is wrong. A fetch thread then finds out what.
    fn read_from_page_cache(&self, cold: &ColdRef, buffer: &mut Vec<u8>) -> bool {
        let Some(place) = self.log.segments.on_disk(cold.address) else { return false };
        buffer.resize(cold.len as usize, 0);
        let len = place.file.read_without_waiting(buffer, place.offset);
        let is_read = len > 0 && self.try_deliver(cold, &buffer[..len]);
        if is_read {
            self.count_read_of(cold);
            self.residency.fetcher().counters.count_read(len as u64);
        }
        is_read
    }
}
