//! Identifies the keys of a store's corrupt records.

use std::collections::BTreeMap;
use std::ops::Range;

use super::inspect::Inspection;
use super::layout::Layout;
use crate::format::record::frame::HEADER as FRAME_HEADER;
use crate::format::record::hint::Hint;
use crate::format::record::{HEADER, Header, checksum, u32_at};
use crate::format::segment_reader::{Reader, Run};
use crate::format::window::Window;

/// Bytes of a corrupt record that are searched for a flipped bit.
const MAX_SEARCHED_BYTES: u64 = 16 << 20;
/// Bytes that all these searches may checksum, which takes a few seconds.
const MAX_WORK_BYTES: u64 = 16 << 30;

/// A corrupt record. Its header and key are unverified, unless they come from a hint.
pub(super) struct LostRecord {
    pub header: Header,
    pub key: Vec<u8>,
    /// The position of its segment in the layout, and its offset there.
    pub segment: usize,
    pub offset: u64,
}

/// The corrupt records of a store.
#[derive(Default)]
pub(super) struct LostRecords {
    pub records: Vec<LostRecord>,
    /// Corrupt ranges that may have held further records.
    pub unnamed: u64,
    work_bytes: u64,
}

impl LostRecords {
    pub(super) fn find(inspection: &Inspection, layout: &Layout) -> LostRecords {
        let mut lost = LostRecords::default();
        let mut places = 0;
        for (number, runs) in inspection.runs.iter().enumerate() {
            let corrupt: Vec<&Run> = runs.iter().filter(|run| !run.whole).collect();
            places += corrupt.len() as u64;
            if !corrupt.is_empty() {
                lost.add_segment(layout, number, &corrupt);
            }
        }
        // Missing files, and the ends of truncated ones.
        lost.unnamed += inspection.report.loss.ranges.saturating_sub(places);
        lost
    }

    fn add_segment(&mut self, layout: &Layout, number: usize, corrupt: &[&Run]) {
        let segment = &layout.segments[number];
        let (start, covered) = (segment.start(layout.shift), segment.covered(layout.shift));
        let window = Window::new(&*segment.file, segment.file_len.min(covered));
        let mut reader = Reader::new(window, layout.log_id, start, 0);
        // The ends of the intact records among the corrupt ones, by their offsets.
        let mut intact = BTreeMap::new();
        for run in corrupt {
            let add = &mut |at, seen: &crate::format::segment_reader::IntactRecord| {
                _ = intact.insert(at, at + seen.header.total_len())
            };
            // Searching a corrupt run does not fail.
            let _ = reader.revisit(run, add);
        }
        let is_lost =
            |at| corrupt.iter().any(|run| run.range.contains(&at)) && !intact.contains_key(&at);
        let hinted = Hint::load(&segment.file, covered, layout.log_id, start).map(|hint| {
            hint.each(|entry| {
                if is_lost(entry.offset) {
                    let (header, key, offset) = (entry.header, entry.key.to_vec(), entry.offset);
                    self.records.push(LostRecord { header, key, segment: number, offset });
                }
            })
        });
        if matches!(hinted, Some(Ok(()))) {
            return;
        }
        for Run { range, .. } in corrupt {
            let mut at = range.start + FRAME_HEADER;
            let records = intact.range(range.clone()).map(|(from, to)| (*from, *to));
            for (from, to) in records.chain([(range.end, range.end)]) {
                self.add_gap(layout, number, at..from);
                at = to;
            }
        }
    }

    /// Adds the records between two intact ones.
    fn add_gap(&mut self, layout: &Layout, number: usize, mut gap: Range<u64>) {
        let segment = &layout.segments[number];
        let start = segment.start(layout.shift);
        while gap.start < gap.end {
            let mut bytes = vec![0; (gap.end - gap.start).min(MAX_SEARCHED_BYTES) as usize];
            let is_read = segment.file.read_exact_at(&mut bytes, gap.start).is_ok();
            if is_read && bytes.iter().all(|&byte| byte == 0) {
                return;
            }
            let record = is_read.then(|| self.identify(&mut bytes, start + gap.start)).flatten();
            let Some((header, key)) = record.filter(|it| it.0.total_len() <= gap.end - gap.start)
            else {
                self.unnamed += 1;
                return;
            };
            self.records.push(LostRecord { header, key, segment: number, offset: gap.start });
            gap.start += header.total_len();
        }
    }

    /// Header and key of the corrupt record at the start of `bytes`. If one flipped bit in them
    /// explains the checksum mismatch, it is corrected; otherwise they are taken as they are.
    fn identify(&mut self, bytes: &mut [u8], address: u64) -> Option<(Header, Vec<u8>)> {
        let key_len = name_in(bytes).map_or(0, |(header, _)| header.key_len as usize);
        for bit in 4 * 8..(HEADER + key_len).min(bytes.len()) * 8 {
            if self.work_bytes > MAX_WORK_BYTES {
                break;
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
            if self.is_intact(bytes, address) {
                break;
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        name_in(bytes).map(|(header, key)| (header, key.to_vec()))
    }

    fn is_intact(&mut self, bytes: &[u8], address: u64) -> bool {
        let len = name_in(bytes).map(|(it, key)| HEADER + key.len() + it.value_len as usize);
        let Some(record) = len.and_then(|len| bytes.get(..len)) else { return false };
        self.work_bytes += record.len() as u64;
        checksum(address, record) == u32_at(record, 0)
    }
}

fn name_in(bytes: &[u8]) -> Option<(Header, &[u8])> {
    let header = Header::decode(bytes.first_chunk()?)?;
    Some((header, bytes.get(HEADER..HEADER + header.key_len as usize)?))
}
