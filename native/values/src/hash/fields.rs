//! A large hash: a table, and an index of the expiries.

use ferric_engine::{Image, Malformed};

use super::Field;
use super::order::{MAX_ORDERED, Ranks};
use super::packed::{self, MAX_NUMBERS, Packed};
use crate::short_bytes::ShortBytes;
use crate::stream::{Id, Runs};
use crate::table::{Loader, Table};

/// A payload is a byte with these flags, the rank in 2 bytes and the expiry in 8 if the flags say
/// so, and the value.
const EXPIRES: u8 = 1;
const RANKED: u8 = 2;

/// Memory that an entry of the index takes, in bytes: its runs are about two thirds full.
const DEADLINE_BYTES: usize = 24;

/// Fields in a table.
#[derive(Clone, Default)]
pub(super) struct Fields {
    table: Table,
    /// Expiry and name hash of each field that expires. These are pairs of numbers like stream IDs,
    /// so they use the same runs, which a clone shares.
    deadlines: Runs<Id>,
    ranks: Ranks,
}

/// An expiry, with the hash of the field's name.
fn deadline(expiry_ms: u64, name: &[u8]) -> Id {
    Id::new(expiry_ms, Table::hash(name))
}

#[inline]
fn read(payload: &[u8]) -> Field<'_> {
    let (flags, rest) = match payload {
        [flags, _, _, rest @ ..] if flags & RANKED != 0 => (*flags, rest),
        [flags, rest @ ..] => (*flags, rest),
        [] => (0, payload),
    };
    match rest.split_first_chunk().filter(|_| flags & EXPIRES != 0) {
        Some((expiry, value)) => Field { value, expiry_ms: u64::from_le_bytes(*expiry) },
        None => Field { value: rest, expiry_ms: 0 },
    }
}

#[inline(always)]
fn write(payload: &mut ShortBytes, field: Field<'_>, rank: Option<u16>) {
    let expires = field.expiry_ms != 0;
    payload.push(u8::from(rank.is_some()) * RANKED + u8::from(expires) * EXPIRES);
    if let Some(rank) = rank {
        payload.extend(&rank.to_le_bytes());
    }
    if expires {
        payload.extend(&field.expiry_ms.to_le_bytes());
    }
    payload.extend(field.value);
}

fn rank_of(payload: &[u8]) -> Option<u16> {
    match *payload {
        [flags, low, high, ..] if flags & RANKED != 0 => Some(u16::from_le_bytes([low, high])),
        _ => None,
    }
}

impl Fields {
    /// Builds the table from a validated image.
    ///
    /// # Errors
    /// A name occurs twice.
    pub(super) fn of(image: Packed<'_>) -> Result<Fields, Malformed> {
        let is_ranked = image.len() <= MAX_ORDERED;
        let mut loader = Loader::new(image.entries().map(|(name, field)| {
            let head = 1 + 2 * usize::from(is_ranked) + 8 * usize::from(field.expiry_ms != 0);
            (name, head + field.value.len())
        }));
        let mut deadlines = Runs::default();
        let mut payload = ShortBytes::default();
        for (rank, (name, field)) in image.entries().enumerate() {
            payload.clear();
            write(&mut payload, field, is_ranked.then_some(rank as u16));
            loader.add(name, payload.as_slice())?;
            if field.expiry_ms != 0 {
                deadlines.insert(deadline(field.expiry_ms, name));
            }
        }
        Ok(Fields { table: loader.finish(), deadlines, ranks: Ranks::starting_at(image.len()) })
    }

