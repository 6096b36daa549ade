//! Checkpoints: the index on disk, so that opening a store does not have to read its data.
//!
//! A checkpoint is fuzzy: writes continue while it is taken. Its tables are copied one after
//! another, each under its shard's lock, so each shows the index as of a moment between the
//! positions `begin` and `end`. Replaying the log from `begin` over it gives the index at any later
//! position: a key's record with the highest address wins, whenever its table was copied. This is
//! the fuzzy checkpoint of ARIES (C. Mohan et al., ACM TODS 17(1), 1992) for a log that is the
//! data.

mod format;
mod invariant;

use std::ops::Range;
use std::sync::Arc;

use crossbeam_epoch as epoch;
use ferric_io::OpenMode;
use ferric_runtime::thread;

use crate::base::probe::broken;
use crate::format::address::{Region, position, region};
use crate::format::record::segments_file::{ListedSegment, SegmentsFile};
use crate::keyspace::index::{Slot, TableCopy};
use crate::log::{DiskWork, Files, SegmentState};
use crate::store::core::Core;
pub(crate) use format::{Block, FIRST_VERSION, Footer, SectionReader, read_footer};
use format::{FooterMeta, Writer};

/// Why a checkpoint is not taken.
const STILL_IN_USE: &str = "a segment selected for removal is still in use";

/// Takes checkpoints and publishes them.
pub(crate) struct Checkpointer {
    core: Arc<Core>,
    files: Arc<Files>,
    /// The checkpoint IDs that the segment list on disk is known to name.
    newest: u64,
    older: u64,
    /// IDs are never reused, not even that of a failed checkpoint.
    next_id: u64,
}

/// A checkpoint that was published.
#[derive(Clone, Debug)]
pub(crate) struct TakenCheckpoint {
    /// The log is replayed from here on.
    pub begin: u64,
    /// While the log has this sequence number, no record lies after `begin`. 0 if some do.
    pub sequence: u64,
    /// Length of its file.
    pub bytes: u64,
    /// The error from removing obsolete files, if any. They are removed at the next open.
    pub left_over: Option<String>,
}

impl Checkpointer {
    /// For a store whose list of segments names the checkpoints `newest` and `older` (0 = none),
    /// and that has no checkpoint file with an id from `next_id` on.
    pub(crate) fn new(
        core: Arc<Core>,
        files: Arc<Files>,
        (newest, older): (u64, u64),
        next_id: u64,
    ) -> Checkpointer {
        Checkpointer { core, files, newest, older, next_id }
    }

    /// Takes a checkpoint, and publishes the current segments, minus those `removed`, as the
    /// store's segment list. Once that is durable, the removed segments are dropped and their files
    /// deleted. None of their records may still be in use.
    ///
    /// # Errors
    /// Describes the failure. Nothing was dropped then, and the files on disk are still consistent.
    pub(crate) fn publish(&mut self, removed: &[u64]) -> Result<TakenCheckpoint, String> {
        let id = self.next_id;
        self.next_id += 1;
        let (taken, list) =
            self.write(id, removed).inspect_err(|_| self.files.discard_checkpoint())?;
        let left_over = self.commit(&list, removed)?;
        Ok(TakenCheckpoint { left_over, ..taken })
    }

    /// Removes segments like [`Checkpointer::publish`], but takes no checkpoint and removes the
    /// existing ones. Until the next one, opening the store rebuilds the index from the hints.
    /// Returns the cleanup error, if any.
    ///
    /// # Errors
    /// As for `publish`.
    pub(crate) fn release(&mut self, removed: &[u64]) -> Result<Option<String>, String> {
        let removed_ranges = self.ranges(removed);
        for shard in 0..self.core.keyspace.shards().len() {
            self.spaces_without(shard, &removed_ranges)?;
        }
        // The writes that made their records garbage must be durable before the segments are
        // removed.
        self.core.log.await_durable(self.core.log.written())?;
        self.commit(&self.list([0, 0], removed), removed)
    }

    /// Removes the checkpoint before the newest.
    ///
    /// # Errors
    /// Describes the failure.
    pub(crate) fn drop_older(&mut self) -> Result<(), String> {
        if self.older == 0 {
            return Ok(());
        }
        self.commit(&self.list([self.newest, 0], &[]), &[])?.map_or(Ok(()), Err)
    }

    /// Sizes of the newest checkpoint and the one before; 0 if there is none.
    pub(crate) fn stored_bytes(&self) -> [u64; 2] {
        [self.newest, self.older].map(|id| {
            let open = || self.files.open(&self.files.checkpoint_path(id), OpenMode::Read).ok();
            (id != 0).then(open).flatten().and_then(|file| file.len().ok()).unwrap_or(0)
        })
    }

    /// See [`ferric_io::Io::reclaim_removed`].
    pub(crate) fn reclaim_removed(&self) {
        // If this fails, the space is still freed, only later.
        drop(self.files.io.reclaim_removed(&self.files.dir));
    }

