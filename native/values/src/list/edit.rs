//! Applies deltas directly to an image. Most lists that change are short, such as a worker's jobs
//! in progress, and copying their bytes is much faster than decoding them.

use std::ops::Range;

use ferric_engine::Malformed;

use super::End;
use super::delta::Step;
use crate::wire::{MAX_NUMBER, Reader, for_each_byte, number_len};

/// The image after a delta, identical to the encoding of the changed list.
///
/// # Errors
/// The image or the delta is malformed.
pub(super) fn changed(image: &[u8], delta: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut reader = Reader::new(image);
    let len = reader.size()?;
    let mut bytes = Vec::with_capacity(image.len() + delta.len() + MAX_NUMBER);
    bytes.extend_from_slice(image);
    let start = image.len() - reader.rest().len();
    let (mut entries, mut delta) = (Entries { len, start, bytes }, Reader::new(delta));
    while !delta.is_empty() {
        entries.step(&mut delta)?;
    }
    entries.put(0..start, entries.len, &[]);
    Ok(entries.bytes)
}

/// An image whose count is updated only at the end.
struct Entries {
    len: usize,
    /// Where the length-prefixed elements begin.
    start: usize,
    bytes: Vec<u8>,
}

impl Entries {
    /// Applies the next step of a delta.
    fn step(&mut self, delta: &mut Reader<'_>) -> Result<(), Malformed> {
        match Step::read(delta)? {
            Step::Push(end, count) => {
                for _ in 0..count {
                    let at = if end == End::Left { self.start } else { self.bytes.len() };
                    self.put_element(at..at, delta.bytes()?);
                }
                self.len += count;
            }
            Step::Trim(front, back) => {
                let kept = front.checked_add(back).and_then(|count| self.len.checked_sub(count));
                let kept = kept.ok_or(Malformed)?;
                let from = self.after(self.start, front)?;
                let to = if back == 0 { self.bytes.len() } else { self.after(from, kept)? };
                self.bytes.truncate(to);
                self.bytes.drain(self.start..from);
                self.len = kept;
            }
            Step::Set(at, element) => {
                let from = self.after(self.start, at)?;
                self.put_element(from..self.after(from, 1)?, element);
            }
            Step::Insert(at, element) => {
                let at =
                    if at == self.len { self.bytes.len() } else { self.after(self.start, at)? };
                self.put_element(at..at, element);
                self.len += 1;
            }
            Step::Remove(positions) => self.remove(&positions)?,
            Step::Page(..) => return Err(Malformed),
        }
        Ok(())
    }

    /// The offset after `count` entries that start at offset `from`.
    fn after(&self, from: usize, count: usize) -> Result<usize, Malformed> {
        let mut reader = Reader::new(&self.bytes[from..]);
        for _ in 0..count {
            reader.bytes()?;
        }
        Ok(self.bytes.len() - reader.rest().len())
    }

    /// Replaces a byte range with an element.
    #[inline(never)]
    fn put_element(&mut self, place: Range<usize>, element: &[u8]) {
        self.put(place, element.len(), element);
    }

    /// Replaces a byte range with a number and the bytes after it.
    #[inline(always)]
    fn put(&mut self, place: Range<usize>, number: usize, bytes: &[u8]) {
        let (mut at, len) = (place.start, number_len(number as u64) + bytes.len());
        if len != place.len() {
            let (before, after) = (self.bytes.len(), self.bytes.len() - place.len() + len);
            self.bytes.resize(before.max(after), 0);
            self.bytes.copy_within(place.end..before, at + len);
            self.bytes.truncate(after);
        }
        for_each_byte(number as u64, |byte| {
            self.bytes[at] = byte;
            at += 1;
        });
        self.bytes[at..][..bytes.len()].copy_from_slice(bytes);
    }

    /// Removes the elements at these ascending positions.
    fn remove(&mut self, positions: &[usize]) -> Result<(), Malformed> {
        // `seen` is the read offset and `kept` the write offset.
        let (mut seen, mut kept, mut next) = (self.start, self.start, 0);
        for &at in positions {
            let from = self.after(seen, at - next)?;
            let end = self.after(from, 1)?;
            self.bytes.copy_within(seen..from, kept);
            kept += from - seen;
            (seen, next) = (end, at + 1);
        }
        self.bytes.copy_within(seen.., kept);
        self.bytes.truncate(kept + self.bytes.len() - seen);
        self.len -= positions.len();
        Ok(())
    }
}
