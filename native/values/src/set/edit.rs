//! A command's change to a set.

use ferric_engine::{Malformed, Meta};

use super::{Builder, HASHTABLE, Set, op};
use crate::numbers::parse_i64;
use crate::pending_edits::PendingEdits;
use crate::short_bytes::ShortBytes;
use crate::thresholds::Thresholds;
use crate::wire::{Reader, put_bytes};
use crate::{StoredValue, ValueChange};

/// An edit in progress.
pub struct Edit<'h, 'a> {
    held: Option<StoredValue<'h, Set>>,
    delta: ShortBytes,
    /// Whether each member that this edit touched is present afterwards.
    touched: PendingEdits<'a, bool>,
    len: usize,
    flags: u8,
    max_intset: usize,
}

impl<'h, 'a> Edit<'h, 'a> {
    /// Starts an edit of a key's value for a command that names `names` members.
    #[inline]
    pub fn new(
        held: Option<StoredValue<'h, Set>>,
        thresholds: &Thresholds,
        names: usize,
    ) -> Edit<'h, 'a> {
        Edit {
            delta: ShortBytes::default(),
            touched: PendingEdits::new(names),
            len: held.as_ref().map_or(0, |held| held.view.len()),
            flags: held.as_ref().map_or(0, |held| held.meta.flags),
            max_intset: thresholds.set_max_intset.size(),
            held,
        }
    }

    fn contains(&self, member: &[u8]) -> bool {
        self.touched
            .get(member)
            .unwrap_or_else(|| self.held.as_ref().is_some_and(|held| held.view.contains(member)))
    }

    /// Adds a member. False if it is there.
    pub fn add(&mut self, member: &'a [u8]) -> bool {
        if self.contains(member) {
            return false;
        }
        self.len += 1;
        if self.len > self.max_intset || parse_i64(member).is_none() {
            self.flags |= HASHTABLE;
        }
        self.put(op::ADD, member);
        self.touched.set(member, true);
        true
    }

    /// Removes a member. False if it is not there.
    pub fn remove(&mut self, member: &'a [u8]) -> bool {
        let there = self.contains(member);
        if there {
            self.take(member);
            self.touched.set(member, false);
        }
        there
    }

    /// Removes an existing member that this edit has not touched.
    pub fn take(&mut self, member: &[u8]) {
        self.len -= 1;
        self.put(op::REMOVE, member);
    }

    /// The change to write; `None` if nothing has changed.
    ///
    /// # Errors
    /// The stored set is malformed.
    pub fn finish(&self) -> Result<Option<ValueChange>, Malformed> {
        if self.delta.is_empty() {
            return Ok(None);
        }
        match &self.held {
            Some(held) => {
                let meta = Meta { flags: self.flags, ..held.meta };
                held.change(meta, self.delta.as_slice(), self.len).map(Some)
            }
            None => {
                let mut set = Builder::with_max_intset(self.max_intset);
                // No command both adds to a set and removes from it.
                Reader::read_all(self.delta.as_slice(), |reader| {
                    let op::ADD = reader.byte()? else { return Err(Malformed) };
                    reader.bytes().map(|member| set.add(member))
                })?;
                Ok(Some(set.finish(0)))
            }
        }
    }

    fn put(&mut self, op: u8, member: &[u8]) {
        self.delta.push(op);
        self.delta.put_bytes(member);
    }
}

/// The delta that adds these members to a set, or leaves them in it.
pub fn additions<'m>(members: impl Iterator<Item = &'m [u8]>) -> Vec<u8> {
    let mut delta = Vec::new();
    for member in members {
        delta.push(op::ADD);
        put_bytes(&mut delta, member);
    }
    delta
}
