//! Copies records into the open frame.

use std::sync::atomic::Ordering;

use crossbeam_epoch::Guard;

use super::notes::NOTE;
use super::reservation::Claim;
use super::{Log, Tier};
use crate::base::probe::broken;
use crate::format::address::{ALIGN, is_in_log};
use crate::format::error::WriteError;
use crate::format::record::delta::{DeltaHead, LEAD_LEN, Member};
use crate::format::record::frame::BLOCK;
use crate::format::record::{self, HEADER, Header, Kind};
use crate::format::spaces::PAGES;

/// Values from this size on are never updated in place, so that readers need not keep the shard
/// locked.
pub(crate) const LARGE_VALUE: usize = 64 << 10;

/// A record to be appended.
#[derive(Clone, Copy)]
pub(crate) struct Write<'a> {
    pub kind: Kind,
    pub space: u32,
    pub tag: u8,
    pub expiry_ms: u64,
    pub key: &'a [u8],
    /// The beginning of the value, and its end.
    pub lead: &'a [u8],
    pub value: &'a [u8],
}

impl Write<'_> {
    pub(crate) fn total_len(&self) -> u64 {
        record::total_len(self.key.len(), self.value_len())
    }

    fn value_len(&self) -> usize {
        self.lead.len() + self.value.len()
    }

    fn header(&self, sequence: u64) -> Header {
        Header {
            key_len: self.key.len() as u32,
            value_len: self.value_len() as u32,
            space: self.space,
            sequence,
            kind: self.kind,
            tag: self.tag,
            expiry_ms: self.expiry_ms,
        }
    }
}

