//! Builds stored values from RESTORE payloads.

use ferric_engine::{Format, Meta};
use ferric_rdb::packed::Element;
use ferric_rdb::{
    Consumer, Error, Group, Id, Idempotence, Pending, Shape, Sink, StreamState, ValueType, payload,
};
use ferric_runtime::watchdog;
use ferric_values::hash::{self, Field};
use ferric_values::sorted::{self, SortedSet};
use ferric_values::table::are_distinct;
use ferric_values::thresholds::Thresholds;
use ferric_values::wire::put_bytes;
use ferric_values::{Collection, Kind, ValueChange, list, set, string};

use super::stream;
use crate::families::sorted_sets::limits::stored;

const DUPLICATE: Error = Error::Malformed("the value has something twice");
/// Maximum size of a sorted set that may be kept without a member index.
const MAX_UNINDEXED_MEMBERS: usize = 1024;

const EMPTY: Error = Error::Malformed("the value has nothing in it");

/// Builds the value of a payload.
pub(super) struct Builder<'t> {
    value_type: Option<ValueType>,
    thresholds: &'t Thresholds,
    /// From format 5 on, streams can hold the state that Redis 8 added.
    format: Format,
    value: Value,
    /// Longest element, in bytes, and number of elements.
    longest: usize,
    len: usize,
}

/// The value under construction.
enum Value {
    Nothing,
    String(Vec<u8>),
    /// The elements, encoded as in an image.
    List(Vec<u8>),
    Set(set::Builder),
    Hash(hash::Builder),
    SortedSet(Members),
    Stream(Box<stream::Builder>),
}

/// Members of a sorted set, in any order.
#[derive(Default)]
struct Members {
    bytes: Vec<u8>,
    /// Each member's score and end offset in `bytes`.
    entries: Vec<(f64, usize)>,
}

/// A value, ready to be written.
pub(super) struct Built {
    pub(super) kind: Kind,
    pub(super) flags: u8,
    pub(super) image: Vec<u8>,
    /// Expiry time of the last field, for a hash whose fields all expire; otherwise 0.
    last_expiry: u64,
}

impl Built {
    /// Wraps the image of a value whose kind has no flags.
    pub(super) fn of_image(kind: Kind, image: Vec<u8>) -> Built {
        Built { kind, flags: 0, image, last_expiry: 0 }
    }

    /// The change that stores the value, or deletes the key if all its fields have expired.
    pub(super) fn change(self, expiry_ms: u64, now_ms: u64) -> ValueChange {
        if self.last_expiry != 0 && self.last_expiry < now_ms {
            return ValueChange::Delete;
        }
        let (contents_expiry_ms, kind) = (self.last_expiry, self.kind as u8);
        let meta = Meta { expiry_ms, contents_expiry_ms, kind, flags: self.flags };
        ValueChange::put_image(meta, self.image)
    }
}

impl<'t> Builder<'t> {
    pub(super) fn new(
        value: &payload::Value<'_>,
        thresholds: &'t Thresholds,
        format: Format,
    ) -> Builder<'t> {
        Builder {
            format,
            value_type: value.value_type().ok(),
            thresholds,
            value: Value::Nothing,
            longest: 0,
            len: 0,
        }
    }

    /// Returns the finished value.
    ///
    /// # Errors
    /// The value is empty or contains a duplicate.
    pub(super) fn finish(self) -> Result<Built, Error> {
        let flags = self.flags();
        let is_empty = self.len == 0;
        let (kind, image, last_expiry, flags) = match self.value {
            Value::Nothing => return Err(EMPTY),
            Value::String(value) => (Kind::String, value, 0, string::meta(0).flags),
            // Of all collections, only these may be empty.
            Value::Stream(builder) => (Kind::Stream, builder.finish().encode(), 0, 0),
            _ if is_empty => return Err(EMPTY),
            Value::List(elements) => (Kind::List, list::image_of(self.len, &elements), 0, 0),
            Value::Set(builder) => {
                let (flags, image) = builder.into_checked_image().map_err(|_| DUPLICATE)?;
                (Kind::Set, image, 0, flags)
            }
            Value::Hash(fields) => {
                let built = fields.finish().map_err(|_| DUPLICATE)?;
                let expiring = if built.expiring { hash::EXPIRING } else { 0 };
                (Kind::Hash, built.image, built.last_expiry, flags | expiring)
            }
            Value::SortedSet(members) => {
                (Kind::SortedSet, members.into_set(flags)?.encode(), 0, flags)
            }
        };
        Ok(Built { kind, flags, image, last_expiry })
    }

    /// The flag for the large encoding, if Redis would use it after loading this payload. It does
    /// if there are too many elements, or if one is too long and the payload is not in a compact
    /// encoding.
    fn flags(&self) -> u8 {
        let thresholds = self.thresholds;
        let (entries, longest, flag) = match self.value {
            Value::Hash(_) => {
                (&thresholds.hash_max_entries, &thresholds.hash_max_value, hash::HASHTABLE)
            }
            Value::SortedSet(_) => {
                (&thresholds.zset_max_entries, &thresholds.zset_max_value, sorted::SKIPLIST)
            }
            _ => return 0,
        };
        use ValueType as T;
        let is_compact = matches!(
            self.value_type,
            Some(
                T::HashZiplist
                    | T::HashListpack
                    | T::HashListpackEx
                    | T::HashListpackExPreGa
                    | T::SortedSetZiplist
                    | T::SortedSetListpack
            )
        );
        let too_long = !is_compact && self.longest > longest.size();
        if self.len > entries.size() || too_long { flag } else { 0 }
    }

    fn stream(&mut self) -> Result<&mut stream::Builder, Error> {
        match &mut self.value {
            Value::Stream(builder) => Ok(builder),
            _ => Err(EMPTY),
        }
    }

    fn count(&mut self, longest: usize) {
        self.len += 1;
        self.longest = self.longest.max(longest);
    }
}

