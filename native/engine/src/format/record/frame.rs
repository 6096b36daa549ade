//! Frames: the atomic unit that one group commit writes.

use super::{HEADER as RECORD_HEADER, View, align_up, u32_at, u64_at};
use crate::base::crc;
use crate::base::prefetch::prefetch;
use crate::base::probe::broken;
use crate::format::version::Format;

/// Length of a frame's header; the first record follows it.
pub(crate) const HEADER: u64 = 64;
/// Frames begin at multiples of this, so that writing one never touches a block of another.
pub(crate) const BLOCK: u64 = 4096;
const MAGIC: u32 = 0x314d_5246; // "FRM1"
/// How far verification prefetches. The processor's own prefetcher stops at the end of each page.
const PREFETCH_BYTES: usize = 2048;

/// Set in the last frame of a clean shutdown.
pub(crate) const FLAG_CLOSE: u32 = 1;
/// Set in a frame that begins a term. It has no records, and `body` is the term of the previous
/// frame.
pub(crate) const FLAG_BEGIN: u32 = 2;
/// Set in a frame that was written while expiry was held: a follower keeps expired keys.
pub(crate) const FLAG_HOLDS_EXPIRY: u32 = 4;
/// Set since format 4: each term begins with a marked frame, and the upper bits of the flags hold
/// the time.
const FLAG_TIMED: u32 = 8;
/// Set in a frame that may hold format 5 data: a follower upgrades `STORE` before storing it.
const FLAG_FORMAT_5: u32 = 16;
/// The same for format 6. Set together with [`FLAG_FORMAT_5`].
const FLAG_FORMAT_6: u32 = 32;
/// The same for format 7. Set together with both.
const FLAG_FORMAT_7: u32 = 64;
/// First bit of the time in the flags: seconds, modulo 2^24.
const TIME_SHIFT: u32 = 8;

/// The term of a frame, which determines which frames may follow it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Term {
    pub number: u32,
    /// False before format 4, where the start of a term is not marked and any higher term may
    /// follow.
    pub is_exact: bool,
}

impl Term {
    /// As one word, for a checkpoint.
    pub(crate) fn encode(self) -> u64 {
        u64::from(self.is_exact) << 32 | u64::from(self.number)
    }

    /// Decodes that word; `None` if it is invalid.
    pub(crate) fn decode(word: u64) -> Option<Term> {
        (word >> 33 == 0).then_some(Term { number: word as u32, is_exact: word >> 32 == 1 })
    }
}

/// A frame's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    /// Identity of the store.
    pub log_id: u64,
    /// Position of the frame in the log.
    pub address: u64,
    /// Everything below this was durable before this frame was written.
    pub durable_before: u64,
    /// Header and records, without the padding to the next block.
    pub len: u64,
    /// Consecutive number of the frame, from 1.
    pub number: u64,
    /// Number of records.
    pub records: u32,
    /// CRC-32C over the records' checksums, in order. With [`FLAG_BEGIN`], the previous term.
    pub body: u32,
    /// The term, which increases when another store of a cluster takes over the log.
    pub term: u32,
    /// `FLAG_*`.
    pub flags: u32,
}

impl Frame {
    /// First address after the frame and its padding.
    pub(crate) fn end(&self) -> u64 {
        align_up(self.address + self.len, BLOCK)
    }

    /// The flags `which`, combined with the write time in Unix milliseconds.
    pub(crate) fn flags_at(which: u32, now_ms: u64) -> u32 {
        which | FLAG_TIMED | ((now_ms / 1000) as u32) << TIME_SHIFT
    }

    /// The write time in Unix milliseconds, to the second: the matching time nearest to `near_ms`.
    /// `None` before format 4.
    pub(crate) fn time_ms(&self, near_ms: u64) -> Option<u64> {
        let near_s = near_ms / 1000;
        let ahead = (self.flags >> TIME_SHIFT).wrapping_sub(near_s as u32) << TIME_SHIFT;
        // Sign-extend the 24 bits.
        let ahead = i64::from(ahead as i32 >> TIME_SHIFT);
        (self.flags & FLAG_TIMED != 0).then_some(near_s.saturating_add_signed(ahead) * 1000)
    }

    /// The flags of a frame that may hold data of `format`.
    pub(crate) fn format_flags(format: Format) -> u32 {
        match format {
            Format::V4 => 0,
            Format::V5 => FLAG_FORMAT_5,
            Format::V6 => FLAG_FORMAT_5 | FLAG_FORMAT_6,
            Format::V7 => FLAG_FORMAT_5 | FLAG_FORMAT_6 | FLAG_FORMAT_7,
        }
    }

    /// The format that `STORE` must have before this frame is stored.
    pub(crate) fn format(&self) -> Format {
        if self.flags & FLAG_FORMAT_7 != 0 {
            Format::V7
        } else if self.flags & FLAG_FORMAT_6 != 0 {
            Format::V6
        } else if self.flags & FLAG_FORMAT_5 != 0 {
            Format::V5
        } else {
            Format::V4
        }
    }

