//! The page format that all collections share.
//!
//! ```text
//! page = item{count} end{count} count        where each item ends, and how many; 4 bytes each
//! ```
//!
//! An item is an element of a list, a chunk of a stream, or an entry of a [map](crate::map). The
//! root of a list or stream refers to *slices*: runs of consecutive items of a page. Changes
//! shorten and split slices, and never touch a page.

use std::ops::Range;

use ferric_engine::{
    Malformed, NewPage, PageError, PageId, PageSource, WriteBack, WriteBackRequest,
};

/// The flag of a collection that has had pages. It is an object even if its image is short.
pub const PAGED: u8 = 8;

/// Size in bytes of a page's count and of each end offset.
pub(crate) const WORD: usize = size_of::<u32>();

/// A short item with its end offset, in bytes.
const TYPICAL_ITEM: usize = 24;

/// Maximum number of slices that are combined into one page.
const MAX_MERGED: usize = 4096;

/// Why part of a value cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageFault {
    /// The page's error.
    pub error: PageError,
    /// The affected part of the value, if the page is corrupt.
    pub part: String,
}

impl PageFault {
    pub(crate) fn new(error: PageError, part: impl FnOnce() -> String) -> PageFault {
        PageFault { error, part: if error == PageError::Damaged { part() } else { String::new() } }
    }
}

/// The source of a value that has no pages.
pub struct NoPages;

impl PageSource for NoPages {
    fn read(&mut self, _id: PageId) -> Result<&[u8], PageError> {
        Err(PageError::Damaged)
    }

    fn read_ahead(&mut self, _ids: &mut dyn Iterator<Item = PageId>) {}
}

/// A page that is being written.
pub(crate) struct PageWriter {
    bytes: Vec<u8>,
    ends: Vec<u32>,
}

impl PageWriter {
    /// For a page of about `len` bytes.
    pub(crate) fn new(len: usize) -> PageWriter {
        PageWriter {
            bytes: Vec::with_capacity(len + WORD),
            ends: Vec::with_capacity(len / TYPICAL_ITEM),
        }
    }

    /// Adds the item that `write` appends.
    pub(crate) fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.bytes);
        // The engine rejects longer records.
        self.ends.push(u32::try_from(self.bytes.len()).unwrap_or(u32::MAX));
    }

    #[inline]
    pub(crate) fn push_bytes(&mut self, item: &[u8]) {
        self.push(|out| out.extend_from_slice(item));
    }

    #[inline]
    pub(crate) fn item(&self, at: usize) -> &[u8] {
        let start = at.checked_sub(1).map_or(0, |previous| self.ends[previous]);
        &self.bytes[start as usize..self.ends[at] as usize]
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.count()).map(|at| self.item(at))
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }

    /// Number of items.
    pub(crate) fn count(&self) -> usize {
        self.ends.len()
    }

    /// Bytes of the items and their ends.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + self.ends.len() * WORD
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        let count = self.ends.len() as u32;
        self.bytes.extend(self.ends.iter().chain([&count]).flat_map(|word| word.to_le_bytes()));
        self.bytes
    }
}

/// A page that is being read.
#[derive(Clone, Copy)]
pub(crate) struct Page<'p> {
    items: &'p [u8],
    ends: &'p [[u8; WORD]],
}

impl<'p> Page<'p> {
    pub(crate) fn parse(bytes: &'p [u8]) -> Result<Page<'p>, PageError> {
        let (rest, count) = bytes.split_last_chunk::<WORD>().ok_or(PageError::Damaged)?;
        let at = rest.len().checked_sub(u32::from_le_bytes(*count) as usize * WORD);
        let (items, ends) = rest.split_at(at.ok_or(PageError::Damaged)?);
        Ok(Page { items, ends: ends.as_chunks().0 })
    }

    pub(crate) fn count(self) -> usize {
        self.ends.len()
    }

    #[inline]
    pub(crate) fn item(self, at: usize) -> Result<&'p [u8], PageError> {
        let end = |at: usize| self.ends.get(at).map(|end| u32::from_le_bytes(*end) as usize);
        let start = at.checked_sub(1).map_or(Some(0), end);
        let item = start.zip(end(at)).and_then(|(start, end)| self.items.get(start..end));
        item.ok_or(PageError::Damaged)
    }
}

