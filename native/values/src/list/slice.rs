//! Consecutive elements of a list that are in a page.

use ferric_engine::Malformed;

use crate::page::{put_word, read_word};
use crate::wire::{Reader, put_number};

/// The elements' location in a page. Their count is stored separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slice {
    /// The number of the page.
    pub(super) page: u64,
    /// The first element's number in the page.
    pub(super) from: u32,
    /// The elements' size in the page; an estimate unless they are the whole page.
    pub(super) bytes: u32,
}

impl Slice {
    /// `count` of its `len` elements, from the one at `at` on.
    pub(super) fn part(self, len: usize, at: usize, count: usize) -> Slice {
        // A page has fewer than 2^32 elements, see `read`.
        let before = |at: usize| (u64::from(self.bytes) * at as u64 / len as u64) as u32;
        Slice {
            page: self.page,
            from: self.from + at as u32,
            bytes: before(at + count) - before(at),
        }
    }

    /// Appends it with the number of its elements.
    pub(super) fn put(self, out: &mut Vec<u8>, len: usize) {
        put_word(out, self.page);
        for number in [u64::from(self.from), len as u64, u64::from(self.bytes)] {
            put_number(out, number);
        }
    }

    /// Reads what [`Slice::put`] appended.
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<(Slice, usize), Malformed> {
        let page = read_word(reader)?;
        let mut short = || u32::try_from(reader.number()?).map_err(|_| Malformed);
        let (from, len, bytes) = (short()?, short()?, short()?);
        if len == 0 || from.checked_add(len).is_none() {
            return Err(Malformed);
        }
        Ok((Slice { page, from, bytes }, len as usize))
    }
}
