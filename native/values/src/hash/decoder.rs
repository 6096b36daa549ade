//! Decodes a large hash incrementally from parts of its image.

use ferric_engine::{Decoder, Malformed, Object};

use super::Hash;
use super::packed::read;
use crate::Collection;
use crate::wire::{Reader, take_elements};

/// A hash whose image arrives in parts.
#[derive(Default)]
pub struct HashDecoder {
    /// The number of fields still to come, and whether any may have an expiry.
    header: Option<(usize, bool)>,
    hash: Hash,
    len: usize,
}

impl Decoder for HashDecoder {
    fn take(&mut self, bytes: &[u8]) -> Result<usize, Malformed> {
        let mut reader = Reader::new(bytes);
        if self.header.is_none() {
            let Ok(head) = reader.size() else { return Ok(0) };
            (self.header, self.len) = (Some((head >> 1, head & 1 == 1)), head >> 1);
        }
        let (left, may_expire) = self.header.as_mut().ok_or(Malformed)?;
        let taken = take_elements(reader.rest(), read, |(name, field)| {
            *left = left.checked_sub(1).ok_or(Malformed)?;
            let is_valid = *may_expire || field.expiry_ms == 0;
            is_valid.then(|| self.hash.set(name, field)).ok_or(Malformed)
        })?;
        Ok(bytes.len() - reader.rest().len() + taken)
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn Object>, Malformed> {
        // No field is expired at time 0. A duplicate name leaves the hash too short.
        let is_whole = self.header.is_some() && self.hash.view().live(0).len() == self.len;
        if is_whole { Ok(Box::new(self.hash)) } else { Err(Malformed) }
    }
}
