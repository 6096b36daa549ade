//! How much of each segment is live, and the size of all live data.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::sync::CachePadded;
use crate::format::address::{MERGED, Region, position, region};
use crate::format::record::delta::Member;
use crate::keyspace::index::Slot;
use crate::keyspace::size_bound::{Ceiling, SizeBound};

/// The live part of a segment: the records that some index entry points to, or that belong to a
/// chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Share {
    pub records: u64,
    /// Sum of their weights, see [`Slot::weight`].
    pub bytes: u64,
    /// How many of the records belong to chains: they are read to build an object, not to serve a
    /// lookup directly.
    pub in_chains: u64,
    /// How many of these are the only record of their chain, and can be copied like any other.
    pub lone: u64,
    /// References to its records from other keys' values, whether or not a record's own key still
    /// needs it. Not included in `records` or `bytes`.
    pub shared: u64,
}

impl Share {
    /// Whether values would have to get new bases before the segment can be removed.
    pub(crate) fn has_chains(self) -> bool {
        self.in_chains + self.shared > self.lone
    }

    pub(crate) fn and(self, other: Share) -> Share {
        Share {
            records: self.records + other.records,
            bytes: self.bytes + other.bytes,
            in_chains: self.in_chains + other.in_chains,
            lone: self.lone + other.lone,
            shared: self.shared + other.shared,
        }
    }
}

/// Live records that belong to no chain: the sums of their weights and uncompressed lengths.
#[derive(Clone, Copy, Default)]
pub(crate) struct Plain {
    pub weight: u64,
    pub bytes: u64,
}

impl Plain {
    pub(crate) fn and(self, other: Plain) -> Plain {
        Plain { weight: self.weight + other.weight, bytes: self.bytes + other.bytes }
    }
}

/// Bytes that an entry takes in an index whose tables are three quarters full.
pub(crate) const ENTRY: u64 = 16 * 4 / 3;

/// The size of one shard's data: its live records and their index entries, in bytes. Written under
/// the shard's lock and read without it. On a cache line of its own.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct DataSize {
    bytes: AtomicU64,
    /// Bytes of pages that roots have stopped referring to, since the store was opened. It seldom
    /// changes, and each eviction reads it.
    released: CachePadded<AtomicU64>,
}

impl DataSize {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn released(&self) -> u64 {
        self.released.load(Ordering::Acquire)
    }

    /// Notes that about `bytes` of pages have become garbage.
    pub(crate) fn release(&self, bytes: u64) {
        if bytes > 0 {
            self.released.fetch_add(bytes, Ordering::Release);
        }
    }

    /// Returns the new size.
    #[inline]
    fn change(&self, before: u64, after: u64) -> u64 {
        let bytes = (self.bytes() + after).saturating_sub(before);
        self.bytes.store(bytes, Ordering::Relaxed);
        bytes
    }
}

/// One shard's live records in one segment.
#[derive(Clone, Copy, Default)]
struct Account {
    share: Share,
    plain: Plain,
}

impl Account {
    /// Discounts a plain record and returns the bytes that it counted for. If its length is not
    /// known, it is estimated from its weight. The last record takes what is left, so that errors
    /// do not outlive the segment.
    #[inline]
    fn take(&mut self, weight: u64, len: Option<u64>) -> u64 {
        let bytes = match len {
            _ if weight >= self.plain.weight => self.plain.bytes,
            Some(len) => len.min(self.plain.bytes),
            None => (self.plain.bytes as f64 * weight as f64 / self.plain.weight as f64) as u64,
        };
        self.plain.weight = self.plain.weight.saturating_sub(weight);
        self.plain.bytes -= bytes;
        bytes
    }
}

/// Makes space for the account with this index.
#[cold]
fn grow(accounts: &mut Vec<Account>, at: usize) {
    accounts.resize((at + 1).next_power_of_two(), Account::default());
}

