//! A position in the committed log, with the state needed to resume reading there.

use crate::Lsn;
use crate::format::record::align_up;
use crate::format::record::frame::{BLOCK, Frame, HEADER, Term};
use crate::format::spaces::SpaceTable;

/// A position between two events. It is the same on every store that shares the log.
///
/// It names the last frame that the reader has entered, so that a diverged log is detected. Records
/// name generations, not key spaces, so it also holds the table that was in effect there: the
/// record that logged the table may have been compacted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// The frame's number; 0 before the first.
    pub(super) number: u64,
    pub(super) address: Lsn,
    /// The frame's length. If 0, the frame is unknown and `address` is where the log continues.
    pub(super) len: u64,
    pub(super) term: Term,
    pub(super) digest: u32,
    /// Bytes of the frame that have been read.
    pub(super) offset: u64,
    /// Events of the record at `offset` that have been read. Only a table has several.
    pub(super) part: u32,
    pub(super) spaces: SpaceTable,
}

/// Identifies a frame's contents and time on every replica.
pub(super) fn digest(frame: &Frame) -> u32 {
    // Skips the header's own checksum, which would make this CRC constant.
    crc32c::crc32c(&Frame { durable_before: 0, ..*frame }.encode()[8..])
}

impl Position {
    /// The address from which the log is needed to continue here.
    pub fn address(&self) -> Lsn {
        self.address
    }

    /// Whether all records of the frame have been read.
    pub fn is_at_frame_end(&self) -> bool {
        self.offset >= self.len
    }

    /// The number of the frame that has the next record.
    pub fn next_frame(&self) -> u64 {
        self.number + u64::from(self.is_at_frame_end())
    }

    /// The address of the first byte that has not been read.
    pub fn unread(&self) -> Lsn {
        let address = self.address + self.offset;
        if self.is_at_frame_end() { align_up(address, BLOCK) } else { address }
    }

    /// Moves to the first record of a frame.
    pub(super) fn enter(&mut self, frame: &Frame) {
        (self.number, self.address, self.len) = (frame.number, frame.address, frame.len);
        (self.term, self.digest) = (frame.term(), digest(frame));
        (self.offset, self.part) = (HEADER, 0);
    }

    /// Appends the position to `out`. A key space that was never flushed or swapped takes no bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let SpaceTable { next, ids } = &self.spaces;
        let fields = [
            self.number,
            self.address / BLOCK,
            self.len,
            u64::from(self.term.number) << 1 | u64::from(self.term.is_exact),
            self.digest.into(),
            self.len - self.offset,
            self.part.into(),
            (*next).into(),
            ids.len() as u64,
        ];
        let moved = (0..).zip(ids).filter(|(space, id)| space != *id);
        let moved = moved.flat_map(|(space, id)| [space, *id].map(u64::from));
        for mut number in fields.into_iter().chain(moved) {
            while number >= 0x80 {
                out.push(number as u8 | 0x80);
                number >>= 7;
            }
            out.push(number as u8);
        }
    }

    /// Decodes the output of [`Position::encode`]; `None` if it is malformed.
    pub fn decode(mut bytes: &[u8]) -> Option<Position> {
        let bytes = &mut bytes;
        let (number, address, len) = (take(bytes)?, take(bytes)? << BLOCK.ilog2(), take(bytes)?);
        let word = take(bytes)?;
        let term = Term { number: (word >> 1) as u32, is_exact: word & 1 == 1 };
        let (digest, offset) = (take(bytes)? as u32, len.checked_sub(take(bytes)?)?);
        let (part, next) = (take(bytes)? as u32, take(bytes)? as u32);
        let mut ids: Vec<u32> = (0..u16::try_from(take(bytes)?).ok()?.into()).collect();
        while !bytes.is_empty() {
            let space = take(bytes)? as usize;
            *ids.get_mut(space)? = take(bytes)? as u32;
        }
        let spaces = SpaceTable { next, ids };
        Some(Position { number, address, len, term, digest, offset, part, spaces })
    }
}

/// Reads a varint of at most 49 bits, so that sums of fields cannot overflow.
fn take(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(7).position(|byte| *byte < 0x80)?;
    let (digits, rest) = bytes.split_at(last + 1);
    *bytes = rest;
    Some(digits.iter().rev().fold(0, |number, digit| number << 7 | u64::from(digit & 0x7f)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(
            number in 0u64..1 << 47, block in 0u64..1 << 35, len in 0u64..1 << 36,
            term: u32, digest: u32, ids in prop::collection::vec(0u32..9, 0..9),
        ) {
            let position = Position {
                number, address: block * BLOCK, len, digest, offset: len / 2, part: 3,
                term: Term { number: term, is_exact: digest & 1 == 0 },
                spaces: SpaceTable { next: 9, ids },
            };
            let mut bytes = Vec::new();
            position.encode(&mut bytes);
            prop_assert_eq!(Position::decode(&bytes), Some(position));
        }

        #[test]
        fn any_bytes_are_decoded_without_panic(bytes: Vec<u8>) {
            let _ = Position::decode(&bytes).map(|position| position.unread());
        }
    }
}
