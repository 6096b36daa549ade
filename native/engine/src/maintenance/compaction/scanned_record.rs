//! A record that compaction has read, and the decision about it.

use crate::format::record::Header;

/// A record in the most recently read buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    pub address: u64,
    pub header: Header,
    pub hash: u32,
    pub shard: u16,
    pub decision: Decision,
    /// The offset of its key in that buffer.
    key_at: usize,
}

impl Found {
    /// An undecided record whose key is at offset `key_at` of its buffer.
    pub(super) fn new(address: u64, header: Header, key_at: usize) -> Found {
        Found { address, header, hash: 0, shard: 0, decision: Decision::Drop, key_at }
    }

    /// The key; `bytes` is the buffer that the record was found in.
    pub(super) fn key<'b>(&self, bytes: &'b [u8]) -> &'b [u8] {
        &bytes[self.key_at..][..self.header.key_len as usize]
    }

    /// The value; `bytes` is as for `key`.
    pub(super) fn value<'b>(&self, bytes: &'b [u8]) -> &'b [u8] {
        let at = self.key_at + self.header.key_len as usize;
        &bytes[at..][..self.header.value_len as usize]
    }
}

/// Compaction's decision about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Drop,
    Copy,
    /// It is replaced by a tombstone.
    End,
    /// It belongs to a chain that needs a new base first.
    BaseRewrite,
    /// It belongs to a corrupt chain, whose remaining records stay in place.
    Stay,
}
