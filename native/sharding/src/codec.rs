//! The encoding of records and maps: a number is 8 bytes, little-endian, and a count precedes each
//! list and text.

#[derive(Default)]
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    pub(crate) fn number(&mut self, number: impl Into<u64>) -> &mut Writer {
        self.0.extend_from_slice(&number.into().to_le_bytes());
        self
    }

    pub(crate) fn text(&mut self, text: &str) -> &mut Writer {
        self.number(text.len() as u64).0.extend_from_slice(text.as_bytes());
        self
    }

    pub(crate) fn list<T>(&mut self, items: &[T], write: impl Fn(&mut Writer, &T)) -> &mut Writer {
        self.number(items.len() as u64);
        items.iter().for_each(|item| write(self, item));
        self
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }
}

/// Every method returns `None` if the input ends too early or is invalid.
pub(crate) struct Reader<'a>(pub &'a [u8]);

impl Reader<'_> {
    pub(crate) fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        u64::from_le_bytes(*number).try_into().ok()
    }

    pub(crate) fn flag(&mut self) -> Option<bool> {
        Some(self.number::<u64>()? != 0)
    }

    pub(crate) fn text(&mut self) -> Option<String> {
        let len: usize = self.number()?;
        String::from_utf8(self.0.split_off(..len)?.to_vec()).ok()
    }

    pub(crate) fn list<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number::<u64>()?).map(|_| read(self)).collect()
    }
}