/// One shard's live records by segment; changes with each entry of the shard's index.
///
/// The record counts are exact, which compaction relies on. A [`Share`] counts stored bytes by size
/// class. The [`DataSize`] counts uncompressed bytes, exactly except for records that were on disk
/// when they were removed, or when the store was opened (see `recovery/sizes.rs`).
pub(crate) struct Live {
    shift: u32,
    regions: [Vec<Account>; 2],
    size: Arc<DataSize>,
    ceiling: Ceiling,
}

impl Live {
    pub(crate) fn new(shift: u32) -> Live {
        Live {
            shift,
            regions: [Vec::new(), Vec::new()],
            size: Arc::default(),
            ceiling: Ceiling::default(),
        }
    }

    /// Counts the shard's size in `bound` from now on.
    pub(crate) fn report_to(&mut self, bound: &Arc<SizeBound>) {
        self.ceiling = Ceiling::new(bound, self.size.bytes());
    }

    /// The size of all live data, readable without the lock.
    pub(crate) fn size(&self) -> &Arc<DataSize> {
        &self.size
    }

    #[inline]
    fn account(&mut self, address: u64) -> &mut Account {
        debug_assert!(region(address) <= Region::Merged, "count the origin");
        let accounts = &mut self.regions[usize::from(region(address) != Region::Log)];
        let at = (position(address) >> self.shift) as usize;
        if at >= accounts.len() {
            grow(accounts, at);
        }
        &mut accounts[at]
    }

    fn share(&mut self, address: u64) -> &mut Share {
        &mut self.account(address).share
    }

    /// Counts an entry that leads to the record at `address`, which must not be one of the read
    /// cache. `len` is the record's uncompressed length.
    #[inline]
    pub(crate) fn add(&mut self, address: u64, slot: Slot, len: u64) {
        let account = self.count_in(address, slot.weight());
        account.plain.weight += slot.weight();
        account.plain.bytes += len;
        self.ceiling.grow_to(self.size.change(0, len + ENTRY));
    }

    /// Discounts such an entry, and returns the length that it counted for.
    #[inline]
    pub(crate) fn remove(&mut self, address: u64, slot: Slot, len: Option<u64>) -> u64 {
        let len = self.count_out(address, slot.weight()).take(slot.weight(), len);
        self.ceiling.shrink_to(self.size.change(len + ENTRY, 0));
        len
    }

    /// The length that [`Live::remove`] would assume for an entry whose record is on disk.
    pub(crate) fn estimate_len(&self, slot: Slot) -> u64 {
        let account = self.accounts(slot.address(), 1).first().copied();
        let account = account.filter(|_| region(slot.address()) <= Region::Merged);
        account.map_or(slot.weight(), |mut account| account.take(slot.weight(), None))
    }

    /// Notes that a record has been copied: the entry `old` at `from` is `new` at `to` now.
    pub(crate) fn moved(&mut self, (from, old): (u64, Slot), (to, new): (u64, Slot)) {
        let len = self.remove(from, old, None);
        self.add(to, new, len);
    }

    /// Notes that the record at `address` was rewritten in place and is `more` bytes longer.
    #[inline(always)]
    pub(crate) fn lengthen(&mut self, address: u64, more: u64) {
        if more > 0 {
            self.account(address).plain.bytes += more;
            self.ceiling.grow_to(self.size.change(0, more));
        }
    }

    /// Changes the size of the data: something that took `before` bytes takes `after` now. Chains
    /// report their size this way; counting their members does not change it.
    #[inline]
    pub(crate) fn resize(&mut self, before: u64, after: u64) {
        let bytes = self.size.change(before, after);
        self.ceiling.grow_to(bytes);
        self.ceiling.shrink_to(bytes);
    }

    /// The weights of all records in a region that belong to no chain.
    pub(crate) fn plain_weight(&self, region: Region) -> u64 {
        let accounts = &self.regions[usize::from(region != Region::Log)];
        accounts.iter().map(|account| account.plain.weight).sum()
    }