/// Whether a batch writes a page. It only moves bytes from an object to the log's buffer, so it
/// does not wait for the disk. Otherwise clients that keep the disk busy would make the object grow
/// without bound. A [note](super::notes) counts too, because its write has been admitted.
fn is_spill(writes: &[Write<'_>]) -> bool {
    matches!(
        writes,
        [Write { space: PAGES, kind: Kind::Put, .. }, .., Write { kind: Kind::Delta, .. }]
    ) || matches!(writes, [it] if (it.kind, it.space, it.key) == (NOTE.kind, NOTE.space, NOTE.key))
}

/// The header of the unlinked delta at `address`, pointing to the last `Shared` record before it.
#[cold]
fn link(earlier: &[Write<'_>], delta: &Write<'_>, mut address: u64) -> [u8; LEAD_LEN] {
    let shared = earlier.iter().rev().find(|write| {
        address -= write.total_len();
        write.kind == Kind::Shared
    });
    let shared = shared.expect("an unlinked delta follows a shared record");
    DeltaHead::linked_lead(delta.lead, Member::new(address, shared.total_len()))
}

impl Log {
    /// [`Log::append_in`] for new bases of values, whose writer has no shard locked or cannot say
    /// which. Only one such writer copies at a time.
    ///
    /// # Errors
    /// As for `append_in`.
    pub(crate) fn append(
        &self,
        writes: &[Write<'_>],
        guard: &Guard,
        placed: impl FnMut(usize, u64),
    ) -> Result<(), WriteError> {
        let _alone = self.without_shard[0].lock();
        self.append_in((self.shards, Tier::Image), writes, guard, placed)
    }

    /// Appends records that become durable together or not at all. `placed` is called with each
    /// record's address. The caller has `shard` locked exclusively.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing was appended then.
    #[inline]
    pub(crate) fn append_in(
        &self,
        (shard, tier): (u16, Tier),
        writes: &[Write<'_>],
        guard: &Guard,
        mut placed: impl FnMut(usize, u64),
    ) -> Result<(), WriteError> {
        let len: u64 = writes.iter().map(Write::total_len).sum();
        if self.failed.load(Ordering::Acquire) {
            return Err(WriteError::Failed);
        }
        if self.is_paused(tier) && !self.is_stopping() {
            return Err(WriteError::Busy);
        }
        let claim = loop {
            if let Some(claim) = self.reservation.take(shard.into(), len, self.limit(tier)) {
                break claim;
            }
            if let Some(claim) = self.take_slowly(shard, tier, len, is_spill(writes))? {
                break claim;
            }
        };
        let mut address = claim.address;
        for (number, write) in writes.iter().enumerate() {
            let (lead, linked);
            let write = if write.kind == Kind::Delta && DeltaHead::is_unlinked(write.lead) {
                lead = link(&writes[..number], write, address);
                linked = Write { lead: &lead, ..*write };
                &linked
            } else {
                write
            };
            // SAFETY: `claim` is for `len` bytes of a present segment buffer, which this writer
            // alone has, until it is dropped.
            unsafe { fill_record(self.writable(address, guard), write, self.sequence_of(address)) };
            placed(number, address);
            address += write.total_len();
        }
        claim.count_appended(writes.len() as u64);
        Ok(())
    }

    /// Replaces the value of the record at `address` by one of the same padded length, or by a
    /// longer one if it is the last record, unless it has been handed to the committer. The caller
    /// has the record's `shard` locked exclusively.
    #[inline(always)]
    pub(crate) fn update_in_place(
        &self,
        (shard, address): (u16, u64),
        old: &Header,
        write: &Write<'_>,
        guard: &Guard,
    ) -> bool {
        let (from, to) = (old.total_len(), write.total_len());
        let is_short = write.value.len() < LARGE_VALUE;
        if !is_in_log(address) || to < from || !is_short || !self.takes_writes() {
            return false;
        }
        let is_broken = broken!("a sealed record is updated in place") && address >= self.durable();
        let claimed = if is_broken { address.max(self.submitted()) } else { address };
        let Some(claim) = self.reservation.reopen(shard.into(), claimed) else { return false };
        if to > from
            && !self.reservation.extend(&claim, address + from, to - from, self.limit(Tier::Write))
        {
            return false;
        }
        // SAFETY: the record is in the open frame, which `claim` keeps from being sealed; its
        // readers and other writers hold the shard's lock, as does the caller. It is as long as
        // before, or has just been given the bytes after it.
        unsafe { fill_record(self.writable(address, guard), write, self.sequence_of(address)) };
        claim.count_updated();
        true
    }

    /// Memory of the open frame.
    #[inline(always)]
    pub(super) fn writable(&self, address: u64, guard: &Guard) -> *mut u8 {
        self.segments.at(address, guard).expect("the tail's segment has its buffer")
    }

    /// The slow path: reserves `len` bytes under the tail's lock, in a new segment if needed.
    /// Returns `None` if the lock-free path works again: a queue of writers that each hold the tail
    /// would keep all others off that path.
    #[cold]
    fn take_slowly(
        &self,
        shard: u16,
        tier: Tier,
        len: u64,
        is_spill: bool,
    ) -> Result<Option<Claim<'_>>, WriteError> {
        let tail = self.tail.lock();
        if self.reservation.can_take(len, self.limit(tier)) {
            return Ok(None);
        }
        let mut tail = self.hold_locked(tail);
        if tail.closed {
            return Err(if self.follows() { WriteError::Following } else { WriteError::Closed });
        }
        if tail.is_large() && !self.frame_holds.any() {
            tail.end_frame();
        }
        if let Err(error) = self.admit(&tail, tier, len, is_spill) {
            drop(tail);
            self.kick_now();
            return Err(error);
        }
        if !tail.fits(len) {
            self.roll(&mut tail, len)?;
        }
        let claim = self.reservation.take_held(shard.into(), tail.address, len);
        tail.address += len;
        Ok(Some(claim))
    }
}

/// Copies `from` to `to`; if it is large, skips the pages that are zero in both. So a long string
/// that is mostly zeros, such as a new bitmap, takes neither memory nor much time: a new buffer is
/// zero where nothing was written.
///
/// # Safety
/// `to` is valid for reads and writes of `from.len()` bytes, they are initialised, and no other
/// thread accesses them.
#[inline]
unsafe fn copy_sparsely(from: &[u8], to: *mut u8) {
    static ZEROS: [u8; BLOCK as usize] = [0; BLOCK as usize];
    // SAFETY: as the caller promises.
    let to = unsafe { std::slice::from_raw_parts_mut(to, from.len()) };
    if from.len() < LARGE_VALUE {
        return to.copy_from_slice(from);
    }
    for (from, to) in from.chunks(ZEROS.len()).zip(to.chunks_mut(ZEROS.len())) {
        let zeros = &ZEROS[..from.len()];
        if from != zeros || to != zeros {
            to.copy_from_slice(from);
        }
    }
}

/// Writes a record except for its checksum, which the committer adds.
///
/// # Safety
/// `at` is valid for writes of the record's padded length. No other thread accesses that range,
/// except readers that a lock held by the caller keeps out.
#[inline(always)]
unsafe fn fill_record(at: *mut u8, write: &Write<'_>, sequence: u64) {
    let header = write.header(sequence).encode();
    let last_word = (write.total_len() - ALIGN) as usize;
    // SAFETY: all these ranges lie within the padded length promised by the caller; the sources are
    // Rust slices and do not overlap the log's memory being written.
    unsafe {
        // The padding is part of the last word, and the rest of that is overwritten below.
        std::ptr::write_bytes(at.add(last_word), 0, ALIGN as usize);
        std::ptr::copy_nonoverlapping(header[4..].as_ptr(), at.add(4), HEADER - 4);
        std::ptr::copy_nonoverlapping(write.key.as_ptr(), at.add(HEADER), write.key.len());
        let lead = at.add(HEADER + write.key.len());
        std::ptr::copy_nonoverlapping(write.lead.as_ptr(), lead, write.lead.len());
        let value = lead.add(write.lead.len());
        copy_sparsely(write.value, value);
    }
}