    pub(crate) fn holds_expiry(&self) -> bool {
        self.flags & FLAG_HOLDS_EXPIRY != 0
    }

    pub(crate) fn begins_term(&self) -> bool {
        self.flags & FLAG_BEGIN != 0
    }

    /// Whether the records' checksums match those that the frame was written with.
    pub(crate) fn has(&self, records: Body) -> bool {
        if self.begins_term() { self.records == 0 } else { records.finish() == self.body }
    }

    /// The term, which determines which frames may follow.
    pub(crate) fn term(&self) -> Term {
        Term { number: self.term, is_exact: self.flags & FLAG_TIMED != 0 }
    }

    /// Whether this frame may follow a frame of term `before`. After a store has replaced the end
    /// of its log with another store's, its old frames may remain after the new end and have the
    /// right number. They are rejected because they do not name the term that now precedes them.
    pub(crate) fn may_follow(&self, before: Term) -> bool {
        match (before.is_exact, self.begins_term()) {
            (true, true) => self.body == before.number && self.term > before.number,
            (true, false) => self.term().is_exact && self.term == before.number,
            (false, _) => self.term >= before.number,
        }
    }

    /// The header's bytes, its own checksum included.
    pub(crate) fn encode(&self) -> [u8; HEADER as usize] {
        let mut out = [0u8; HEADER as usize];
        out[0..4].copy_from_slice(&MAGIC.to_le_bytes());
        out[8..16].copy_from_slice(&self.log_id.to_le_bytes());
        out[16..24].copy_from_slice(&self.address.to_le_bytes());
        out[24..32].copy_from_slice(&self.durable_before.to_le_bytes());
        out[32..40].copy_from_slice(&self.len.to_le_bytes());
        out[40..48].copy_from_slice(&self.number.to_le_bytes());
        out[48..52].copy_from_slice(&self.records.to_le_bytes());
        out[52..56].copy_from_slice(&self.body.to_le_bytes());
        out[56..60].copy_from_slice(&self.term.to_le_bytes());
        out[60..64].copy_from_slice(&self.flags.to_le_bytes());
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// The address field of the header at the start of `bytes`, without validation.
    pub(crate) fn address_in(bytes: &[u8]) -> Option<u64> {
        (bytes.len() >= HEADER as usize).then(|| u64_at(bytes, 16))
    }

    /// Reads the header of the frame of store `log_id` at `address`; `None` if there is none.
    pub(crate) fn decode(bytes: &[u8], log_id: u64, address: u64) -> Option<Frame> {
        let bytes = bytes.get(..HEADER as usize)?;
        if u32_at(bytes, 0) != MAGIC || crc32c::crc32c(&bytes[8..]) != u32_at(bytes, 4) {
            return None;
        }
        let frame = Frame {
            log_id: u64_at(bytes, 8),
            address: u64_at(bytes, 16),
            durable_before: u64_at(bytes, 24),
            len: u64_at(bytes, 32),
            number: u64_at(bytes, 40),
            records: u32_at(bytes, 48),
            body: u32_at(bytes, 52),
            term: u32_at(bytes, 56),
            flags: u32_at(bytes, 60),
        };
        (frame.log_id == log_id && frame.address == address && frame.len >= HEADER).then_some(frame)
    }
}

/// A running checksum of the records' checksums.
#[derive(Clone, Copy, Default)]
pub(crate) struct Body {
    crc: u32,
}

impl Body {
    pub(crate) fn add(&mut self, record_checksum: u32) {
        self.crc = crc::append(self.crc, &record_checksum.to_le_bytes());
    }

    pub(crate) fn finish(self) -> u32 {
        self.crc
    }
}

/// Reads and verifies a whole frame at the beginning of `bytes`.
///
/// # Errors
/// Says what is wrong when the bytes are no intact frame of this store at this address.
pub(crate) fn read<'a>(
    bytes: &'a [u8],
    log_id: u64,
    address: u64,
) -> Result<(Frame, Records<'a>), &'static str> {
    let frame = Frame::decode(bytes, log_id, address).ok_or("no frame header")?;
    let len = usize::try_from(frame.len).map_err(|_| "frame length out of range")?;
    let body = bytes.get(HEADER as usize..len).ok_or("truncated frame")?;
    let records = Records { rest: body, address: address + HEADER, left: frame.records };
    let mut checksums = Body::default();
    let mut walk = records.clone();
    while let Some(record) = walk.next_checked()? {
        checksums.add(record.1.checksum);
    }
    if !walk.rest.is_empty() {
        return Err("frame has bytes after its last record");
    }
    if !frame.has(checksums) && !broken!("frame checksums are ignored") {
        return Err("frame checksum mismatch");
    }
    Ok((frame, records))
}

/// The records of a frame that [`read`] has verified, given its address and record count.
pub(crate) fn records(frame: &[u8], address: u64, count: u32) -> Records<'_> {
    Records { rest: &frame[HEADER as usize..], address: address + HEADER, left: count }
}