    /// Sets the lengths of these records to their weights times the `ratio` for the number of the
    /// segment in which they begin.
    pub(crate) fn scale(&mut self, region: Region, ratio: impl Fn(u64) -> f64) {
        let is_merged = region != Region::Log;
        let first = if is_merged { MERGED >> self.shift } else { 0 };
        let (mut before, mut after) = (0, 0);
        for (account, number) in self.regions[usize::from(is_merged)].iter_mut().zip(first..) {
            before += account.plain.bytes;
            account.plain.bytes = (account.plain.weight as f64 * ratio(number)) as u64;
            after += account.plain.bytes;
        }
        self.resize(before, after);
    }

    /// Counts a record as part of a chain.
    pub(crate) fn add_member(&mut self, member: Member) {
        self.count_in(member.address(), member.weight()).share.in_chains += 1;
    }

    /// Reverses `add_member`.
    pub(crate) fn remove_member(&mut self, member: Member) {
        let share = &mut self.count_out(member.address(), member.weight()).share;
        share.in_chains = share.in_chains.saturating_sub(1);
    }

    /// Notes that a member has become, or has ceased to be, the only record of its chain.
    pub(crate) fn set_lone(&mut self, member: Member, is_lone: bool) {
        let share = self.share(member.address());
        share.lone = share.lone.saturating_add_signed(if is_lone { 1 } else { -1 });
    }

    /// Counts a record of another key as part of a chain.
    pub(crate) fn add_shared(&mut self, member: Member) {
        self.share(member.address()).shared += 1;
    }

    /// Reverses `add_shared`.
    pub(crate) fn remove_shared(&mut self, member: Member) {
        let share = self.share(member.address());
        debug_assert!(share.shared > 0);
        share.shared = share.shared.saturating_sub(1);
    }

    #[inline]
    fn count_in(&mut self, address: u64, weight: u64) -> &mut Account {
        let account = self.account(address);
        account.share.records += 1;
        account.share.bytes += weight;
        account
    }

    #[inline]
    fn count_out(&mut self, address: u64, weight: u64) -> &mut Account {
        let account = self.account(address);
        let share = &mut account.share;
        debug_assert!(share.records > 0 && share.bytes >= weight);
        share.records = share.records.saturating_sub(1);
        share.bytes = share.bytes.saturating_sub(weight);
        account
    }

    /// The live part of the segment of `span` segment sizes that begins at `start`.
    pub(crate) fn of(&self, start: u64, span: u32) -> Share {
        self.accounts(start, span).iter().fold(Share::default(), |sum, it| sum.and(it.share))
    }

    /// Like `of`, for the records that belong to no chain.
    pub(crate) fn plain_of(&self, start: u64, span: u32) -> Plain {
        self.accounts(start, span).iter().fold(Plain::default(), |sum, it| sum.and(it.plain))
    }

    fn accounts(&self, start: u64, span: u32) -> &[Account] {
        let accounts = &self.regions[usize::from(region(start) != Region::Log)];
        let first = (position(start) >> self.shift) as usize;
        &accounts[first.min(accounts.len())..(first + span as usize).min(accounts.len())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_records_reverses_adding_them() {
        let mut live = Live::new(16);
        let slots: Vec<Slot> =
            (1..500u64).map(|n| Slot::new(n as u32, n * 1000 * 8, 32 + n * 7, 0, 0)).collect();
        slots.iter().for_each(|slot| live.add(slot.address(), *slot, 70));
        slots.iter().for_each(|slot| live.add(slot.address() | MERGED, *slot, 90));
        let sum = |live: &Live, region: u64| -> u64 {
            (0..100).map(|segment| live.of(region | segment << 16, 1).records).sum()
        };
        assert_eq!((sum(&live, 0), sum(&live, MERGED)), (499, 499));
        assert_eq!(live.of(0, 100).records, 499);
        let member = Member::new(1 << 20, 100);
        live.add_member(member);
        assert_eq!((live.of(0, 100).records, live.of(0, 100).in_chains), (500, 1));
        live.remove_member(member);
        slots.iter().for_each(|slot| _ = live.remove(slot.address(), *slot, None));
        assert_eq!(live.of(0, 100), Share::default());
        assert_eq!(live.of(MERGED, 100).records, 499);
        assert_eq!(live.size().bytes(), 499 * (90 + ENTRY));
    }
}
