//! Counts the keys and bytes of one key space of a shard by *class*, a number that the caller
//! derives from a key's name.
//!
//! The index has no names, so a tally begins with a *census* that reads them
//! in the order of their hashes. Changes count only for the hashes that it has passed.

use std::collections::BTreeSet;
use std::iter::Sum;
use std::ops::Add;

use ferric_runtime::random::HashMap;

use crate::format::record::total_len;
use crate::keyspace::index::HASH_BITS;
use crate::keyspace::live::ENTRY;

/// Gives the class of a key.
pub type Classify = fn(&[u8]) -> u16;

/// Estimates may leave an error behind, so a tally ends after this many for each of its keys.
const MAX_ESTIMATES_PER_KEY: u64 = 4;

/// An amount of data, as it would be written to another store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// The number of keys.
    pub keys: u64,
    /// Their uncompressed records, pages and index entries.
    pub bytes: u64,
    /// The part of `bytes` that their names take.
    pub name_bytes: u64,
    /// The part of `bytes` that belongs to keys with an expiry.
    pub expiring_bytes: u64,
}

impl Amount {
    /// One key.
    pub fn of_key(name: &[u8], value_len: usize, expires: bool) -> Amount {
        Tallied::new(total_len(name.len(), value_len), expires).amount(name)
    }

    /// Further bytes of a key's value.
    pub fn of_bytes(bytes: u64, expires: bool) -> Amount {
        Amount { bytes, expiring_bytes: if expires { bytes } else { 0 }, ..Amount::default() }
    }

    fn combine(self, other: Amount, operation: impl Fn(u64, u64) -> u64) -> Amount {
        Amount {
            keys: operation(self.keys, other.keys),
            bytes: operation(self.bytes, other.bytes),
            name_bytes: operation(self.name_bytes, other.name_bytes),
            expiring_bytes: operation(self.expiring_bytes, other.expiring_bytes),
        }
    }
}

impl Add for Amount {
    type Output = Amount;

    fn add(self, other: Amount) -> Amount {
        self.combine(other, u64::saturating_add)
    }
}

impl Sum for Amount {
    fn sum<I: Iterator<Item = Amount>>(amounts: I) -> Amount {
        amounts.fold(Amount::default(), Amount::add)
    }
}

/// What one key counts for: the length of its value as a record, and whether it expires. Every
/// chain has one, so they share a word.
#[derive(Clone, Copy, Default)]
pub(crate) struct Tallied(u64);

impl Tallied {
    pub(crate) fn new(len: u64, expires: bool) -> Tallied {
        Tallied(len << 1 | u64::from(expires))
    }

    pub(crate) fn len(self) -> u64 {
        self.0 >> 1
    }

    fn expires(self) -> bool {
        self.0 & 1 != 0
    }

    fn amount(self, name: &[u8]) -> Amount {
        let bytes = Amount::of_bytes(self.len() + ENTRY, self.expires());
        Amount { keys: 1, name_bytes: name.len() as u64, ..bytes }
    }
}

/// The amounts by class.
pub(crate) struct Tally {
    pub classify: Classify,
    classes: HashMap<u16, Amount>,
    /// The census has passed the hashes below this.
    pub next_hash: u32,
    keys: u64,
    /// Entries that the census has left out, because their names are corrupt.
    pub unreadable: u64,
    /// Keys that were subtracted with an estimated length.
    pub estimates: u64,
    /// The keys whose pages do not count yet, because their roots are not in memory.
    pub unmeasured_roots: BTreeSet<Box<[u8]>>,
}

impl Tally {
    /// An index that `is_empty` needs no census.
    pub(crate) fn new(classify: Classify, is_empty: bool) -> Box<Tally> {
        Box::new(Tally {
            classify,
            classes: HashMap::default(),
            next_hash: if is_empty { 1 << HASH_BITS } else { 0 },
            keys: 0,
            unreadable: 0,
            estimates: 0,
            unmeasured_roots: BTreeSet::new(),
        })
    }

    /// Whether the keys with this hash are counted.
    pub(crate) fn covers(&self, hash: u32) -> bool {
        hash < self.next_hash
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.next_hash >> HASH_BITS != 0
    }

    /// Whether it needs a new census. An entry that is removed without its name is not subtracted,
    /// which shows in the number of `entries` of the index.
    pub(crate) fn is_outdated(&self, entries: u64) -> bool {
        self.is_complete()
            && (self.keys + self.unreadable != entries
                || self.estimates > MAX_ESTIMATES_PER_KEY * self.keys)
    }

    pub(crate) fn keys(&self) -> u64 {
        self.keys
    }

    pub(crate) fn add(&mut self, name: &[u8], size: Tallied) {
        let amount = self.classes.entry((self.classify)(name)).or_default();
        *amount = *amount + size.amount(name);
        self.keys += 1;
    }

    /// Adds bytes to the keys of a class, unless they have all been removed.
    pub(crate) fn grow(&mut self, class: u16, more: Amount) {
        self.classes.entry(class).and_modify(|amount| *amount = *amount + more);
    }

    pub(crate) fn subtract(&mut self, name: &[u8], size: Tallied) {
        let class = (self.classify)(name);
        let Some(amount) = self.classes.get_mut(&class) else { return };
        *amount = amount.combine(size.amount(name), u64::saturating_sub);
        if amount.keys == 0 {
            self.classes.remove(&class);
        }
        self.keys -= 1;
        self.unmeasured_roots.remove(name);
    }

    /// Notes that a chain has become an ordinary entry for a record of `len` bytes.
    pub(crate) fn flatten(&mut self, name: &[u8], before: Tallied, len: u64) {
        let root = self.unmeasured_roots.take(name);
        self.subtract(name, before);
        self.add(name, Tallied::new(len, before.expires()));
        self.unmeasured_roots.extend(root);
    }

    /// Adds each class to its place in `sums`.
    pub(crate) fn add_to(&self, sums: &mut [Amount]) {
        for (class, amount) in &self.classes {
            let sum = &mut sums[usize::from(*class)];
            *sum = *sum + *amount;
        }
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        (self.classes.capacity() * size_of::<(u16, Amount)>()) as u64
    }
}
