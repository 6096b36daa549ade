//! The encoding of small records that are stored or sent between nodes. A number is 8 bytes,
//! little-endian, and a count precedes each list and byte string.

#![forbid(unsafe_code)]

/// Appends fields.
#[derive(Default)]
pub struct Writer(pub Vec<u8>);

impl Writer {
    /// A number or a flag.
    pub fn number(&mut self, number: impl Into<u64>) -> &mut Writer {
        self.0.extend_from_slice(&number.into().to_le_bytes());
        self
    }

    /// A byte string or a text.
    pub fn bytes(&mut self, bytes: impl AsRef<[u8]>) -> &mut Writer {
        let bytes = bytes.as_ref();
        self.number(bytes.len() as u64).0.extend_from_slice(bytes);
        self
    }

    /// One byte that says whether a byte string follows.
    pub fn optional(&mut self, bytes: Option<&[u8]>) -> &mut Writer {
        self.0.push(bytes.is_some().into());
        bytes.into_iter().fold(self, Writer::bytes)
    }

    /// A list, whose items `write` appends.
    pub fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Writer, &T)) -> &mut Writer {
        self.number(items.len() as u64);
        items.iter().for_each(|item| write(self, item));
        self
    }

    /// The record.
    pub fn finish(self) -> Vec<u8> {
        self.0
    }
}

/// Takes fields from the front of its bytes. Every method returns `None` if those end too early or
/// are invalid.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// A number that fits `T`.
    pub fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        u64::from_le_bytes(self.0.split_off(..8)?.try_into().ok()?).try_into().ok()
    }

    /// Whether a number is other than 0.
    pub fn flag(&mut self) -> Option<bool> {
        Some(self.number::<u64>()? != 0)
    }

    /// A byte string.
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let len: usize = self.number()?;
        self.0.split_off(..len)
    }

    /// A byte string in UTF-8.
    pub fn text(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.to_vec()).ok()
    }

    /// See [`Writer::optional`].
    pub fn optional(&mut self) -> Option<Option<&'a [u8]>> {
        match self.0.split_off_first()? {
            0 => Some(None),
            _ => self.bytes().map(Some),
        }
    }

    /// A list, whose items `read` takes.
    pub fn list<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number::<u64>()?).map(|_| read(self)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Releases have stored these bytes.
    const RECORD: &[u8] = b"\x02\x01\0\0\0\0\0\0\
        \x02\0\0\0\0\0\0\0hi\
        \0\
        \x01\x01\0\0\0\0\0\0\0x\
        \x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0";

    fn is_read_whole(bytes: &[u8]) -> Option<bool> {
        let mut input = Reader(bytes);
        let is_same = input.number::<u16>()? == 258
            && input.text()? == "hi"
            && input.optional()?.is_none()
            && input.optional()? == Some(b"x")
            && input.list(Reader::flag)? == [true];
        Some(is_same && input.0.is_empty())
    }

    #[test]
    fn fields_have_their_released_bytes() {
        let mut out = Writer::default();
        out.number(258u16).bytes("hi").optional(None).optional(Some(b"x"));
        out.list(&[true], |out, flag| _ = out.number(*flag));
        assert_eq!(out.finish(), RECORD);
        assert_eq!(is_read_whole(RECORD), Some(true));
    }

    #[test]
    fn a_truncated_record_or_a_number_out_of_range_is_refused() {
        assert!((0..RECORD.len()).all(|len| is_read_whole(&RECORD[..len]).is_none()));
        assert_eq!(Reader(RECORD).number::<u8>(), None);
    }
}
