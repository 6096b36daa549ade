//! The encoder of replies.

use crate::double::{DoubleFormat, DoubleText};
use crate::pool;

const OK: &[u8] = b"+OK\r\n";
const ZERO: &[u8] = b":0\r\n";
const ONE: &[u8] = b":1\r\n";
const TRUE: &[u8] = b"#t\r\n";
const FALSE: &[u8] = b"#f\r\n";
const NULL: &[u8] = b"_\r\n";
const NULL_BULK: &[u8] = b"$-1\r\n";
const NULL_ARRAY: &[u8] = b"*-1\r\n";
const CRLF: &[u8] = b"\r\n";

/// The longest string for [`Encoder::short_bulk`], and room for it with its framing, in bytes.
const MAX_SHORT_BULK: usize = 32;
const SHORT_FRAME: usize = 40;

/// A version of the protocol, as `HELLO` selects it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Protocol {
    /// RESP2, in which a connection starts.
    #[default]
    Resp2,
    /// RESP3, with types for maps, sets, doubles and more.
    Resp3,
}

/// The position of an aggregate's header that is written once its length is known. Created by
/// [`Encoder::begin_deferred`] and consumed by one of the `end_deferred_*` methods. Nested
/// aggregates must end innermost first.
#[must_use = "a deferred aggregate has no header until it is ended"]
#[derive(Debug)]
pub struct DeferredLength(usize);

/// Says whether a reply may grow to a length. The second argument is the length of the string that
/// is being added, or 0.
pub type Meter = fn(usize, usize) -> bool;

/// A [`Meter`] is asked again after this many bytes.
const METER_STEP_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Copy)]
struct Metering {
    meter: Meter,
    /// Where the metered reply begins.
    start: usize,
    /// See [`Encoder::set_limit`].
    limit: usize,
}

/// Appends replies to a buffer, in the protocol version of the connection. Types that RESP2 lacks
/// take the form that Redis uses for RESP2 clients.
#[derive(Debug, Clone, Default)]
pub struct Encoder {
    buf: Vec<u8>,
    proto: Protocol,
    double_format: DoubleFormat,
    /// Maximum length of the buffer in bytes, or the length at which the meter is asked.
    limit: usize,
    metering: Option<Metering>,
    /// The offset of the first string that was omitted because of `limit`.
    missing_at: Option<usize>,
    accepts_gap: bool,
    /// The offset of a bulk string's omitted contents. See [`Encoder::bulk_with_gap`].
    gap: Option<usize>,
    /// See [`Encoder::recording`].
    is_recording: bool,
}

impl Encoder {
    /// An encoder with an empty buffer.
    pub const fn new(proto: Protocol) -> Self {
        Self::with_buffer(Vec::new(), proto)
    }

    /// An encoder that appends to `buf`.
    pub const fn with_buffer(buf: Vec<u8>, proto: Protocol) -> Self {
        Self {
            buf,
            proto,
            double_format: DoubleFormat::Shortest,
            limit: usize::MAX,
            metering: None,
            missing_at: None,
            accepts_gap: false,
            gap: None,
            is_recording: false,
        }
    }

    /// An encoder for replies that are stored, and sent later in either version. It writes RESP3,
    /// but keeps RESP2's null array, which could not otherwise be distinguished from a null string.
    pub fn recording() -> Self {
        Self { is_recording: true, ..Self::new(Protocol::Resp3) }
    }

