//! Estimates the size of the data when a store is opened.
//!
//! An index entry knows its record's length only to a power of two, and reading every record would
//! make the time to open proportional to the data. So a sample of record headers is read, and each
//! segment's live bytes are scaled by the result. Entries are drawn in proportion to their weight,
//! so large records are always included. The standard error of the total is under 1 % for
//! uncompressed values.

use ferric_io::{BatchReader, Io, Read};
use ferric_runtime::random::HashMap;

use crate::base::sort::sort_by_key;
use crate::format::address::{Region, region};
use crate::format::record::{HEADER, Header, Kind, total_len, u32_at};
use crate::keyspace::index::Slot;
use crate::keyspace::shard::Shard;
use crate::log::Segments;
use crate::log::remote_file::RemoteFile;

/// Maximum number of records read per region, and how many are read at a time.
const MAX_SAMPLES: u64 = 512;
const DEPTH: usize = 32;
/// Bytes read per record: its header, its key, and the original length of a compressed value.
const PREFIX_BYTES: u64 = 1024;

/// An entry, and how many times it was drawn.
#[derive(Clone, Copy)]
struct Sample {
    slot: Slot,
    draws: u64,
}

/// The mean ratio of length to weight over some samples.
#[derive(Clone, Copy, Default)]
struct Ratio {
    sum: f64,
    draws: u64,
}

impl Ratio {
    fn add(&mut self, sample: Sample, len: u64) {
        self.sum += sample.draws as f64 * len as f64 / sample.slot.weight().max(1) as f64;
        self.draws += sample.draws;
    }

    fn mean(self) -> f64 {
        if self.draws == 0 { 1.0 } else { self.sum / self.draws as f64 }
    }
}

/// Corrects the shards' live bytes, in which each record so far counts by its weight. An unreadable
/// record is left out of the sample; the corruption is reported when its key is used.
pub(super) fn calibrate(shards: &mut [Shard], segments: &Segments, io: &dyn Io) {
    // Sample each region separately: compressed records weigh little and would rarely be drawn.
    for region in [Region::Log, Region::Merged] {
        calibrate_region(shards, region, segments, io);
    }
}

fn calibrate_region(shards: &mut [Shard], region: Region, segments: &Segments, io: &dyn Io) {
    let samples = draw(shards, region);
    if samples.is_empty() {
        return;
    }
    // Without a reader the store does not open either: the fetch thread needs one.
    let Ok(mut reader) = io.reader(DEPTH) else { return };
    let mut overall = Ratio::default();
    let mut by_segment: HashMap<u64, Ratio> = HashMap::default();
    read_lengths(&mut *reader, segments, &samples, |sample, len| {
        overall.add(sample, len);
        by_segment.entry(sample.slot.address() / segments.size()).or_default().add(sample, len);
    });
    for shard in shards {
        shard.live.scale(region, |number| by_segment.get(&number).unwrap_or(&overall).mean());
    }
}

/// Draws an entry at regular intervals of weight. Entries are in hash order, so that is random.
fn draw(shards: &[Shard], of: Region) -> Vec<Sample> {
    let total: u64 = shards.iter().map(|shard| shard.live.plain_weight(of)).sum();
    if total == 0 {
        return Vec::new();
    }
    let interval = total.div_ceil(MAX_SAMPLES);
    let (mut samples, mut passed) = (Vec::new(), interval / 2);
    for index in shards.iter().flat_map(|shard| &shard.spaces).map(|space| &space.index) {
        let slots = (0..index.tables()).flat_map(|table| index.entries(table));
        for slot in slots.filter(|slot| region(slot.address()) == of) {
            passed += slot.weight();
            if passed >= interval {
                samples.push(Sample { slot, draws: passed / interval });
                passed %= interval;
            }
        }
    }
    // Each file is then opened once.
    sort_by_key(&mut samples, |sample| sample.slot.address());
    samples
}

fn read_lengths(
    reader: &mut dyn BatchReader,
    segments: &Segments,
    samples: &[Sample],
    mut found: impl FnMut(Sample, u64),
) {
    for batch in samples.chunks(reader.depth()) {
        for (sample, token) in batch.iter().zip(0..) {
            let Some(place) = segments.on_disk(sample.slot.address()) else { continue };
            if let Some(remote) = RemoteFile::of(&*place.file) {
                let state = segments.state(sample.slot.address() / segments.size());
                if let Some(weight) = state.and_then(|it| it.summary).map(|it| it.bytes.max(1)) {
                    let ratio = remote.raw_bytes() as f64 / weight as f64;
                    found(*sample, (sample.slot.weight() as f64 * ratio) as u64);
                }
                continue;
            }
            let left = place.file.len().unwrap_or(0).saturating_sub(place.offset);
            let len = PREFIX_BYTES.min(left) as usize;
            let read = Read { file: place.file, offset: place.offset, len, cached: false, token };
            let is_submitted = reader.submit(read).is_ok();
            debug_assert!(is_submitted, "a batch is no deeper than the reader");
        }
        while reader.in_flight() > 0 {
            reader.wait(&mut |token, bytes| {
                let sample = batch[token as usize];
                if let Some(len) = bytes.ok().and_then(|bytes| length(sample.slot, bytes)) {
                    found(sample, len);
                }
            });
        }
    }
}

/// The uncompressed length of the record at the start of `bytes`, if it matches the entry.
fn length(slot: Slot, bytes: &[u8]) -> Option<u64> {
    let header = Header::decode(bytes.first_chunk()?)?;
    if header.total_len() >= slot.size_bound() {
        return None;
    }
    if header.kind != Kind::PutCompressed {
        return Some(header.total_len());
    }
    let key_len = header.key_len as usize;
    let raw_len = u32_at(bytes.get(HEADER + key_len..HEADER + key_len + 4)?, 0);
    Some(total_len(key_len, raw_len as usize))
}
