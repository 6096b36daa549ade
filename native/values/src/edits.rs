//! Describes a delta by what it does to the elements, however the value is stored.

use std::any::Any;
use std::ops::{ControlFlow, Range};

use ferric_engine::{Malformed, Meta, Object, PageSource};

use crate::hash::{self, Field};
use crate::list::delta::Step;
use crate::list::{End, List};
use crate::page::PageFault;
use crate::stream::StreamEdit;
use crate::wire::Reader;
use crate::{Collection, Kind, keyed, map, set, sorted, stream, string, time_series, vector_set};

/// A removal further from the head of a list than this looks up whether the tail is nearer.
const NEAR_ELEMENTS: usize = 4096;
/// Maximum elements in one [`Edit::Push`].
const MAX_PUSHED: usize = 16;

/// One change of a value.
#[derive(Debug)]
pub enum Edit<'a> {
    /// Writes bytes at an offset of a string, which is extended at least to that offset.
    Overwrite(usize, &'a [u8]),
    /// Adds elements at an end of a list, one after the other.
    Push(End, &'a [&'a [u8]]),
    /// Removes so many elements from the front, and from the back.
    Trim(usize, usize),
    /// Replaces the element at a position.
    Replace(usize, &'a [u8]),
    /// Inserts the first element at a position, before the second one.
    Insert(usize, &'a [u8], &'a [u8]),
    /// Removes the elements at these positions, which are best reached from this end.
    Remove(&'a [usize], End),
    /// Gives a field a value and an expiry.
    SetField(&'a [u8], Field<'a>),
    /// Changes a field's expiry; 0 removes it.
    ExpireField(&'a [u8], u64),
    /// Removes a field.
    RemoveField(&'a [u8]),
    /// Adds a member to a set.
    AddMember(&'a [u8]),
    /// Removes a member from a set.
    RemoveMember(&'a [u8]),
    /// Gives a member of a sorted set a score.
    Score(&'a [u8], f64),
    /// Removes a member from a sorted set.
    RemoveScored(&'a [u8]),
    /// Removes the members with these ranks.
    RemoveRanks(Range<usize>),
    /// Changes a stream.
    Stream(StreamEdit<'a>),
    /// Changes a time series.
    TimeSeries(time_series::Step<'a>),
    /// Changes a vector set.
    VectorSet(vector_set::delta::Step<'a>),
    /// Only the whole value describes the change.
    Opaque,
}

/// Why a delta cannot be described.
#[derive(Debug, PartialEq, Eq)]
pub enum NoEdits {
    /// This module does not know one of its steps.
    UnknownStep,
    /// It does not fit the value, or a page cannot be read.
    Unreadable,
}

impl From<Malformed> for NoEdits {
    fn from(_: Malformed) -> NoEdits {
        NoEdits::Unreadable
    }
}

impl From<PageFault> for NoEdits {
    fn from(_: PageFault) -> NoEdits {
        NoEdits::Unreadable
    }
}

/// Receives edits in their order.
pub type Emit<'e> = dyn FnMut(Edit<'_>) + 'e;

/// Whether [`each_edit`] needs the value that the delta applies to.
pub fn needs_value(meta: Meta, delta: &[u8]) -> bool {
    let mut reader = Reader::new(delta);
    while !reader.is_empty() {
        let is_plain = match Kind::of(meta.kind) {
            Some(Kind::List) => match Step::read(&mut reader) {
                Ok(Step::Push(_, count)) => (0..count).all(|_| reader.bytes().is_ok()),
                Ok(Step::Remove(positions)) => positions.first() < Some(&NEAR_ELEMENTS),
                Ok(Step::Insert(..)) | Err(_) => false,
                Ok(_) => true,
            },
            Some(Kind::Stream) => stream::edits::read_append(&mut reader).is_ok(),
            _ => return false,
        };
        if !is_plain {
            return true;
        }
    }
    false
}

/// Passes the edits of a delta to `emit`, and applies the delta to `value` if that is given.
///
/// # Errors
/// See [`NoEdits`]. The edits so far are valid, and `value` is of no further use.
pub fn each_edit(
    meta: Meta,
    delta: &[u8],
    value: Option<&mut dyn Object>,
    pages: &mut dyn PageSource,
    emit: &mut Emit<'_>,
) -> Result<(), NoEdits> {
    fn typed<T: Any>(value: Option<&mut dyn Object>) -> Option<&mut T> {
        (value? as &mut dyn Any).downcast_mut()
    }
    let kind = Kind::of(meta.kind).ok_or(Malformed)?;
    match kind {
        _ if delta.is_empty() => return Ok(()),
        Kind::List => return of_list(delta, typed(value), pages, emit),
        Kind::Stream => return stream::edits::each(delta, typed(value), emit),
        _ if keyed::is_root(meta) => of_root(kind, delta, emit)?,
        Kind::String => each_step(delta, string_step, emit)?,
        Kind::Hash => each_step(delta, hash_step, emit)?,
        Kind::Set => each_step(delta, set_step, emit)?,
        Kind::SortedSet => each_step(delta, sorted_step, emit)?,
        Kind::TimeSeries => each_step(delta, time_series_step, emit)?,
        Kind::VectorSet => each_step(delta, vector_set_step, emit)?,
        Kind::Json | Kind::Bloom | Kind::Cuckoo | Kind::CountMin | Kind::TopK | Kind::TDigest => {
            emit(Edit::Opaque);
        }
    }
    Ok(value.map_or(Ok(()), |value| value.apply(delta))?)
}

fn each_step<'d>(
    delta: &'d [u8],
    step: fn(&mut Reader<'d>) -> Result<Edit<'d>, NoEdits>,
    emit: &mut Emit<'_>,
) -> Result<(), NoEdits> {
    let mut reader = Reader::new(delta);
    while !reader.is_empty() {
        emit(step(&mut reader)?);
    }
    Ok(())
}

fn string_step<'d>(reader: &mut Reader<'d>) -> Result<Edit<'d>, NoEdits> {
    let (offset, bytes) = string::read_overwrite(reader)?;
    Ok(Edit::Overwrite(offset, bytes))
}

fn hash_step<'d>(reader: &mut Reader<'d>) -> Result<Edit<'d>, NoEdits> {
    Ok(match reader.byte()? {
        op @ (hash::op::SET | hash::op::SET_EXPIRING) => {
            let name = reader.bytes()?;
            let value = reader.bytes()?;
            let expiry_ms = if op == hash::op::SET { 0 } else { reader.number()? };
            Edit::SetField(name, Field { value, expiry_ms })
        }
        hash::op::REMOVE => Edit::RemoveField(reader.bytes()?),
        hash::op::EXPIRE => Edit::ExpireField(reader.bytes()?, reader.number()?),
        _ => return Err(NoEdits::UnknownStep),
    })
}

fn set_step<'d>(reader: &mut Reader<'d>) -> Result<Edit<'d>, NoEdits> {
    match reader.byte()? {
        set::op::ADD => Ok(Edit::AddMember(reader.bytes()?)),
        set::op::REMOVE => Ok(Edit::RemoveMember(reader.bytes()?)),
        _ => Err(NoEdits::UnknownStep),
    }
}

fn sorted_step<'d>(reader: &mut Reader<'d>) -> Result<Edit<'d>, NoEdits> {
    Ok(match sorted::delta::read(reader)? {
        sorted::delta::Step::Set(score, member) => Edit::Score(member, score),
        sorted::delta::Step::Remove(member) => Edit::RemoveScored(member),
        sorted::delta::Step::RemoveRange(ranks) => Edit::RemoveRanks(ranks),
    })
}

fn time_series_step<'d>(reader: &mut Reader<'d>) -> Result<Edit<'d>, NoEdits> {
    Ok(Edit::TimeSeries(time_series::Step::read(reader)?))
}

