//! Streams: nodes of entries, then the stream's metadata, then its consumer groups.
//!
//! A node is a listpack, keyed by the ID of its first entry. It begins with the number of entries,
//! the number of deleted entries, and the fields that most entries share, followed by a 0. Each
//! entry has: flags, the offsets of both halves of its ID from the node's, its fields and values
//! (only the values if it has the shared fields), and the number of these elements.

use std::io::Read;

use super::Input;
use crate::packed::{Element, listpack};
use crate::{Consumer, Error, Group, Id, Idempotence, Pending, Producer, Shape, Sink, StreamState};

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

const MALFORMED: Error = Error::Malformed("a stream is malformed");

/// The placeholder consumer for pending entries without an owner, so that they can be claimed.
/// Redis 8.8 releases entries with XNACK, and streams of old versions may have lost a consumer.
pub const PLACEHOLDER_CONSUMER: &[u8] = b"nobody";

/// Reads a stream in version 1 (Redis 5.0), 2 (7.0), 3 (7.2), 4 (8.6) or 5 (8.8) of this format.
pub(super) fn stream<S: Sink>(
    input: &mut Input<impl Read>,
    sink: &mut S,
    version: u32,
) -> Result<(), S::Error> {
    sink.begin(Shape::Stream, 0)?;
    let mut entries = Entries::default();
    for _ in 0..input.count()? {
        let (key, node) = (input.string()?, input.string()?);
        let key = Id::from_bytes(key.try_into().map_err(|_| MALFORMED)?);
        entries.node(key, &node, sink)?;
    }
    let state = state(input, &entries, version)?;
    sink.state(&state)?;
    for _ in 0..input.count()? {
        group(input, sink, &state, version)?;
    }
    if version >= 4 {
        let idempotence = idempotence(input)?;
        if idempotence != Idempotence::default() {
            sink.idempotence(&idempotence)?;
        }
    }
    Ok(())
}

/// Reads the state that detects entries that a producer adds twice: the retention time and size,
/// each producer's records, and two counters.
fn idempotence(input: &mut Input<impl Read>) -> Result<Idempotence, Error> {
    let (duration_s, max_size) = (input.count()?, input.count()?);
    if !(1..=86_400).contains(&duration_s) || !(1..=10_000).contains(&max_size) {
        return Err(MALFORMED);
    }
    let mut producers = Vec::new();
    for _ in 0..input.count()? {
        let mut producer = Producer { name: input.string()?, records: Vec::new() };
        for _ in 0..input.count()? {
            producer.records.push((input.string()?, id(input)?));
        }
        producers.push(producer);
    }
    let (added, duplicates) = (input.count()?, input.count()?);
    Ok(Idempotence { duration_s, max_size, producers, added, duplicates })
}

/// A summary of the entries read so far.
#[derive(Default)]
struct Entries {
    /// The number of entries that are not deleted.
    count: u64,
    first: Option<Id>,
    last_live: Option<Id>,
    /// The last ID, including deleted entries.
    last: Option<Id>,
}

impl Entries {
    /// Passes a node's entries to the sink.
    fn node<S: Sink>(&mut self, key: Id, node: &[u8], sink: &mut S) -> Result<(), S::Error> {
        let mut elements = Elements(listpack::elements(node)?);
        // Skip the stored counts of live and deleted entries. Old versions miscounted, so the
        // entries are counted here.
        elements.size()?;
        elements.size()?;
        let mut shared = Vec::new();
        for _ in 0..elements.size()? {
            shared.push(elements.next()?);
        }
        if elements.integer()? != 0 {
            return Err(MALFORMED.into());
        }
        sink.node()?;
        let mut pairs = Vec::new();
        while let Some(flags) = elements.0.next() {
            let flags = flags?.integer().ok_or(MALFORMED)?;
            let id = self.entry(&mut elements, flags, (key, &shared), &mut pairs)?;
            if flags & DELETED == 0 {
                self.count += 1;
                self.first.get_or_insert(id);
                self.last_live = Some(id);
                sink.entry(id, &pairs)?;
            }
        }
        Ok(())
    }

    /// Reads an entry's ID, and its fields into `pairs`.
    fn entry<'a>(
        &mut self,
        elements: &mut Elements<impl Iterator<Item = Result<Element<'a>, Error>>>,
        flags: i64,
        (key, shared): (Id, &[Element<'a>]),
        pairs: &mut Vec<(Element<'a>, Element<'a>)>,
    ) -> Result<Id, Error> {
        if flags & !(DELETED | SAME_FIELDS) != 0 {
            return Err(MALFORMED);
        }
        let ms = key.ms.wrapping_add_signed(elements.integer()?);
        let id = Id { ms, seq: key.seq.wrapping_add_signed(elements.integer()?) };
        if self.last.replace(id).is_some_and(|last| last >= id) {
            return Err(Error::Malformed("the entries of a stream are not in order"));
        }
        pairs.clear();
        let mut len = 3;
        if flags & SAME_FIELDS != 0 {
            for field in shared {
                pairs.push((*field, elements.next()?));
                len += 1;
            }
        } else {
            len += 1;
            for _ in 0..elements.size()? {
                pairs.push((elements.next()?, elements.next()?));
                len += 2;
            }
        }
        if elements.size()? == len { Ok(id) } else { Err(MALFORMED) }
    }
}

/// A node's elements, where a missing element is an error.
struct Elements<I>(I);

impl<'a, I: Iterator<Item = Result<Element<'a>, Error>>> Elements<I> {
    fn next(&mut self) -> Result<Element<'a>, Error> {
        self.0.next().ok_or(MALFORMED)?
    }

