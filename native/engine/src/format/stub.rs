//! The stub: the local file that stands for a remote segment. FORMAT.md has the diagram.

use std::fmt;
use std::io::{ErrorKind, Result};
use std::path::Path;
use std::sync::Arc;

use ferric_io::{File, Io, OpenMode, write_in_chunks};

use crate::format::address::{MERGED, Region};
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{HintHeader, HintWriter, each_record};
use crate::format::record::segment_header::{self, SegmentHeader};
use crate::format::record::{Header, Kind, u32_at, u64_at};
use crate::format::spaces::RESERVED;

const MAGIC: u64 = u64::from_le_bytes(*b"FERCREM1");
const VERSION: u32 = 1;
/// Where the segment's own header is in the stub's, and where the hint begins.
const SEGMENT_HEADER_AT: usize = 80;
pub(crate) const HEADER_LEN: u64 = SEGMENT_HEADER_AT as u64 + segment_header::LEN;
/// Set if the segment's file had a hint.
const FLAG_HINTED: u64 = 1;

/// Whether a file that begins with these bytes is a stub.
pub(crate) fn is_stub(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC.to_le_bytes())
}

/// Whether the stub has a copy of the record: the server's own data must survive an outage.
pub(crate) fn is_kept(header: &Header) -> bool {
    header.space == RESERVED && matches!(header.kind, Kind::Put | Kind::PutCompressed)
}

/// Creates a file, replacing any left by an earlier attempt.
pub(crate) fn create_afresh(io: &dyn Io, path: &Path) -> Result<Arc<dyn File>> {
    match io.remove(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => io.open(path, OpenMode::Create),
    }
}

/// The decoded header of a stub.
#[derive(Clone, Copy)]
pub(crate) struct StubHeader {
    pub object: ObjectName,
    pub segment: SegmentHeader,
    /// The object is the segment's file up to the end of its frames.
    pub object_len: u64,
    pub hint_len: u64,
    pub kept_len: u64,
    /// The uncompressed length of the segment's records.
    pub raw_bytes: u64,
    pub was_hinted: bool,
}

impl StubHeader {
    pub(crate) fn decode(bytes: &[u8]) -> std::result::Result<StubHeader, String> {
        let bytes = bytes.get(..HEADER_LEN as usize).ok_or("the stub is truncated")?;
        if !is_stub(bytes) || crc32c::crc32c(&bytes[12..]) != u32_at(bytes, 8) {
            return Err("stub header checksum mismatch".into());
        }
        let version = u32_at(bytes, 12);
        if version != VERSION {
            return Err(format!("stub format version {version}; this version reads {VERSION}"));
        }
        let mut block = bytes[SEGMENT_HEADER_AT..].to_vec();
        block.resize(BLOCK as usize, 0);
        let segment = SegmentHeader::decode(&block)?;
        let word = |number: usize| u64_at(bytes, 16 + 8 * number);
        let header = StubHeader {
            object: ObjectName { owner: word(0), segment: segment.id, nonce: word(1) },
            segment,
            object_len: word(2),
            hint_len: word(3),
            kept_len: word(4),
            raw_bytes: word(5),
            was_hinted: word(6) & FLAG_HINTED != 0,
        };
        let is_valid = (BLOCK..=header.covered()).contains(&header.object_len)
            && header.hint_len.max(header.kept_len) <= 2 * header.covered();
        if is_valid { Ok(header) } else { Err("the stub has invalid lengths".into()) }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = [&MAGIC.to_le_bytes()[..], &[0; 4], &VERSION.to_le_bytes()].concat();
        let StubHeader { object, object_len, hint_len, kept_len, raw_bytes, .. } = *self;
        let flags = if self.was_hinted { FLAG_HINTED } else { 0 };
        let words = [object.owner, object.nonce, object_len, hint_len, kept_len, raw_bytes, flags];
        out.extend(words.iter().flat_map(|word| word.to_le_bytes()));
        out.resize(SEGMENT_HEADER_AT, 0);
        out.extend_from_slice(&self.segment.encode()[..segment_header::LEN as usize]);
        let crc = crc32c::crc32c(&out[12..]);
        out[8..12].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// The length of the segment's address range.
    pub(crate) fn covered(&self) -> u64 {
        u64::from(self.segment.span) << self.segment.shift
    }

    pub(crate) fn start(&self) -> u64 {
        start_of(&self.segment)
    }

    pub(crate) fn stub_len(&self) -> u64 {
        HEADER_LEN + self.hint_len + self.kept_len
    }
}

fn start_of(header: &SegmentHeader) -> u64 {
    MERGED | header.id << header.shift
}

/// The parts of a merged segment that stay local.
pub(crate) struct Contents {
    pub header: SegmentHeader,
    pub object_len: u64,
    pub hint: Vec<u8>,
    /// Copies of the records that are [kept](is_kept), in their order.
    pub kept: Vec<u8>,
    pub raw_bytes: u64,
    pub was_hinted: bool,
}

impl Contents {
    /// Builds the contents from a merged segment's file, with or without its hint. `None` unless
    /// all frames are intact.
    pub(crate) fn of_segment(bytes: &[u8]) -> Option<Contents> {
        let header = SegmentHeader::decode(bytes).ok().filter(|it| it.region == Region::Merged)?;
        let (start, covered) = (start_of(&header), (header.span as usize) << header.shift);
        let (frames, old_hint) = bytes.split_at(bytes.len().min(covered));
        let (mut writer, mut kept, mut raw_bytes) = (HintWriter::default(), Vec::new(), 0);
        let found = each_record(frames, header.log_id, start, |address, record| {
            let (offset, len) = (address - start, record.header.total_len());
            writer.add(offset, &record.header, record.key, record.value);
            if is_kept(&record.header) {
                kept.extend_from_slice(&frames[offset as usize..(offset + len) as usize]);
            }
            raw_bytes += record.raw_len();
        });
        let object_len = found.end - start;
        let is_whole = match HintHeader::decode(old_hint) {
            Some(hint) => hint.frames.end == found.end,
            None => frames.get(object_len as usize..)?.iter().all(|&byte| byte == 0),
        };
        let (hint, _) = writer.finish(header.log_id, start, found);
        let was_hinted = !old_hint.is_empty();
        is_whole.then_some(Contents { header, object_len, hint, kept, raw_bytes, was_hinted })
    }