fn vector_set_step<'d>(reader: &mut Reader<'d>) -> Result<Edit<'d>, NoEdits> {
    Ok(Edit::VectorSet(vector_set::delta::Step::read(reader)?))
}

fn of_root(kind: Kind, delta: &[u8], emit: &mut Emit<'_>) -> Result<(), Malformed> {
    map::each_change(delta, |key, value| {
        let Some(name) = keyed::element_name(key) else { return Ok(()) };
        emit(match (kind, value) {
            (Kind::Hash, Some(value)) => Edit::SetField(name, hash::paged::decode(value)),
            (Kind::Hash, None) => Edit::RemoveField(name),
            (Kind::Set, Some(_)) => Edit::AddMember(name),
            (Kind::Set, None) => Edit::RemoveMember(name),
            (Kind::SortedSet, Some(value)) => Edit::Score(name, sorted::paged::decode(value)),
            (Kind::SortedSet, None) => Edit::RemoveScored(name),
            _ => return Err(Malformed),
        });
        Ok(())
    })
}

fn of_list(
    delta: &[u8],
    mut list: Option<&mut List>,
    pages: &mut dyn PageSource,
    emit: &mut Emit<'_>,
) -> Result<(), NoEdits> {
    let mut reader = Reader::new(delta);
    while !reader.is_empty() {
        let rest = reader.rest();
        let view = list.as_deref().map(List::view);
        match Step::read(&mut reader)? {
            Step::Push(end, count) => {
                for done in (0..count).step_by(MAX_PUSHED) {
                    let elements = &mut [&[][..]; MAX_PUSHED][..MAX_PUSHED.min(count - done)];
                    for element in &mut *elements {
                        *element = reader.bytes()?;
                    }
                    emit(Edit::Push(end, elements));
                }
            }
            Step::Trim(front, back) => emit(Edit::Trim(front, back)),
            Step::Set(at, element) => emit(Edit::Replace(at, element)),
            Step::Insert(at, element) => match view.ok_or(Malformed)? {
                view if at == view.len() => emit(Edit::Push(End::Right, &[element])),
                view => view.visit::<NoEdits>(at..at + 1, End::Left, pages, |next| {
                    emit(Edit::Insert(at, element, next));
                    Ok(ControlFlow::Break(()))
                })?,
            },
            Step::Remove(positions) => {
                let is_late = view.is_some_and(|it| positions.first() > Some(&(it.len() / 2)));
                emit(Edit::Remove(&positions, if is_late { End::Right } else { End::Left }));
            }
            Step::Page(..) => {}
        }
        if let Some(list) = &mut list {
            list.apply(&rest[..rest.len() - reader.rest().len()])?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::NoPages;
    use crate::stream::Stream;

    /// The constants of type `u8` in a piece of source code.
    fn codes(source: &str) -> Vec<u8> {
        let code = |line: &str| line.split_once(": u8 = ")?.1.strip_suffix(';')?.parse().ok();
        source.lines().filter_map(code).collect()
    }

    /// The compiler checks this for types, and for the steps of lists and sorted sets.
    #[test]
    fn every_kind_of_delta_has_a_translation() {
        let operations = |source: &'static str| source.split_once("mod op {").unwrap().1;
        for (kind, source) in [
            (Kind::Hash, operations(include_str!("hash/mod.rs"))),
            (Kind::Set, operations(include_str!("set/mod.rs"))),
            (Kind::Stream, include_str!("stream/delta.rs")),
        ] {
            let meta = Meta { kind: kind as u8, ..Meta::default() };
            let is_translated = |code: &u8| {
                let value = &mut Stream::default();
                let outcome = each_edit(meta, &[*code], Some(value), &mut NoPages, &mut |_| ());
                outcome != Err(NoEdits::UnknownStep)
            };
            let translated: Vec<u8> = (0..=u8::MAX).filter(is_translated).collect();
            assert_eq!(translated, codes(source), "{kind:?}");
        }
        let skipped = codes(include_str!("map/delta.rs"));
        assert_eq!(skipped, [3, 4], "`of_root` takes these steps to change only pages");
    }
}
