//! Changes to a document at resolved locations, so that replay never evaluates a path.
//!
//! A delta is a sequence of changes. A change is a tag, a location (a count, then that many steps:
//! 0 and a name, or 1 and an index) and, depending on the tag:
//!
//! | tag | operands | effect |
//! |---|---|---|
//! | 0 put | a value | stores the value; the last step may name a new member |
//! | 1 remove | | removes the element or member |
//! | 2 splice | index, count, number of values, values | replaces these array elements |
//! | 3 append | a string | appends to the string |

use ferric_engine::Malformed;
use smallvec::SmallVec;

use super::image::{name_len, put, read, read_text};
use super::undo::UndoLog;
use super::weight::own_bytes;
use super::{Json, MAX_DEPTH, Weight};
use crate::wire::{Reader, put_bytes, put_number};

pub(super) const PUT: u8 = 0;
pub(super) const REMOVE: u8 = 1;
pub(super) const SPLICE: u8 = 2;
pub(super) const APPEND: u8 = 3;

const NAME: u8 = 0;
const INDEX: u8 = 1;

/// One step from a value to a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step<'a> {
    /// To the member with this name.
    Name(&'a str),
    /// To the element at this index.
    Index(usize),
}

/// Where in a document a value is: the steps to it from the root.
pub type Location<'a> = SmallVec<Step<'a>, 6>;

pub(super) fn put_location(out: &mut Vec<u8>, location: &[Step<'_>]) {
    put_number(out, location.len() as u64);
    for step in location {
        match step {
            Step::Name(name) => {
                out.push(NAME);
                put_bytes(out, name.as_bytes());
            }
            Step::Index(index) => {
                out.push(INDEX);
                put_number(out, *index as u64);
            }
        }
    }
}

pub(super) fn read_location<'b>(reader: &mut Reader<'b>) -> Result<Location<'b>, Malformed> {
    let count = reader.size()?;
    if count > MAX_DEPTH {
        return Err(Malformed);
    }
    let step = |reader: &mut Reader<'b>| match reader.byte()? {
        NAME => Ok(Step::Name(read_text(reader)?)),
        INDEX => Ok(Step::Index(reader.size()?)),
        _ => Err(Malformed),
    };
    (0..count).map(|_| step(reader)).collect()
}

