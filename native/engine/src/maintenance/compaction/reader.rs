//! Reads a sealed segment that has no hint from beginning to end, and verifies every byte that
//! matters.

use std::sync::Arc;

use ferric_io::File;
use ferric_runtime::thread;

use super::scanned_record::Found;
use crate::format::record::frame::{self, BLOCK, Body, Frame};
use crate::format::record::{HEADER, Header, View};

/// Bytes per read, except for longer records.
const CHUNK_BYTES: usize = 1 << 20;

/// Why a segment cannot be read.
#[derive(Debug)]
pub(super) enum ReadFailure {
    Io(std::io::Error),
    /// The bytes at `offset` of the file are corrupt.
    Corruption {
        offset: u64,
        what: &'static str,
    },
}

/// The frame that is being read.
struct Walk {
    frame: Frame,
    left: u32,
    body: Body,
}

/// The result of parsing the current chunk.
enum Parsed {
    /// All records of the segment have been found.
    All,
    /// This many bytes are needed to continue.
    Needs(usize),
}

pub(super) struct Reader {
    file: Arc<dyn File>,
    log_id: u64,
    /// First address of the segment, and where its frames end.
    start: u64,
    end: u64,
    /// Address of the next frame or record.
    at: u64,
    walk: Option<Walk>,
    last_number: Option<u64>,
    chunk: Vec<u8>,
    /// Address of the current chunk.
    from: u64,
}

impl Reader {
    /// For the segment that begins at `start`, of the store `log_id`, whose frames end at `end`.
    pub(super) fn new(file: Arc<dyn File>, log_id: u64, start: u64, end: u64) -> Reader {
        let at = start + BLOCK;
        let (walk, last_number, chunk) = (None, None, Vec::new());
        Reader { file, log_id, start, end, at, walk, last_number, chunk, from: at }
    }

    /// The most recently read chunk.
    pub(super) fn chunk(&self) -> &[u8] {
        &self.chunk
    }

    /// The value of a record in the current chunk.
    pub(super) fn value(&self, found: &Found) -> &[u8] {
        found.value(&self.chunk)
    }

    /// Replaces `found` with the next records; it is empty at the end.
    pub(super) fn next_chunk(&mut self, found: &mut Vec<Found>) -> Result<(), ReadFailure> {
        found.clear();
        let mut want = CHUNK_BYTES;
        loop {
            self.load(want)?;
            match self.parse(found)? {
                Parsed::Needs(bytes) if found.is_empty() => want = bytes.max(CHUNK_BYTES),
                Parsed::All | Parsed::Needs(_) => return Ok(()),
            }
        }
    }

    fn load(&mut self, want: usize) -> Result<(), ReadFailure> {
        let left = usize::try_from(self.end.saturating_sub(self.at)).unwrap_or(usize::MAX);
        self.from = self.at;
        self.chunk.clear();
        if want <= CHUNK_BYTES {
            // Frees the memory of an earlier huge record.
            self.chunk.shrink_to(CHUNK_BYTES);
        }
        self.chunk.resize(want.min(left), 0);
        let offset = self.at - self.start;
        self.file.read_exact_at(&mut self.chunk, offset).map_err(ReadFailure::Io)
    }

    fn corruption(&self, what: &'static str) -> ReadFailure {
        ReadFailure::Corruption { offset: self.at - self.start, what }
    }

    /// Bytes of the chunk from `self.at` on.
    fn rest(&self) -> &[u8] {
        self.chunk.get((self.at - self.from) as usize..).unwrap_or_default()
    }

    fn parse(&mut self, found: &mut Vec<Found>) -> Result<Parsed, ReadFailure> {
        loop {
            let needs = match &self.walk {
                None if self.at == self.end => return Ok(Parsed::All),
                None => self.open_frame()?,
                Some(walk) if walk.left == 0 => self.close_frame()?,
                Some(_) => self.record(found)?,
            };
            if let Some(bytes) = needs {
                return Ok(Parsed::Needs(bytes));
            }
        }
    }

    /// Reads a frame's header, or returns the bytes needed if the chunk is too short.
    fn open_frame(&mut self) -> Result<Option<usize>, ReadFailure> {
        let len = frame::HEADER as usize;
        if self.rest().len() < len && self.at + frame::HEADER <= self.end {
            return Ok(Some(len));
        }
        let frame = Frame::decode(self.rest(), self.log_id, self.at);
        let frame = frame.ok_or_else(|| self.corruption("no frame header"))?;
        if self.last_number.is_some_and(|last| last + 1 != frame.number) {
            return Err(self.corruption("a frame is missing"));
        }
        if frame.len > self.end - self.at || frame.end() > self.end {
            return Err(self.corruption("a frame goes beyond the end"));
        }
        self.last_number = Some(frame.number);
        self.at += frame::HEADER;
        self.walk = Some(Walk { frame, left: frame.records, body: Body::default() });
        Ok(None)
    }

    fn close_frame(&mut self) -> Result<Option<usize>, ReadFailure> {
        if let Some(walk) = self.walk.take() {
            if self.at != walk.frame.address + walk.frame.len {
                return Err(self.corruption("frame has bytes after its last record"));
            }
            if !walk.frame.has(walk.body) {
                return Err(self.corruption("frame checksum mismatch"));
            }
            self.at = walk.frame.end();
        }
        Ok(None)
    }

    fn record(&mut self, found: &mut Vec<Found>) -> Result<Option<usize>, ReadFailure> {
        let Some(walk) = &self.walk else { return Ok(None) };
        let left = walk.frame.address + walk.frame.len - self.at;
        let Some(head) = self.rest().first_chunk::<HEADER>() else {
            let has_space = left >= HEADER as u64;
            return if has_space {
                Ok(Some(HEADER))
            } else {
                Err(self.corruption("truncated record"))
            };
        };
        let header = Header::decode(head).ok_or_else(|| self.corruption("not a record header"))?;
        let len = header.total_len();
        if len > left {
            return Err(self.corruption("truncated record"));
        }
        let Some(bytes) = self.rest().get(..len as usize) else { return Ok(Some(len as usize)) };
        let view = View::read(bytes, self.at).map_err(|what| self.corruption(what))?;
        let content = HEADER + view.key.len() + view.value.len();
        if bytes[content..].iter().any(|&byte| byte != 0) {
            return Err(self.corruption("record padding is not zero"));
        }
        let (address, checksum) = (self.at, view.checksum);
        let at = (address - self.from) as usize;
        found.push(Found::new(address, header, at + HEADER));
        self.at += len;
        thread::give_way(len as usize);
        if let Some(walk) = &mut self.walk {
            walk.body.add(checksum);
            walk.left -= 1;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use ferric_io::sim::SimIo;
    use ferric_io::{Io, OpenMode};

    #[test]
    fn frame_that_begins_a_term_has_no_record_checksum() {
        let header = Frame {
            log_id: 7,
            address: BLOCK,
            durable_before: BLOCK,
            len: frame::HEADER,
            number: 3,
            records: 0,
            // The previous term.
            body: 4,
            term: 5,
            flags: Frame::flags_at(frame::FLAG_BEGIN, 0),
        };
        let io = SimIo::new();
        io.create_dir(Path::new("/store")).expect("made");
        let file = io.open(Path::new("/store/segment"), OpenMode::Create).expect("made");
        file.fill_zero(2 * BLOCK).expect("room");
        file.write_all_at(&header.encode(), BLOCK).expect("written");
        let mut found = Vec::new();
        let mut reader = Reader::new(file, 7, 0, header.end());
        assert!(reader.next_chunk(&mut found).is_ok() && found.is_empty());
    }
}
