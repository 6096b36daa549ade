//! Draws the writes of a life.

use fastrand::Rng;

use crate::clock::{DEADLINE_INTERVAL_MS, next_deadline_ms};
use crate::files::BLOCK;
use crate::kinds::{Item, Kind};
use crate::model::{DATABASES, Key, State, Write};
use crate::plan::{Change, Plan, one_in, pick};

/// Every check reads all values, so they stay short.
const MAX_ITEMS: usize = 32;
/// More than the headers and the key of a frame with one string.
const OVERHEAD_BYTES: u64 = 200;
/// Large values mostly have keys of their own, so that a segment can stay live while later ones are
/// compacted.
const FILLING_KEY: Key = Key { db: 0, kind: Kind::String, number: 8 };
const EXCEEDING_KEY: Key = Key { number: 9, ..FILLING_KEY };
/// The number in the key of the collection that [`Change::Grow`] fills, and its final size.
const GROWING_NUMBER: u8 = 7;
const GROWN_ITEMS: usize = 7;
const GROWN_ITEM_BYTES: usize = 96 << 10;

pub struct Writes<'w> {
    pub rng: &'w mut Rng,
    pub plan: &'w Plan,
    pub state: &'w State,
    pub last_id: &'w mut u64,
    /// The end of the log.
    pub written: u64,
}

