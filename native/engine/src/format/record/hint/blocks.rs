//! Finding one record's entry in a hint without reading the whole hint again.
//!
//! A hint has one checksum, and each entry is encoded relative to the previous one. The hint is
//! therefore verified once as a whole and divided into short blocks, whose positions and checksums
//! stay in memory: about one byte per key.

use std::ops::Range;

use super::{Cursor, Hint, HintEntry, LEN};
use crate::format::address::ALIGN;

/// A block ends with the entry that makes it this long.
const BLOCK_BYTES: usize = 256;

/// The blocks of one hint.
pub(crate) struct HintBlocks {
    blocks: Box<[Block]>,
    /// Length of all entries.
    len: u32,
}

struct Block {
    /// The record before the block's first one, in units of [`ALIGN`] from the segment's start.
    after: u32,
    /// Where the block begins among the entries.
    at: u32,
    crc: u32,
}

impl HintBlocks {
    /// `None` if the entries are malformed, not in the order of their records, or too many.
    pub(crate) fn of(hint: &Hint) -> Option<HintBlocks> {
        let (mut blocks, mut cursor) = (Vec::new(), Cursor::default());
        while cursor.at < hint.body.len() {
            let first = cursor;
            while cursor.at < hint.body.len().min(first.at + BLOCK_BYTES) {
                let before = cursor.last.0;
                hint.next(&mut cursor).ok()?.filter(|entry| entry.offset > before)?;
            }
            blocks.push(Block {
                after: u32::try_from(first.last.0 / ALIGN).ok()?,
                at: u32::try_from(first.at).ok()?,
                crc: crc32c::crc32c(&hint.body[first.at..cursor.at]),
            });
        }
        Some(HintBlocks { blocks: blocks.into(), len: u32::try_from(hint.body.len()).ok()? })
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        size_of_val(&*self.blocks) as u64
    }

    /// The bytes of the hint, counted from its header, that describe the record at `offset`.
    pub(crate) fn range_of(&self, offset: u64) -> Option<Range<u64>> {
        let number = self.number_of(offset)?;
        let end = self.blocks.get(number + 1).map_or(self.len, |next| next.at);
        Some(LEN as u64 + u64::from(self.blocks[number].at)..LEN as u64 + u64::from(end))
    }

    /// The entry of the record at `offset`, if `bytes` are those of [`HintBlocks::range_of`] and
    /// intact. Its sequence number is meaningless.
    pub(crate) fn find<'b>(&self, offset: u64, mut bytes: &'b [u8]) -> Option<HintEntry<'b>> {
        let block = &self.blocks[self.number_of(offset)?];
        if crc32c::crc32c(bytes) != block.crc {
            return None;
        }
        let mut before = u64::from(block.after) * ALIGN;
        loop {
            let entry = HintEntry::read(&mut bytes, (before, 0))?;
            if entry.offset == offset {
                return Some(entry);
            }
            before = entry.offset;
        }
    }

    fn number_of(&self, offset: u64) -> Option<usize> {
        self.blocks.partition_point(|block| u64::from(block.after) * ALIGN < offset).checked_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::hint::{Frames, HintHeader, HintWriter};
    use crate::format::record::{Header, Kind};

    fn key_of(offset: u64) -> Vec<u8> {
        // Some keys are longer than a block.
        offset.to_string().repeat(if offset.is_multiple_of(13) { 100 } else { 1 }).into_bytes()
    }

    /// The bytes of a hint of records at these offsets, and its blocks.
    fn hint_of(offsets: &[u64]) -> (Vec<u8>, Option<HintBlocks>) {
        let mut writer = HintWriter::default();
        for &offset in offsets {
            let key = key_of(offset);
            let header = Header {
                key_len: key.len() as u32,
                value_len: 9,
                space: 1,
                sequence: offset,
                kind: Kind::Put,
                tag: 3,
                expiry_ms: offset,
            };
            writer.add(offset, &header, &key, &[]);
        }
        let (bytes, _) = writer.finish(1, 0, Frames::default());
        let header = HintHeader::decode(&bytes).expect("intact");
        let blocks = HintBlocks::of(&Hint { header, body: bytes[LEN..].to_vec() });
        (bytes, blocks)
    }

    #[test]
    fn each_record_is_found_in_a_short_block_unless_it_is_corrupt() {
        let offsets: Vec<u64> = (0..500).map(|n| 4096 + n * 1000).collect();
        let (bytes, blocks) = hint_of(&offsets);
        let blocks = blocks.expect("in order");
        for offset in offsets {
            let range = blocks.range_of(offset).expect("a block");
            let mut block = bytes[range.start as usize..range.end as usize].to_vec();
            assert!(block.len() < BLOCK_BYTES + 700);
            let entry = blocks.find(offset, &block).expect("an entry");
            assert_eq!((entry.key, entry.header.expiry_ms), (&*key_of(offset), offset));
            assert_eq!(blocks.find(offset + 8, &block), None);
            let bit = offset as usize % (block.len() * 8);
            block[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(blocks.find(offset, &block), None);
        }
    }

    #[test]
    fn a_hint_that_is_out_of_order_has_no_blocks() {
        assert!(hint_of(&[8192, 4096]).1.is_none());
        assert_eq!(hint_of(&[]).1.expect("empty").range_of(4096), None);
    }
}
