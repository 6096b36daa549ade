//! Extends the last record of the log.
//!
//! Changes to one value in quick succession can share a record, because everything in the open
//! frame becomes durable together.

use crossbeam_epoch::Guard;

use super::{Log, Tier};
use crate::format::record::in_memory::RecordRef;
use crate::format::record::{HEADER, total_len};

/// Maximum length of an extended record, including padding: the size of one read of a change.
const MAX_EXTENDED: u64 = 4 << 10;

/// The changes to make to a record.
pub(crate) struct Extension<'a> {
    /// The record's address.
    pub address: u64,
    /// The new tag and expiry.
    pub tag: u8,
    pub expiry_ms: u64,
    /// Bytes that replace those at this offset of the value.
    pub overwrite: &'a [u8],
    pub overwrite_at: usize,
    /// Bytes to append to the value.
    pub more: [&'a [u8]; 2],
}

impl Log {
    /// Extends a record, if it is short and the last one of the open frame. Returns its new length,
    /// including padding. The caller holds the record's `shard` exclusively, and the record is
    /// never read without that lock.
    pub(crate) fn extend(&self, shard: u16, with: &Extension<'_>, guard: &Guard) -> Option<u64> {
        if !self.takes_writes() {
            return None;
        }
        let claim = self.reservation.reopen(shard.into(), with.address)?;
        let at = self.writable(with.address, guard);
        // SAFETY: the caller's chain has a record at this address of the open frame, which `claim`
        // keeps from being sealed. It was whole before it was in the chain, and changes only under
        // the shard's lock.
        let old = unsafe { RecordRef::new(at) }.header();
        let (key_len, value_len) = (old.key_len as usize, old.value_len as usize);
        let longer = value_len + with.more.iter().map(|more| more.len()).sum::<usize>();
        let old_len = old.total_len();
        let new_len = total_len(key_len, longer);
        let Extension { overwrite, overwrite_at, .. } = *with;
        let fits = new_len <= MAX_EXTENDED && overwrite_at + overwrite.len() <= value_len;
        if !fits
            || !self.reservation.extend(
                &claim,
                with.address + old_len,
                new_len - old_len,
                self.limit(Tier::Write),
            )
        {
            return None;
        }
        claim.count_updated();
        let (value_len, tag, expiry_ms) = (longer as u32, with.tag, with.expiry_ms);
        let header = crate::format::record::Header { value_len, tag, expiry_ms, ..old }.encode();
        // SAFETY: the record has just been given the `new_len - old_len` bytes after it. `claim` excludes
        // the committer, and the caller's lock excludes other writers and readers. The overwrite
        // lies within the value, as checked above.
        unsafe {
            std::ptr::copy_nonoverlapping(header[4..].as_ptr(), at.add(4), HEADER - 4);
            let value = at.add(HEADER + key_len);
            std::ptr::copy_nonoverlapping(
                overwrite.as_ptr(),
                value.add(overwrite_at),
                overwrite.len(),
            );
            let mut end = value.add(old.value_len as usize);
            for more in with.more {
                std::ptr::copy_nonoverlapping(more.as_ptr(), end, more.len());
                end = end.add(more.len());
            }
            let padding = new_len as usize - HEADER - key_len - longer;
            std::ptr::write_bytes(end, 0, padding);
        }
        Some(new_len)
    }
}
