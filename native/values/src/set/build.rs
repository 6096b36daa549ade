//! Builds the image of a set from distinct members, which needs no table.

use ferric_engine::{Malformed, Meta};

use super::{HASHTABLE, Integers, MAX_INTEGERS, Member, Packed, Set};
use crate::numbers::parse_i64;
use crate::table::are_distinct;
use crate::thresholds::Thresholds;
use crate::{Kind, ValueChange};

/// Builds a set, following Redis's rules for its encoding.
#[derive(Default)]
pub struct Builder {
    /// The members while the integer form can hold them. They all move to `texts` then.
    integers: Integers<Vec<u8>>,
    texts: Packed<Vec<u8>>,
    count: usize,
    flags: u8,
    max_intset: usize,
}

impl Builder {
    /// Begins with an empty set.
    pub fn new(thresholds: &Thresholds) -> Builder {
        Builder::with_max_intset(thresholds.set_max_intset.size())
    }

    pub(super) fn with_max_intset(max_intset: usize) -> Builder {
        Builder { max_intset, ..Builder::default() }
    }

    /// Adds a member. It must be new, unless [`Builder::into_checked_image`] follows.
    pub fn add(&mut self, member: &[u8]) {
        let number = parse_i64(member);
        self.count += 1;
        if self.count > self.max_intset || number.is_none() {
            self.outgrow();
        }
        if self.texts.len() == 0 {
            if self.count <= MAX_INTEGERS && number.is_some_and(|it| self.integers.insert(it)) {
                return;
            }
            for number in self.integers.iter() {
                Member::Integer(number).with(|text| self.texts.push(text));
            }
        }
        self.texts.push(member);
    }

    /// Gives the set the encoding of one that has had too many members for the compact one.
    pub fn outgrow(&mut self) {
        self.flags |= HASHTABLE;
    }

    /// The number of members.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Replaces the key's value with this set, or deletes the key if the set is empty.
    pub fn finish(self, expiry_ms: u64) -> ValueChange {
        if self.count == 0 {
            return ValueChange::Delete;
        }
        let meta = Meta { expiry_ms, kind: Kind::Set as u8, flags: self.flags, ..Meta::default() };
        ValueChange::put_encoded::<Set>(meta, self.into_image())
    }

    /// The flags and the image, for members that are not trusted to be distinct.
    ///
    /// # Errors
    /// A member occurs twice.
    pub fn into_checked_image(self) -> Result<(u8, Vec<u8>), Malformed> {
        // A repeated integer has ended the integer form.
        if !are_distinct(self.texts.len(), self.texts.as_ref().members()) {
            return Err(Malformed);
        }
        Ok((self.flags, self.into_image()))
    }

    fn into_image(self) -> Vec<u8> {
        if self.texts.len() == 0 { self.integers.image() } else { self.texts.image() }
    }
}