    pub(crate) fn stub_header(&self, object: ObjectName) -> StubHeader {
        StubHeader {
            object,
            segment: self.header,
            object_len: self.object_len,
            hint_len: self.hint.len() as u64,
            kept_len: self.kept.len() as u64,
            raw_bytes: self.raw_bytes,
            was_hinted: self.was_hinted,
        }
    }

    /// Writes the stub to an empty file, durably.
    pub(crate) fn write_stub(&self, file: &dyn File, object: ObjectName) -> Result<()> {
        file.write_all_at(&self.stub_header(object).encode(), 0)?;
        write_in_chunks(file, &self.hint, HEADER_LEN)?;
        write_in_chunks(file, &self.kept, HEADER_LEN + self.hint.len() as u64)
    }
}

/// The object with a segment's frames. No name is used twice, so that a request which arrives
/// late can neither replace nor delete an object that is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ObjectName {
    /// The copy of the store that may delete it.
    pub owner: u64,
    /// The ID of the merged segment.
    pub segment: u64,
    /// The object's number, followed by random bits.
    pub nonce: u64,
}

/// The folder with everything that belongs to an owner.
pub(crate) fn prefix(owner: u64) -> String {
    format!("tier/{owner:016x}")
}

/// A nonce is the object's number, followed by this many random bits.
pub(crate) const RANDOM_BITS: u32 = 28;

impl ObjectName {
    /// Objects under one prefix are numbered in the order of their creation, from 1.
    pub(crate) fn number(&self) -> u64 {
        self.nonce >> RANDOM_BITS
    }

    pub(crate) fn folder(owner: u64) -> String {
        format!("{}/segments", prefix(owner))
    }

    /// `None` for an object in the owner's folder that the tier has not made.
    pub(crate) fn parse(owner: u64, name: &str) -> Option<ObjectName> {
        let (segment, nonce) = name.rsplit_once('/')?.1.split_once('-')?;
        let number = |hex| u64::from_str_radix(hex, 16).ok();
        let parsed = ObjectName { owner, segment: number(segment)?, nonce: number(nonce)? };
        (parsed.to_string() == name).then_some(parsed)
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let folder = ObjectName::folder(self.owner);
        write!(out, "{folder}/{:012x}-{:016x}", self.segment, self.nonce)
    }
}