/// The value at a location.
pub(super) fn at<'j>(root: &'j Json, location: &[Step<'_>]) -> Option<&'j Json> {
    location.iter().try_fold(root, |value, step| match (value, step) {
        (Json::Object(members), Step::Name(name)) => members.get(name),
        (Json::Array(elements), Step::Index(index)) => elements.get(*index),
        _ => None,
    })
}

/// Calls `change` with the value at a location. Copies the shared nodes on the path, and weighs them.
fn descend(
    value: &mut Json,
    weight: &mut Weight,
    location: &[Step<'_>],
    change: impl FnOnce(&mut Json, &mut Weight) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let Some((step, rest)) = location.split_first() else { return change(value, weight) };
    let old_bytes = own_bytes(value);
    let inner = |child: &mut Json| descend(child, weight, rest, change);
    let result = match (&mut *value, *step) {
        (Json::Object(members), Step::Name(name)) => {
            members.change(members.place(name).ok_or(Malformed)?, inner)
        }
        (Json::Array(elements), Step::Index(index)) if index < elements.len() => {
            elements.change(index, inner)
        }
        _ => Err(Malformed),
    };
    weight.replace_heap(old_bytes, own_bytes(value));
    result
}

/// Changes the value at a location in place. `change` weighs the children that it adds or removes.
pub(super) fn change_at(
    root: &mut Json,
    weight: &mut Weight,
    location: &[Step<'_>],
    change: impl FnOnce(&mut Json, &mut Weight) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    descend(root, weight, location, |value, weight| {
        weight.subtract_own(value);
        let result = change(value, weight);
        weight.add_own(value);
        result
    })
}

/// Applies a delta, and records in `undo_log` how to undo it.
///
/// # Errors
/// The delta does not match the document, which may be partly changed.
pub(super) fn replay(
    root: &mut Json,
    weight: &mut Weight,
    delta: &[u8],
    mut undo_log: Option<&mut UndoLog>,
) -> Result<(), Malformed> {
    let mut reader = Reader::new(delta);
    while !reader.is_empty() {
        let tag = reader.byte()?;
        let location = read_location(&mut reader)?;
        if let Some(undo_log) = &mut undo_log {
            undo_log.note(root, (tag, &location), reader)?;
        }
        match tag {
            PUT => put_at(root, weight, &location, &mut reader)?,
            REMOVE => remove_at(root, weight, location, &mut reader)?,
            SPLICE => splice_at(root, weight, &location, &mut reader)?,
            APPEND => append_at(root, weight, &location, &mut reader)?,
            _ => return Err(Malformed),
        }
    }
    Ok(())
}

fn put_at(
    root: &mut Json,
    weight: &mut Weight,
    location: &[Step<'_>],
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    let mut value = read(reader, MAX_DEPTH - location.len())?;
    weight.add(&mut value);
    if at(root, location).is_some() {
        return descend(root, weight, location, |old, weight| {
            weight.subtract(&std::mem::replace(old, value));
            Ok(())
        });
    }
    let Some((Step::Name(name), parent)) = location.split_last() else { return Err(Malformed) };
    change_at(root, weight, parent, |parent, weight| {
        let Json::Object(members) = parent else { return Err(Malformed) };
        weight.image += name_len(name);
        members.rearrange(|table| _ = table.insert(name, value));
        Ok(())
    })
}

/// Removes a member or an element. Directly following removals of earlier elements in the same
/// array are batched, so that together they cost one pass over it.
fn remove_at(
    root: &mut Json,
    weight: &mut Weight,
    mut place: Location<'_>,
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    let last = place.pop().ok_or(Malformed)?;
    change_at(root, weight, &place, |parent, weight| {
        match (parent, last) {
            (Json::Object(members), Step::Name(name)) => {
                weight.subtract_member(members.entry(name).ok_or(Malformed)?);
                members.rearrange(|table| _ = table.remove(name));
            }
            (Json::Array(elements), Step::Index(index)) if index < elements.len() => {
                let mut gone = vec![index];
                while let Some(before) = removal_before(reader, &place, gone[gone.len() - 1]) {
                    gone.push(before);
                }
                gone.iter().for_each(|index| weight.subtract(&elements[*index]));
                elements.remove(&gone);
            }
            _ => return Err(Malformed),
        }
        Ok(())
    })
}

/// Consumes the next change if it removes an element before `index` from the array at `parent`.
pub(super) fn removal_before(
    reader: &mut Reader<'_>,
    parent: &[Step<'_>],
    index: usize,
) -> Option<usize> {
    let mut ahead = *reader;
    if ahead.byte().ok()? != REMOVE {
        return None;
    }
    let location = read_location(&mut ahead).ok()?;
    let (Step::Index(before), of) = location.split_last()? else { return None };
    if of != parent || *before >= index {
        return None;
    }
    *reader = ahead;
    Some(*before)
}

fn splice_at(
    root: &mut Json,
    weight: &mut Weight,
    location: &[Step<'_>],
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    let (from, removed, added) = (reader.size()?, reader.size()?, reader.size()?);
    let depth = MAX_DEPTH.checked_sub(location.len() + 1).ok_or(Malformed)?;
    let values: Result<Vec<Json>, Malformed> = (0..added).map(|_| read(reader, depth)).collect();
    let mut values = values?;
    change_at(root, weight, location, |array, weight| {
        let Json::Array(elements) = array else { return Err(Malformed) };
        let end =
            from.checked_add(removed).filter(|end| *end <= elements.len()).ok_or(Malformed)?;
        values.iter_mut().for_each(|value| weight.add(value));
        elements.range(from..end).for_each(|old| weight.subtract(old));
        elements.splice(from..end, values);
        Ok(())
    })
}

fn append_at(
    root: &mut Json,
    weight: &mut Weight,
    location: &[Step<'_>],
    reader: &mut Reader<'_>,
) -> Result<(), Malformed> {
    let suffix = read_text(reader)?;
    change_at(root, weight, location, |string, _| {
        let Json::String(text) = string else { return Err(Malformed) };
        text.push(suffix);
        Ok(())
    })
}

/// Changes to a document that are recorded but not yet applied.
pub struct Draft {
    /// A copy with the changes applied, for later changes that depend on them.
    working: Option<(Json, Weight)>,
    delta: Vec<u8>,
}

impl Draft {
    /// An empty draft for changes that are independent of each other.
    pub fn new() -> Draft {
        Draft { working: None, delta: Vec::new() }
    }

    /// An empty draft for changes that may build on earlier ones. The nodes they touch are copied.
    pub fn dependent(root: Json) -> Draft {
        Draft { working: Some((root, Weight::default())), delta: Vec::new() }
    }

    /// The value at a location of the document (`root`), as it is with the changes.
    pub fn at<'d>(&'d self, root: &'d Json, location: &[Step<'_>]) -> Option<&'d Json> {
        at(self.root(root), location)
    }

    /// The document (`root`) as it is with the changes, if they may depend on each other.
    pub fn root<'d>(&'d self, root: &'d Json) -> &'d Json {
        self.working.as_ref().map_or(root, |(working, _)| working)
    }

    /// Bytes of the delta.
    pub fn len(&self) -> usize {
        self.delta.len()
    }

    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.delta.is_empty()
    }

    /// The encoded changes.
    pub fn into_delta(self) -> Vec<u8> {
        self.delta
    }

    /// Stores a value at a location.
    pub fn put(&mut self, location: &[Step<'_>], value: &Json) {
        self.change(PUT, location, |delta| put(delta, value));
    }

    /// Removes an element or member.
    pub fn remove(&mut self, location: &[Step<'_>]) {
        self.change(REMOVE, location, |_| ());
    }

    /// Replaces `removed` array elements, starting at `from`, with `values`.
    pub fn splice(&mut self, location: &[Step<'_>], from: usize, removed: usize, values: &[Json]) {
        self.change(SPLICE, location, |delta| {
            for number in [from, removed, values.len()] {
                put_number(delta, number as u64);
            }
            values.iter().for_each(|value| put(delta, value));
        });
    }

    /// Appends to a string.
    pub fn append(&mut self, location: &[Step<'_>], suffix: &str) {
        self.change(APPEND, location, |delta| put_bytes(delta, suffix.as_bytes()));
    }

    fn change(&mut self, tag: u8, location: &[Step<'_>], put_rest: impl FnOnce(&mut Vec<u8>)) {
        let begin = self.delta.len();
        self.delta.push(tag);
        put_location(&mut self.delta, location);
        put_rest(&mut self.delta);
        if let Some((root, weight)) = &mut self.working {
            let made = replay(root, weight, &self.delta[begin..], None);
            debug_assert!(made.is_ok(), "changes are made of what is there");
        }
    }
}

impl Default for Draft {
    fn default() -> Draft {
        Draft::new()
    }
}
