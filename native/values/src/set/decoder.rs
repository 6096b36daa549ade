//! Decodes a large set incrementally from parts of its image.

use ferric_engine::{Decoder, Malformed, Object};

use super::{Form, MEMBERS, Set};
use crate::Collection;
use crate::table::Table;
use crate::wire::{Reader, take_elements};

/// A set whose image arrives in parts.
#[derive(Default)]
pub struct SetDecoder {
    /// The number of members according to the image.
    len: Option<usize>,
    table: Table,
    /// The image of a set of integers, which is no longer than the set.
    integers: Vec<u8>,
}

impl Decoder for SetDecoder {
    fn take(&mut self, bytes: &[u8]) -> Result<usize, Malformed> {
        let mut reader = Reader::new(bytes);
        if self.len.is_none() {
            if !self.integers.is_empty() || reader.byte() != Ok(MEMBERS) {
                self.integers.extend_from_slice(bytes);
                return Ok(bytes.len());
            }
            let Ok(len) = reader.size() else { return Ok(0) };
            self.len = Some(len);
        }
        let insert = |member| self.table.insert(member, &[]).then_some(()).ok_or(Malformed);
        let taken = take_elements(reader.rest(), Reader::bytes, insert)?;
        Ok(bytes.len() - reader.rest().len() + taken)
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn Object>, Malformed> {
        let set = match self.len {
            None => Set::decode(&self.integers)?,
            Some(len) if len == self.table.len() => Set { form: Form::Table(self.table) },
            Some(_) => return Err(Malformed),
        };
        Ok(Box::new(set))
    }
}
