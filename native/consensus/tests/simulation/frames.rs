//! The bytes of the model's frames: the engine's header, and records of 16 bytes.

use ferric_consensus::{Change, Frame, FrameId};

use crate::disk::BLOCK;

/// A frame that opens a term has as many blocks as a short one with records. So frames that replace others often end where those did.
pub const HEADER: u64 = BLOCK / 2;

/// First address after a frame and its padding.
pub fn address_behind(frame: &Frame) -> u64 {
    (frame.address + frame.len).next_multiple_of(BLOCK)
}

#[derive(Clone, Copy, Debug)]
pub struct Header {
    pub frame: Frame,
    /// The frame opens its term; the term before.
    pub opens: Option<u64>,
    /// Its records are a change of members.
    pub changes: bool,
    pub durable_before: u64,
}

impl Header {
    /// The whole frame.
    pub fn encode(&self, records: &[u8]) -> Vec<u8> {
        let Frame { id, address, len } = self.frame;
        let body = self.opens.unwrap_or_else(|| body(address, records));
        let words = [id.number, id.term, address, len, self.durable_before, body];
        let mut bytes = vec![0; 4];
        bytes.extend_from_slice(&[u8::from(self.opens.is_some()), u8::from(self.changes), 0, 0]);
        bytes.extend(words.into_iter().flat_map(u64::to_le_bytes));
        bytes.resize(HEADER as usize, 0);
        let crc = crc32c::crc32c(&bytes[4..]);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
        bytes.extend_from_slice(records);
        bytes
    }

    /// The header of a frame that belongs at `address`.
    pub fn decode(bytes: &[u8], address: u64) -> Option<Header> {
        let header = bytes.get(..HEADER as usize)?;
        let word = |at: usize| u64::from_le_bytes(header[at..at + 8].try_into().unwrap());
        if crc32c::crc32c(&header[4..]).to_le_bytes() != header[..4] || word(24) != address {
            return None;
        }
        let id = FrameId { number: word(8), term: word(16) };
        let frame = Frame { id, address, len: word(32) };
        let opens = (header[4] == 1).then(|| word(48));
        Some(Header { frame, opens, changes: header[5] == 1, durable_before: word(40) })
    }

    /// Whether these are the header and records of one frame.
    pub fn fits(&self, bytes: &[u8]) -> bool {
        let Some(records) = bytes.get(HEADER as usize..) else { return false };
        let said = u64::from_le_bytes(bytes[48..56].try_into().unwrap());
        bytes.len() as u64 == self.frame.len
            && (self.opens.is_some() || said == body(self.frame.address, records))
    }
}

/// Binds records to their place.
fn body(address: u64, records: &[u8]) -> u64 {
    u64::from(crc32c::crc32c_append(crc32c::crc32c(&address.to_le_bytes()), records))
}

/// A change of members as records: what becomes of whom.
pub fn encode_change(change: &Change) -> Vec<u8> {
    let Change::Begin { voters, learners, removed, .. } = change else { return Vec::new() };
    let parts = [voters, learners, removed].into_iter().zip(1..);
    let records = parts.flat_map(|(ids, part)| ids.iter().flat_map(move |id| [part, *id]));
    records.flat_map(u64::to_le_bytes).collect()
}

/// The change that a whole frame has.
pub fn decode_change(frame: &[u8]) -> Option<Change> {
    if frame[5] == 0 {
        return None;
    }
    let records = Write::records(frame);
    if records.is_empty() {
        return Some(Change::Finish);
    }
    let part = |part| {
        let ids = records.iter().filter(move |record| record.id == part);
        ids.map(|record| record.key).collect()
    };
    Some(Change::Begin { voters: part(1), learners: part(2), removed: part(3), context: vec![] })
}

/// What a client wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// Never used twice.
    pub id: u64,
    pub key: u64,
}

impl Write {
    pub fn encode(writes: &[Write]) -> Vec<u8> {
        writes.iter().flat_map(|write| [write.id, write.key]).flat_map(u64::to_le_bytes).collect()
    }

    /// The writes of a whole frame.
    pub fn all(frame: &[u8]) -> Vec<Write> {
        if frame[5] == 1 { Vec::new() } else { Write::records(frame) }
    }

    fn records(frame: &[u8]) -> Vec<Write> {
        let (records, _) = frame[HEADER as usize..].as_chunks::<16>();
        let word = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().unwrap());
        records
            .iter()
            .map(|record| Write { id: word(&record[..8]), key: word(&record[8..]) })
            .collect()
    }
}