    /// Makes `list` the current segment list, and removes the files that it no longer names.
    /// Returns the cleanup error, if any.
    fn commit(&mut self, list: &SegmentsFile, removed: &[u64]) -> Result<Option<String>, String> {
        let _layout = self.core.storage.lock_layout();
        self.replace_list(list, removed)
            .map_err(|error| format!("replacing the list of segments: {error}"))?;
        (self.newest, self.older) = (list.newest, list.older);
        Ok(self.clean_up(removed).err().map(|error| format!("cleaning up: {error}")))
    }

    /// Writes a checkpoint under its final name. Also returns the segment list that will publish
    /// it.
    fn write(&self, id: u64, removed: &[u64]) -> Result<(TakenCheckpoint, SegmentsFile), String> {
        let failed = |error: std::io::Error| format!("writing checkpoint {id}: {error}");
        let core = &*self.core;
        let durable_sequence =
            Some(core.log.sequence()).filter(|_| core.log.undurable() == 0).unwrap_or(0);
        let (mark, used_s) = (core.log.mark(), core.time.now_s());
        // Read under a lock that every writer of the table holds, so the table is not older than
        // `mark`.
        let shard = core.keyspace.shards()[0].read();
        let spaces = core.keyspace.spaces().logged.lock().clone();
        drop(shard);
        let file = self.files.create_checkpoint().map_err(failed)?;
        let mut writer = Writer::new(core.log.paced(file, DiskWork::Checkpoint, false));
        let removed_ranges = self.ranges(removed);
        for shard in 0..core.keyspace.shards().len() {
            self.copy_shard(shard, &removed_ranges, &mut writer)?;
            writer.end_section();
        }
        let sequence = core.log.sequence();
        let end = core.log.written();
        core.log.await_durable(end)?;
        // The previous checkpoint points into the removed segments, so it only takes space.
        let is_wasted = !removed.is_empty() && core.log.admission.is_tight();
        let list = self.list([id, if is_wasted { 0 } else { self.newest }], removed);
        let segments = list.segments.iter().map(|listed| listed.number).collect();
        let footer = FooterMeta {
            log_id: self.files.log_id,
            id,
            mark,
            end,
            sequence,
            hash_seed: core.keyspace.hash_seed(),
            used_s,
            spaces,
            segments,
        };
        let bytes = writer.finish(footer).map_err(failed)?;
        self.files.name_checkpoint(id).map_err(failed)?;
        Ok((
            TakenCheckpoint {
                begin: mark.position,
                sequence: durable_sequence,
                bytes,
                left_over: None,
            },
            list,
        ))
    }

    /// Copies the tables of one shard. Key spaces are identified by generation, since a swap
    /// changes their numbers.
    fn copy_shard(
        &self,
        shard: usize,
        removed_ranges: &[Range<u64>],
        writer: &mut Writer,
    ) -> Result<(), String> {
        let ids = self.spaces_without(shard, removed_ranges)?;
        for id in ids {
            let mut from = 0;
            while let Some(copy) = self.copy_table(shard, id, from) {
                let in_use =
                    |slot: &Slot| removed_ranges.iter().any(|of| of.contains(&slot.address()));
                if copy.slots.iter().any(in_use) {
                    return Err(STILL_IN_USE.into());
                }
                from = copy.next;
                thread::give_way(size_of_val(&*copy.slots));
                let block = Block { space: id, shard: shard as u32, table: copy };
                writer.add(&block).map_err(|error| format!("writing a checkpoint: {error}"))?;
            }
        }
        Ok(())
    }

    /// The generations of a shard's key spaces. Fails if a live record, including one of a chain,
    /// is in a `removed_ranges` range.
    fn spaces_without(
        &self,
        shard: usize,
        removed_ranges: &[Range<u64>],
    ) -> Result<Vec<u32>, String> {
        let size = self.core.log.segments.size();
        let shard = self.core.keyspace.shards()[shard].read();
        let span = |of: &Range<u64>| ((of.end - of.start) / size) as u32;
        let in_use = |of: &Range<u64>| shard.live.of(of.start, span(of)).records > 0;
        if removed_ranges.iter().any(in_use) {
            return Err(STILL_IN_USE.into());
        }
        Ok(shard.spaces.iter().map(|space| space.id).collect())
    }

    /// Copies one table, with the disk addresses of its records. For a key space that has been
    /// emptied meanwhile, returns what completes it: the largest empty table that can begin at
    /// `from`.
    fn copy_table(&self, shard: usize, id: u32, from: u64) -> Option<TableCopy> {
        let guard = epoch::pin();
        let shard = self.core.keyspace.shards()[shard].read();
        let Some(space) = shard.spaces.iter().find(|space| space.id == id) else {
            return TableCopy::empty(from);
        };
        let mut copy = space.index.copy_table(from)?;
        for slot in &mut copy.slots {
            match region(slot.address()) {
                Region::Cache => *slot = slot.moved_to(self.core.origin(*slot, &guard)),
                Region::Chain => *slot = space.chains.disk_slot(*slot),
                Region::Log | Region::Merged => {}
            }
        }
        Some(copy)
    }

