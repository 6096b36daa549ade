//! Decodes a large sorted set incrementally from parts of its image.

use std::cmp::Ordering;

use ferric_engine::{Decoder, Malformed, Object};

use super::tree::Builder;
use super::{Form, MIN_ENTRY, SortedSet, order, score};
use crate::wire::{Reader, take_elements};

/// A sorted set whose image arrives in parts.
pub struct SortedSetDecoder {
    image_len: usize,
    /// The number of entries still to come, and the tree of those received.
    building: Option<(usize, Builder)>,
    /// The newest entry, which the next one must follow.
    last_score: Option<f64>,
    last_member: Vec<u8>,
}

impl SortedSetDecoder {
    /// For an image of about `image_len` bytes.
    pub fn new(image_len: usize) -> SortedSetDecoder {
        SortedSetDecoder { image_len, building: None, last_score: None, last_member: Vec::new() }
    }
}

impl Decoder for SortedSetDecoder {
    fn take(&mut self, bytes: &[u8]) -> Result<usize, Malformed> {
        let mut reader = Reader::new(bytes);
        if self.building.is_none() {
            let Ok(len) = reader.size() else { return Ok(0) };
            self.building = Some((len, Builder::new(len.min(self.image_len / MIN_ENTRY))));
        }
        let (left, builder) = self.building.as_mut().ok_or(Malformed)?;
        let taken = take_elements(
            reader.rest(),
            |reader| Ok((score::read(reader)?, reader.bytes()?)),
            |entry| {
                let last = self.last_score.map(|score| (score, &self.last_member[..]));
                if last.is_some_and(|last| order(last, entry) != Ordering::Less) {
                    return Err(Malformed);
                }
                *left = left.checked_sub(1).ok_or(Malformed)?;
                builder.push(entry);
                self.last_score = Some(entry.0);
                entry.1.clone_into(&mut self.last_member);
                Ok(())
            },
        )?;
        Ok(bytes.len() - reader.rest().len() + taken)
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn Object>, Malformed> {
        let Some((0, builder)) = self.building else { return Err(Malformed) };
        let mut set = SortedSet(Form::Tree(Box::new(builder.finish()?)));
        set.pack();
        Ok(Box::new(set))
    }
}
