//! Reads a sealed segment through its hint, and loads only the values that are needed.
//!
//! A hint has the key and the header of each record, under its own checksums. That is enough to
//! decide about a record, so dead records are neither read nor verified, and a segment without live
//! records is not read at all. Copied records are verified, and checked against the hint.

use std::sync::Arc;

use ferric_io::File;

use super::decision::RecordFilter;
use super::reader::ReadFailure;
use super::scanned_record::{Decision, Found};
use super::statistics::SegmentInfo;
use crate::format::record::hint::{Cursor, Hint, HintHeader, LEN};
use crate::format::record::{Header, Kind, View};
use crate::log::FileLocation;

/// Records decided on at a time.
const GROUP: usize = 4096;
/// Maximum entries scanned per group, so that a pause does not wait for a long run that needs no
/// decision.
const MAX_SCANNED_ENTRIES: usize = 64 * GROUP;
/// Maximum bytes per read, except for longer records.
const CHUNK_BYTES: u64 = 1 << 20;
/// Gaps of up to this many bytes are read through rather than starting another read.
const MAX_GAP_BYTES: u64 = 16 << 10;

/// A segment that is read through its hint.
pub(super) struct Hinted {
    file: Arc<dyn File>,
    /// First address.
    start: u64,
    /// Where its frames end.
    end: u64,
    /// Whether an entry points to one of its records, or a chain has one.
    is_live: bool,
    /// `None` if the hint's header already shows that nothing is needed.
    hint: Option<Hint>,
    cursor: Cursor,
}

impl Hinted {
    /// The segment `input` of the store `log_id`, which is at `place`; `None` if it has no intact
    /// hint.
    pub(super) fn open(
        place: &FileLocation,
        log_id: u64,
        input: &SegmentInfo,
        filter: &RecordFilter<'_>,
    ) -> Option<Hinted> {
        let (file, start, summary) = (Arc::clone(&place.file), input.start, input.summary);
        let header = HintHeader::read(&file, place.end)?;
        if (header.log_id, header.start, header.summary) != (log_id, start, summary) {
            return None;
        }
        let is_live = input.live.records > 0;
        // Entries without a key are tables of key spaces.
        let says_nothing = header.entries == summary.records
            && !is_live
            && filter.is_droppable(summary.max_sequence);
        let hint = match says_nothing {
            true => None,
            false => Some(Hint::load(&file, place.end, log_id, start)?),
        };
        Some(Hinted { file, start, end: summary.end, is_live, hint, cursor: Cursor::default() })
    }

    /// Bytes of the hint that have been read.
    pub(super) fn hint_bytes(&self) -> u64 {
        (LEN + self.keys().len()) as u64
    }

    /// The buffer that holds the records' keys.
    pub(super) fn keys(&self) -> &[u8] {
        self.hint.as_ref().map_or(&[], Hint::body)
    }

    /// Replaces `found` with the next records that need a decision, perhaps none; false at the end.
    /// `spaces` is called for each table of key spaces on the way.
    ///
    /// # Errors
    /// The hint is malformed, although its checksum matches.
    pub(super) fn next_group(
        &mut self,
        filter: &RecordFilter<'_>,
        found: &mut Vec<Found>,
        mut spaces: impl FnMut(&Header, &[u8]),
    ) -> Result<bool, ReadFailure> {
        found.clear();
        let Some(hint) = &self.hint else { return Ok(false) };
        for scanned in 0..MAX_SCANNED_ENTRIES {
            let entry = hint.next(&mut self.cursor);
            let entry = entry.map_err(|what| self.corruption(self.start, what))?;
            let Some(entry) = entry else { return Ok(scanned > 0) };
            let end = entry.offset.checked_add(entry.header.total_len());
            if end.is_none_or(|end| end > self.end - self.start) {
                return Err(self.corruption(
                    self.start,
                    "the hint lists a record beyond the end of the segment",
                ));
            }
            if entry.header.kind == Kind::Spaces {
                spaces(&entry.header, entry.value);
            }
            if filter.may_be_needed(&entry.header, self.is_live) {
                found.push(Found::new(self.start + entry.offset, entry.header, entry.key_at));
            }
            if found.len() == GROUP {
                break;
            }
        }
        Ok(true)
    }

    fn corruption(&self, address: u64, what: &'static str) -> ReadFailure {
        ReadFailure::Corruption { offset: address - self.start, what }
    }
}

/// Whether a record's value has to be read: it is copied.
pub(super) fn needs_value(record: &Found) -> bool {
    record.decision == Decision::Copy && record.header.kind != Kind::Delete
}

/// Nearby values that are read together.
#[derive(Default)]
pub(super) struct Run {
    bytes: Vec<u8>,
    /// Address of the first byte.
    from: u64,
}

impl Run {
    /// Whether the run contains the record.
    pub(super) fn covers(&self, record: &Found) -> bool {
        let end = record.address + record.header.total_len();
        self.from <= record.address && end <= self.from + self.bytes.len() as u64
    }

    /// Reads the first needed value of `records`, and the needed values that follow it closely.
    ///
    /// # Errors
    /// The file cannot be read.
    pub(super) fn load(&mut self, of: &Hinted, records: &[Found]) -> Result<u64, ReadFailure> {
        let mut wanted = records.iter().filter(|record| needs_value(record));
        let Some(first) = wanted.next() else { return Ok(0) };
        self.from = first.address;
        let mut end = first.address + first.header.total_len();
        for next in wanted {
            let next_end = next.address + next.header.total_len();
            let is_near = next.address >= end && next.address - end <= MAX_GAP_BYTES;
            if !is_near || next_end - self.from > CHUNK_BYTES {
                break;
            }
            end = next_end;
        }
        let len = end - self.from;
        self.bytes.truncate(len as usize);
        // Frees the memory of an earlier huge record.
        self.bytes.shrink_to(len.max(CHUNK_BYTES) as usize);
        self.bytes.resize(len as usize, 0);
        of.file.read_exact_at(&mut self.bytes, self.from - of.start).map_err(ReadFailure::Io)?;
        Ok(len)
    }

    /// The value of a record in the run.
    ///
    /// # Errors
    /// The record is corrupt, or does not match the hint.
    pub(super) fn value(&self, of: &Hinted, record: &Found) -> Result<&[u8], ReadFailure> {
        let corrupt = |what| of.corruption(record.address, what);
        let bytes = &self.bytes[(record.address - self.from) as usize..];
        let view = View::read(bytes, record.address).map_err(corrupt)?;
        if (view.header, view.key) != (record.header, record.key(of.keys())) {
            return Err(corrupt("the record does not match the hint"));
        }
        Ok(view.value)
    }
}
