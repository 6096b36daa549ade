//! Turns the [remains](crate::Remains) within live values into dead records, for an erasure.
//!
//! Values with pages are found by their families. A scan of the keys would miss one that is renamed
//! meanwhile.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::collect::{collect, complete_registry};
use super::worker::{MAX_ATTEMPTS, Worker, limit_undurable, retrying};
use super::{Due, keys};
use crate::format::error::WriteError;
use crate::keyspace::object::Object;
use crate::store::access::Pace;
use crate::store::core::Core;

/// The state of two passes through all families: one erases remains, and one deletes garbage.
#[derive(Default)]
pub struct PageErasure {
    /// The last family that this pass has finished.
    family: u64,
    /// In the second pass: the readers from before it, which may keep replaced pages.
    readers: Option<Vec<Weak<dyn Object>>>,
}

impl PageErasure {
    /// Finishes one family. False if none is left. After an error, the step can be repeated.
    pub(crate) fn step(
        &mut self,
        core: &Core,
        worker: &Worker,
        pace: &mut Pace<'_>,
    ) -> Result<bool, WriteError> {
        let pages = core.collections.pages();
        worker.between_rounds(|| complete_registry(core)).map_err(|_| WriteError::Busy)?;
        let next = pages.registry.lock().after(self.family);
        match (next, &self.readers) {
            (Some(family), None) => erase_family(core, family, pace)?,
            (None, None) => {
                self.readers = Some(pages.readers.lock().iter().map(Arc::downgrade).collect());
            }
            (Some(family), Some(readers)) => {
                let mut marking = Duration::ZERO;
                let collect = || collect(core, family, core.released_bytes(), &mut marking);
                if readers.iter().any(|reader| reader.strong_count() > 0)
                    || !matches!(worker.between_rounds(collect), Ok(true))
                {
                    return Err(WriteError::Busy);
                }
            }
            (None, Some(_)) => return Ok(false),
        }
        self.family = next.unwrap_or(0);
        Ok(true)
    }
}

fn erase_family(core: &Core, id: u64, pace: &mut Pace<'_>) -> Result<(), WriteError> {
    let registry = &core.collections.pages().registry;
    let known = registry.lock().get(id).map(|it| (it.holders.clone(), it.version, it.drafts));
    let Some((holders, version, drafts)) = known else { return Ok(()) };
    if drafts > 0 {
        return Err(WriteError::Busy);
    }
    for holder in &holders {
        erase_within(core, keys::name_in(holder), id, pace)?;
    }
    let has_new_name = registry.lock().get(id).is_some_and(|it| it.version != version);
    if has_new_name { Err(WriteError::Busy) } else { Ok(()) }
}

/// Erases the remains in the values of this name, in all key spaces, that have pages of `family`
/// or none.
pub(crate) fn erase_within(
    core: &Core,
    name: &[u8],
    family: u64,
    pace: &mut Pace<'_>,
) -> Result<(), WriteError> {
    let shard = core.shard_of(name);
    let locked = core.keyspace.shards()[usize::from(shard)].read();
    let spaces = locked.spaces[..usize::from(core.reserved_space())].iter();
    let spaces = spaces.filter(|space| space.index.find(core.hash(name), |_| true).is_some());
    let values: Vec<Due> =
        spaces.map(|it| Due { space: it.id, shard, name: name.into() }).collect();
    drop(locked);
    values.iter().try_for_each(|value| erase_value(core, value, family, pace))
}

fn erase_value(
    core: &Core,
    value: &Due,
    family: u64,
    pace: &mut Pace<'_>,
) -> Result<(), WriteError> {
    let found = retrying(core, MAX_ATTEMPTS, |access| match access.acquire_due(value)? {
        Some((mut locked, key)) => locked.find_remains(&key, family, pace),
        None => Ok(None),
    })?;
    let Some((kind, mut left)) = found else { return Ok(()) };
    left.reverse();
    let mut scale = 1;
    while let Some(remains) = left.pop() {
        limit_undurable(core)?;
        let (bytes, rest) = retrying(core, MAX_ATTEMPTS, |access| {
            access.set_adds_data(false);
            match access.acquire_due(value)? {
                Some((mut locked, key)) => locked.erase_remains(&key, (kind, &remains), scale),
                None => Ok((0, None)),
            }
        })?;
        // Otherwise clients could change a part faster than its steps rewrite it.
        scale = if rest.as_ref() == Some(&remains) { scale.saturating_mul(2) } else { 1 };
        left.extend(rest);
        if !pace(bytes) {
            return Err(WriteError::Closed);
        }
    }
    Ok(())
}
