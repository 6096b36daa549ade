//! One round of compaction: copies input segments to merged segments.

use std::sync::Arc;

use ferric_io::File;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;

use super::base_rewrite::{RETRY_PAUSE, rewrite_bases, rewrite_shared};
use super::control::Throttle;
use super::decision::RecordFilter;
use super::hinted::{Hinted, Run, needs_value};
use super::output::Output;
use super::reader::{ReadFailure, Reader};
use super::repoint::{Move, repoint_all};
use super::scanned_record::{Decision, Found};
use super::statistics::{Pinned, SegmentInfo, SegmentStats};
use super::{CompactionError, Failure, should_compress};
use crate::format::address::is_in_log;
use crate::format::error::WriteError;
use crate::format::record::compressed::Compressor;
use crate::format::record::frame::BLOCK;
use crate::format::record::{HEADER, Header, Kind, View, total_len};
use crate::format::segment_reader::visit_intact;
use crate::log::Files;
use crate::log::counters::Counters;
use crate::maintenance::checkpoint::Checkpointer;
use crate::store::core::Core;

/// The address in a tombstone that compaction writes. It is zero, because addresses are not stable.
const NO_ADDRESS: [u8; 8] = [0; 8];
/// About the size of the buffers for reading an input and writing an output.
const BUFFER_BYTES: u64 = 3 << 20;

/// A table of key spaces.
struct Spaces {
    header: Header,
    value: Vec<u8>,
}

pub(super) struct Round<'m> {
    core: &'m Core,
    files: &'m Files,
    checkpointer: &'m Checkpointer,
    filter: RecordFilter<'m>,
    throttle: Throttle<'m>,
    /// The id of the next output. The lock also keeps other lanes from listing a segment that has
    /// been added only in part.
    next_id: &'m Mutex<u64>,
    /// See [`super::lanes`].
    pub lane: usize,
    /// Written bytes that `Files::merged_bytes` lacks. Lanes would contend for it with each record.
    uncounted: u64,
    compressor: Option<Compressor>,
    output: Option<Output>,
    /// The newest table found. Whether it is the newest of all does not matter: the one with the
    /// highest sequence counts.
    spaces: Option<Spaces>,
    /// Records are decided on but not copied; see [`Round::rewrite_bases_first`].
    is_dry_run: bool,
    /// See `Plan::skips_corruption`.
    pub skips_corruption: bool,
    /// See `Plan::is_urgent`.
    pub is_urgent: bool,
    /// See [`lacks_hint`].
    pub omits_hints: bool,
    /// The inputs of which corrupt parts were skipped.
    skipped: Vec<u64>,
}

