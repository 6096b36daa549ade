//! The logged encoding of stream changes: their effects, with all IDs and times resolved.
//!
//! ```text
//! delta = change*
//! change = APPEND byte id names values      the byte is 1: start a new chunk
//!        | TRIM chunks id                   this many chunks, then entries up to this ID
//!        | DELETE ids
//!        | STATE id added id                last identifier, entries added, greatest deleted
//!        | GROUP text                       selects the group for the following changes
//!        | PLACE id read                    creates the group if need be
//!        | DESTROY
//!        | CONSUMER text seen active        creates the consumer if need be; deliveries are to it
//!        | DROP text
//!        | DELIVER time count ids
//!        | ACKNOWLEDGE ids
//!        | REPLACE id count count chunk*    chunks to remove from this ID on, and to insert
//!        | RELEASE count ids                pending with no owner; this and the rest need format 5
//!        | RETAIN duration max              settings of idempotence; removes all records
//!        | RECORD text text id              a producer's name for an entry
//!        | COUNT added duplicates
//!        | FORGET time                      the oldest records up to this time
//!        | UNPAGE .. | PAGE_OUT ..           pending entries in pages: see `group/paged.rs`
//! ids   = count id*                         each as the difference to the one before
//! ```

use std::sync::Arc;

use ferric_engine::Malformed;

use super::chunk::{Chunk, Item};
use super::{Collection, Group, Id, Idempotence, Located, Pending, Retention, Stream, Word};
use super::{image, is_same_family};
use crate::wire::{Reader, put_bytes, put_number, put_signed};

pub(super) const APPEND: u8 = 1;
pub(super) const TRIM: u8 = 2;
pub(super) const DELETE: u8 = 3;
pub(super) const STATE: u8 = 4;
pub(super) const GROUP: u8 = 5;
pub(super) const PLACE: u8 = 6;
pub(super) const DESTROY: u8 = 7;
pub(super) const CONSUMER: u8 = 8;
pub(super) const DROP: u8 = 9;
pub(super) const DELIVER: u8 = 10;
pub(super) const ACKNOWLEDGE: u8 = 11;
pub(super) const REPLACE: u8 = 12;
pub(super) const RELEASE: u8 = 13;
pub(super) const RETAIN: u8 = 14;
pub(super) const RECORD: u8 = 15;
pub(super) const COUNT: u8 = 16;
pub(super) const FORGET: u8 = 17;
pub(super) const UNPAGE: u8 = 18;
pub(super) const PAGE_OUT: u8 = 19;

/// Changes that are made together.
#[derive(Clone, Debug, Default)]
pub struct Delta {
    bytes: Vec<u8>,
}

impl Delta {
    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The encoded changes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Appends the changes of `other`. Each delta must select its own groups.
    pub fn extend(&mut self, other: &Delta) {
        self.bytes.extend_from_slice(&other.bytes);
    }

    /// Appends an entry. `fields` alternates names and values.
    pub fn append(&mut self, id: Id, new_chunk: bool, fields: &[&[u8]]) {
        let size: usize = fields.iter().map(|word| word.len() + 4).sum();
        self.bytes.reserve(size + 32);
        self.bytes.extend_from_slice(&[APPEND, u8::from(new_chunk)]);
        self.put_id(Id::MIN, id);
        put_number(&mut self.bytes, (fields.len() / 2) as u64);
        for name in fields.iter().step_by(2) {
            Word::of(name).put(&mut self.bytes);
        }
        for value in fields.iter().skip(1).step_by(2) {
            Word::of(value).put(&mut self.bytes);
        }
    }

    /// Removes the first `chunks` chunks, and the next chunk's entries up to `through`.
    pub fn trim(&mut self, chunks: u64, through: Id) {
        self.bytes.push(TRIM);
        put_number(&mut self.bytes, chunks);
        self.put_id(Id::MIN, through);
    }

    /// Replaces `count` chunks or slices, starting with the one at `first`, with `spans`.
    pub(super) fn replace(&mut self, first: Id, count: usize, spans: &[Chunk]) {
        self.bytes.push(REPLACE);
        self.put_id(Id::MIN, first);
        put_number(&mut self.bytes, count as u64);
        put_number(&mut self.bytes, spans.len() as u64);
        spans.iter().for_each(|span| image::put_chunk(&mut self.bytes, span.view()));
    }

