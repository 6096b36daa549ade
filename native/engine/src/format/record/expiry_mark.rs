//! The record of an [expiry mark](crate::log::expiry_mark).

use super::{Header, Kind};
use crate::format::spaces::RESERVED;

/// A mark's key is this prefix and the time, in Unix milliseconds.
const PREFIX: &[u8; 8] = b"expired<";
pub(crate) const KEY_BYTES: usize = 16;

pub(crate) fn key_of(before_ms: u64) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key[..8].copy_from_slice(PREFIX);
    key[8..].copy_from_slice(&before_ms.to_le_bytes());
    key
}

/// Whether the key of this record has to be read to tell whether it is a mark.
pub(crate) fn may_be_mark(header: &Header) -> bool {
    header.kind == Kind::Delete && header.space == RESERVED && header.key_len as usize == KEY_BYTES
}

/// The time of a record that is a mark; `None` for other records.
pub(crate) fn time_of(header: &Header, key: &[u8]) -> Option<u64> {
    if !may_be_mark(header) {
        return None;
    }
    Some(u64::from_le_bytes(key.strip_prefix(PREFIX)?.try_into().ok()?))
}