    /// Whether it was made by [`Encoder::recording`].
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.is_recording
    }

    /// Omits strings that would make the buffer longer than `limit`. The buffer is then not a valid
    /// reply: see [`Encoder::is_overflown`].
    pub fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Makes further strings depend on a meter as they do on the limit, which must be set first.
    pub fn set_meter(&mut self, meter: Option<Meter>) {
        let limit = self.metering.map_or(self.limit, |metering| metering.limit);
        let start = self.buf.len();
        self.metering = meter.map(|meter| Metering { meter, start, limit });
        self.limit = if meter.is_some() { limit.min(start + METER_STEP_BYTES) } else { limit };
    }

    /// Frees the memory of a long reply that was discarded.
    pub fn shrink(&mut self) {
        self.buf.shrink_to(METER_STEP_BYTES);
    }

    /// Whether a string was omitted because of the limit.
    #[inline]
    pub fn is_overflown(&self) -> bool {
        self.missing_at.is_some()
    }

    /// Whether `bytes` more would exceed the limit. Records the first overflow.
    #[inline]
    fn exceeds_limit(&mut self, bytes: usize) -> bool {
        self.buf.len().saturating_add(bytes) > self.limit && self.overflows(bytes, bytes)
    }

    #[cold]
    fn overflows(&mut self, bytes: usize, string_len: usize) -> bool {
        let len = self.buf.len().saturating_add(bytes);
        if let Some(Metering { meter, start, limit }) = self.metering
            && len <= limit
            && meter(len.saturating_sub(start) + METER_STEP_BYTES, string_len)
        {
            self.limit = limit.min(len + METER_STEP_BYTES);
            // Headers are not metered, and get a step of their own.
            pool::avoid_doubling(&mut self.buf, bytes + 2 * METER_STEP_BYTES);
            return false;
        }
        if self.missing_at.is_none() {
            self.missing_at = Some(self.buf.len());
            // A placeholder byte, so that truncating to a later offset keeps the overflow.
            self.buf.push(b' ');
        }
        true
    }

    /// The version replies are written in.
    #[inline]
    pub fn protocol(&self) -> Protocol {
        self.proto
    }

    /// Changes the version for the replies that follow.
    pub fn set_protocol(&mut self, proto: Protocol) {
        self.proto = proto;
    }

    /// How doubles are printed.
    #[inline]
    pub fn double_format(&self) -> DoubleFormat {
        self.double_format
    }

    /// Changes how the doubles that follow are printed.
    #[inline]
    pub fn set_double_format(&mut self, format: DoubleFormat) {
        self.double_format = format;
    }

    /// Bytes in the buffer.
    #[inline]
    pub fn len(&self) -> usize {
        self.buf.len()
    }

    /// Whether the buffer is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.buf.is_empty()
    }

    /// Discards everything after the first `len` bytes.
    #[inline]
    pub fn truncate(&mut self, len: usize) {
        self.buf.truncate(len);
        self.missing_at = self.missing_at.filter(|&at| at < len);
        self.gap = self.gap.filter(|&at| at < len);
    }

    /// Inserts encoded replies at an offset between two others. The limit does not apply to them.
    pub fn insert(&mut self, at: usize, bytes: &[u8]) {
        self.buf.splice(at..at, bytes.iter().copied());
        let shift = |offset: usize| if offset >= at { offset + bytes.len() } else { offset };
        self.missing_at = self.missing_at.map(shift);
        self.gap = self.gap.map(shift);
    }

    /// Empties the buffer and keeps its memory.
    #[inline]
    pub fn clear(&mut self) {
        self.truncate(0);
    }

    /// Empties the buffer and keeps at most `kept` bytes of capacity.
    #[inline]
    pub fn clear_to(&mut self, kept: usize) {
        self.clear();
        self.buf.shrink_to(kept);
    }

    /// The bytes written so far.
    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        &self.buf
    }

    /// Takes the bytes written so far and leaves an empty buffer.
    pub fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.buf)
    }

    /// Returns the buffer.
    pub fn into_inner(self) -> Vec<u8> {
        self.buf
    }

    /// The status `OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.buf.extend_from_slice(OK);
    }

    /// A simple string (status). CR and LF in it become spaces.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// A simple string whose text need not be UTF-8.
    pub fn simple_bytes(&mut self, text: &[u8]) {
        self.line(b'+', text);
    }

    /// An error: its code, a space and the message. CR and LF in it become spaces.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text.as_bytes());
    }

    /// An error whose text quotes bytes of the client's that need not be UTF-8.
    pub fn error_bytes(&mut self, text: &[u8]) {
        self.line(b'-', text);
    }

    /// Replies that have been encoded elsewhere, in the same protocol.
    #[inline]
    pub fn raw(&mut self, replies: &[u8]) {
        if self.buf.len() + replies.len() > self.limit && self.overflows(replies.len(), 0) {
            return;
        }
        let len = self.buf.len() + replies.len();
        pool::grow(&mut self.buf, len);
        self.buf.extend_from_slice(replies);
    }

    /// An integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        match value {
            0 => self.buf.extend_from_slice(ZERO),
            1 => self.buf.extend_from_slice(ONE),
            2..100_000 => self.short_header(b':', value as u32),
            _ => self.header(b':', value),
        }
    }

    /// Most counts and lengths fit into one word with their framing, which saves a call to copy.
    #[inline]
    fn short_header(&mut self, kind: u8, value: u32) {
        // Divides two pairs of digits by ten at once. The first digit ends up in the lowest byte.
        let pairs = (value % 10_000 / 100) | (value % 100) << 16;
        let tens = ((pairs * 103) >> 10) & 0x000f_000f;
        let digits = u64::from(value / 10_000) | u64::from(tens | (pairs - 10 * tens) << 8) << 8;
        let leading_zeros = digits.trailing_zeros() / 8;
        let line = (digits | u64::from_le_bytes(*b"00000\r\n\0")) >> (8 * leading_zeros);
        let end = self.buf.len() + 8 - leading_zeros as usize;
        self.buf.extend_from_slice(&(line << 8 | u64::from(kind)).to_le_bytes());
        self.buf.truncate(end);
    }

    /// A bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        if self.exceeds_limit(bytes.len()) {
            return;
        }
        if bytes.len() <= MAX_SHORT_BULK && self.buf.capacity() - self.buf.len() >= SHORT_FRAME {
            return self.short_bulk(bytes);
        }
        let len = self.buf.len() + bytes.len() + 32;
        pool::grow(&mut self.buf, len);
        self.buf.reserve(bytes.len() + 32);
        match bytes.len() {
            // Most strings are short, and these special cases halve the time for them.
            len @ 10..100 => {
                let digits = [len / 10, len % 10].map(|digit| b'0' + digit as u8);
                self.buf.extend_from_slice(&[b'$', digits[0], digits[1], b'\r', b'\n']);
            }
            len @ 100..1000 => {
                let [a, b, c] = [len / 100, len / 10 % 10, len % 10].map(|it| b'0' + it as u8);
                self.buf.extend_from_slice(&[b'$', a, b, c, b'\r', b'\n']);
            }
            len => self.length(b'$', len),
        }
        self.buf.extend_from_slice(bytes);
        self.buf.extend_from_slice(CRLF);
    }

    /// Most elements of collections are so short that a call to copy them, and a check of the
    /// capacity for each part, would take most of their time.
    #[inline(always)]
    fn short_bulk(&mut self, bytes: &[u8]) {
        let start = self.buf.len();
        let len = bytes.len();
        self.buf.extend_from_slice(&[0; SHORT_FRAME]);
        let frame = &mut self.buf[start..start + SHORT_FRAME];
        let header_len = if len < 10 {
            frame[..4].copy_from_slice(&[b'$', b'0' + len as u8, b'\r', b'\n']);
            4
        } else {
            let [tens, ones] = [len as u8 / 10, len as u8 % 10].map(|digit| b'0' + digit);
            frame[..5].copy_from_slice(&[b'$', tens, ones, b'\r', b'\n']);
            5
        };
        let body = &mut frame[header_len..];
        match len {
            16.. => copy_ends::<16>(body, bytes),
            8.. => copy_ends::<8>(body, bytes),
            4.. => copy_ends::<4>(body, bytes),
            2.. => copy_ends::<2>(body, bytes),
            _ => copy_ends::<1>(body, bytes),
        }
        body[len..len + CRLF.len()].copy_from_slice(CRLF);
        self.buf.truncate(start + header_len + len + CRLF.len());
    }

    /// Declares that the sender of the buffer can fill a gap in it.
    pub fn allow_gap(&mut self) {
        self.accepts_gap = true;
    }

    /// Whether [`Encoder::bulk_with_gap`] may be called.
    #[inline]
    pub fn accepts_gap(&self) -> bool {
        self.accepts_gap && self.gap.is_none()
    }

    /// A bulk string of `len` bytes that the sender inserts at [`Encoder::gap`].
    pub fn bulk_with_gap(&mut self, len: usize) {
        debug_assert!(self.accepts_gap());
        if !self.exceeds_limit(len) {
            self.header(b'$', len);
            self.gap = Some(self.buf.len());
            self.buf.extend_from_slice(CRLF);
        }
    }

    /// The offset at which a bulk string's contents were omitted.
    #[inline]
    pub fn gap(&self) -> Option<usize> {
        self.gap
    }

    /// A bulk string of text.
    #[inline]
    pub fn bulk_str(&mut self, text: &str) {
        self.bulk(text.as_bytes());
    }

    /// A bulk string, or null for `None`.
    pub fn bulk_or_null(&mut self, bytes: Option<impl AsRef<[u8]>>) {
        match bytes {
            Some(bytes) => self.bulk(bytes.as_ref()),
            None => self.null(),
        }
    }

    /// The absence of a value.
    #[inline]
    pub fn null(&mut self) {
        self.versioned(NULL_BULK, NULL);
    }

    /// The absence of an array.
    #[inline]
    pub fn null_array(&mut self) {
        self.versioned(NULL_ARRAY, if self.is_recording { NULL_ARRAY } else { NULL });
    }

    /// The header of an array; `len` replies follow.
    #[inline]
    pub fn array(&mut self, len: usize) {
        self.length(b'*', len);
    }

    /// The header of a map; `len` pairs of replies follow. RESP2: an array of keys and values.
    pub fn map(&mut self, len: usize) {
        self.aggregate(Aggregate::Map, len);
    }

    /// The header of a set; `len` replies follow. RESP2: an array.
    pub fn set(&mut self, len: usize) {
        self.aggregate(Aggregate::Set, len);
    }

    /// The header of an out-of-band message; `len` replies follow. RESP2: an array.
    pub fn push(&mut self, len: usize) {
        self.header(if self.proto == Protocol::Resp3 { b'>' } else { b'*' }, len);
    }

    /// The header of attributes of the reply that comes after them; `len` pairs of replies follow.
    /// RESP2 has none: nothing is written, false is returned and no pairs may follow.
    pub fn attribute(&mut self, len: usize) -> bool {
        let known = self.proto == Protocol::Resp3;
        if known {
            self.header(b'|', len);
        }
        known
    }

    /// A boolean. RESP2: the integer 1 or 0.
    pub fn boolean(&mut self, value: bool) {
        if value { self.versioned(ONE, TRUE) } else { self.versioned(ZERO, FALSE) }
    }

    /// A double, in the encoder's [`DoubleFormat`]. RESP2: a bulk string.
    pub fn double(&mut self, value: f64) {
        let text = DoubleText::new(value, self.double_format);
        self.bulk_or_line(b',', text.as_bytes());
    }

    /// A double in another spelling than that of [`Encoder::double`]. RESP2: a bulk string.
    pub fn double_text(&mut self, text: &str) {
        self.bulk_or_line(b',', text.as_bytes());
    }

    /// An integer beyond 64 bits, in decimal. RESP2: a bulk string.
    pub fn big_number(&mut self, digits: &str) {
        self.bulk_or_line(b'(', digits.as_bytes());
    }

    /// Text to be shown as it is. `format` is three ASCII characters, `txt` or `mkd`; another
    /// length is cut or filled with spaces. RESP2: a bulk string of the text alone.
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        if self.proto == Protocol::Resp2 {
            return self.bulk(text);
        }
        if self.exceeds_limit(text.len()) {
            return;
        }
        let mut kind = *b"   :";
        for (place, byte) in kind[..3].iter_mut().zip(format.bytes()) {
            *place = byte;
        }
        self.header(b'=', text.len() + kind.len());
        self.buf.extend_from_slice(&kind);
        self.buf.extend_from_slice(text);
        self.buf.extend_from_slice(CRLF);
    }

    /// Starts an aggregate whose length becomes known only after its elements are written.
    pub fn begin_deferred(&mut self) -> DeferredLength {
        DeferredLength(self.buf.len())
    }

    /// Turns the output since `mark` into an array of `len` replies.
    pub fn end_deferred_array(&mut self, mark: DeferredLength, len: usize) {
        self.end_deferred(mark, Aggregate::Array, len);
    }

    /// Turns the output since `mark` into a map of `len` pairs.
    pub fn end_deferred_map(&mut self, mark: DeferredLength, len: usize) {
        self.end_deferred(mark, Aggregate::Map, len);
    }

    /// Turns the output since `mark` into a set of `len` replies.
    pub fn end_deferred_set(&mut self, mark: DeferredLength, len: usize) {
        self.end_deferred(mark, Aggregate::Set, len);
    }

    /// Writes the header after the elements, and rotates it to their front.
    fn end_deferred(&mut self, mark: DeferredLength, kind: Aggregate, len: usize) {
        let end = self.buf.len();
        self.aggregate(kind, len);
        let header = self.buf.len() - end;
        if let Some(written) = self.buf.get_mut(mark.0..) {
            written.rotate_right(header);
        }
    }

    fn aggregate(&mut self, kind: Aggregate, len: usize) {
        match (kind, self.proto) {
            (Aggregate::Map, Protocol::Resp3) => self.length(b'%', len),
            (Aggregate::Map, Protocol::Resp2) => self.length(b'*', len * 2),
            (Aggregate::Set, Protocol::Resp3) => self.length(b'~', len),
            (Aggregate::Set, Protocol::Resp2) | (Aggregate::Array, _) => self.length(b'*', len),
        }
    }

    /// [`Encoder::header`] of a length.
    fn length(&mut self, kind: u8, len: usize) {
        match len {
            0..10 => self.buf.extend_from_slice(&[kind, b'0' + len as u8, b'\r', b'\n']),
            10..100_000 => self.short_header(kind, len as u32),
            _ => self.header(kind, len),
        }
    }

    /// A type byte, an integer and the line end.
    #[inline]
    fn header(&mut self, kind: u8, value: impl itoa::Integer) {
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(value).as_bytes();
        self.buf.reserve(digits.len() + 3);
        self.buf.push(kind);
        self.buf.extend_from_slice(digits);
        self.buf.extend_from_slice(CRLF);
    }

    /// A type byte, the text with CR and LF replaced by spaces, and the line end.
    fn line(&mut self, kind: u8, text: &[u8]) {
        self.buf.reserve(text.len() + 3);
        self.buf.push(kind);
        self.buf.extend(text.iter().map(|&byte| match byte {
            b'\r' | b'\n' => b' ',
            other => other,
        }));
        self.buf.extend_from_slice(CRLF);
    }

    fn bulk_or_line(&mut self, kind: u8, text: &[u8]) {
        match self.proto {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.line(kind, text),
        }
    }

    #[inline]
    fn versioned(&mut self, resp2: &[u8], resp3: &[u8]) {
        self.buf.extend_from_slice(if self.proto == Protocol::Resp3 { resp3 } else { resp2 });
    }
}

/// Copies the first and the last `N` bytes, which is all of `N` to `2 * N` bytes.
#[inline(always)]
fn copy_ends<const N: usize>(target: &mut [u8], bytes: &[u8]) {
    if let (Some(&first), Some(&last)) = (bytes.first_chunk::<N>(), bytes.last_chunk::<N>()) {
        target[..N].copy_from_slice(&first);
        target[bytes.len() - N..bytes.len()].copy_from_slice(&last);
    }
}

/// Aggregates whose header may be deferred.
#[derive(Clone, Copy)]
enum Aggregate {
    Array,
    Map,
    Set,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bulk_string_of_any_length_is_framed_with_any_spare_capacity() {
        for len in 0..120 {
            let bytes: Vec<u8> = (1..=len).collect();
            let expected = [format!("+OK\r\n${len}\r\n").as_bytes(), &bytes, b"\r\n"].concat();
            for capacity in 0..60 {
                let mut encoder =
                    Encoder::with_buffer(Vec::with_capacity(capacity), Protocol::Resp2);
                encoder.ok();
                encoder.bulk(&bytes);
                assert_eq!(encoder.as_slice(), expected);
            }
        }
    }
}