/// The first run of at least three parts, with the lengths `lens`, that fits a page of `len` bytes.
/// If there is none, the parts average more than a quarter of a page.
pub(crate) fn short_run(lens: impl Iterator<Item = usize>, len: usize) -> Option<Range<usize>> {
    let (mut run, mut sum) = (0..0, 0);
    for (at, part_len) in lens.enumerate() {
        if sum + part_len > len || run.len() == MAX_MERGED {
            if run.len() >= 3 {
                break;
            }
            (run.start, sum) = (at, 0);
        }
        (run.end, sum) = (at + 1, sum + part_len);
    }
    (run.len() >= 3).then_some(run)
}

/// The number of resident parts, with the lengths `lens`, that form the next page of about `len`
/// bytes, and their total length. A short remainder is included, since it would make a poor page of
/// its own.
pub(crate) fn next_page(lens: impl Iterator<Item = usize>, len: usize) -> (usize, usize) {
    let (mut all, mut enough) = ((0, 0), None);
    for part_len in lens {
        all = (all.0 + 1, all.1 + part_len);
        if all.1 >= len {
            let enough = *enough.get_or_insert(all);
            if all.1 > len + len / 4 {
                return enough;
            }
        }
    }
    all
}

/// The step in which the page that `build` makes replaces a slice.
pub(crate) fn replacement(
    WriteBackRequest { family, new_number, .. }: WriteBackRequest<'_>,
    build: impl FnOnce(PageId) -> Option<NewPage>,
) -> Result<WriteBack, PageError> {
    let number = new_number().ok_or(PageError::Damaged)?;
    let NewPage { bytes, delta } = build(PageId { family, number }).ok_or(PageError::Damaged)?;
    let replaced_bytes = bytes.len() as u64;
    Ok(WriteBack { pages: vec![(number, bytes)], delta, replaced: Vec::new(), replaced_bytes })
}

/// Appends a page's family or number, which is random.
pub(crate) fn put_word(out: &mut Vec<u8>, word: u64) {
    out.extend_from_slice(&word.to_le_bytes());
}

/// Reads what [`put_word`] appended.
pub(crate) fn read_word(reader: &mut crate::wire::Reader<'_>) -> Result<u64, Malformed> {
    Ok(u64::from_le_bytes(reader.take(8)?.try_into().map_err(|_| Malformed)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn items_are_read_back(items: Vec<Vec<u8>>) {
            let mut writer = PageWriter::new(0);
            items.iter().for_each(|item| writer.push(|out| out.extend_from_slice(item)));
            let bytes = writer.finish();
            let page = Page::parse(&bytes).expect("a page");
            for (at, item) in items.iter().enumerate() {
                prop_assert_eq!(page.item(at), Ok(&item[..]));
            }
            prop_assert_eq!(page.item(items.len()), Err(PageError::Damaged));
        }

        #[test]
        fn any_bytes_are_read_without_panic(mut bytes: Vec<u8>, count in 0u32..9, at in 0usize..9) {
            bytes.extend_from_slice(&count.to_le_bytes());
            let _ = Page::parse(&bytes).and_then(|page| page.item(at));
        }
    }

    #[test]
    fn a_page_includes_a_short_remainder() {
        assert_eq!(next_page([40, 40, 40, 4].into_iter(), 100), (4, 124));
        assert_eq!(next_page([40, 40, 40, 40].into_iter(), 100), (3, 120));
        assert_eq!(next_page([500, 1].into_iter(), 100), (1, 500));
        assert_eq!(next_page([7].into_iter(), 100), (1, 7));
    }

    #[test]
    fn only_runs_of_short_parts_are_combined() {
        assert_eq!(short_run([90, 90, 5, 90, 20, 30, 40, 50].into_iter(), 100), Some(4..7));
        assert_eq!(short_run([200, 50, 50, 50, 50].into_iter(), 100), None);
    }
}