    /// Deletes entries, which must not be in pages.
    pub fn delete(&mut self, ids: &[Id]) {
        self.bytes.push(DELETE);
        self.put_ids(ids);
    }

    /// Sets the stream's last ID, number of added entries and greatest deleted ID.
    pub fn set_state(&mut self, last: Id, added: u64, max_deleted: Id) {
        self.bytes.push(STATE);
        self.put_id(Id::MIN, last);
        put_number(&mut self.bytes, added);
        self.put_id(Id::MIN, max_deleted);
    }

    /// Selects the group for the following changes.
    pub fn group(&mut self, name: &[u8]) {
        self.bytes.push(GROUP);
        put_bytes(&mut self.bytes, name);
    }

    /// Sets the group's last delivered ID and read counter, creating the group if needed.
    pub fn set_group_position(&mut self, last: Id, read: i64) {
        self.bytes.push(PLACE);
        self.put_id(Id::MIN, last);
        put_signed(&mut self.bytes, read);
    }

    /// Removes the group.
    pub fn destroy_group(&mut self) {
        self.bytes.push(DESTROY);
    }

    /// Sets a consumer's seen and active times, creating it if needed, and selects it for the
    /// following deliveries.
    pub fn consumer(&mut self, name: &[u8], seen_ms: u64, active_ms: u64) {
        self.bytes.push(CONSUMER);
        put_bytes(&mut self.bytes, name);
        put_number(&mut self.bytes, seen_ms);
        put_number(&mut self.bytes, active_ms);
    }

    /// Removes a consumer and its pending entries.
    pub fn drop_consumer(&mut self, name: &[u8]) {
        self.bytes.push(DROP);
        put_bytes(&mut self.bytes, name);
    }

    /// Makes entries pending, with this delivery time and delivery count.
    pub fn deliver(&mut self, time_ms: u64, deliveries: u64, ids: &[Id]) {
        self.bytes.push(DELIVER);
        put_number(&mut self.bytes, time_ms);
        put_number(&mut self.bytes, deliveries);
        self.put_ids(ids);
    }

    /// Entries are no longer pending.
    pub fn acknowledge(&mut self, ids: &[Id]) {
        self.bytes.push(ACKNOWLEDGE);
        self.put_ids(ids);
    }

    /// Makes entries pending without an owner, in this order and with this delivery count.
    pub fn release(&mut self, deliveries: u64, ids: &[Id]) {
        self.bytes.push(RELEASE);
        put_number(&mut self.bytes, deliveries);
        self.put_ids(ids);
    }

    /// Removes a pending entry from its page, if it is in one. A delta that delivers, releases or
    /// acknowledges an entry must also have this change for it, before or after.
    #[inline]
    pub fn unpage(&mut self, entry: &Located) {
        if let Some(place) = entry.place {
            self.bytes.push(UNPAGE);
            self.put_id(Id::MIN, entry.pending.id);
            place.put(&mut self.bytes);
        }
    }

    /// Replaces the spans that begin at `old`, and some resident pending entries, with encoded
    /// spans.
    pub(super) fn page_out(
        &mut self,
        old: &[Id],
        (from, resident): (Id, usize),
        (count, spans): (usize, &[u8]),
    ) {
        self.bytes.push(PAGE_OUT);
        self.put_ids(old);
        self.put_id(Id::MIN, from);
        put_number(&mut self.bytes, resident as u64);
        put_number(&mut self.bytes, count as u64);
        self.bytes.extend_from_slice(spans);
    }

    /// Sets the idempotence settings and removes all records. The other idempotence changes require
    /// an earlier one of these.
    pub fn retain(&mut self, Retention { duration_s, max_size }: Retention) {
        self.bytes.push(RETAIN);
        put_number(&mut self.bytes, duration_s);
        put_number(&mut self.bytes, max_size);
    }

    /// Records the name under which a producer added an entry, and counts the record.
    pub fn record(&mut self, producer: &[u8], name: &[u8], id: Id) {
        self.bytes.push(RECORD);
        put_bytes(&mut self.bytes, producer);
        put_bytes(&mut self.bytes, name);
        self.put_id(Id::MIN, id);
    }

