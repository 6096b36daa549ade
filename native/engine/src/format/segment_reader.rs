//! Reads one segment, intact or not.

use std::ops::Range;

use ferric_io::File;
use xxhash_rust::xxh3::Xxh3;

use crate::format::address::ALIGN;
use crate::format::record::compressed::decompress;
use crate::format::record::delta::{Base, DeltaHead};
use crate::format::record::expiry_mark;
use crate::format::record::frame::{BLOCK, Body, FLAG_CLOSE, Frame, HEADER as FRAME_HEADER, Term};
use crate::format::record::hint::Frames;
use crate::format::record::segment_header::LEN as HEADER_LEN;
use crate::format::record::{HEADER, Header, Kind, MAX_VALUE, u32_at};
use crate::format::window::{Unreadable, Window};

/// Maximum size of a keyspace table: 65,536 ids and the number before them.
const MAX_TABLE: u64 = 4 * 65_537;
/// Maximum number of times that a segment's bytes are verified in the search for intact records. It
/// suffices for any accidental corruption, and bounds the time that a crafted file can take.
const MAX_WORK_FACTOR: u64 = 16;

/// A defect and its offset in the file.
#[derive(Debug)]
pub(crate) struct Defect {
    pub offset: u64,
    pub what: String,
}

impl Defect {
    fn at(offset: u64, what: impl Into<String>) -> Defect {
        Defect { offset, what: what.into() }
    }
}

impl From<Unreadable> for Defect {
    fn from(unreadable: Unreadable) -> Defect {
        Defect::at(unreadable.offset, unreadable.what())
    }
}

/// An intact record.
pub(crate) struct IntactRecord {
    pub header: Header,
    pub checksum: u32,
    /// Hash of the keyspace and key.
    pub hash: u128,
    /// The value of a table of key spaces.
    pub table: Option<Vec<u8>>,
    /// The time of an expiry mark.
    pub mark_ms: Option<u64>,
}

fn begin_hash(seed: u64, space: u32) -> Xxh3 {
    let mut hash = Xxh3::with_seed(seed);
    hash.update(&space.to_le_bytes());
    hash
}

/// See [`IntactRecord::hash`].
pub(crate) fn key_hash(seed: u64, space: u32, key: &[u8]) -> u128 {
    let mut hash = begin_hash(seed, space);
    hash.update(key);
    hash.digest128()
}

/// How thoroughly a record is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Verify the checksum and decode the value.
    Verify,
    /// Verify only the checksum.
    Checksum,
    /// Read only header and key, of a record that was verified before.
    Key,
}

/// A part of a segment's file that has intact records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub range: Range<u64>,
    /// True for consecutive whole frames; false for scattered records in a corrupt range.
    pub whole: bool,
}

/// Tracks which frame may come next in the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Chain {
    last: u64,
    term: Term,
    /// Frames may be missing before the next one, because of corruption or compaction.
    pub gap: bool,
}

impl Chain {
    fn follows(&self, frame: &Frame) -> bool {
        let next = frame.number.checked_sub(1) == Some(self.last);
        let next = next || self.gap && frame.number > self.last;
        let is_exact = self.term.is_exact && !self.gap;
        next && frame.may_follow(Term { is_exact, ..self.term })
    }

    fn take(&mut self, frame: &Frame) {
        *self = Chain { last: frame.number, term: frame.term(), gap: false };
    }
}

/// Receives the findings in a segment.
pub(crate) trait Visit {
    /// An intact record.
    fn record(&mut self, offset: u64, record: &IntactRecord);
    /// A corrupt range.
    fn damage(&mut self, range: Range<u64>, what: String);
    /// Unused bytes differ from what was written.
    fn harmless(&mut self, range: Range<u64>, what: &str);
    /// Everything before this offset has been processed.
    fn reached(&mut self, offset: u64);
}

/// The result of walking a segment.
#[derive(Debug, Default)]
pub(crate) struct Walked {
    pub runs: Vec<Run>,
    pub frames: Frames,
    pub count: u64,
    /// The last frame says that the log was closed there.
    pub closed: bool,
    /// The last frame is followed by bytes that a crash may have left.
    pub torn: bool,
}

