//! Applies deltas directly to an image. Most lists that change are short, such as a worker's jobs
//! in progress, and copying their bytes is much faster than decoding them.

use std::ops::Range;

use ferric_engine::Malformed;

use super::delta::Step;
use super::{End, image_of};
use crate::wire::{Reader, number_len};

/// The image after a delta, identical to the encoding of the changed list.
///
/// # Errors
/// The image or the delta is malformed.
pub(super) fn changed(image: &[u8], delta: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut reader = Reader::new(image);
    let len = reader.size()?;
    let mut bytes = Vec::with_capacity(reader.rest().len() + delta.len());
    bytes.extend_from_slice(reader.rest());
    let (mut entries, mut delta) = (Entries { len, bytes }, Reader::new(delta));
    while !delta.is_empty() {
        entries.step(&mut delta)?;
    }
    Ok(image_of(entries.len, &entries.bytes))
}

/// The length-prefixed elements that follow the count in an image.
struct Entries {
    len: usize,
    bytes: Vec<u8>,
}

impl Entries {
    /// Applies the next step of a delta.
    fn step(&mut self, delta: &mut Reader<'_>) -> Result<(), Malformed> {
        match Step::read(delta)? {
            Step::Push(end, count) => {
                for _ in 0..count {
                    let at = if end == End::Left { 0 } else { self.bytes.len() };
                    self.put(at..at, delta.bytes()?);
                }
                self.len += count;
            }
            Step::Trim(front, back) => {
                let kept = front.checked_add(back).and_then(|count| self.len.checked_sub(count));
                let kept = kept.ok_or(Malformed)?;
                let from = self.after(0, front)?;
                let to = if back == 0 { self.bytes.len() } else { self.after(from, kept)? };
                self.bytes.truncate(to);
                self.bytes.drain(..from);
                self.len = kept;
            }
            Step::Set(at, element) => {
                let from = self.after(0, at)?;
                self.put(from..self.after(from, 1)?, element);
            }
            Step::Insert(at, element) => {
                let at = if at == self.len { self.bytes.len() } else { self.after(0, at)? };
                self.put(at..at, element);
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
    fn put(&mut self, place: Range<usize>, element: &[u8]) {
        let head = number_len(element.len() as u64);
        let (from, to) = (place.start, place.start + head + element.len());
        let (before, after) = (self.bytes.len(), self.bytes.len() - place.len() + (to - from));
        self.bytes.resize(before.max(after), 0);
        self.bytes.copy_within(place.end..before, to);
        self.bytes.truncate(after);
        let mut number = element.len();
        for byte in &mut self.bytes[from..from + head] {
            *byte = number as u8 | 0x80;
            number >>= 7;
        }
        self.bytes[from + head - 1] &= 0x7f;
        self.bytes[from + head..to].copy_from_slice(element);
    }

    /// Removes the elements at these ascending positions.
    fn remove(&mut self, positions: &[usize]) -> Result<(), Malformed> {
        // `seen` is the read offset and `kept` the write offset.
        let (mut seen, mut kept, mut next) = (0, 0, 0);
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
