//! A change of a set that a command makes.

use ferric_engine::{Malformed, Meta};

use super::{Collection, HASHTABLE, Object, Set, View, op};
use crate::collection::SHORT_DELTA;
use crate::numbers::parse_i64;
use crate::pending_edits::PendingEdits;
use crate::thresholds::Thresholds;
use crate::wire::put_bytes;
use crate::{StoredValue, ValueChange};

/// A change in the making.
pub struct Edit<'h, 'a> {
    held: Option<StoredValue<'h, Set>>,
    delta: Vec<u8>,
    /// Whether members that this change has touched are there after it.
    touched: PendingEdits<'a, bool>,
    len: usize,
    flags: u8,
    max_intset: usize,
}

impl<'h, 'a> Edit<'h, 'a> {
    /// Begins a change of what a key holds by a command that names so many members.
    pub fn new(
        held: Option<StoredValue<'h, Set>>,
        thresholds: &Thresholds,
        names: usize,
    ) -> Edit<'h, 'a> {
        Edit {
            delta: Vec::new(),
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

    /// Removes a member that is there and that this change has not touched.
    pub fn take(&mut self, member: &[u8]) {
        self.len -= 1;
        self.put(op::REMOVE, member);
    }

    /// What is to be written; `None` when nothing has changed.
    ///
    /// # Errors
    /// The stored set is malformed.
    pub fn finish(self) -> Result<Option<ValueChange>, Malformed> {
        if self.delta.is_empty() {
            return Ok(None);
        }
        match self.held {
            Some(held) => {
                let meta = Meta { flags: self.flags, ..held.meta };
                held.change(meta, &self.delta, self.len).map(Some)
            }
            None => {
                let mut set = Set::default();
                set.apply(&self.delta)?;
                Ok(Some(ValueChange::put(&set, self.flags, 0)))
            }
        }
    }

    fn put(&mut self, op: u8, member: &[u8]) {
        self.delta.reserve(SHORT_DELTA);
        self.delta.push(op);
        put_bytes(&mut self.delta, member);
    }
}

/// A set in the making, with Redis's rules for its encoding.
pub struct Builder {
    set: Set,
    flags: u8,
    max_intset: usize,
}

impl Builder {
    /// Begins with an empty set.
    pub fn new(thresholds: &Thresholds) -> Builder {
        Builder { set: Set::default(), flags: 0, max_intset: thresholds.set_max_intset.size() }
    }

    /// Adds a member. False if it is there.
    pub fn add(&mut self, member: &[u8]) -> bool {
        let new = self.set.insert(member);
        if new && (self.set.view().len() > self.max_intset || parse_i64(member).is_none()) {
            self.flags |= HASHTABLE;
        }
        new
    }

    /// Removes a member, if it is there.
    pub fn remove(&mut self, member: &[u8]) {
        self.set.remove(member);
    }

    /// What has been built so far.
    pub fn view(&self) -> View<'_> {
        self.set.view()
    }

    /// The key holds this set from now on; without members, nothing.
    pub fn finish(&self, expiry_ms: u64) -> ValueChange {
        if self.set.view().is_empty() {
            return ValueChange::Delete;
        }
        ValueChange::put(&self.set, self.flags, expiry_ms)
    }
}