    /// Sets the totals of records made and of retries recognised.
    pub fn count_records(&mut self, added: u64, duplicates: u64) {
        self.bytes.push(COUNT);
        put_number(&mut self.bytes, added);
        put_number(&mut self.bytes, duplicates);
    }

    /// Removes a bounded number of the records of entries up to this time.
    pub fn forget(&mut self, horizon_ms: u64) {
        self.bytes.push(FORGET);
        put_number(&mut self.bytes, horizon_ms);
    }

    fn put_ids(&mut self, ids: &[Id]) {
        put_number(&mut self.bytes, ids.len() as u64);
        let mut previous = Id::MIN;
        for id in ids {
            self.put_id(previous, *id);
            previous = *id;
        }
    }

    fn put_id(&mut self, previous: Id, id: Id) {
        put_id(&mut self.bytes, previous, id);
    }
}

/// Appends an identifier as the difference to another.
pub(super) fn put_id(out: &mut Vec<u8>, previous: Id, id: Id) {
    let ms = id.ms.wrapping_sub(previous.ms) as i64;
    put_signed(out, ms);
    let seq = if ms == 0 { id.seq.wrapping_sub(previous.seq) } else { id.seq };
    put_signed(out, seq as i64);
}

/// Reads what [`put_id`] appended.
pub(super) fn read_id(reader: &mut Reader<'_>, previous: Id) -> Result<Id, Malformed> {
    let ms = reader.signed()? as u64;
    let seq = reader.signed()? as u64;
    let base = if ms == 0 { previous.seq } else { 0 };
    Ok(Id::new(previous.ms.wrapping_add(ms), base.wrapping_add(seq)))
}

/// Reads a list of IDs and passes each to `each`.
pub(super) fn read_ids(
    reader: &mut Reader<'_>,
    mut each: impl FnMut(Id) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let count = reader.number()?;
    let mut previous = Id::MIN;
    for _ in 0..count {
        previous = read_id(reader, previous)?;
        each(previous)?;
    }
    Ok(())
}

/// The group and consumer that a delta has selected.
#[derive(Default)]
pub(super) struct Scope<'d> {
    group: Option<&'d [u8]>,
    consumer: Option<u32>,
}

/// Applies a delta.
pub(super) fn apply(stream: &mut Stream, delta: &[u8]) -> Result<(), Malformed> {
    let mut reader = Reader::new(delta);
    let mut scope = Scope::default();
    while !reader.is_empty() {
        apply_step(stream, &mut scope, &mut reader)?;
    }
    Ok(())
}

#[inline(always)]
pub(super) fn apply_step<'d>(
    stream: &mut Stream,
    scope: &mut Scope<'d>,
    reader: &mut Reader<'d>,
) -> Result<(), Malformed> {
    match reader.byte()? {
        change @ APPEND..=STATE => change_stream(stream, change, reader)?,
        REPLACE => replace(stream, reader)?,
        change @ RETAIN..=FORGET => change_idempotence(stream, change, reader)?,
        GROUP => *scope = Scope { group: Some(reader.bytes()?), consumer: None },
        change @ (PLACE | DESTROY) => {
            change_groups(stream, change, scope.group.ok_or(Malformed)?, reader)?;
        }
        PAGE_OUT => {
            let family = stream.family();
            change_group(stream, PAGE_OUT, scope, reader)?;
            if !is_same_family(family, stream.groups.family()) {
                return Err(Malformed);
            }
        }
        change => change_group(stream, change, scope, reader)?,
    }
    Ok(())
}

fn replace(stream: &mut Stream, reader: &mut Reader<'_>) -> Result<(), Malformed> {
    let (first, count) = (read_id(reader, Id::MIN)?, reader.size()?);
    let old: Vec<_> = stream.chunks.from(first).take(count).map(|span| span.head()).collect();
    if old.len() != count || old.first().is_none_or(|head| head.first != first) {
        return Err(Malformed);
    }
    // The new chunks must be in order and within the ID range of the old ones.
    let (mut min_id, top) = (first, old.iter().map(|head| head.tail).max().unwrap_or(first));
    old.iter().for_each(|head| stream.take_chunk(head.first));
    for _ in 0..reader.number()? {
        let span = Chunk::check(image::read_chunk(reader)?)?;
        let head = span.head();
        if head.first < min_id || head.tail > top || !stream.accepts(&span) {
            return Err(Malformed);
        }
        min_id = head.tail.next().unwrap_or(Id::MAX);
        stream.state.length += u64::from(head.live);
        stream.add_chunk(span);
    }
    Ok(())
}

