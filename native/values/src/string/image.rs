//! Writing and reading the image of a long string in parts.

use std::any::Any;
use std::sync::Arc;

use ferric_engine::{Decoder, Image, LiveImage, Malformed, Object};

use super::MAX_LEN;
use super::long::{LongString, put_overwrite, read_overwrite};
use super::pages::{Pages, is_zero};
use crate::wire::take_elements;

/// A sparse image omits aligned all-zero blocks of this many bytes.
const BLOCK: usize = 32;

/// How far an image has been written.
pub(super) struct Cursor {
    /// The length of the string when the image was begun.
    len: usize,
    is_sparse: bool,
    at: usize,
}

impl Cursor {
    pub(super) fn new(len: usize, is_sparse: bool) -> Cursor {
        Cursor { len, is_sparse, at: 0 }
    }

    /// Appends the image of about `budget` more bytes of the string; false after the last part.
    fn write_part(&mut self, pages: &Pages, out: &mut Vec<u8>, mut budget: usize) -> bool {
        let bytes = &pages.bytes()[..self.len];
        if !self.is_sparse {
            let end = self.len.min(self.at.saturating_add(budget));
            out.extend_from_slice(&bytes[self.at..end]);
            self.at = end;
            return end < self.len;
        }
        if self.at == 0 {
            put_overwrite(out, self.len, 0, &[]);
        }
        while let Some(page) = pages.next_written(self.at).filter(|page| page.start < self.len) {
            self.at = page.end.min(self.len);
            put_runs(out, page.start, &bytes[page.start..self.at]);
            budget = budget.saturating_sub(page.len());
            if budget == 0 {
                return true;
            }
        }
        false
    }
}

/// Appends an overwrite for each run of blocks that are not all zero.
fn put_runs(out: &mut Vec<u8>, offset: usize, page: &[u8]) {
    let length_of_run = |bytes: &[u8], of_zeros: bool| -> usize {
        let blocks = bytes.chunks(BLOCK).take_while(|block| is_zero(block) == of_zeros);
        blocks.map(<[u8]>::len).sum()
    };
    let mut at = length_of_run(page, true);
    while at < page.len() {
        let end = at + length_of_run(&page[at..], false);
        put_overwrite(out, offset + at, 0, &page[at..end]);
        at = end + length_of_run(&page[end..], true);
    }
}

/// Deltas overwrite bytes unconditionally, and a string never shrinks, so parts may be read at
/// different times.
impl LiveImage for Cursor {
    fn write(
        &mut self,
        object: &dyn Object,
        out: &mut Vec<u8>,
        budget: usize,
    ) -> Result<bool, Malformed> {
        let object: &dyn Any = object;
        let string = object.downcast_ref::<LongString>().ok_or(Malformed)?;
        Ok(self.write_part(string.pages(), out, budget))
    }
}

/// A snapshot of a string.
pub(super) struct Frozen {
    pub pages: Arc<Pages>,
    pub cursor: Cursor,
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        self.cursor.write_part(&self.pages, out, budget)
    }
}

/// Decodes a string incrementally from parts of its image.
pub struct StringDecoder {
    pages: Pages,
    is_sparse: bool,
}

impl StringDecoder {
    /// For an image of about `len` bytes in a record with these flags.
    pub fn new(flags: u8, len: usize) -> StringDecoder {
        let is_sparse = flags & super::SPARSE != 0;
        let pages = Pages::with_capacity(if is_sparse { 0 } else { len.min(MAX_LEN) });
        StringDecoder { pages, is_sparse }
    }
}

impl Decoder for StringDecoder {
    fn take(&mut self, bytes: &[u8]) -> Result<usize, Malformed> {
        if !self.is_sparse {
            self.pages.write(self.pages.bytes().len(), bytes);
            return Ok(bytes.len());
        }
        take_elements(bytes, read_overwrite, |(offset, bytes)| {
            let fits = offset.checked_add(bytes.len()).is_some_and(|end| end <= MAX_LEN);
            fits.then(|| self.pages.write(offset, bytes)).ok_or(Malformed)
        })
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn Object>, Malformed> {
        Ok(Box::new(LongString::of(self.pages, self.is_sparse)))
    }
}
