//! The encoding of list changes: a sequence of steps.
//!
//! ```text
//! delta  = step { step }
//! step   = 1 number { string }       append the elements, in this order
//!        | 2 number { string }       prepend the elements, each before the previous one
//!        | 3 number number           remove this many elements from the front, and from the back
//!        | 4 number string           replace the element at a position
//!        | 5 number string           insert an element before a position, or at the end
//!        | 6 number { number }       remove this many elements: the position of the first, then
//!                                    for each other the number kept since the previous one
//!        | 7 number family slice     the elements from a position on become a slice of a page
//! slice  = page from count bytes     family and page take 8 bytes each
//! ```

use ferric_engine::Malformed;

use super::End;
use super::slice::Slice;
use crate::page::{put_word, read_word};
use crate::short_bytes::ShortBytes;
use crate::wire::Reader;

const PUSH_BACK: u8 = 1;
const PUSH_FRONT: u8 = 2;
const TRIM: u8 = 3;
const SET: u8 = 4;
const INSERT: u8 = 5;
const REMOVE: u8 = 6;
const PAGE: u8 = 7;

/// A change under construction.
#[derive(Default)]
pub struct Delta(ShortBytes);

impl Delta {
    /// No change.
    #[inline]
    pub fn new() -> Delta {
        Delta::default()
    }

    /// Its bytes.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.0.as_slice()
    }

    /// Adds elements at an end, one after the other.
    pub fn push(mut self, end: End, elements: &[&[u8]]) -> Delta {
        self.add_push(end, elements);
        self
    }

    /// [`Delta::push`] in place.
    #[inline]
    pub fn add_push(&mut self, end: End, elements: &[&[u8]]) {
        self.0.push(if end == End::Left { PUSH_FRONT } else { PUSH_BACK });
        self.0.put_number(elements.len() as u64);
        elements.iter().for_each(|element| self.0.put_bytes(element));
    }

    /// Removes elements from both ends.
    pub fn trim(mut self, front: usize, back: usize) -> Delta {
        self.0.push(TRIM);
        self.0.put_number(front as u64);
        self.0.put_number(back as u64);
        self
    }

    /// Removes elements from one end.
    pub fn pop(self, end: End, count: usize) -> Delta {
        if end == End::Left { self.trim(count, 0) } else { self.trim(0, count) }
    }

    /// Replaces the element at a position.
    pub fn set(self, at: usize, element: &[u8]) -> Delta {
        self.at(SET, at, element)
    }

    /// Adds an element before a position.
    pub fn insert(self, at: usize, element: &[u8]) -> Delta {
        self.at(INSERT, at, element)
    }

    fn at(mut self, step: u8, at: usize, element: &[u8]) -> Delta {
        self.0.push(step);
        self.0.put_number(at as u64);
        self.0.put_bytes(element);
        self
    }

    /// Replaces the `len` elements from position `at` on with a slice of a page.
    pub(super) fn page(mut self, at: usize, family: u64, slice: Slice, len: usize) -> Delta {
        self.0.push(PAGE);
        self.0.put_number(at as u64);
        let mut rest = Vec::new();
        put_word(&mut rest, family);
        slice.put(&mut rest, len);
        self.0.extend(&rest);
        self
    }

    /// Removes the elements at these ascending positions.
    pub fn remove(mut self, positions: &[usize]) -> Delta {
        self.0.push(REMOVE);
        self.0.put_number(positions.len() as u64);
        let mut next = 0;
        for &position in positions {
            self.0.put_number((position - next) as u64);
            next = position + 1;
        }
        self
    }
}

/// A decoded step.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step<'d> {
    /// Pushes this many elements, which follow in the delta, onto an end.
    Push(End, usize),
    /// Removes elements from the front and from the back.
    Trim(usize, usize),
    /// Replaces the element at a position.
    Set(usize, &'d [u8]),
    /// Inserts an element before a position.
    Insert(usize, &'d [u8]),
    /// Removes the elements at these ascending positions.
    Remove(Vec<usize>),
    /// Replaces elements with a slice of a page: position, family, slice and element count.
    Page(usize, u64, (Slice, usize)),
}

impl<'d> Step<'d> {
    /// Reads the next step of a delta.
    ///
    /// # Errors
    /// The step is truncated or malformed.
    #[inline(always)]
    pub(crate) fn read(reader: &mut Reader<'d>) -> Result<Step<'d>, Malformed> {
        Ok(match reader.byte()? {
            PUSH_BACK => Step::Push(End::Right, read_count(reader)?),
            PUSH_FRONT => Step::Push(End::Left, read_count(reader)?),
            TRIM => Step::Trim(reader.size()?, reader.size()?),
            SET => Step::Set(reader.size()?, reader.bytes()?),
            INSERT => Step::Insert(reader.size()?, reader.bytes()?),
            REMOVE => Step::Remove(read_positions(reader)?),
            PAGE => Step::Page(reader.size()?, read_word(reader)?, Slice::read(reader)?),
            _ => return Err(Malformed),
        })
    }
}

/// Reads the count of the items that follow, each of which takes at least one byte.
fn read_count(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    let count = reader.size()?;
    if count <= reader.rest().len() { Ok(count) } else { Err(Malformed) }
}

fn read_positions(reader: &mut Reader<'_>) -> Result<Vec<usize>, Malformed> {
    let mut next = 0usize;
    (0..read_count(reader)?)
        .map(|_| {
            let position = next.checked_add(reader.size()?).ok_or(Malformed)?;
            next = position.checked_add(1).ok_or(Malformed)?;
            Ok(position)
        })
        .collect()
}
