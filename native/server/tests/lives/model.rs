//! What the store should contain.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use crate::kinds::{Command, Item, Kind, words};

pub const DATABASES: u8 = 2;

/// A key, whose name says its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub db: u8,
    pub kind: Kind,
    pub number: u8,
}

impl Key {
    pub fn name(self) -> String {
        format!("{}:{:?}:{}", self.kind as u8, self.kind, self.number)
    }

    pub fn parse(db: u8, name: &str) -> Option<Key> {
        let kind = *Kind::ALL.get(name.split_once(':')?.0.parse::<usize>().ok()?)?;
        let key = Key { db, kind, number: name.rsplit_once(':')?.1.parse().ok()? };
        (key.name() == name).then_some(key)
    }
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct Value {
    pub items: Vec<Item>,
    pub expiry_ms: Option<u64>,
}

/// A value as a client reads it.
#[derive(Clone, PartialEq, Eq)]
pub struct Reading {
    pub text: String,
    pub expiry_ms: Option<u64>,
}

pub type Contents = BTreeMap<Key, Reading>;

/// Describes the keys that differ.
pub fn differences(found: &Contents, expected: &Contents) -> String {
    let show = |reading: Option<&Reading>| match reading {
        Some(Reading { text, expiry_ms }) => {
            format!("{text:.20} ({} bytes, expiry {expiry_ms:?})", text.len())
        }
        None => "nothing".into(),
    };
    let keys: BTreeSet<&Key> = found.keys().chain(expected.keys()).collect();
    let differing = keys.into_iter().filter(|key| found.get(key) != expected.get(key));
    let line =
        |key| format!("\n  {key:?}: {}, not {}", show(found.get(key)), show(expected.get(key)));
    differing.map(line).collect()
}

/// One command that changes data.
pub enum Write {
    Set(Key, Item, Option<u64>),
    Create(Key),
    Add(Key, Vec<Item>),
    Remove(Key, Range<usize>),
    /// Keys of one database.
    Delete(Vec<Key>),
    Rename(Key, Key),
    Copy(Key, Key),
    /// Replaces a set or sorted set by a union of only itself.
    Rebuild(Key),
    /// Changes nothing, but makes its transaction reserve the shards instead of some keys.
    UseAllShards,
    Expire(Key, Option<u64>),
    ExpireField(Key, usize, u64),
    Flush(u8),
    FlushAll,
    Swap,
}

#[derive(Clone, Default)]
pub struct State {
    pub values: BTreeMap<Key, Arc<Value>>,
    /// Keys that have expired without a client seeing that. They may return if the clock does.
    pub unobserved: BTreeSet<Key>,
}

impl State {
    /// This state without what has expired.
    pub fn at(&self, now_ms: u64) -> State {
        let is_over = |expiry_ms: Option<u64>| expiry_ms.is_some_and(|at| at < now_ms);
        let State { mut values, mut unobserved } = self.clone();
        values.retain(|key, value| {
            if key.kind == Kind::Fields && value.items.iter().any(|it| is_over(it.expiry_ms)) {
                Arc::make_mut(value).items.retain(|item| !is_over(item.expiry_ms));
            }
            if is_over(value.expiry_ms) {
                unobserved.extend((0..DATABASES).map(|db| Key { db, ..*key }));
            }
            !is_over(value.expiry_ms) && (key.kind.can_be_empty() || !value.items.is_empty())
        });
        State { values, unobserved }
    }

    pub fn reading(&self, key: Key) -> Option<Reading> {
        let value = self.values.get(&key)?;
        Some(Reading { text: key.kind.expected(&value.items), expiry_ms: value.expiry_ms })
    }

    pub fn contents(&self) -> Contents {
        self.values.keys().filter_map(|key| Some((*key, self.reading(*key)?))).collect()
    }

    fn value_mut(&mut self, key: Key) -> &mut Value {
        Arc::make_mut(self.values.entry(key).or_default())
    }

    /// Applies a write, and returns its database and command.
    pub fn apply(&mut self, write: Write) -> (u8, Command) {
        match write {
            Write::Set(key, item, expiry_ms) => {
                let mut command = vec!["SET".into(), key.name(), String::from(&*item.text)];
                command.extend(expiry_ms.iter().flat_map(|at| words(&format!("PXAT {at}"))));
                self.values.insert(key, Arc::new(Value { items: vec![item], expiry_ms }));
                (key.db, command)
            }
            Write::Create(key) => {
                self.values.insert(key, Arc::default());
                (key.db, key.kind.create(&key.name()).expect("a type that is created"))
            }
            Write::Add(key, items) => {
                self.value_mut(key).items.extend_from_slice(&items);
                (key.db, key.kind.add(&key.name(), &items))
            }
            Write::Remove(key, range) => {
                let items: Vec<Item> = self.value_mut(key).items.drain(range).collect();
                if self.values[&key].items.is_empty() && !key.kind.can_be_empty() {
                    self.values.remove(&key);
                }
                (key.db, key.kind.remove(&key.name(), &items))
            }
            Write::Delete(keys) => {
                self.values.retain(|key, _| !keys.contains(key));
                let names = keys.iter().map(|key| key.name());
                (keys[0].db, words("DEL").into_iter().chain(names).collect())
            }
            Write::Rename(from, to) => {
                let value = self.values.remove(&from).expect("an existing key");
                self.values.insert(to, value);
                (from.db, vec!["RENAME".into(), from.name(), to.name()])
            }
            Write::Copy(from, to) => {
                self.values.insert(to, Arc::clone(&self.values[&from]));
                let line = format!("COPY {} {} DB {} REPLACE", from.name(), to.name(), to.db);
                (from.db, words(&line))
            }
            Write::Rebuild(key) => {
                self.value_mut(key).expiry_ms = None;
                let line = match key.kind {
                    Kind::Set => format!("SUNIONSTORE {0} {0}", key.name()),
                    _ => format!("ZUNIONSTORE {0} 1 {0}", key.name()),
                };
                (key.db, words(&line))
            }
            Write::UseAllShards => (0, words("DBSIZE")),
            Write::Expire(key, expiry_ms) => {
                self.value_mut(key).expiry_ms = expiry_ms;
                let line = match expiry_ms {
                    Some(at) => format!("PEXPIREAT {} {at}", key.name()),
                    None => format!("PERSIST {}", key.name()),
                };
                (key.db, words(&line))
            }
            Write::ExpireField(key, index, at) => {
                let item = &mut self.value_mut(key).items[index];
                item.expiry_ms = Some(at);
                (key.db, words(&format!("HPEXPIREAT {} {at} FIELDS 1 {}", key.name(), item.id())))
            }
            Write::Flush(db) => {
                self.values.retain(|key, _| key.db != db);
                (db, words("FLUSHDB"))
            }
            Write::FlushAll => {
                self.values.clear();
                (0, words("FLUSHALL"))
            }
            Write::Swap => {
                let swap = |(key, value): (Key, _)| (Key { db: 1 - key.db, ..key }, value);
                self.values = std::mem::take(&mut self.values).into_iter().map(swap).collect();
                (0, words("SWAPDB 0 1"))
            }
        }
    }
}
