//! The encoding primitives of images and deltas: numbers, and length-prefixed strings.
//!
//! Numbers are LEB128 (DWARF 5, §7.6): seven bits a byte, lowest first, with the top bit set if
//! more follow. Signed ones are mapped to 0, -1, 1, -2 … first (zigzag, Protocol Buffers
//! "Encoding").

use ferric_engine::Malformed;

/// Longest form of a number, in bytes.
pub const MAX_NUMBER: usize = 10;

/// Appends a number.
#[inline]
pub fn put_number(out: &mut Vec<u8>, number: u64) {
    for_each_byte(number, |byte| out.push(byte));
}

/// Passes the bytes of a number to `put`.
#[inline(always)]
pub(crate) fn for_each_byte(mut number: u64, mut put: impl FnMut(u8)) {
    while number >= 0x80 {
        put(number as u8 | 0x80);
        number >>= 7;
    }
    put(number as u8);
}

/// Appends a signed number.
#[inline]
pub fn put_signed(out: &mut Vec<u8>, number: i64) {
    put_number(out, ((number << 1) ^ (number >> 63)) as u64);
}

/// Appends a double, in its 8 bytes.
#[inline]
pub fn put_double(out: &mut Vec<u8>, number: f64) {
    out.extend_from_slice(&number.to_bits().to_le_bytes());
}

/// Appends a string with its length.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Bytes that [`put_number`] appends.
pub fn number_len(number: u64) -> usize {
    (u64::BITS - (number | 1).leading_zeros()).div_ceil(7) as usize
}

/// Bytes that [`put_bytes`] appends.
pub fn bytes_len(bytes: &[u8]) -> usize {
    number_len(bytes.len() as u64) + bytes.len()
}

/// `a == b`, for a search in which most strings differ. Similar names usually differ near one end,
/// which this finds without a call.
#[inline(always)]
pub(crate) fn is_same(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    if a.len() < 4 {
        return a.last() == b.last() && a.first() == b.first() && a.get(1) == b.get(1);
    }
    a.last_chunk::<4>() == b.last_chunk()
        && a.first_chunk::<4>() == b.first_chunk()
        && (a.len() <= 8 || a == b)
}

/// Passes each complete element at the front of `bytes` to `take`, until `read` fails. Returns the
/// number of bytes consumed.
///
/// # Errors
/// `take` fails.
pub fn take_elements<'b, T>(
    bytes: &'b [u8],
    read: impl Fn(&mut Reader<'b>) -> Result<T, Malformed>,
    mut take: impl FnMut(T) -> Result<(), Malformed>,
) -> Result<usize, Malformed> {
    let mut reader = Reader::new(bytes);
    loop {
        let taken = bytes.len() - reader.rest().len();
        let Ok(element) = read(&mut reader) else { return Ok(taken) };
        take(element)?;
    }
}

/// Reads from the front of some bytes.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'b> {
    rest: &'b [u8],
}

impl<'b> Reader<'b> {
    /// Reads `bytes`.
    pub fn new(bytes: &'b [u8]) -> Reader<'b> {
        Reader { rest: bytes }
    }

    /// Calls `step`, which must consume something, until all of `bytes` have been read.
    ///
    /// # Errors
    /// The first error of `step`.
    #[inline]
    pub fn read_all(
        bytes: &'b [u8],
        mut step: impl FnMut(&mut Reader<'b>) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let mut reader = Reader::new(bytes);
        while !reader.is_empty() {
            step(&mut reader)?;
        }
        Ok(())
    }

    /// Whether nothing is left.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The unread bytes.
    #[inline]
    pub fn rest(&self) -> &'b [u8] {
        self.rest
    }

    /// One byte.
    ///
    /// # Errors
    /// Nothing is left.
    #[inline]
    pub fn byte(&mut self) -> Result<u8, Malformed> {
        let (&first, rest) = self.rest.split_first().ok_or(Malformed)?;
        self.rest = rest;
        Ok(first)
    }

    /// A number.
    ///
    /// # Errors
    /// The number is truncated or does not fit 64 bits.
    #[inline]
    pub fn number(&mut self) -> Result<u64, Malformed> {
        match self.rest {
            [byte, rest @ ..] if *byte < 0x80 => {
                self.rest = rest;
                Ok(u64::from(*byte))
            }
            _ => {
                // Through a copy, so that the reader of a loop can stay in registers.
                let mut copy = *self;
                let number = copy.long_number();
                *self = copy;
                number
            }
        }
    }

    #[inline(never)]
    fn long_number(&mut self) -> Result<u64, Malformed> {
        if let [low, high @ ..0x80, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(u64::from(low & 0x7f) | u64::from(*high) << 7);
        }
        let mut number = 0u64;
        for shift in (0..).step_by(7).take(MAX_NUMBER) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits {
                return Err(Malformed);
            }
            number |= bits << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Malformed)
    }

