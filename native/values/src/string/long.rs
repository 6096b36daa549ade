//! Long strings that are changed in place, such as bitmaps and append-only logs. They are objects,
//! so that the cost of a change depends on its size and not on the string's length.
//!
//! A delta is a sequence of one or more overwrites:
//!
//! ```text
//! offset (number) · bytes (with their length)
//! ```
//!
//! An overwrite extends the string as needed. Since format 5 it may begin past the end, and zeros
//! fill the gap.
//!
//! The image is the string. In a record with the flag [`SPARSE`] it is a delta that builds the
//! string from an empty one. A string has such an image once it has had a gap of a page or more, so
//! only in a store of format 5.

use std::sync::Arc;

use ferric_engine::{Image, LiveImage, Malformed, Object};

use super::image::{Cursor, Frozen};
use super::pages::{PAGE, Pages};
use super::{MAX_LEN, SPARSE};
use crate::wire::{MAX_NUMBER, Reader, put_number};

/// A long string. Its bytes are contiguous, as all readers require. A reader that holds them beyond
/// the key's lock shares them, and the next change copies them once.
pub struct LongString {
    pages: Arc<Pages>,
    is_sparse: bool,
    undo_log: Option<Box<UndoLog>>,
}

/// The state needed to undo a transaction's changes to the string.
struct UndoLog {
    len: usize,
    is_sparse: bool,
    /// The bytes that were overwritten, with their offsets, in order.
    overwritten: Vec<(usize, Vec<u8>)>,
}

impl LongString {
    /// An object with this value.
    pub fn new(value: &[u8]) -> LongString {
        let mut pages = Pages::with_capacity(value.len());
        pages.write(0, value);
        LongString::of(pages, false)
    }

    pub(super) fn of(pages: Pages, is_sparse: bool) -> LongString {
        LongString { pages: Arc::new(pages), is_sparse, undo_log: None }
    }

    pub(super) fn pages(&self) -> &Pages {
        &self.pages
    }

    /// The number of bytes that the next change copies because the string is shared.
    pub fn shared_bytes(&self) -> usize {
        if Arc::strong_count(&self.pages) > 1 { self.pages.written_bytes() } else { 0 }
    }

    fn cursor(&self) -> Cursor {
        Cursor::new(self.bytes().len(), self.is_sparse)
    }
}

/// Appends an overwrite to a delta: `zeros` zero bytes, then `bytes`.
pub fn put_overwrite(delta: &mut Vec<u8>, offset: usize, zeros: usize, bytes: &[u8]) {
    delta.reserve(2 * MAX_NUMBER + zeros + bytes.len());
    put_number(delta, offset as u64);
    put_number(delta, (zeros + bytes.len()) as u64);
    delta.resize(delta.len() + zeros, 0);
    delta.extend_from_slice(bytes);
}

pub(crate) fn read_overwrite<'b>(reader: &mut Reader<'b>) -> Result<(usize, &'b [u8]), Malformed> {
    Ok((reader.size()?, reader.bytes()?))
}

