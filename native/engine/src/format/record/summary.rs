//! Statistics of a sealed segment.

use super::delta::Member;
use super::{Header, Kind};
use crate::format::address::ALIGN;

/// Record counts, size and sequence range of a sealed segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// Address at which its frames end.
    pub end: u64,
    /// Records of keys: values and tombstones.
    pub records: u64,
    /// How many of these are tombstones.
    pub tombstones: u64,
    /// Their total size, weighted as live bytes are: see [`Member::weight`].
    pub bytes: u64,
    /// Lowest and highest sequence number; 0 if there is no record.
    pub min_sequence: u64,
    pub max_sequence: u64,
}

impl Summary {
    /// Counts a record; `first` if it is the first one.
    pub(crate) fn add(&mut self, header: &Header, first: bool) {
        self.max_sequence = self.max_sequence.max(header.sequence);
        if first || header.sequence < self.min_sequence {
            self.min_sequence = header.sequence;
        }
        if header.kind != Kind::Spaces {
            self.records += 1;
            self.tombstones += u64::from(header.kind == Kind::Delete);
            self.bytes += Member::new(ALIGN, header.total_len()).weight();
        }
    }
}
