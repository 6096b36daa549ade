//! A long string that is changed in place.

use std::collections::BTreeMap;

/// The length of a string after SET, and the limit for the offsets of in-place changes.
pub(super) const SET_LEN: usize = 40_000;
pub(super) const MAX_OFFSET: u64 = 300_000;
/// An expiry is this Unix time, in seconds, plus the number of its command.
pub(super) const EXPIRY_BASE: u64 = 4_000_000_000;

/// The model of a string. An empty one stands for a missing key.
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

    /// Sets a bit, and returns its old value.
    pub(super) fn set_bit(&mut self, bit: usize) -> bool {
        let (byte, mask) = (self.bytes.get(&(bit / 8)).copied().unwrap_or(0), 0x80 >> (bit % 8));
        self.write(bit / 8, &[byte | mask]);
        byte & mask != 0
    }
}

/// The value that SET command number `sequence` writes.
pub(super) fn whole(sequence: u64) -> Vec<u8> {
    let mut value = sequence.to_string().into_bytes();
    value.resize(SET_LEN, 0);
    value
}
