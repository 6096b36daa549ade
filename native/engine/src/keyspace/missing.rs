//! The data that commands need and that is on disk only.

use std::sync::Arc;

use crate::keyspace::chains::{ColdValue, Journal};
use crate::keyspace::fetch::{ColdRef, Destination};
use crate::keyspace::index::Slot;

/// Maximum records fetched at a time for one batch of commands, and their maximum bytes.
const MAX_MISSING: usize = 256;
const MAX_MISSING_BYTES: u64 = 4 << 20;
/// Maximum names fetched at a time.
const MAX_NAMES: usize = 1 << 16;
/// Attempts of a command before the read cache is made larger for it.
const ATTEMPTS_BEFORE_BOOST: u32 = 3;

/// How much of a key a command needs in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The key itself, and the type and expiry of its value.
    Name,
    /// The value as well.
    Value,
}

/// A list of data to fetch from disk; see [`crate::Engine::fetch`].
#[derive(Debug, Default)]
pub struct Missing {
    /// Boxed, because every call of the executor returns a `Missing`, and most are empty.
    lists: Option<Box<Lists>>,
    /// The journal of a value that takes no changes until its conversion has caught up.
    pub(crate) journal: Option<Arc<Journal>>,
    /// How often the command has been run before.
    attempts: u32,
    /// While this is set, longer values are not noted.
    pub(crate) max_len: Option<u32>,
}

#[derive(Debug, Default)]
struct Lists {
    records: Vec<ColdRef>,
    /// Upper bound on the total length of `records`.
    bytes: u64,
    /// Records of which only the names are needed.
    names: Vec<ColdRef>,
    /// Values to load as objects, and the total length of their images.
    values: Vec<ColdValue>,
    value_bytes: u64,
    /// Values whose bases have to be rewritten first.
    base_rewrites: Vec<ColdValue>,
}

static NO_LISTS: Lists = Lists {
    records: Vec::new(),
    bytes: 0,
    names: Vec::new(),
    values: Vec::new(),
    value_bytes: 0,
    base_rewrites: Vec::new(),
};

impl Missing {
    fn lists(&self) -> &Lists {
        self.lists.as_deref().unwrap_or(&NO_LISTS)
    }

    fn lists_mut(&mut self) -> &mut Lists {
        self.lists.get_or_insert_default()
    }

    /// True when nothing is missing.
    pub fn is_empty(&self) -> bool {
        !self.has_values() && self.lists().names.is_empty()
    }

    /// Whether more than names is missing.
    pub(crate) fn has_values(&self) -> bool {
        let Lists { records, values, base_rewrites, .. } = self.lists();
        !(records.is_empty() && values.is_empty() && base_rewrites.is_empty())
            || self.journal.is_some()
    }

    /// How many names are missing.
    pub(crate) fn names(&self) -> usize {
        self.lists().names.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full_of_values() || self.lists().names.len() >= MAX_NAMES
    }

    fn is_full_of_values(&self) -> bool {
        let Lists { records, values, bytes, value_bytes, .. } = self.lists();
        records.len() + values.len() >= MAX_MISSING || bytes + value_bytes >= MAX_MISSING_BYTES
    }

    pub(crate) fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Sets how often the command has been run before and found something missing. After some
    /// attempts it is given more memory, since it may need more at a time than the cache holds.
    pub fn set_attempts(&mut self, attempts: u32) {
        self.attempts = attempts;
    }

    /// Extra bytes that the read cache needs for this fetch.
    pub(crate) fn boost(&self) -> u64 {
        self.beyond(self.lists().bytes)
    }

    /// Extra bytes that objects need for this fetch.
    pub(crate) fn object_boost(&self) -> u64 {
        self.beyond(self.lists().value_bytes)
    }

    fn beyond(&self, bytes: u64) -> u64 {
        match self.attempts {
            0..ATTEMPTS_BEFORE_BOOST => 0,
            attempts => bytes.saturating_mul(u64::from(attempts)),
        }
    }

    /// Takes the values whose bases have to be rewritten.
    pub(crate) fn take_rewrites(&mut self) -> Vec<ColdValue> {
        std::mem::take(&mut self.lists_mut().base_rewrites)
    }

    /// The records to read, the records whose names to read, and the values to load as objects.
    /// Each appears once, although several commands of a pipeline may ask for a key.
    pub(crate) fn into_parts(self) -> (Vec<ColdRef>, Vec<ColdRef>, Vec<ColdValue>) {
        let Lists { mut records, mut names, mut values, .. } = *self.lists.unwrap_or_default();
        for refs in [&mut records, &mut names] {
            refs.sort_unstable_by_key(|cold| cold.address);
            refs.dedup_by_key(|cold| cold.address);
        }
        names.retain(|name| records.binary_search_by_key(&name.address, |it| it.address).is_err());
        values.sort_unstable();
        values.dedup();
        (records, names, values)
    }

    /// Whether `len` more bytes fit. The first record always fits, however large, or its command
    /// could never run.
    fn fits(&self, len: u64) -> bool {
        let bytes = self.lists().bytes + self.lists().value_bytes;
        let has_space = !self.is_full_of_values() && bytes + len <= MAX_MISSING_BYTES;
        self.max_len.is_none_or(|max| len <= max.into()) && (has_space || !self.has_values())
    }

    /// Adds a part of the record that an entry leads to.
    pub(crate) fn add(&mut self, shard: u16, space: u32, slot: Slot, part: Part) {
        let len = slot.size_bound();
        // Size classes end at 2^31.
        let cold = ColdRef::to_cache(slot.address(), len as u32, (shard, space, slot.hash()));
        match part {
            Part::Name if self.lists().names.len() < MAX_NAMES => {
                self.lists_mut().names.push(ColdRef { to: Destination::Name, ..cold });
            }
            Part::Value if self.fits(len) => {
                self.lists_mut().bytes += len;
                self.lists_mut().records.push(cold);
            }
            Part::Name | Part::Value => {}
        }
    }

    /// Adds a value whose base has to be rewritten.
    pub(crate) fn add_rewrite(&mut self, value: ColdValue) {
        self.lists_mut().base_rewrites.push(value);
    }

    /// Adds a value with an image of about `len` bytes.
    pub(crate) fn add_value(&mut self, value: ColdValue, len: u64) {
        if self.fits(len) {
            self.lists_mut().value_bytes += len;
            self.lists_mut().values.push(value);
        }
    }
}