fn change_stream(
    stream: &mut Stream,
    change: u8,
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    match change {
        APPEND => {
            let new_chunk = reader.byte()? == 1;
            let id = read_id(reader, Id::MIN)?;
            let item = Item::read(reader, id)?;
            if id <= stream.state.last || !new_chunk && stream.view().last_slice().is_some() {
                return Err(Malformed);
            }
            stream.push(&item, id, new_chunk);
        }
        TRIM => {
            let chunks = reader.number()?;
            stream.trim(chunks, read_id(reader, Id::MIN)?)?;
        }
        DELETE => read_ids(reader, |id| stream.delete(id))?,
        _ => {
            let last = read_id(reader, Id::MIN)?;
            let added = reader.number()?;
            if stream.top().is_some_and(|top| top > last) {
                return Err(Malformed);
            }
            (stream.state.last, stream.state.added) = (last, added);
            stream.state.max_deleted = read_id(reader, Id::MIN)?;
        }
    }
    Ok(())
}

fn change_idempotence(
    stream: &mut Stream,
    change: u8,
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    if change == RETAIN {
        let retention = Retention { duration_s: reader.number()?, max_size: reader.number()? };
        let shared =
            stream.idempotence.get_or_insert_with(|| Arc::new(Idempotence::new(retention)));
        Arc::make_mut(shared).reset(retention);
        return Ok(());
    }
    let idempotence = Arc::make_mut(stream.idempotence.as_mut().ok_or(Malformed)?);
    match change {
        RECORD => {
            idempotence.record(reader.bytes()?, reader.bytes()?, read_id(reader, Id::MIN)?);
            idempotence.added = idempotence.added.wrapping_add(1);
        }
        COUNT => (idempotence.added, idempotence.duplicates) = (reader.number()?, reader.number()?),
        _ => idempotence.forget(reader.number()?),
    }
    Ok(())
}

fn change_groups(
    stream: &mut Stream,
    change: u8,
    name: &[u8],
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    if change == DESTROY {
        stream.groups.remove(name);
        return Ok(());
    }
    let last = read_id(reader, Id::MIN)?;
    let read = reader.signed()?;
    let placed = stream.groups.change(name, |group| (group.last, group.read) = (last, read));
    if placed.is_none() {
        stream.groups.insert(name.into(), Group::new(last, read));
    }
    Ok(())
}

fn change_group(
    stream: &mut Stream,
    change: u8,
    scope: &mut Scope<'_>,
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    let name = scope.group.ok_or(Malformed)?;
    let made = stream.groups.change(name, |group| change_one(group, change, scope, reader));
    made.ok_or(Malformed)?
}

fn change_one(
    group: &mut Group,
    change: u8,
    scope: &mut Scope<'_>,
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    match change {
        CONSUMER => {
            let consumer = reader.bytes()?;
            let (seen_ms, active_ms) = (reader.number()?, reader.number()?);
            scope.consumer = Some(group.set_consumer(consumer, seen_ms, active_ms)?);
            Ok(())
        }
        DROP => {
            group.drop_consumer(reader.bytes()?);
            scope.consumer = None;
            Ok(())
        }
        DELIVER => {
            let (delivered_ms, deliveries) = (reader.number()?, reader.number()?);
            let owner = scope.consumer.ok_or(Malformed)?;
            read_ids(reader, |id| group.deliver(Pending { id, delivered_ms, deliveries, owner }))
        }
        RELEASE => {
            let deliveries = reader.number()?;
            read_ids(reader, |id| group.release(id, deliveries))
        }
        ACKNOWLEDGE => read_ids(reader, |id| {
            group.acknowledge(id);
            Ok(())
        }),
        UNPAGE => group.apply_unpage(reader),
        PAGE_OUT => group.apply_page_out(reader),
        _ => Err(Malformed),
    }
}