    /// The addresses of these segments.
    fn ranges(&self, numbers: &[u64]) -> Vec<Range<u64>> {
        let segments = &self.core.log.segments;
        let states = segments.states().into_iter();
        states
            .filter(|state| numbers.contains(&state.number))
            .map(|state| {
                segments.start(state.number)..segments.start(state.number + u64::from(state.span))
            })
            .collect()
    }

    /// Makes the current merged segments durable parts of the store, as log segments are from their
    /// creation, so that other records may refer to addresses in them.
    ///
    /// # Errors
    /// The list could not be replaced, or it is not known whether it was.
    pub(crate) fn publish_segments(&self) -> std::io::Result<()> {
        let _layout = self.core.storage.lock_layout();
        // The older checkpoint may point into a removed segment, whose ID a new one has taken since
        // a restart. It would then seem usable again.
        let older =
            if broken!("the older checkpoint outlives its segments") { self.older } else { 0 };
        self.replace_list(&self.list([self.newest, older], &[]), &[])
    }

    fn replace_list(&self, list: &SegmentsFile, removed: &[u64]) -> std::io::Result<()> {
        let log = &self.core.log;
        let removed = self.ranges(removed);
        let violation = invariant::violation(list, self.files.shift, &removed, log.durable());
        if let Some(what) = violation {
            log.check_invariant(false, || what.clone());
            return Err(std::io::Error::other(what));
        }
        self.files.replace_list(&list.encode())
    }

    /// The store's segment list, with two checkpoints (0 = none). Segments without a file hold
    /// nothing durable.
    fn list(&self, [newest, older]: [u64; 2], removed: &[u64]) -> SegmentsFile {
        let segments = &self.core.log.segments;
        let in_log = |number: u64| region(segments.start(number)) == Region::Log;
        let mut states = segments.states();
        // The log may yet end before a segment of which nothing is durable.
        let durable = self.core.log.durable();
        let has_begun = |number: u64| !in_log(number) || segments.start(number) < durable;
        states.iter_mut().for_each(|state| state.has_file &= has_begun(state.number));
        let log_next = log_next(states.iter().filter(|state| in_log(state.number)));
        let listed = states
            .iter()
            .filter(|state| state.has_file && !removed.contains(&state.number))
            .map(|state| ListedSegment {
                number: state.number,
                span: state.span,
                summary: state.summary,
            });
        SegmentsFile {
            log_id: self.files.log_id,
            newest,
            older,
            log_next: log_next
                .map_or(0, |number| position(number << self.files.shift) >> self.files.shift),
            segments: listed.collect(),
        }
    }

    /// Drops segments that are no longer part of the store, and all but the last two checkpoints.
    fn clean_up(&self, removed: &[u64]) -> std::io::Result<()> {
        let (mut unused, mut outcome) = (Vec::new(), Ok(()));
        for &number in removed {
            let file = self.core.log.segments.remove(number, &self.core.log.deferred_free);
            // It may still have readers, such as a backup.
            match file.filter(|file| Arc::strong_count(file) > 1).map_or(Ok(()), |file| file.pin())
            {
                Ok(()) => unused.push(self.files.path_of(number)),
                Err(error) => outcome = Err(error),
            }
        }
        let (log, io) = (&self.core.log, &*self.files.io);
        if !unused.is_empty() {
            log.remove_paced(io, &unused)?;
            self.files.sync_dir(&self.files.dir)?;
        }
        let checkpoints = self.files.listing()?.checkpoints.into_iter();
        let old = checkpoints.filter(|&id| id != self.newest && id != self.older);
        log.remove_paced(io, &old.map(|id| self.files.checkpoint_path(id)).collect::<Vec<_>>())?;
        if self.older == 0 && self.core.log.admission.is_tight() {
            // A journaling file system reuses the space once the removal is durable.
            self.files.sync_dir(&self.files.dir)?;
        }
        outcome
    }
}

/// The segment in which the log continues: the first one without a file, even if compaction has
/// removed those before it.
fn log_next<'s>(log: impl Iterator<Item = &'s SegmentState>) -> Option<u64> {
    let mut next = None;
    for state in log {
        if !state.has_file {
            return Some(state.number);
        }
        next = Some(state.number + u64::from(state.span));
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_continues_after_compacted_tail_segments() {
        let state = |number, span, has_file| SegmentState {
            number,
            span,
            has_file,
            in_memory: true,
            mapped: false,
            released: 0,
            summary: None,
            damaged: false,
            is_remote: false,
            reads: 0,
        };
        let next = |log: &[SegmentState]| log_next(log.iter());
        assert_eq!(next(&[]), None);
        assert_eq!(next(&[state(0, 1, true), state(1, 3, true)]), Some(4));
        assert_eq!(next(&[state(0, 1, true), state(1, 1, false)]), Some(1));
        // Segments 1 to 4 have been compacted, and 5 is still empty.
        assert_eq!(next(&[state(0, 1, true), state(5, 1, false)]), Some(5));
    }
}