impl Object for LongString {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        if delta.is_empty() {
            return Ok(());
        }
        let (pages, mut reader) = (Arc::make_mut(&mut self.pages), Reader::new(delta));
        while !reader.is_empty() {
            let ((offset, bytes), len) = (read_overwrite(&mut reader)?, pages.bytes().len());
            let end = offset.checked_add(bytes.len()).filter(|end| *end <= len.max(MAX_LEN));
            let end = end.ok_or(Malformed)?;
            self.is_sparse |= offset >= len + PAGE;
            if let Some(undo_log) = &mut self.undo_log {
                pages.lengthen(end);
                undo_log.overwritten.push((offset, pages.bytes()[offset..end].to_vec()));
            }
            pages.write(offset, bytes);
        }
        Ok(())
    }

    fn heap_bytes(&self) -> usize {
        self.pages.heap_bytes() + size_of::<LongString>()
    }

    fn image_len(&self) -> usize {
        if self.is_sparse { self.pages.written_bytes() + MAX_NUMBER } else { self.bytes().len() }
    }

    fn bytes(&self) -> &[u8] {
        self.pages.bytes()
    }

    fn freeze(&self) -> Box<dyn Image> {
        Box::new(Frozen { pages: Arc::clone(&self.pages), cursor: self.cursor() })
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        let (pages, is_sparse) = (Arc::clone(&self.pages), self.is_sparse);
        Some(Box::new(LongString { pages, is_sparse, undo_log: None }))
    }

    fn begin_tentative(&mut self) -> bool {
        let (len, is_sparse) = (self.bytes().len(), self.is_sparse);
        self.undo_log = Some(Box::new(UndoLog { len, is_sparse, overwritten: Vec::new() }));
        true
    }

    fn end_tentative(&mut self) -> Result<(), Malformed> {
        let undo_log = self.undo_log.take().ok_or(Malformed)?;
        let pages = Arc::make_mut(&mut self.pages);
        undo_log.overwritten.iter().rev().for_each(|(offset, bytes)| pages.write(*offset, bytes));
        pages.shorten(undo_log.len);
        self.is_sparse = undo_log.is_sparse;
        Ok(())
    }

    fn image_flags(&self, flags: u8) -> u8 {
        if self.is_sparse { flags | SPARSE } else { flags & !SPARSE }
    }

    fn live_image(&self) -> Option<Box<dyn LiveImage>> {
        Some(Box::new(self.cursor()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::decode;
    use crate::string::meta_with;
    use proptest::prelude::*;

    type Overwrite = (usize, usize, Vec<u8>);

    /// Overwrites of a string of a few pages, which often begin past its end.
    fn overwrites() -> impl Strategy<Value = Vec<Overwrite>> {
        prop::collection::vec((0..5 * PAGE, 0usize..9, any::<Vec<u8>>()), 0..8)
    }

    /// The delta of the overwrites, which are also made in `value`.
    fn delta_of(overwrites: &[Overwrite], value: &mut Vec<u8>) -> Vec<u8> {
        let mut delta = Vec::new();
        for (offset, zeros, bytes) in overwrites {
            put_overwrite(&mut delta, *offset, *zeros, bytes);
            let end = offset + zeros + bytes.len();
            value.resize(value.len().max(end), 0);
            value[*offset..offset + zeros].fill(0);
            value[offset + zeros..end].copy_from_slice(bytes);
        }
        delta
    }

    proptest! {
        #[test]
        fn overwrites_are_applied(value: Vec<u8>, overwrites in overwrites(), budget in 1..2 * PAGE) {
            let (mut object, mut expected) = (LongString::new(&value), value.clone());
            let before = object.snapshot().expect("it has snapshots");
            let frozen = object.freeze();
            prop_assert_eq!(object.apply(&delta_of(&overwrites, &mut expected)), Ok(()));
            prop_assert_eq!(object.bytes(), &expected);
            // Neither a snapshot nor an image that is being written changes.
            prop_assert_eq!(before.bytes(), &value);
            let images = [(frozen, 0, &value), (object.freeze(), object.image_flags(0), &expected)];
            for (mut frozen, flags, expected) in images {
                let mut image = Vec::new();
                while frozen.write(&mut image, budget) {}
                let decoded = decode(meta_with(flags, 0), &image).expect("its image");
                prop_assert_eq!(decoded.bytes(), expected);
            }
        }

        #[test]
        fn tentative_changes_are_fully_undone(value: Vec<u8>, tried in overwrites(), made in overwrites()) {
            let (mut object, mut expected) = (LongString::new(&value), value.clone());
            prop_assert!(object.begin_tentative());
            prop_assert_eq!(object.apply(&delta_of(&tried, &mut expected)), Ok(()));
            prop_assert_eq!(object.bytes(), &expected);
            prop_assert_eq!(object.end_tentative(), Ok(()));
            prop_assert_eq!((object.bytes(), object.image_flags(0)), (&value[..], 0));
            let mut expected = value;
            prop_assert_eq!(object.apply(&delta_of(&made, &mut expected)), Ok(()));
            prop_assert_eq!(object.bytes(), &expected);
        }

        #[test]
        fn an_image_read_during_changes_and_their_deltas_give_the_value(
            first in overwrites(),
            mut later in prop::collection::vec(overwrites(), 0..4),
        ) {
            let (mut object, mut expected) = (LongString::new(b"start"), b"start".to_vec());
            prop_assert_eq!(object.apply(&delta_of(&first, &mut expected)), Ok(()));
            let (mut live, flags) = (object.live_image().expect("it has"), object.image_flags(0));
            let (mut image, mut carried) = (Vec::new(), Vec::new());
            loop {
                let delta = delta_of(&later.pop().unwrap_or_default(), &mut expected);
                prop_assert_eq!(object.shared_bytes(), 0);
                prop_assert_eq!(object.apply(&delta), Ok(()));
                carried.extend(delta);
                if live.write(&object, &mut image, PAGE) != Ok(true) {
                    break;
                }
            }
            let mut decoded = decode(meta_with(flags, 0), &image).expect("its image");
            prop_assert_eq!(decoded.apply(&carried), Ok(()));
            prop_assert_eq!(decoded.bytes(), &expected);
        }

        #[test]
        fn any_bytes_are_applied_without_panic(value: Vec<u8>, delta in prop::collection::vec(0u8..20, 0..40)) {
            let _ = LongString::new(&value).apply(&delta);
        }
    }

    #[test]
    fn overwrites_past_the_maximum_length_are_rejected() {
        for offset in [MAX_LEN, usize::MAX] {
            let mut delta = Vec::new();
            put_overwrite(&mut delta, offset, 0, b"x");
            assert_eq!(LongString::new(b"").apply(&delta), Err(Malformed), "{offset}");
            assert!(decode(meta_with(SPARSE, 0), &delta).is_err(), "{offset}");
        }
    }
}
