//! An undo log for tentative changes to a document. Changing a snapshot instead would copy every
//! array and object on the path to the change, however wide.

use ferric_engine::Malformed;

use super::delta::{
    APPEND, Location, PUT, REMOVE, SPLICE, Step, at, change_at, put_location, read_location,
    removal_before, replay,
};
use super::image::put;
use super::{Json, Weight};
use crate::wire::{Reader, put_number};

/// Maximum removals from one array that are undone one by one. Above that the whole array is saved,
/// as removing them took a pass over it too.
const MAX_SINGLE_UNDOS: usize = 16;

/// Undo records for the changes so far, oldest first.
#[derive(Clone, Default)]
pub(super) struct UndoLog(Vec<Undo>);

/// Locations are encoded as in a delta.
#[derive(Clone)]
enum Undo {
    Apply(Vec<u8>),
    /// Moves the last member of the object at this location back to this index.
    Reorder(Vec<u8>, usize),
    /// The string at this location had this length.
    Truncate(Vec<u8>, usize),
}

fn encoded(tag: Option<u8>, location: &[Step<'_>]) -> Vec<u8> {
    let mut out = Vec::from_iter(tag);
    put_location(&mut out, location);
    out
}

impl UndoLog {
    /// Records how to undo the change that is about to be made. `rest` is the delta after the
    /// change's location.
    pub(super) fn note(
        &mut self,
        root: &Json,
        (tag, location): (u8, &Location<'_>),
        mut rest: Reader<'_>,
    ) -> Result<(), Malformed> {
        match (tag, at(root, location)) {
            (PUT, Some(old)) => self.put_back(location, old),
            (PUT, None) => self.0.push(Undo::Apply(encoded(Some(REMOVE), location))),
            (REMOVE, Some(old)) => self.note_removal(root, location, old, rest)?,
            (SPLICE, Some(Json::Array(elements))) => {
                let (from, removed, added) = (rest.size()?, rest.size()?, rest.size()?);
                let end = from.checked_add(removed).filter(|end| *end <= elements.len());
                self.splice_back(
                    location,
                    from,
                    added,
                    elements.range(from..end.ok_or(Malformed)?),
                );
            }
            (APPEND, Some(Json::String(text))) => {
                self.0.push(Undo::Truncate(encoded(None, location), text.len()));
            }
            _ => return Err(Malformed),
        }
        Ok(())
    }

    fn note_removal(
        &mut self,
        root: &Json,
        location: &[Step<'_>],
        old: &Json,
        mut rest: Reader<'_>,
    ) -> Result<(), Malformed> {
        let (last, parent) = location.split_last().ok_or(Malformed)?;
        match (at(root, parent), *last) {
            (Some(Json::Object(members)), Step::Name(name)) => {
                let place = members.place(name).ok_or(Malformed)?;
                self.0.push(Undo::Reorder(encoded(None, parent), place));
                self.put_back(location, old);
            }
            (Some(array @ Json::Array(elements)), Step::Index(index)) => {
                // These are removed together with it.
                let before = |index: &usize| removal_before(&mut rest, parent, *index);
                let gone: Vec<usize> = std::iter::successors(Some(index), before).collect();
                if gone.len() > MAX_SINGLE_UNDOS {
                    self.put_back(parent, array);
                    return Ok(());
                }
                for index in gone {
                    self.splice_back(parent, index, 0, elements.range(index..=index));
                }
            }
            _ => return Err(Malformed),
        }
        Ok(())
    }

    fn put_back(&mut self, location: &[Step<'_>], old: &Json) {
        let mut delta = encoded(Some(PUT), location);
        put(&mut delta, old);
        self.0.push(Undo::Apply(delta));
    }

    fn splice_back<'j>(
        &mut self,
        location: &[Step<'_>],
        from: usize,
        added: usize,
        old: impl ExactSizeIterator<Item = &'j Json>,
    ) {
        let mut delta = encoded(Some(SPLICE), location);
        [from, added, old.len()].iter().for_each(|number| put_number(&mut delta, *number as u64));
        old.for_each(|element| put(&mut delta, element));
        self.0.push(Undo::Apply(delta));
    }

    /// Undoes all changes.
    pub(super) fn undo(self, root: &mut Json, weight: &mut Weight) -> Result<(), Malformed> {
        for undo in self.0.iter().rev() {
            match undo {
                Undo::Apply(delta) => replay(root, weight, delta, None)?,
                Undo::Reorder(location, place) => {
                    let location = read_location(&mut Reader::new(location))?;
                    change_at(root, weight, &location, |object, _| {
                        let Json::Object(members) = object else { return Err(Malformed) };
                        members.rearrange(|table| table.swap_last(*place));
                        Ok(())
                    })?;
                }
                Undo::Truncate(location, len) => {
                    let location = read_location(&mut Reader::new(location))?;
                    change_at(root, weight, &location, |string, _| {
                        let Json::String(text) = string else { return Err(Malformed) };
                        text.truncate(*len);
                        Ok(())
                    })?;
                }
            }
        }
        Ok(())
    }
}
