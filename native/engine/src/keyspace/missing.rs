//! The data that commands need and that is on disk only.

use std::sync::Arc;

use crate::keyspace::chains::{ColdValue, Journal};
use crate::keyspace::fetch::{ColdRef, Destination};
use crate::keyspace::index::Slot;
use crate::keyspace::working_set::{Form, Holder, Item, Wanted};

/// Maximum records fetched at a time for one batch of commands, and their maximum bytes.
const MAX_MISSING: usize = 256;
const MAX_MISSING_BYTES: u64 = 4 << 20;
/// Maximum names fetched at a time.
const MAX_NAMES: usize = 1 << 16;
/// About the memory of a name, and what a record takes besides its own bytes.
const ENTRY_BYTES: u64 = 160;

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
    /// While this is set, longer values are not noted.
    pub(crate) max_len: Option<u32>,
    /// While this is set, what is noted is read ahead, and may take this many bytes in all.
    pub(crate) max_ahead_bytes: Option<u32>,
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
    /// The records, names and values, as a working set counts them.
    wanted: Vec<Wanted>,
    /// The memory of those that are read ahead, and whether one was left out for lack of memory.
    ahead_bytes: u64,
    is_ahead_full: bool,
    /// The working set that they join.
    holder: Option<Arc<Holder>>,
}

static NO_LISTS: Lists = Lists {
    records: Vec::new(),
    bytes: 0,
    names: Vec::new(),
    values: Vec::new(),
    value_bytes: 0,
    base_rewrites: Vec::new(),
    wanted: Vec::new(),
    ahead_bytes: 0,
    is_ahead_full: false,
    holder: None,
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

    /// The records that are missing, if nothing else is.
    pub(crate) fn only_records(&self) -> Option<&[ColdRef]> {
        let Lists { records, names, values, base_rewrites, .. } = self.lists();
        let has_others = !(names.is_empty() && values.is_empty() && base_rewrites.is_empty());
        (!has_others && self.journal.is_none()).then_some(records)
    }

    /// An upper bound on the length of the records and values.
    pub(crate) fn bytes(&self) -> u64 {
        self.lists().bytes + self.lists().value_bytes
    }

    /// How many names are missing.
    pub(crate) fn names(&self) -> usize {
        self.lists().names.len()
    }

    pub(crate) fn is_full(&self) -> bool {
        let Lists { names, is_ahead_full, .. } = self.lists();
        self.is_full_of_values()
            || names.len() >= MAX_NAMES
            || *is_ahead_full && self.max_ahead_bytes.is_some()
    }

    fn is_full_of_values(&self) -> bool {
        let Lists { records, values, bytes, value_bytes, .. } = self.lists();
        records.len() + values.len() >= MAX_MISSING || bytes + value_bytes >= MAX_MISSING_BYTES
    }

    pub(crate) fn set_holder(&mut self, holder: Arc<Holder>) {
        self.lists_mut().holder = Some(holder);
    }

    /// Takes the working set that the data joins, if there is one, and the items for it.
    pub(crate) fn take_holder(&mut self) -> Option<(Arc<Holder>, Vec<Wanted>)> {
        let lists = self.lists.as_mut()?;
        Some((lists.holder.take()?, std::mem::take(&mut lists.wanted)))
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
        let has_space = !self.is_full_of_values() && self.bytes() + len <= MAX_MISSING_BYTES;
        self.max_len.is_none_or(|max| len <= max.into()) && (has_space || !self.has_values())
    }

    /// Counts an item of about `len` bytes. False if it is read ahead, and exceeds the allowance.
    fn want(&mut self, item: Item, len: u64) -> bool {
        let (bytes, max_ahead_bytes) = (len.saturating_add(ENTRY_BYTES), self.max_ahead_bytes);
        let lists = self.lists_mut();
        if let Some(max) = max_ahead_bytes {
            // The commands of a pipeline often share a key.
            if lists.wanted.last().is_some_and(|last| last.item == item) {
                return false;
            }
            lists.is_ahead_full |= lists.ahead_bytes.saturating_add(bytes) > max.into();
            if lists.is_ahead_full {
                return false;
            }
            lists.ahead_bytes += bytes;
        }
        lists.wanted.push(Wanted { item, bytes, is_ahead: max_ahead_bytes.is_some() });
        true
    }

    /// Adds a part of the record that an entry leads to.
    pub(crate) fn add(&mut self, shard: u16, space: u32, slot: Slot, part: Part) {
        let len = slot.size_bound();
        // Size classes end at 2^31.
        let cold = ColdRef::to_cache(slot.address(), len as u32, (shard, space, slot.hash()));
        let item = |form| Item { key: (space, slot.hash()), address: slot.address(), form };
        match part {
            Part::Name if self.names() < MAX_NAMES && self.want(item(Form::Name), 0) => {
                self.lists_mut().names.push(ColdRef { to: Destination::Name, ..cold });
            }
            Part::Value if self.fits(len) && self.want(item(Form::Record), slot.weight()) => {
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

    /// Adds a value with an image of about `len` bytes, which takes `decoded` as an object.
    pub(crate) fn add_value(&mut self, value: ColdValue, len: u64, decoded: u64) {
        let ColdValue { space, hash, address, stamp, .. } = value;
        let item = Item { key: (space, hash), address, form: Form::Object(stamp) };
        if self.fits(len) && self.want(item, decoded) {
            self.lists_mut().value_bytes += len;
            self.lists_mut().values.push(value);
        }
    }
}