/// Verifies the checksums of the frames between the offsets `from` and `end` in the first `len`
/// bytes of a segment's file, in one pass. Without an `end`, it stops where no frame follows.
///
/// # Errors
/// The offset and description of the first corruption.
pub(crate) fn verify_frames(
    file: &dyn File,
    len: u64,
    log_id: u64,
    start: u64,
    from: u64,
    end: Option<u64>,
) -> Result<(), (u64, String)> {
    let limit = end.unwrap_or(len);
    let mut reader = Reader::new(Window::new(file, len.min(limit)), log_id, start, 0);
    let (mut at, mut chain) = (from, Chain { gap: true, ..Chain::default() });
    let describe = |defect: Defect| (defect.offset, defect.what);
    while at < limit {
        let frame = match reader.frame(at, limit) {
            Ok(frame) if chain.follows(&frame) => frame,
            _ if end.is_none() && reader.next_frame(at, limit, &chain, false).is_none() => break,
            Ok(frame) => return Err((at, format!("frame {} is out of order", frame.number))),
            Err(defect) => return Err(describe(defect)),
        };
        reader.frame_records(at, &frame, Depth::Checksum, &mut |_, _| {}).map_err(describe)?;
        chain.take(&frame);
        at = frame.end() - start;
    }
    Ok(())
}

/// Visits the intact records of a corrupt segment, whose frames end at the offset `end`, with their
/// offsets.
pub(crate) fn visit_intact(
    file: &dyn File,
    (log_id, start, end): (u64, u64, u64),
    each: &mut dyn FnMut(u64, &Header),
) {
    struct Intact<'e>(&'e mut dyn FnMut(u64, &Header));
    impl Visit for Intact<'_> {
        fn record(&mut self, offset: u64, record: &IntactRecord) {
            (self.0)(offset, &record.header);
        }
        fn damage(&mut self, _: Range<u64>, _: String) {}
        fn harmless(&mut self, _: Range<u64>, _: &str) {}
        fn reached(&mut self, _: u64) {}
    }
    let mut chain = Chain { gap: true, ..Chain::default() };
    Reader::new(Window::new(file, end), log_id, start, 0).walk(
        Some(end),
        0,
        &mut chain,
        &mut Intact(each),
    );
}

/// Reads the records of a segment's file.
pub(crate) struct Reader<'f> {
    window: Window<'f>,
    log_id: u64,
    /// Address of the file's first byte.
    start: u64,
    seed: u64,
    /// Bytes that may still be verified.
    work: u64,
}