/// The records of a verified frame, each with its address.
#[derive(Clone)]
pub(crate) struct Records<'a> {
    rest: &'a [u8],
    address: u64,
    left: u32,
}

impl<'a> Records<'a> {
    fn next_checked(&mut self) -> Result<Option<(u64, View<'a>)>, &'static str> {
        if self.left == 0 {
            return Ok(None);
        }
        let address = self.address;
        prefetch(self.rest.as_ptr().wrapping_add(PREFETCH_BYTES));
        let view = View::read(self.rest, address)?;
        let total = view.header.total_len() as usize;
        let content = RECORD_HEADER + view.key.len() + view.value.len();
        let padding = self.rest.get(content..total).ok_or("truncated record padding")?;
        if padding.iter().any(|&b| b != 0) {
            return Err("record padding is not zero");
        }
        self.rest = &self.rest[total..];
        self.address += total as u64;
        self.left -= 1;
        Ok(Some((address, view)))
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = (u64, View<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        let address = self.address;
        let view = View::parse(self.rest).ok()?;
        let total = view.header.total_len();
        self.rest = self.rest.get(total as usize..)?;
        self.address += total;
        self.left -= 1;
        Some((address, view))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn sample() -> Frame {
        Frame {
            log_id: 77,
            address: 8192,
            durable_before: 8192,
            len: HEADER,
            number: 3,
            records: 0,
            body: Body::default().finish(),
            term: 2,
            flags: FLAG_CLOSE,
        }
    }

    /// A frame of a term, which begins that term if `begins_after` is given.
    fn of(term: u32, begins_after: Option<u32>) -> Frame {
        let which = if begins_after.is_some() { FLAG_BEGIN } else { 0 };
        let body = begins_after.unwrap_or_default();
        Frame { term, body, flags: Frame::flags_at(which, 0), ..sample() }
    }

    #[test]
    fn a_term_changes_only_at_a_begin_frame() {
        let second = of(2, None).term();
        assert!(of(2, None).may_follow(second) && of(3, Some(2)).may_follow(second));
        // Frames of a diverged log.
        for stale in [of(3, None), of(1, None), of(3, Some(1)), of(2, Some(2)), sample()] {
            assert!(!stale.may_follow(second), "{stale:?}");
        }
        // Before format 4, the start of a term was not marked.
        let earlier = sample().term();
        assert!(of(3, None).may_follow(earlier) && sample().may_follow(earlier));
        assert!(!of(1, None).may_follow(earlier));
        for it in [second, earlier, Term::default()] {
            assert_eq!(Term::decode(it.encode()), Some(it));
        }
    }

    #[test]
    fn the_time_is_the_nearest_that_fits() {
        const ROUND_MS: u64 = 1000 << 24;
        let at = |now_ms: u64| Frame { flags: Frame::flags_at(FLAG_CLOSE, now_ms), ..sample() };
        for (now_ms, near_ms) in [
            (1_700_000_000_999, 1_700_000_000_000),
            (1_700_000_000_000, 1_700_000_000_000 + ROUND_MS / 2 - 2000),
            (1_700_000_000_000 + ROUND_MS / 2 - 2000, 1_700_000_000_000),
            (100 * ROUND_MS - 1, 100 * ROUND_MS + 5000),
            (100 * ROUND_MS + 1, 100 * ROUND_MS - 5000),
            (0, 0),
        ] {
            assert_eq!(at(now_ms).time_ms(near_ms), Some(now_ms / 1000 * 1000));
        }
        assert_eq!(sample().time_ms(5), None);
    }

    #[test]
    fn the_flags_of_each_format_are_fixed() {
        for (format, flags) in
            [(Format::V4, 0), (Format::V5, 16), (Format::V6, 48), (Format::V7, 112)]
        {
            assert_eq!(Frame::format_flags(format), flags);
            let frame = Frame { flags: Frame::flags_at(flags, u64::MAX), ..sample() };
            assert_eq!(frame.format(), format);
        }
    }

    #[test]
    fn header_round_trip() {
        let frame = sample();
        assert_eq!(Frame::decode(&frame.encode(), 77, 8192), Some(frame));
        assert_eq!(Frame::decode(&frame.encode(), 78, 8192), None);
        assert_eq!(Frame::decode(&frame.encode(), 77, 4096), None);
        assert_eq!(frame.end(), 12288);
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            prop_assert!(read(&bytes, 77, 8192).is_err());
        }

        #[test]
        fn a_valid_header_with_any_body_is_read_without_panic(
            body in proptest::collection::vec(any::<u8>(), 0..300), len in 0u64..1 << 50, records: u32,
        ) {
            let mut bytes = Frame { len, records, ..sample() }.encode().to_vec();
            bytes.extend_from_slice(&body);
            let _ = read(&bytes, 77, 8192);
        }
    }
}
