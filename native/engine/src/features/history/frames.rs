//! Inspects frames outside of a store.

use crate::Lsn;
use crate::format::record::frame::{self, Frame, HEADER};
use crate::format::record::{Kind, u64_at};
use crate::format::spaces::{Flush, is_hidden};
use crate::format::timeline::LogPosition;
use crate::format::version::Format;

/// A frame in a buffer. Its header is intact; its records have not been verified.
#[derive(Clone, Copy)]
pub struct LogFrame<'a> {
    pub(crate) header: Frame,
    bytes: &'a [u8],
}

/// The frames in `bytes`, which follow each other without padding. Stops at anything else.
pub fn frames(mut bytes: &[u8]) -> impl Iterator<Item = LogFrame<'_>> + Clone {
    std::iter::from_fn(move || {
        let address = Frame::address_in(bytes)?;
        let header = Frame::decode(bytes, u64_at(bytes, 8), address)?;
        let (frame, rest) = bytes.split_at_checked(usize::try_from(header.len).ok()?)?;
        bytes = rest;
        Some(LogFrame { header, bytes: frame })
    })
}

impl<'a> LogFrame<'a> {
    /// The frame number. Numbers are consecutive and start at 1.
    pub fn number(&self) -> u64 {
        self.header.number
    }

    /// Where it begins in the log.
    pub fn address(&self) -> Lsn {
        self.header.address
    }

    /// The newest format whose data it may hold.
    pub fn format(&self) -> Format {
        self.header.format()
    }

    /// Its header and records.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The position at which it is read.
    pub fn before(&self) -> LogPosition {
        LogPosition { frame: self.header.number, address: self.header.address }
    }

    /// The position after it.
    pub fn after(&self) -> LogPosition {
        LogPosition { frame: self.header.number + 1, address: self.header.end() }
    }

    /// When it was written, in Unix milliseconds, rounded down to the second. Frames store their
    /// time modulo 194 days, so this is the matching time nearest to `near_ms`.
    pub fn time_ms(&self, near_ms: u64) -> Option<u64> {
        self.header.time_ms(near_ms)
    }

    /// A hash of its position, term, time and contents, which is the same on every replica.
    pub fn fingerprint(&self) -> u64 {
        let header: [u8; HEADER as usize] = Frame { durable_before: 0, ..self.header }.encode();
        xxhash_rust::xxh3::xxh3_64(&header)
    }

    /// Whether it changes anything but the server's own records.
    pub fn changes_data(&self) -> bool {
        self.records().any(|(_, record)| !is_hidden(record.header.space))
    }

    /// Whether it flushes keyspaces that had keys. No earlier write shares such a frame.
    pub fn flush(&self) -> Option<Flush> {
        let (_, first) = self.records().next().filter(|(_, it)| it.header.kind == Kind::Spaces)?;
        [Flush::Some, Flush::All].into_iter().find(|flush| *flush as u8 == first.header.tag)
    }

    pub(crate) fn records(&self) -> frame::Records<'a> {
        frame::records(self.bytes, self.header.address, self.header.records)
    }
}