impl<'f> Reader<'f> {
    /// For the segment of store `log_id` that begins at address `start`; `seed` keys the hashes.
    pub(crate) fn new(window: Window<'f>, log_id: u64, start: u64, seed: u64) -> Reader<'f> {
        let work = window.len().saturating_mul(MAX_WORK_FACTOR).saturating_add(1 << 26);
        Reader { window, log_id, start, seed, work }
    }

    /// The record at `offset`, which ends at `limit` at the latest.
    ///
    /// # Errors
    /// There is no intact one.
    pub(crate) fn record(
        &mut self,
        offset: u64,
        limit: u64,
        depth: Depth,
    ) -> Result<IntactRecord, Defect> {
        if limit.saturating_sub(offset) < HEADER as u64 {
            return Err(Defect::at(offset, "truncated record header"));
        }
        let head: [u8; HEADER] = self.window.array(offset)?;
        let header =
            Header::decode(&head).ok_or_else(|| Defect::at(offset, "not a record header"))?;
        if header.total_len() > limit - offset {
            return Err(Defect::at(offset, "truncated record"));
        }
        self.spend(offset, header.total_len())?;
        let key_end = offset + HEADER as u64 + u64::from(header.key_len);
        let mut hash = begin_hash(self.seed, header.space);
        let mut crc = crc32c::crc32c(&(self.start + offset).to_le_bytes());
        crc = crc32c::crc32c_append(crc, &head[4..]);
        self.window.each_chunk(offset + HEADER as u64, key_end, |chunk| {
            hash.update(chunk);
            crc = crc32c::crc32c_append(crc, chunk);
        })?;
        let checksum = u32_at(&head, 0);
        let mut seen =
            IntactRecord { header, checksum, hash: hash.digest128(), table: None, mark_ms: None };
        if expiry_mark::may_be_mark(&header) {
            let key: [u8; expiry_mark::KEY_BYTES] = self.window.array(offset + HEADER as u64)?;
            seen.mark_ms = expiry_mark::time_of(&header, &key);
        }
        if depth != Depth::Key {
            self.verify_value(offset, &mut seen, crc, depth)?;
        }
        Ok(seen)
    }

    /// Verifies value and padding of a record whose checksum is `crc` so far.
    fn verify_value(
        &mut self,
        offset: u64,
        seen: &mut IntactRecord,
        mut crc: u32,
        depth: Depth,
    ) -> Result<(), Defect> {
        let header = &seen.header;
        let value_at = offset + HEADER as u64 + u64::from(header.key_len);
        let end = value_at + u64::from(header.value_len);
        let is_table = header.kind == Kind::Spaces && u64::from(header.value_len) <= MAX_TABLE;
        let max_len = match header.kind {
            _ if depth == Depth::Checksum => 0,
            Kind::PutCompressed | Kind::Base | Kind::Shared => MAX_VALUE,
            Kind::Delta => DeltaHead::LEN,
            _ if is_table => MAX_TABLE as usize,
            _ => 0,
        };
        let mut kept = Vec::new();
        self.window.each_chunk(value_at, end, |chunk| {
            crc = crc32c::crc32c_append(crc, chunk);
            let more = max_len.saturating_sub(kept.len()).min(chunk.len());
            kept.extend_from_slice(&chunk[..more]);
        })?;
        if crc != seen.checksum {
            return Err(Defect::at(offset, "record checksum mismatch"));
        }
        let mut zero = true;
        self.window.each_chunk(end, offset + header.total_len(), |chunk| {
            zero &= chunk.iter().all(|&byte| byte == 0);
        })?;
        if !zero {
            return Err(Defect::at(end, "record padding is not zero"));
        }
        let wrong = match header.kind {
            _ if depth == Depth::Checksum => None,
            Kind::PutCompressed => decompress(&kept, MAX_VALUE).err(),
            Kind::Delta if DeltaHead::decode(&kept).is_none() => Some("malformed delta"),
            Kind::Base | Kind::Shared if Base::decode(&kept).is_none() => {
                Some("malformed base record")
            }
            _ => None,
        };
        if let Some(what) = wrong {
            return Err(Defect::at(value_at, what));
        }
        seen.table = is_table.then_some(kept);
        Ok(())
    }

    fn spend(&mut self, offset: u64, bytes: u64) -> Result<(), Defect> {
        match self.work.checked_sub(bytes) {
            Some(left) => self.work = left,
            None => return Err(Defect::at(offset, "too corrupt to search further")),
        }
        Ok(())
    }

    /// Verifies the record that was seen at `offset` again, and returns its key and uncompressed
    /// value.
    ///
    /// # Errors
    /// It cannot be read any more.
    pub(crate) fn content(&mut self, offset: u64) -> Result<(Header, Vec<u8>, Vec<u8>), Defect> {
        let limit = self.window.len();
        let seen = self.record(offset, limit, Depth::Verify)?;
        let key_at = offset + HEADER as u64;
        let value_at = key_at + u64::from(seen.header.key_len);
        let (mut key, mut value) = (Vec::new(), Vec::new());
        self.window.each_chunk(key_at, value_at, |chunk| key.extend_from_slice(chunk))?;
        let end = value_at + u64::from(seen.header.value_len);
        self.window.each_chunk(value_at, end, |chunk| value.extend_from_slice(chunk))?;
        if seen.header.kind == Kind::PutCompressed {
            value = decompress(&value, MAX_VALUE).map_err(|what| Defect::at(value_at, what))?;
        }
        Ok((seen.header, key, value))
    }

    /// The header of the frame at `offset`, all of whose bytes are before `limit`.
    fn frame(&mut self, offset: u64, limit: u64) -> Result<Frame, Defect> {
        let bytes: [u8; FRAME_HEADER as usize] = self.window.array(offset)?;
        let frame = Frame::decode(&bytes, self.log_id, self.start + offset)
            .ok_or_else(|| Defect::at(offset, "no frame header"))?;
        if frame.len > limit - offset {
            return Err(Defect::at(offset, "truncated frame"));
        }
        Ok(frame)
    }

    /// Visits the records of a frame.
    ///
    /// # Errors
    /// A record, or the frame as a whole, is corrupt. Earlier records have been visited.
    fn frame_records(
        &mut self,
        offset: u64,
        frame: &Frame,
        depth: Depth,
        visit: &mut dyn FnMut(u64, &IntactRecord),
    ) -> Result<(), Defect> {
        let (mut at, end) = (offset + FRAME_HEADER, offset + frame.len);
        let mut body = Body::default();
        for _ in 0..frame.records {
            let seen = self.record(at, end, depth)?;
            body.add(seen.checksum);
            visit(at, &seen);
            at += seen.header.total_len();
        }
        if at != end {
            return Err(Defect::at(at, "frame has bytes after its last record"));
        }
        if !frame.has(body) {
            return Err(Defect::at(offset, "frame checksum mismatch"));
        }
        Ok(())
    }

    /// The frame at `offset`, if all of it is intact.
    fn whole_frame(&mut self, offset: u64, limit: u64) -> Result<Frame, Defect> {
        let frame = self.frame(offset, limit)?;
        self.frame_records(offset, &frame, Depth::Verify, &mut |_, _| {})?;
        Ok(frame)
    }

    /// Walks a segment whose frames end at the offset `end` according to other metadata. With
    /// `None`, as at the end of the log, the frames must reach the offset `at_least`.
    pub(crate) fn walk(
        &mut self,
        end: Option<u64>,
        at_least: u64,
        chain: &mut Chain,
        visit: &mut dyn Visit,
    ) -> Walked {
        let mut walked = Walked::default();
        if !self.is_zero(HEADER_LEN..BLOCK) {
            visit.harmless(HEADER_LEN..BLOCK, "the padding after the segment header is not zero");
        }
        let mut at = self.walk_to(BLOCK, end, chain, visit, &mut walked);
        if let Some(end) = end {
            if at < end {
                visit.damage(at..end, "the segment is truncated".into());
                chain.gap = true;
            } else if let Ok(frame) = self.frame(at, self.window.len())
                && chain.follows(&frame)
            {
                visit.damage(at..at, "frames continue past their recorded end".into());
                at = self.walk_to(at, None, chain, visit, &mut walked);
            }
        }
        if end.is_none() && at < at_least {
            visit.damage(at..at_least, "the log ends before its recorded end".into());
            self.search(at..at_least, &mut |offset, seen| visit.record(offset, seen));
            walked.runs.push(Run { range: at..at_least, whole: false });
            at = at_least;
        }
        walked.torn = end.is_none() && !self.is_zero(at..at + BLOCK);
        walked.frames.end = self.start + at;
        walked
    }

    fn walk_to(
        &mut self,
        mut at: u64,
        end: Option<u64>,
        chain: &mut Chain,
        visit: &mut dyn Visit,
        walked: &mut Walked,
    ) -> u64 {
        let limit = end.unwrap_or(u64::MAX).min(self.window.len());
        while at < limit {
            let defect = match self.whole_frame(at, limit) {
                Ok(frame) if chain.follows(&frame) => {
                    at = self.take_frame(at, &frame, chain, visit, walked);
                    continue;
                }
                Ok(frame) => {
                    let what = format!("frame {} follows frame {}", frame.number, chain.last);
                    if end.is_some() {
                        visit.damage(at..at, what);
                        at = self.take_frame(at, &frame, chain, visit, walked);
                        continue;
                    }
                    Defect::at(at, what)
                }
                Err(defect) => defect,
            };
            let next = self.next_frame(at, limit, chain, end.is_some());
            if next.is_none() && end.is_none() {
                break;
            }
            let to = next.unwrap_or(limit);
            // Report the corruption from where it was detected, but discard the frame as a whole.
            let from = defect.offset.clamp(at, to);
            visit.damage(from..to, defect.what);
            self.search(at..to, &mut |offset, seen| visit.record(offset, seen));
            walked.runs.push(Run { range: at..to, whole: false });
            chain.gap = true;
            at = to;
            visit.reached(at);
        }
        at
    }

    /// Visits an intact frame, and returns where it ends.
    fn take_frame(
        &mut self,
        at: u64,
        frame: &Frame,
        chain: &mut Chain,
        visit: &mut dyn Visit,
        walked: &mut Walked,
    ) -> u64 {
        let mut record = |offset: u64, seen: &IntactRecord| visit.record(offset, seen);
        if let Err(defect) = self.frame_records(at, frame, Depth::Verify, &mut record) {
            // The frame was intact when it was read a moment ago.
            visit.damage(defect.offset..defect.offset, defect.what);
        }
        chain.take(frame);
        let to = frame.end() - self.start;
        if !self.is_zero(at + frame.len..to) {
            visit.harmless(at + frame.len..to, "the padding after the frame's records is not zero");
        }
        match walked.runs.last_mut() {
            Some(run) if run.whole && run.range.end == at => run.range.end = to,
            _ => walked.runs.push(Run { range: at..to, whole: true }),
        }
        let frames = &mut walked.frames;
        if walked.count == 0 {
            frames.first = frame.number;
        }
        (frames.last, frames.term) = (frame.number, frame.term);
        walked.count += 1;
        walked.closed = frame.flags & FLAG_CLOSE != 0;
        visit.reached(to);
        to
    }

    /// The offset of the next frame after the corruption at `at`. Unless it is `certain` that there
    /// is one, only a frame that was written when `at` was already durable counts.
    fn next_frame(&mut self, at: u64, limit: u64, chain: &Chain, certain: bool) -> Option<u64> {
        let mut offset = at + BLOCK;
        while offset + FRAME_HEADER <= limit {
            if let Ok(bytes) = self.window.array::<{ FRAME_HEADER as usize }>(offset)
                && let Some(frame) = Frame::decode(&bytes, self.log_id, self.start + offset)
                && frame.number > chain.last
                && (certain || frame.durable_before > self.start + at)
            {
                return Some(offset);
            }
            offset += BLOCK;
        }
        None
    }

    /// Visits all intact records in a corrupt range.
    fn search(&mut self, range: Range<u64>, visit: &mut dyn FnMut(u64, &IntactRecord)) {
        let mut at = range.start;
        while at + HEADER as u64 <= range.end && self.work > 0 {
            match self.record(at, range.end, Depth::Verify) {
                Ok(seen) => {
                    visit(at, &seen);
                    at += seen.header.total_len();
                }
                Err(_) => at = self.window.skip_failed(at + ALIGN),
            }
        }
    }

    /// Visits the headers of all records, verifying only the frame headers. Returns the range of
    /// frames, their count, and whether the last one closed the log.
    pub(crate) fn skim(&mut self, visit: &mut dyn FnMut(&Header)) -> (Frames, u64, bool) {
        let limit = self.window.len();
        let (mut at, mut chain, mut closed) =
            (BLOCK, Chain { gap: true, ..Chain::default() }, false);
        let (mut frames, mut count) = (Frames { end: self.start + at, ..Frames::default() }, 0);
        while let Ok(frame) = self.frame(at, limit)
            && chain.follows(&frame)
        {
            let each = &mut |_: u64, seen: &IntactRecord| visit(&seen.header);
            if self.frame_records(at, &frame, Depth::Key, each).is_err() {
                break;
            }
            chain.take(&frame);
            let first = if count == 0 { frame.number } else { frames.first };
            let (end, last, term) = (frame.end(), frame.number, frame.term);
            frames = Frames { end, first, last, term };
            (closed, count) = (frame.flags & FLAG_CLOSE != 0, count + 1);
            at = end - self.start;
        }
        (frames, count, closed)
    }

    /// Visits the records of a part that was walked before.
    pub(crate) fn revisit(
        &mut self,
        run: &Run,
        visit: &mut dyn FnMut(u64, &IntactRecord),
    ) -> Result<(), Defect> {
        if !run.whole {
            self.search(run.range.clone(), visit);
            return Ok(());
        }
        let mut at = run.range.start;
        while at < run.range.end {
            let frame = self.frame(at, run.range.end)?;
            self.frame_records(at, &frame, Depth::Key, visit)?;
            at = frame.end() - self.start;
        }
        Ok(())
    }

    /// Whether the part of `range` that is within the file is all zeros.
    fn is_zero(&mut self, range: Range<u64>) -> bool {
        let end = range.end.min(self.window.len());
        let mut zero = true;
        let outcome = self.window.each_chunk(range.start, end, |chunk| {
            zero &= chunk.iter().all(|&byte| byte == 0);
        });
        outcome.is_ok() && zero
    }
}