    fn integer(&mut self) -> Result<i64, Error> {
        self.next()?.integer().ok_or(MALFORMED)
    }

    fn size(&mut self) -> Result<u64, Error> {
        u64::try_from(self.integer()?).map_err(|_| MALFORMED)
    }
}

/// Reads the stream's metadata. Version 1 omits some fields, which are derived or estimated from
/// the entries.
fn state(
    input: &mut Input<impl Read>,
    entries: &Entries,
    version: u32,
) -> Result<StreamState, Error> {
    // Skip the stored entry count, which is not trusted either.
    input.count()?;
    let (len, last) = (entries.count, id(input)?);
    if entries.last_live.is_some_and(|entry| entry > last) {
        return Err(MALFORMED);
    }
    let first = entries.first.unwrap_or_default();
    if version < 2 {
        return Ok(StreamState { len, last, first, max_deleted: Id::default(), added: len });
    }
    let (_, max_deleted, added) = (id(input)?, id(input)?, input.count()?.max(len));
    Ok(StreamState { len, last, first, max_deleted, added })
}

/// An ID as two numbers.
fn id(input: &mut Input<impl Read>) -> Result<Id, Error> {
    Ok(Id { ms: input.count()?, seq: input.count()? })
}

/// An ID as 16 bytes.
fn raw_id(input: &mut Input<impl Read>) -> Result<Id, Error> {
    Ok(Id::from_bytes(input.array()?))
}

fn group<S: Sink>(
    input: &mut Input<impl Read>,
    sink: &mut S,
    stream: &StreamState,
    version: u32,
) -> Result<(), S::Error> {
    let (name, last) = (input.string()?, id(input)?);
    let read = match version {
        1 => estimated_read(stream, last),
        // -1 stands for "not known".
        _ => Some(input.count()?).filter(|read| *read != u64::MAX),
    };
    sink.group(&Group { name, last, read })?;
    let mut pending = PendingEntries::read(input)?;
    let mut nobody = PLACEHOLDER_CONSUMER.to_vec();
    for _ in 0..input.count()? {
        if consumer(input, sink, &mut pending, version)? == nobody {
            nobody.push(b'_');
        }
    }
    if version >= 5 {
        // The pending entries without a consumer, in the order of their release.
        for _ in 0..input.count()? {
            let id = raw_id(input)?;
            if sink.keeps_released() {
                sink.released(&pending.take(id)?)?;
            }
        }
    }
    if pending.free > 0 {
        sink.consumer(&Consumer { name: nobody, seen_ms: 0, active_ms: None })?;
        let mut free = pending.entries.iter().filter(|(_, free)| *free);
        free.try_for_each(|(entry, _)| sink.pending(entry))?;
    }
    Ok(())
}

/// The number of entries read by a group whose last delivered ID is `last`, if that can be derived.
fn estimated_read(stream: &StreamState, last: Id) -> Option<u64> {
    if stream.added == 0 || last < stream.first {
        Some(0)
    } else if last == stream.last {
        Some(stream.added)
    } else {
        (last == stream.first).then_some(1)
    }
}

fn consumer<S: Sink>(
    input: &mut Input<impl Read>,
    sink: &mut S,
    pending: &mut PendingEntries,
    version: u32,
) -> Result<Vec<u8>, S::Error> {
    let (name, seen_ms) = (input.string()?, input.u64_le()?);
    let active_ms = match version {
        // Not stored before version 3. Redis makes the same assumption.
        ..3 => Some(seen_ms),
        // -1 stands for "never".
        _ => Some(input.u64_le()?).filter(|time| *time != u64::MAX),
    };
    let consumer = Consumer { name, seen_ms, active_ms };
    sink.consumer(&consumer)?;
    let mut last = None;
    for _ in 0..input.count()? {
        let id = raw_id(input)?;
        if last.replace(id).is_some_and(|last| last >= id) {
            return Err(MALFORMED.into());
        }
        sink.pending(&pending.take(id)?)?;
    }
    Ok(consumer.name)
}

/// A group's pending entries. They are stored before the consumers, each of which then lists the
/// IDs that it owns.
struct PendingEntries {
    /// Sorted by ID. The flag is cleared once a consumer owns the entry.
    entries: Vec<(Pending, bool)>,
    free: usize,
}

impl PendingEntries {
    fn read(input: &mut Input<impl Read>) -> Result<PendingEntries, Error> {
        let mut entries: Vec<(Pending, bool)> = Vec::new();
        for _ in 0..input.count()? {
            let (id, delivered_ms) = (raw_id(input)?, input.u64_le()?);
            let entry = Pending { id, delivered_ms, deliveries: input.count()? };
            if entries.last().is_some_and(|(last, _)| last.id >= id) {
                return Err(MALFORMED);
            }
            entries.push((entry, true));
        }
        let free = entries.len();
        Ok(PendingEntries { entries, free })
    }

    fn take(&mut self, id: Id) -> Result<Pending, Error> {
        let found = self.entries.binary_search_by_key(&id, |(entry, _)| entry.id);
        let (entry, free) = &mut self.entries[found.map_err(|_| MALFORMED)?];
        if !std::mem::take(free) {
            return Err(MALFORMED);
        }
        self.free -= 1;
        Ok(*entry)
    }
}
