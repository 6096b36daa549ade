//! Sets.

use super::Writer;
use crate::ValueType;
use crate::packed::intset;

impl Writer {
    /// A set of `len` members that Redis keeps as a hash table.
    pub fn set<'a>(&mut self, len: usize, members: impl IntoIterator<Item = &'a [u8]>) {
        self.begin_set(len);
        members.into_iter().for_each(|member| self.element(member));
    }

    /// Begins such a set, whose members follow as [elements](Writer::element).
    pub fn begin_set(&mut self, len: usize) {
        self.begin(ValueType::Set);
        self.put_count(len as u64);
    }

    /// A small set of integers, given in ascending order.
    pub fn intset(&mut self, members: &[i64]) {
        self.begin(ValueType::SetIntset);
        self.put_string(&intset::write(members));
    }
}