impl<'m> Round<'m> {
    pub(super) fn new(
        (core, files): (&'m Core, &'m Files),
        checkpointer: &'m Checkpointer,
        route: fn(&[u8], u16) -> u16,
        throttle: Throttle<'m>,
        next_id: &'m Mutex<u64>,
        pinned: Pinned,
    ) -> Round<'m> {
        Round {
            core,
            files,
            checkpointer,
            filter: RecordFilter::new(core, route, pinned),
            throttle,
            next_id,
            lane: 0,
            uncounted: 0,
            compressor: Compressor::new(should_compress(core)),
            output: None,
            spaces: None,
            is_dry_run: false,
            skips_corruption: false,
            is_urgent: false,
            omits_hints: false,
            skipped: Vec::new(),
        }
    }

    /// Writes the new bases before anything is copied. If one lacks space, the round then fails
    /// without having spent space on copies that free nothing.
    pub(super) fn rewrite_bases_first(&mut self, inputs: &[SegmentInfo]) -> Result<(), Failure> {
        let mut with_chains = inputs.iter().filter(|input| input.has_chains());
        self.is_dry_run = true;
        let decided = with_chains.try_for_each(|input| self.merge(input));
        self.is_dry_run = false;
        decided?;
        // The records are decided on again when they are copied.
        self.filter.expiring.clear();
        rewrite_bases(
            self.core,
            &std::mem::take(&mut self.filter.base_rewrites),
            inputs,
            &mut self.throttle,
        )?;
        rewrite_shared(self.core, inputs, &mut self.throttle)
    }

    /// Copies the needed records of a segment.
    fn merge(&mut self, input: &SegmentInfo) -> Result<(), Failure> {
        if !self.is_urgent {
            self.core.residency.account().await_small_buffer(BUFFER_BYTES, 0);
        }
        let Some(mut place) = self.core.log.segments.on_disk(input.start) else { return Ok(()) };
        place.file = self.core.log.paced_segment((input.number, place.file), self.is_urgent);
        match Hinted::open(&place, self.files.log_id, input, &self.filter) {
            Some(hinted) => self.compact_hinted(input, hinted),
            None if self.skips_corruption && self.core.is_corrupt_at(input.start) => {
                self.compact_intact(input, &*place.file)
            }
            None => self.compaction_read(input, place.file),
        }
    }

    /// Copies the needed records that are intact in a corrupt segment.
    fn compact_intact(&mut self, input: &SegmentInfo, file: &dyn File) -> Result<(), Failure> {
        let (start, mut intact) = (input.start, Vec::new());
        let segment = (self.files.log_id, start, input.summary.end - start);
        visit_intact(file, segment, &mut |offset, header| intact.push((offset, *header)));
        self.skipped.push(input.number);
        for (offset, header) in intact {
            let mut bytes = vec![0; header.total_len() as usize];
            let read = file.read_exact_at(&mut bytes, offset).map_err(ReadFailure::Io);
            let corruption = |what| ReadFailure::Corruption { offset, what };
            let read = read
                .and_then(|()| View::read(&bytes, start + offset).map(drop).map_err(corruption));
            read.map_err(|failure| Failure::Read(input.number, failure))?;
            self.account(header.total_len())?;
            let mut found = [Found::new(start + offset, header, HEADER)];
            self.filter.filter(&bytes, &mut found);
            if !self.is_dry_run {
                self.apply_decision(
                    input,
                    &found[0],
                    found[0].key(&bytes),
                    found[0].value(&bytes),
                )?;
            }
        }
        self.keep_current_spaces()
    }

    /// A corrupt record may be the newest table of key spaces, so the output gets the current one.
    fn keep_current_spaces(&mut self) -> Result<(), Failure> {
        let (core, log) = (self.core, &self.core.log);
        // The table changes only with all shards locked.
        let shard = core.keyspace.shards()[0].read();
        let (table, sequence) = (core.keyspace.spaces().logged.lock().clone(), log.sequence());
        drop(shard);
        if !table.ids.is_empty() {
            log.await_durable(log.written()).map_err(std::io::Error::other)?;
            let (kind, value) = (Kind::Spaces, table.encode());
            let value_len = value.len() as u32;
            let header =
                Header { key_len: 0, value_len, space: 0, sequence, kind, tag: 0, expiry_ms: 0 };
            note_newest(&mut self.spaces, &header, &value);
        }
        Ok(())
    }

    /// Copies the needed records of a segment through its hint, reading only their values.
    fn compact_hinted(&mut self, input: &SegmentInfo, mut hinted: Hinted) -> Result<(), Failure> {
        let unreadable = |failure| Failure::Read(input.number, failure);
        self.account(hinted.hint_bytes())?;
        let mut found: Vec<Found> = Vec::new();
        let mut run = Run::default();
        loop {
            let spaces = &mut self.spaces;
            let note = |header: &Header, value: &[u8]| note_newest(spaces, header, value);
            if !hinted.next_group(&self.filter, &mut found, note).map_err(unreadable)? {
                return Ok(());
            }
            // Checks for a pause even in groups that need no reads.
            self.account(0)?;
            self.filter.filter(hinted.keys(), &mut found);
            if self.is_dry_run {
                continue;
            }
            for (at, record) in found.iter().enumerate() {
                if needs_value(record) && !run.covers(record) {
                    let read = run.load(&hinted, &found[at..]).map_err(unreadable)?;
                    self.account(read)?;
                }
                let value = match needs_value(record) {
                    true => run.value(&hinted, record).map_err(unreadable)?,
                    false => &[],
                };
                self.apply_decision(input, record, record.key(hinted.keys()), value)?;
            }
        }
    }

    /// Copies the needed records of a segment by scanning all of it.
    fn compaction_read(&mut self, input: &SegmentInfo, file: Arc<dyn File>) -> Result<(), Failure> {
        let mut reader = Reader::new(file, self.files.log_id, input.start, input.summary.end);
        let mut found: Vec<Found> = Vec::new();
        loop {
            let outcome = reader.next_chunk(&mut found);
            outcome.map_err(|failure| Failure::Read(input.number, failure))?;
            if found.is_empty() {
                return Ok(());
            }
            self.account(reader.chunk().len() as u64)?;
            self.filter.filter(reader.chunk(), &mut found);
            if self.is_dry_run {
                continue;
            }
            for record in &found {
                self.apply_decision(
                    input,
                    record,
                    record.key(reader.chunk()),
                    reader.value(record),
                )?;
            }
        }
    }

    /// Counts bytes that have been read, and applies the rate limit.
    fn account(&mut self, read: u64) -> Result<(), Failure> {
        Counters::add(&self.core.log.counters.compaction_read, read);
        thread::give_way(read as usize);
        Ok(self.throttle.spend(read)?)
    }

    fn apply_decision(
        &mut self,
        input: &SegmentInfo,
        record: &Found,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Failure> {
        thread::give_way(value.len());
        match (record.header.kind, record.decision) {
            (_, Decision::Stay) => {
                let (offset, what) = (record.address - input.start, "a value's base is corrupt");
                Err(Failure::Read(input.number, ReadFailure::Corruption { offset, what }))
            }
            (Kind::Spaces, _) => {
                note_newest(&mut self.spaces, &record.header, value);
                Ok(())
            }
            (_, Decision::Drop | Decision::BaseRewrite) => Ok(()),
            (Kind::Put, Decision::Copy) => self.copy_value(record, key, value),
            (Kind::Delete, Decision::Copy) | (_, Decision::End) => self.end(record, key),
            (_, Decision::Copy) => self.copy(record, &record.header, key, value),
        }
    }

    /// Copies a value, compressed if that is enabled and saves space.
    fn copy_value(&mut self, record: &Found, key: &[u8], value: &[u8]) -> Result<(), Failure> {
        let Some(mut compressor) = self.compressor.take() else {
            return self.copy(record, &record.header, key, value);
        };
        let outcome = match compressor.compress(value) {
            Some(packed) => {
                self.core.keyspace.tallying().note_compression(&record.header, key, packed.len());
                let (kind, value_len) = (Kind::PutCompressed, packed.len() as u32);
                self.copy(record, &Header { kind, value_len, ..record.header }, key, packed)
            }
            None => self.copy(record, &record.header, key, value),
        };
        self.compressor = Some(compressor);
        outcome
    }

    fn copy(
        &mut self,
        record: &Found,
        header: &Header,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Failure> {
        let to = self.write(header, key, value)?;
        let (len, space) = (header.total_len(), header.space);
        let moved =
            Move { from: record.address, to, len, hash: record.hash, space, shard: record.shard };
        self.output.as_mut().expect("it was just written to").moves.push(moved);
        Ok(())
    }

    /// Writes a tombstone for the record's key.
    fn end(&mut self, record: &Found, key: &[u8]) -> Result<(), Failure> {
        let (kind, value_len) = (Kind::Delete, NO_ADDRESS.len() as u32);
        let header = Header { kind, value_len, tag: 0, expiry_ms: 0, ..record.header };
        self.write(&header, key, &NO_ADDRESS).map(drop)
    }

    /// Writes a record to the open output, or to a new one; returns its address.
    fn write(&mut self, header: &Header, key: &[u8], value: &[u8]) -> Result<u64, Failure> {
        let len = total_len(key.len(), value.len());
        if self.output.as_ref().is_some_and(|output| !output.fits(len)) {
            self.finish_output()?;
        }
        let output = match &mut self.output {
            Some(output) => output,
            none => {
                let output = Output::create(self.files, self.lane, &mut self.next_id.lock(), len)?;
                none.insert(output.paced(&self.core.log, self.is_urgent))
            }
        };
        let (address, written) = output.push(header, key, value)?;
        self.uncounted += len;
        if self.uncounted >= BLOCK {
            Counters::add(&self.files.merged_bytes, std::mem::take(&mut self.uncounted));
        }
        if written > 0 {
            self.throttle.spend(written)?;
        }
        Ok(address)
    }

    /// Durably adds the open output to the store, and points the index to it. The inputs remain
    /// until a list of segments without them is published. The output is made durable first, since
    /// a delta may then be logged that refers to a base in it.
    fn finish_output(&mut self) -> Result<(), Failure> {
        let Some(output) = &mut self.output else { return Ok(()) };
        Counters::add(&self.files.merged_bytes, std::mem::take(&mut self.uncounted));
        let mut finished = output.finish(self.files, self.omits_hints)?;
        self.output = None;
        Counters::add(&self.files.merged_bytes, finished.hint_bytes);
        let segments = &self.core.log.segments;
        let number = finished.number;
        let file = self.files.sealed(number, Some(&*finished.file));
        let listing = self.next_id.lock();
        segments.add(number, finished.span, None, Some(file));
        segments.set_summary(number, finished.summary);
        self.checkpointer.publish_segments()?;
        drop(listing);
        self.core.warm(number);
        Counters::add(
            &self.core.log.counters.compaction_written,
            finished.summary.end - segments.start(number),
        );
        Counters::add(&self.core.log.counters.hints, finished.hint_bytes);
        repoint_all(self.core, &mut finished.moves, &mut self.filter.base_rewrites);
        // It can be uploaded while the round continues.
        self.core.storage.remote().offload().inspect(|cloud| cloud.wake());
        Ok(())
    }

    /// Copies the needed records of this lane's inputs, and points the index to the copies.
    pub(super) fn copy_inputs(&mut self, inputs: &[SegmentInfo]) -> Result<(), Failure> {
        inputs.iter().try_for_each(|input| self.merge(input))?;
        if let Some(Spaces { header, value }) = self.spaces.take() {
            self.write(&header, &[], &value)?;
        }
        self.finish_output()
    }

    /// Takes over what is left to do after a lane has copied its inputs.
    pub(super) fn absorb(&mut self, mut lane: Round<'_>) {
        self.filter.base_rewrites.append(&mut lane.filter.base_rewrites);
        self.filter.expiring.append(&mut lane.filter.expiring);
        self.skipped.append(&mut lane.skipped);
    }

    /// Finishes the round after all inputs have been copied.
    pub(super) fn finish(&mut self, inputs: &[SegmentInfo]) -> Result<(), Failure> {
        rewrite_bases(self.core, &self.filter.base_rewrites, inputs, &mut self.throttle)?;
        rewrite_shared(self.core, inputs, &mut self.throttle)?;
        let ended = self.end_expired();
        self.discard();
        ended?;
        match self.skipped.iter().find(|&&number| SegmentStats::live_in(self.core, &[number]) > 0) {
            Some(&number) => {
                let what = "a key still needs a corrupt record; FERRICSTORE.DAMAGED lists it";
                Err(Failure::Read(number, ReadFailure::Corruption { offset: 0, what }))
            }
            None => Ok(()),
        }
    }

    /// Writes tombstones for the values that have expired while they waited for a new base.
    /// Otherwise a rebuild of the index would find their older records, which may have no expiry.
    fn end_expired(&mut self) -> Result<(), Failure> {
        for (mut record, key) in std::mem::take(&mut self.filter.expiring) {
            self.filter.filter(&key, std::slice::from_mut(&mut record));
            if record.decision == Decision::End {
                self.end(&record, &key)?;
            }
        }
        self.finish_output()
    }

    /// Records in a replicated log that nothing refers to records of the `inputs` any more.
    pub(super) fn log_compacted(&mut self, inputs: &[SegmentInfo]) -> Result<(), CompactionError> {
        let log = &self.core.log;
        let gone: Vec<u64> = inputs.iter().map(|input| input.number).collect();
        // The restore of a tiered store compacts as a follower does.
        let is_tiered = self
            .core
            .storage
            .remote()
            .offload()
            .and_then(|it| it.active_limit(self.core))
            .is_some();
        let is_followed = log.is_shared() || self.core.retention.is_replayable() && is_tiered;
        if !is_followed || log.follows() || !inputs.iter().any(|it| is_in_log(it.start)) {
            return Ok(());
        }
        while let Err(error) = self.core.log_segments_without(&gone) {
            if error != WriteError::Busy {
                // A restore then keeps these segments until the next list.
                return if log.is_shared() { Err(CompactionError::Unwritten) } else { Ok(()) };
            }
            self.throttle.rest(RETRY_PAUSE)?;
        }
        Ok(())
    }

    /// Removes the unfinished output. A file that cannot be removed is ignored, and deleted when
    /// the store is next opened.
    pub(super) fn discard(&mut self) {
        if let Some(output) = self.output.take() {
            drop(self.files.discard_merged(self.lane, output.id()));
        }
    }
}

/// Keeps the younger one of two tables of key spaces.
fn note_newest(spaces: &mut Option<Spaces>, header: &Header, value: &[u8]) {
    if spaces.as_ref().is_none_or(|old| old.header.sequence < header.sequence) {
        *spaces = Some(Spaces { header: *header, value: value.to_vec() });
    }
}

/// Whether a segment is large enough for a hint, and has had no space for one. If space is still
/// tight, its copy gets none either: the round would take more space than it frees.
pub(super) fn lacks_hint(core: &Core, input: &SegmentInfo) -> bool {
    core.log
        .segments
        .on_disk(input.start)
        .is_some_and(|at| input.size() > at.end / 2 && at.file.len().is_ok_and(|len| len <= at.end))
}
