//! The image of a stream.
//!
//! ```text
//! image    = length id added id count chunk{count} count group{count} [idempotence]
//!                                            the identifiers are the last and the greatest deleted
//! chunk    = id id id live dead node names bytes         first, last and tail; see `chunk`
//! group    = name id read count consumer{count} [2^64-1 spans] count pending{count}
//! consumer = name seen active
//! pending  = id time count consumer          the consumer by its number in the list
//! ```
//!
//! Since format 5, a released entry has 2^32 - 1 for its consumer and its place among such entries
//! for its time, and there may be an [`Idempotence`].
//!
//! Since format 6, a group may have `spans`: its pending entries in pages. See `group/paged.rs`.
//!
//! A slice of a page is written as a chunk with 0 for `names`, whose bytes are the `slice`.

use std::sync::Arc;

use ferric_engine::{Image, Malformed};

use super::chunk::{self, Chunk, Head};
use super::delta::{put_id, read_id};
use super::runs::Ordered;
use super::{Group, Id, Idempotence, Name, Pending, Runs, State, Stream, is_same_family};
use crate::wire::{Reader, put_bytes, put_number, put_signed};

/// Stands in place of a group's number of pending entries if its spans come first.
const HAS_SPANS: u64 = u64::MAX;

/// Reads the state and the number of chunks.
pub(super) fn read_header(reader: &mut Reader<'_>) -> Result<(State, usize), Malformed> {
    let length = reader.number()?;
    let last = read_id(reader, Id::MIN)?;
    let added = reader.number()?;
    let max_deleted = read_id(reader, Id::MIN)?;
    Ok((State { length, last, max_deleted, added }, reader.size()?))
}

fn put_header(out: &mut Vec<u8>, state: State, chunks: usize) {
    put_number(out, state.length);
    put_id(out, Id::MIN, state.last);
    put_number(out, state.added);
    put_id(out, Id::MIN, state.max_deleted);
    put_number(out, chunks as u64);
}

/// Reads a chunk without validating its entries.
pub(super) fn read_chunk<'a>(reader: &mut Reader<'a>) -> Result<chunk::View<'a>, Malformed> {
    let first = read_id(reader, Id::MIN)?;
    let last = read_id(reader, first)?;
    let tail = read_id(reader, first)?;
    let count = |number: u64| u32::try_from(number).map_err(|_| Malformed);
    let (live, dead) = (count(reader.number()?)?, count(reader.number()?)?);
    let node_len = reader.number()?;
    let names_len = count(reader.number()?)?;
    let head = Head { first, last, tail, live, dead, node_len, names_len };
    Ok(chunk::View { head, bytes: reader.bytes()?, page: None })
}

pub(super) fn put_chunk(out: &mut Vec<u8>, chunk: chunk::View<'_>) {
    let Head { first, last, tail, live, dead, node_len, names_len } = chunk.head;
    put_id(out, Id::MIN, first);
    put_id(out, first, last);
    put_id(out, first, tail);
    for number in [u64::from(live), u64::from(dead), node_len, u64::from(names_len)] {
        put_number(out, number);
    }
    let Some(slice) = chunk.page else { return put_bytes(out, chunk.bytes) };
    let mut bytes = Vec::new();
    slice.put(&mut bytes, first);
    put_bytes(out, &bytes);
}

/// Decodes a stream's image.
pub(super) fn decode(image: &[u8]) -> Result<Stream, Malformed> {
    let mut reader = Reader::new(image);
    let (state, chunks) = read_header(&mut reader)?;
    let mut stream = Stream { state, ..Stream::default() };
    let (mut length, mut top) = (0, Id::MIN);
    for _ in 0..chunks {
        let chunk = Chunk::check(read_chunk(&mut reader)?)?;
        let head = chunk.head();
        let follows = stream.chunks.last().is_none_or(|last| last.head().first < head.first);
        if !follows || !stream.accepts(&chunk) || chunk.first_entry().is_some_and(|id| id <= top) {
            return Err(Malformed);
        }
        if head.live > 0 {
            top = head.tail;
        }
        length += u64::from(head.live);
        stream.add_chunk(chunk);
    }
    if length != state.length || top > state.last {
        return Err(Malformed);
    }
    for _ in 0..reader.number()? {
        let (name, group) = read_group(&mut reader)?;
        if !is_same_family(stream.family(), group.family()) {
            return Err(Malformed);
        }
        stream.groups.insert(name, group);
    }
    if !reader.is_empty() {
        stream.idempotence = Some(Arc::new(Idempotence::read(&mut reader)?));
    }
    if reader.is_empty() { Ok(stream) } else { Err(Malformed) }
}

fn read_group(reader: &mut Reader<'_>) -> Result<(Name, Group), Malformed> {
    let name = Name::from(reader.bytes()?);
    let last = read_id(reader, Id::MIN)?;
    let mut group = Group::new(last, reader.signed()?);
    let consumers = reader.number()?;
    for _ in 0..consumers {
        let name = reader.bytes()?;
        let (seen_ms, active_ms) = (reader.number()?, reader.number()?);
        group.set_consumer(name, seen_ms, active_ms)?;
    }
    let (mut id, mut count) = (Id::MIN, reader.number()?);
    if count == HAS_SPANS {
        group.read_spans(reader)?;
        count = reader.number()?;
    }
    for _ in 0..count {
        id = read_id(reader, id)?;
        let (delivered_ms, deliveries) = (reader.number()?, reader.number()?);
        let owner = u32::try_from(reader.number()?).map_err(|_| Malformed)?;
        group.deliver(Pending { id, delivered_ms, deliveries, owner })?;
    }
    Ok((name, group))
}

