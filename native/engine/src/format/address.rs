//! Record addresses: a position and the region that it belongs to.
//!
//! An address has 48 bits of position, and the region in the bits above. Log addresses equal their
//! positions, so they compare directly with the durable position.

/// Records begin at multiples of this.
pub(crate) const ALIGN: u64 = 8;
/// Bits of an address that are the position.
pub(crate) const POSITION_BITS: u32 = 48;
/// Exclusive upper bound of positions.
pub(crate) const MAX_POSITION: u64 = 1 << POSITION_BITS;
/// Added to positions in merged segments.
pub(crate) const MERGED: u64 = 1 << POSITION_BITS;
/// Added to positions in the read cache.
pub(crate) const CACHE: u64 = 2 << POSITION_BITS;
/// Added to the location of a chain; see [`ChainLocation`].
pub(crate) const CHAIN: u64 = 3 << POSITION_BITS;
/// The bit that marks a chain's position as a handle.
const HANDLE: u64 = 1 << (POSITION_BITS - 1);
/// The log ends here: one bit below [`MAX_POSITION`], so that a chain's position can be an address
/// of the log.
pub(crate) const MAX_LOG: u64 = HANDLE;

/// The address range that a position belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Region {
    /// The log, which commands write.
    Log = 0,
    /// Segments that compaction wrote.
    Merged = 1,
    /// Copies in memory of records that are on disk only.
    Cache = 2,
    /// Values that consist of several records: see `crate::keyspace::chains`.
    Chain = 3,
}

/// The region of an address.
#[inline]
pub(crate) fn region(address: u64) -> Region {
    match address >> POSITION_BITS {
        0 => Region::Log,
        1 => Region::Merged,
        2 => Region::Cache,
        _ => Region::Chain,
    }
}

/// The meaning of an address in [`Region::Chain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChainLocation {
    /// The chain's number in the table of its key space.
    Handle(u32),
    /// The log address of the newest record of a chain that is in no table yet. Used in
    /// checkpoints, and between opening a store and resolving the chain.
    Newest(u64),
}

impl ChainLocation {
    /// Decodes a slot's address, if it refers to a chain.
    #[inline]
    pub(crate) fn of(address: u64) -> Option<ChainLocation> {
        if region(address) != Region::Chain {
            return None;
        }
        Some(match address & HANDLE {
            0 => ChainLocation::Newest(position(address)),
            // `address` puts 32 bits there.
            _ => ChainLocation::Handle(((address & (HANDLE - 1)) / ALIGN) as u32),
        })
    }

    /// Encodes this location as an address.
    pub(crate) fn address(self) -> u64 {
        match self {
            ChainLocation::Handle(handle) => CHAIN | HANDLE | (u64::from(handle) * ALIGN),
            ChainLocation::Newest(newest) => {
                debug_assert!(newest < MAX_LOG);
                CHAIN | newest
            }
        }
    }
}

/// The position of an address within its region.
#[inline]
pub(crate) fn position(address: u64) -> u64 {
    address & (MAX_POSITION - 1)
}

/// Whether `address` is in the log, the only region whose records a crash can still lose.
#[inline]
pub(crate) fn is_in_log(address: u64) -> bool {
    address < MAX_POSITION
}

/// The record that an entry of a closed store points to; for a chain, the newest one.
#[inline]
pub(crate) fn disk_record(address: u64) -> u64 {
    if region(address) == Region::Chain { position(address) } else { address }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_locations_round_trip_through_addresses() {
        for place in [0, 1, u32::MAX].map(ChainLocation::Handle) {
            assert_eq!(ChainLocation::of(place.address()), Some(place));
            assert_eq!(region(place.address()), Region::Chain);
        }
        for place in [8, MAX_LOG - ALIGN].map(ChainLocation::Newest) {
            assert_eq!(ChainLocation::of(place.address()), Some(place));
            assert!(!is_in_log(place.address()));
        }
        for address in [8, MERGED | 8, CACHE | 8] {
            assert_eq!(ChainLocation::of(address), None);
        }
    }
}
