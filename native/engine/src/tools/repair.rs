//! Corrects one flipped bit in a record of a root, on which a whole large value depends.
//!
//! CRC-32C locates a single flipped bit, and never takes two for one. Wider damage looks like one
//! with a probability of the record's bits in 2^32. So only records of bounded length are
//! corrected, and the report names their keys. The damaged files stay as they are.

use std::io::{ErrorKind, Result};
use std::sync::Arc;

use ferric_io::{Descriptors, File, Mapping};

use super::layout::Layout;
use super::lost::LostRecord;
use crate::format::record::{HEADER, checksum, u32_at};

/// At this length, one in 500 records with wider damage would be corrected wrongly.
const MAX_RECORD_BYTES: usize = 1 << 20;
/// The polynomial of CRC-32C, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Makes the record read as it was written. Returns its address if one flipped bit explains it.
pub(super) fn repair(layout: &mut Layout, lost: &LostRecord) -> Option<u64> {
    let len = HEADER + lost.key.len() + lost.header.value_len as usize;
    let segment = layout.segments.get_mut(lost.segment).filter(|_| len <= MAX_RECORD_BYTES)?;
    let (address, mut record) = (segment.start(layout.shift) + lost.offset, vec![0; len]);
    segment.file.read_exact_at(&mut record, lost.offset).ok()?;
    let bit = flipped_bit(&record, address)?;
    let (offset, mask) = (lost.offset + bit as u64 / 8, 1 << (bit % 8));
    segment.file = Arc::new(Corrected { file: Arc::clone(&segment.file), offset, mask });
    Some(address)
}

/// The position of the one bit that keeps a record from matching its checksum.
fn flipped_bit(record: &[u8], address: u64) -> Option<usize> {
    let difference = checksum(address, record) ^ u32_at(record, 0);
    if difference.is_power_of_two() {
        return Some(difference.ilog2() as usize);
    }
    // Flipping the last bit changes the checksum by the polynomial, and each earlier one by a
    // further step of the division.
    let step = |change: &u32| Some((change >> 1) ^ ((change & 1) * POLYNOMIAL));
    let changes = std::iter::successors(Some(POLYNOMIAL), step);
    let bits = (u32::BITS as usize..record.len() * 8).rev();
    bits.zip(changes).find(|(_, change)| *change == difference).map(|(bit, _)| bit)
}

/// A file that is read with one bit inverted.
struct Corrected {
    file: Arc<dyn File>,
    offset: u64,
    mask: u8,
}

impl File for Corrected {
    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.file.read_exact_at(buf, offset)?;
        let at = self.offset.checked_sub(offset).and_then(|at| usize::try_from(at).ok());
        at.and_then(|at| buf.get_mut(at)).into_iter().for_each(|byte| *byte ^= self.mask);
        Ok(())
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn write_durable(&self, _: &[u8], _: u64) -> Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn fill_zero(&self, _: u64) -> Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn allocate(&self, _: u64) -> Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn map(&self, _: u64) -> Result<Mapping> {
        Err(ErrorKind::Unsupported.into())
    }

    fn descriptors(&self) -> Option<Descriptors<'_>> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_one_flipped_bit_is_located_and_two_are_not() {
        let mut record: Vec<u8> = (0..90u8).map(|n| n.wrapping_mul(37)).collect();
        let sum = checksum(4096, &record);
        record[..4].copy_from_slice(&sum.to_le_bytes());
        assert_eq!(flipped_bit(&record, 4096), None);
        for bit in 0..record.len() * 8 {
            let mut damaged = record.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(flipped_bit(&damaged, 4096), Some(bit));
            damaged[(bit / 8 + 11) % 90] ^= 4;
            assert_eq!(flipped_bit(&damaged, 4096), None);
        }
    }
}