/// A group's part up to its first span.
fn put_group(out: &mut Vec<u8>, name: &[u8], group: &Group) {
    put_bytes(out, name);
    put_id(out, Id::MIN, group.last);
    put_signed(out, group.read);
    put_number(out, group.consumer_count() as u64);
    for consumer in group.slots().flatten() {
        put_bytes(out, &consumer.name);
        put_number(out, consumer.seen_ms);
        put_number(out, consumer.active_ms);
    }
    if !group.spans().is_empty() {
        put_number(out, HAS_SPANS);
        group.put_spans_head(out);
    }
}

/// The consumers' numbers in an image, which has no gaps for vacant slots.
fn numbers(group: &Group) -> Vec<u64> {
    let mut next = 0;
    let number = |present: bool| {
        let number = next;
        next += u64::from(present);
        number
    };
    group.slots().map(|consumer| consumer.is_some()).map(number).collect()
}

/// How far an image has been written.
enum Stage {
    Header,
    /// The first ID of the last chunk written.
    Chunks(Option<Id>),
    /// The next group.
    Group(usize),
    /// The group, the first ID of the last span written and the consumers' numbers.
    Spans(usize, Option<Id>, Vec<u64>),
    /// The group, the last pending entry written and the consumers' numbers.
    Pending(usize, Option<Id>, Vec<u64>),
    /// The last producer written.
    Producers(Option<Name>),
    Done,
}

/// A snapshot of a stream, for writing its image.
pub(super) struct Frozen {
    state: State,
    chunks: Runs<Arc<Chunk>>,
    groups: Vec<(Name, Arc<Group>)>,
    idempotence: Option<Arc<Idempotence>>,
    stage: Stage,
}

impl Frozen {
    pub(super) fn new(stream: &Stream) -> Frozen {
        Frozen {
            state: stream.state,
            chunks: stream.chunks.clone(),
            groups: stream
                .groups
                .iter()
                .map(|(name, group)| (name.clone(), group.clone()))
                .collect(),
            idempotence: stream.idempotence.clone(),
            stage: Stage::Header,
        }
    }

    /// Writes a step; `None` when that was the last.
    fn step(&mut self, out: &mut Vec<u8>) -> Option<Stage> {
        match std::mem::replace(&mut self.stage, Stage::Header) {
            Stage::Header => {
                put_header(out, self.state, self.chunks.len());
                Some(Stage::Chunks(None))
            }
            Stage::Chunks(previous) => match self.chunks.run_after(previous.as_ref()).first() {
                Some(chunk) => {
                    put_chunk(out, chunk.view());
                    Some(Stage::Chunks(Some(chunk.head().first)))
                }
                None => {
                    put_number(out, self.groups.len() as u64);
                    Some(Stage::Group(0))
                }
            },
            Stage::Group(at) => {
                let Some((name, group)) = self.groups.get(at) else {
                    self.idempotence.as_ref()?.put_head(out);
                    return Some(Stage::Producers(None));
                };
                put_group(out, name, group);
                Some(Stage::Spans(at, None, numbers(group)))
            }
            Stage::Spans(at, previous, numbers) => {
                let (_, group) = self.groups.get(at)?;
                let spans = group.spans().run_after(previous.as_ref());
                let Some(last) = spans.last() else {
                    put_number(out, group.resident().len() as u64);
                    return Some(Stage::Pending(at, None, numbers));
                };
                for span in spans {
                    span.put(out, |out, owner| put_owner(out, owner, &numbers));
                }
                Some(Stage::Spans(at, Some(*last.key()), numbers))
            }
            Stage::Producers(previous) => {
                Some(Stage::Producers(Some(self.idempotence.as_ref()?.put_next(out, previous)?)))
            }
            Stage::Done => None,
            Stage::Pending(at, previous, numbers) => {
                let (_, group) = self.groups.get(at)?;
                let pending = group.resident().run_after(previous.as_ref());
                if pending.is_empty() {
                    return Some(Stage::Group(at + 1));
                }
                let last = put_pending(out, pending, previous.unwrap_or(Id::MIN), &numbers);
                Some(Stage::Pending(at, Some(last), numbers))
            }
        }
    }
}

fn put_owner(out: &mut Vec<u8>, owner: u32, numbers: &[u64]) {
    put_number(out, numbers.get(owner as usize).copied().unwrap_or(Pending::NO_OWNER.into()));
}

fn put_pending(out: &mut Vec<u8>, pending: &[Pending], mut previous: Id, numbers: &[u64]) -> Id {
    for entry in pending {
        put_id(out, previous, entry.id);
        put_number(out, entry.delivered_ms);
        put_number(out, entry.deliveries);
        put_owner(out, entry.owner, numbers);
        previous = entry.id;
    }
    previous
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let end = out.len().saturating_add(budget);
        while out.len() < end {
            match self.step(out) {
                Some(stage) => self.stage = stage,
                None => {
                    // Later calls write nothing.
                    self.stage = Stage::Done;
                    return false;
                }
            }
        }
        true
    }
}