    /// A number that counts or measures something in memory.
    ///
    /// # Errors
    /// As for [`Reader::number`], or it does not fit a `usize`.
    #[inline]
    pub fn size(&mut self) -> Result<usize, Malformed> {
        usize::try_from(self.number()?).map_err(|_| Malformed)
    }

    /// A signed number.
    ///
    /// # Errors
    /// As for [`Reader::number`].
    #[inline]
    pub fn signed(&mut self) -> Result<i64, Malformed> {
        let number = self.number()?;
        Ok((number >> 1) as i64 ^ -((number & 1) as i64))
    }

    /// A double.
    ///
    /// # Errors
    /// The input is truncated.
    #[inline]
    pub fn double(&mut self) -> Result<f64, Malformed> {
        let bytes = self.take(8)?.try_into().map_err(|_| Malformed)?;
        Ok(f64::from_bits(u64::from_le_bytes(bytes)))
    }

    /// The next `len` bytes.
    ///
    /// # Errors
    /// Fewer are left.
    #[inline]
    pub fn take(&mut self, len: usize) -> Result<&'b [u8], Malformed> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(Malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    /// A length-prefixed string.
    ///
    /// # Errors
    /// The input is truncated.
    #[inline]
    pub fn bytes(&mut self) -> Result<&'b [u8], Malformed> {
        let len = self.size()?;
        self.take(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn values_round_trip(number: u64, signed: i64, double: f64, text: Vec<u8>) {
            let mut out = Vec::new();
            put_number(&mut out, number);
            prop_assert_eq!(out.len(), number_len(number));
            put_signed(&mut out, signed);
            put_double(&mut out, double);
            let before = out.len();
            put_bytes(&mut out, &text);
            prop_assert_eq!(out.len() - before, bytes_len(&text));
            let mut reader = Reader::new(&out);
            prop_assert_eq!(reader.number(), Ok(number));
            prop_assert_eq!(reader.signed(), Ok(signed));
            prop_assert_eq!(reader.double().map(f64::to_bits), Ok(double.to_bits()));
            prop_assert_eq!(reader.bytes(), Ok(&text[..]));
            prop_assert!(reader.is_empty());
        }

        #[test]
        fn any_bytes_are_read_without_panic(bytes: Vec<u8>) {
            let mut reader = Reader::new(&bytes);
            while !reader.is_empty() && reader.bytes().is_ok() {}
            let _ = Reader::new(&bytes).number();
        }
    }

    #[test]
    fn numbers_that_do_not_fit_are_refused() {
        for bytes in [&[0xff; 10][..], &[0xff; 11], &[0x80; 3], &[]] {
            assert_eq!(Reader::new(bytes).number(), Err(Malformed), "{bytes:?}");
        }
        let mut largest = [0xff; 10];
        largest[9] = 1;
        assert_eq!(Reader::new(&largest).number(), Ok(u64::MAX));
    }

    #[test]
    fn strings_are_the_same_only_if_every_byte_is() {
        for len in 0..20 {
            let text = vec![7; len];
            assert!(is_same(&text, &text) && !is_same(&text, &vec![7; len + 1]));
            for at in 0..len {
                let mut other = text.clone();
                other[at] = 8;
                assert!(!is_same(&text, &other), "{at} of {len}");
            }
        }
    }
}
