//! A long string that is changed in place.

use std::collections::BTreeMap;

/// The length of a string that has been set as a whole, and how far changes reach.
pub(super) const SET_LEN: usize = 40_000;
pub(super) const REACH: u64 = 300_000;
/// Expiries are the number of their command after this Unix second.
pub(super) const LATER: u64 = 4_000_000_000;

/// A string; missing if it is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Text {
    pub(super) len: usize,
    /// The bytes that are not zero.
    bytes: BTreeMap<usize, u8>,
    /// Unix seconds.
    pub(super) expiry: Option<u64>,
}

impl Text {
    pub(super) fn of(value: &[u8], expiry: Option<u64>) -> Text {
        let bytes = value.iter().copied().enumerate().filter(|(_, byte)| *byte != 0).collect();
        Text { len: value.len(), bytes, expiry }
    }

    /// Writes bytes that are not zero.
    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.bytes.extend((offset..).zip(bytes.iter().copied()));
        self.len = self.len.max(offset + bytes.len());
    }

    /// Sets a bit, and returns what it was.
    pub(super) fn set_bit(&mut self, bit: usize) -> bool {
        let (byte, mask) = (self.bytes.get(&(bit / 8)).copied().unwrap_or(0), 0x80 >> (bit % 8));
        self.write(bit / 8, &[byte | mask]);
        byte & mask != 0
    }
}

/// What the command with this number sets a string to.
pub(super) fn whole(sequence: u64) -> Vec<u8> {
    let mut value = sequence.to_string().into_bytes();
    value.resize(SET_LEN, 0);
    value
}