impl Members {
    fn push(&mut self, member: &[u8], score: f64) {
        self.bytes.extend_from_slice(member);
        self.entries.push((score, self.bytes.len()));
    }

    fn into_set(self, flags: u8) -> Result<SortedSet, Error> {
        let mut start = 0;
        let entries = self.entries.iter().map(|(score, end)| {
            let member = &self.bytes[std::mem::replace(&mut start, *end)..*end];
            (stored(*score, flags), member)
        });
        let mut entries: Vec<(f64, &[u8])> = entries.collect();
        // A larger set detects duplicates itself.
        let members = entries.iter().map(|(_, member)| *member);
        if entries.len() <= MAX_UNINDEXED_MEMBERS && !are_distinct(entries.len(), members) {
            return Err(DUPLICATE);
        }
        watchdog::finite(|| entries.sort_unstable_by(|a, b| sorted::order(*a, *b)));
        SortedSet::from_entries(&entries).map_err(|_| DUPLICATE)
    }
}

impl Sink for Builder<'_> {
    type Error = Error;

    fn begin(&mut self, shape: Shape, len: u64) -> Result<(), Error> {
        self.value = match shape {
            Shape::String => Value::String(Vec::new()),
            Shape::List => Value::List(Vec::new()),
            Shape::Hash => Value::Hash(hash::Builder::new(len as usize)),
            Shape::SortedSet => Value::SortedSet(Members::default()),
            Shape::Stream => Value::Stream(Box::default()),
            Shape::Set => Value::Set(set::Builder::new(self.thresholds)),
        };
        Ok(())
    }

    fn string(&mut self, value: Vec<u8>) -> Result<(), Error> {
        self.value = Value::String(value);
        Ok(())
    }

    fn element(&mut self, element: &[u8]) -> Result<(), Error> {
        let Value::List(elements) = &mut self.value else { return Err(EMPTY) };
        put_bytes(elements, element);
        self.count(element.len());
        Ok(())
    }

    fn member(&mut self, member: &[u8]) -> Result<(), Error> {
        let Value::Set(set) = &mut self.value else { return Err(EMPTY) };
        set.add(member);
        self.count(member.len());
        Ok(())
    }

    fn field(&mut self, name: &[u8], value: &[u8], expiry_ms: u64) -> Result<(), Error> {
        let Value::Hash(fields) = &mut self.value else { return Err(EMPTY) };
        fields.add(name, Field { value, expiry_ms });
        self.count(name.len().max(value.len()));
        Ok(())
    }

    fn scored(&mut self, member: &[u8], score: f64) -> Result<(), Error> {
        let Value::SortedSet(members) = &mut self.value else { return Err(EMPTY) };
        members.push(member, score);
        self.count(member.len());
        Ok(())
    }

    fn node(&mut self) -> Result<(), Error> {
        self.stream()?.node()
    }

    fn entry(&mut self, id: Id, fields: &[(Element<'_>, Element<'_>)]) -> Result<(), Error> {
        self.stream()?.entry(id, fields)
    }

    fn state(&mut self, state: &StreamState) -> Result<(), Error> {
        self.stream()?.state(state)
    }

    fn group(&mut self, group: &Group) -> Result<(), Error> {
        self.stream()?.group(group)
    }

    fn consumer(&mut self, consumer: &Consumer) -> Result<(), Error> {
        self.stream()?.consumer(consumer)
    }

    fn pending(&mut self, pending: &Pending) -> Result<(), Error> {
        self.stream()?.pending(pending)
    }

    fn keeps_released(&self) -> bool {
        self.format >= Format::V5
    }

    fn released(&mut self, pending: &Pending) -> Result<(), Error> {
        self.stream()?.released(pending)
    }

    fn idempotence(&mut self, idempotence: &Idempotence) -> Result<(), Error> {
        if self.format >= Format::V5 { self.stream()?.idempotence(idempotence) } else { Ok(()) }
    }
}