    /// Number of fields, including expired ones.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub(super) fn get(&self, name: &[u8]) -> Option<Field<'_>> {
        self.table.get(name).map(read)
    }

    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    /// A field of the table, from its payload.
    #[inline]
    pub(super) fn field<'p>(&self, payload: &'p [u8]) -> Field<'p> {
        read(payload)
    }

    pub(super) fn is_ordered(&self) -> bool {
        self.ranks.end().is_some()
    }

    /// Visits names and fields: in the order in which they were added, if that is known.
    pub(super) fn for_each<'f>(&'f self, mut visit: impl FnMut(&'f [u8], Field<'f>)) {
        match by_rank(&self.table, self.ranks) {
            Some(entries) => entries.for_each(|(name, payload)| visit(name, read(payload))),
            None => self.table.iter().for_each(|(name, payload)| visit(name, read(payload))),
        }
    }

    /// Number of fields with an expiry.
    pub(super) fn expiring(&self) -> usize {
        self.deadlines.len()
    }

    /// Number of fields that are expired at `now_ms`.
    pub(super) fn count_expired(&self, now_ms: u64) -> usize {
        self.past(now_ms).count()
    }

    /// Names of the expired fields, earliest expiry first.
    pub(super) fn expired_names(&self, now_ms: u64) -> impl Iterator<Item = &[u8]> {
        self.past(now_ms).flat_map(move |past| {
            let same = self.table.with_hash(past.seq);
            same.filter(move |(_, payload)| read(payload).expiry_ms == past.ms)
                .map(|(name, _)| name)
        })
    }

    /// The deadlines before this time, in order.
    fn past(&self, now_ms: u64) -> impl Iterator<Item = &Id> {
        self.deadlines.iter().take_while(move |deadline| deadline.ms < now_ms)
    }

    /// The earliest expiry of a field.
    pub(super) fn first_expiry(&self) -> Option<u64> {
        self.deadlines.first().map(|deadline| deadline.ms)
    }

    /// The latest expiry of a field.
    pub(super) fn last_expiry(&self) -> Option<u64> {
        self.deadlines.last().map(|deadline| deadline.ms)
    }

    pub(super) fn set(&mut self, name: &[u8], field: Field<'_>) {
        if !self.deadlines.is_empty() {
            self.forget_deadline(name);
        }
        let rank = match self.is_ordered().then(|| self.table.get(name)) {
            None => None,
            Some(Some(old)) => rank_of(old),
            Some(None) => self.ranks.take(self.table.len()),
        };
        if field.expiry_ms != 0 {
            self.deadlines.insert(deadline(field.expiry_ms, name));
        }
        let mut payload = ShortBytes::default();
        write(&mut payload, field, rank);
        self.table.insert(name, payload.as_slice());
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        if !self.deadlines.is_empty() {
            self.forget_deadline(name);
        }
        self.table.remove(name);
        if self.ranks.are_sparse(self.len()) {
            self.renumber_ranks();
        }
    }

    /// Gives the fields consecutive ranks, in the same order.
    #[cold]
    fn renumber_ranks(&mut self) {
        let entries = by_rank(&self.table, self.ranks).into_iter().flatten();
        let names: Vec<Box<[u8]>> = entries.map(|(name, _)| name.into()).collect();
        for (rank, name) in (0u16..).zip(&names) {
            self.table.patch(name, 1, &rank.to_le_bytes());
        }
        self.ranks = Ranks::starting_at(names.len());
    }

    pub(super) fn set_expiry(&mut self, name: &[u8], expiry_ms: u64) {
        if let Some(field) = self.get(name) {
            let value = field.value.to_vec();
            self.set(name, Field { value: &value, expiry_ms });
        }
    }

    fn forget_deadline(&mut self, name: &[u8]) {
        if let Some(Field { expiry_ms: expiry_ms @ 1.., .. }) = self.get(name) {
            self.deadlines.remove(deadline(expiry_ms, name));
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.table.heap_bytes() + self.deadlines.len() * DEADLINE_BYTES
    }

    /// Approximate image length: the length prefixes of names and values may take more bytes.
    pub(super) fn image_len(&self) -> usize {
        const LENGTHS: usize = 2;
        self.table.content_bytes() + self.len() * LENGTHS + MAX_NUMBERS
    }

    pub(super) fn freeze(&self) -> Frozen {
        let expiring = !self.deadlines.is_empty();
        Frozen { table: self.table.clone(), ranks: self.ranks, expiring, next: None }
    }
}

/// The names and payloads of a table in the order of their ranks, if they have ranks.
fn by_rank(table: &Table, ranks: Ranks) -> Option<impl Iterator<Item = (&[u8], &[u8])>> {
    let mut sorted = vec![None; ranks.end()?];
    table.iter().try_for_each(|entry| {
        sorted[usize::from(rank_of(entry.1)?)] = Some(entry);
        Some(())
    })?;
    Some(sorted.into_iter().flatten())
}

/// The image of a large hash.
pub(super) struct Frozen {
    table: Table,
    ranks: Ranks,
    expiring: bool,
    /// The field to write next if there are ranks, or else the chunk; `None`: the header.
    next: Option<usize>,
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let start = out.len();
        let mut next = self.next.unwrap_or_else(|| {
            packed::write_header(out, self.table.len(), self.expiring);
            0
        });
        let end = if let Some(entries) = by_rank(&self.table, self.ranks) {
            for (name, payload) in entries.skip(next) {
                packed::write(out, name, read(payload));
                next += 1;
                if out.len() - start >= budget {
                    break;
                }
            }
            self.table.len()
        } else {
            while next < self.table.chunks() && out.len() - start < budget {
                for (name, payload) in self.table.entries_of(next) {
                    packed::write(out, name, read(payload));
                }
                next += 1;
            }
            self.table.chunks()
        };
        self.next = Some(next);
        next < end
    }
}