impl Writes<'_> {
    /// Several writes are a transaction. `None` if no key is suitable.
    pub fn draw(&mut self, change: Change) -> Option<Vec<Write>> {
        let segment_bytes = self.plan.segment_bytes;
        Some(vec![match change {
            Change::Set => self.set_small(),
            Change::Add => self.add(),
            Change::Remove => self.remove()?,
            Change::Delete => Write::Delete(vec![self.existing(|_| true)?]),
            Change::Transaction => {
                return Some(vec![self.add(), self.set_small(), self.set_small()]);
            }
            Change::FillSegment => {
                let free = segment_bytes - self.written.next_multiple_of(BLOCK) % segment_bytes;
                let left = pick(self.rng, &[0, BLOCK, 2 * BLOCK]);
                self.set_large(FILLING_KEY, free.saturating_sub(left + OVERHEAD_BYTES))
            }
            Change::WholeSegment => {
                let len = segment_bytes - 2 * BLOCK - OVERHEAD_BYTES;
                Write::Set(FILLING_KEY, self.item(len as usize), None)
            }
            Change::ExceedSegment => {
                let len = self.rng.u64(segment_bytes - BLOCK..segment_bytes * 9 / 4);
                self.set_large(EXCEEDING_KEY, len)
            }
            Change::Shrink => {
                let strings = self.state.values.iter().filter(|(key, _)| key.kind == Kind::String);
                let (key, _) = strings.max_by_key(|(_, value)| value.items[0].text.len())?;
                Write::Set(*key, self.item(0), None)
            }
            Change::DeleteAll => {
                let keys: Vec<Key> = self.state.values.keys().copied().collect();
                let of_db = keys.chunk_by(|one, other| one.db == other.db);
                return (!keys.is_empty())
                    .then(|| of_db.map(|it| Write::Delete(it.into())).collect());
            }
            Change::Flush if self.rng.bool() => Write::FlushAll,
            Change::Flush => Write::Flush(self.rng.u8(..DATABASES)),
            Change::Swap => Write::Swap,
            Change::Rename => {
                let from = self.existing(|_| true)?;
                Write::Rename(from, Key { number: self.rng.u8(..=self.plan.keys_per_kind), ..from })
            }
            Change::Copy => {
                let from = self.existing(|key| key.kind <= Kind::Json)?;
                Write::Copy(from, Some(self.key(from.kind)).filter(|to| *to != from)?)
            }
            Change::ExpireNewest => {
                let values =
                    self.state.values.iter().filter(|(key, _)| {
                        key.number < FILLING_KEY.number && key.kind != Kind::Fields
                    });
                let (key, _) = values.max_by_key(|(_, value)| value.items.last().map(Item::id))?;
                Write::Expire(*key, Some(next_deadline_ms()))
            }
            Change::Expire => self.expire()?,
            Change::Grow => self.grow()?,
            Change::RebuildGrown => {
                let key = self.growing().filter(|key| key.kind != Kind::Hash)?;
                return Some(vec![Write::UseAllShards, Write::Rebuild(key), self.set_small()]);
            }
            Change::DeleteGrown => Write::Delete(vec![self.growing()?]),
        }])
    }

    fn key(&mut self, kind: Kind) -> Key {
        let db = u8::from(one_in(self.rng, 4));
        Key { db, kind, number: self.rng.u8(..self.plan.keys_per_kind) }
    }

    fn existing(&mut self, is_suitable: impl Fn(&Key) -> bool) -> Option<Key> {
        self.rng.choice(self.state.values.keys().copied().filter(is_suitable).collect::<Vec<_>>())
    }

    fn item(&mut self, len: usize) -> Item {
        *self.last_id += 1;
        Item::new(self.rng, *self.last_id, len)
    }

    fn small_len(&mut self) -> usize {
        // Records of equal length are updated in place.
        if self.rng.bool() { 16 } else { self.rng.usize(..self.plan.max_item_bytes) }
    }

    fn deadline(&mut self) -> u64 {
        next_deadline_ms() + pick(self.rng, &[0, 0, 1, 5]) * DEADLINE_INTERVAL_MS
    }

    fn set(&mut self, len: u64) -> Write {
        let expiry_ms = one_in(self.rng, 5).then(|| self.deadline());
        Write::Set(self.key(Kind::String), self.item(len as usize), expiry_ms)
    }

    fn set_large(&mut self, key: Key, len: u64) -> Write {
        if one_in(self.rng, 4) {
            self.set(len)
        } else {
            Write::Set(key, self.item(len as usize), None)
        }
    }

    fn set_small(&mut self) -> Write {
        let len = self.small_len();
        self.set(len as u64)
    }

    fn add(&mut self) -> Write {
        let kind = pick(self.rng, &self.plan.kinds);
        let key = self.key(kind);
        match self.state.values.get(&key).map(|value| value.items.len()) {
            None if kind.create("key").is_some() => Write::Create(key),
            Some(len @ MAX_ITEMS..) if kind.removes_several() => Write::Remove(key, 0..len * 3 / 4),
            Some(MAX_ITEMS..) => Write::Delete(vec![key]),
            _ => {
                let count = if kind.adds_several() { pick(self.rng, &[1, 1, 3, 10]) } else { 1 };
                let len = self.small_len();
                Write::Add(key, (0..count).map(|_| self.item(len)).collect())
            }
        }
    }

    fn growing(&mut self) -> Option<Key> {
        self.existing(|key| key.number == GROWING_NUMBER)
    }

    fn grow(&mut self) -> Option<Write> {
        let kind = pick(self.rng, &[Kind::Hash, Kind::Set, Kind::SortedSet]);
        let key = self.growing().unwrap_or(Key { db: 0, kind, number: GROWING_NUMBER });
        let len = self.state.values.get(&key).map_or(0, |value| value.items.len());
        let count = pick(self.rng, &[1, 3, GROWN_ITEMS]).min(GROWN_ITEMS.saturating_sub(len));
        let items = (0..count).map(|_| self.item(GROWN_ITEM_BYTES)).collect();
        (count > 0).then_some(Write::Add(key, items))
    }

    fn remove(&mut self) -> Option<Write> {
        let key = self.existing(|key| key.kind.can_remove())?;
        let len = Some(self.state.values[&key].items.len()).filter(|len| *len > 0)?;
        let start = if key.kind == Kind::List { 0 } else { self.rng.usize(..len) };
        let max_end = if key.kind.removes_several() { len } else { start + 1 };
        Some(Write::Remove(key, start..self.rng.usize(start + 1..=max_end)))
    }

    fn expire(&mut self) -> Option<Write> {
        let key = self.existing(|_| true)?;
        // The model could not tell for how long the deadline of such a key outlasts its fields.
        Some(if key.kind == Kind::Fields {
            let index = self.rng.usize(..self.state.values[&key].items.len());
            Write::ExpireField(key, index, self.deadline())
        } else {
            Write::Expire(key, (!one_in(self.rng, 4)).then(|| self.deadline()))
        })
    }
}
