//! Writing a command's changes, with their keyspace events.

use ferric_engine::{Key, Locked, Op};
use ferric_values::ValueChange;
use smallvec::SmallVec;

use crate::fault::{Fault, Outcome};
use crate::notifications::{Class, Events};

/// Applies changes atomically. Must be a command's last step, with each key at most once.
///
/// # Errors
/// See `WriteError`. Nothing has been changed.
pub fn commit(
    locked: &mut Locked<'_, '_>,
    changes: &[(Key<'_>, ValueChange)],
) -> Result<(), Fault> {
    locked.write(&ops(changes))?;
    changes.iter().for_each(|(key, change)| change.give_object(locked, key));
    Ok(())
}

/// Like [`commit`], for state that is not read with the value, such as a stream's consumer groups.
/// Clients that watch or track the keys are not notified.
///
/// # Errors
/// As for [`commit`].
pub fn tend(locked: &mut Locked<'_, '_>, changes: &[(Key<'_>, ValueChange)]) -> Result<(), Fault> {
    locked.tend(&ops(changes))?;
    changes.iter().for_each(|(key, change)| change.give_object(locked, key));
    Ok(())
}

fn ops<'a>(changes: &'a [(Key<'a>, ValueChange)]) -> SmallVec<Op<'a>, 2> {
    changes.iter().map(|(key, change)| change.op(*key)).collect()
}

/// [`commit`] of one change. Records the event, and also `del` if the key is deleted.
///
/// # Errors
/// As for [`commit`].
pub fn commit_as(
    locked: &mut Locked<'_, '_>,
    events: &Events<'_>,
    (class, name): (Class, &'static str),
    key: Key<'_>,
    change: ValueChange,
) -> Outcome {
    let gone = matches!(change, ValueChange::Delete);
    change.write(locked, &key)?;
    events.note_change(class, name, &key, gone);
    Ok(())
}

/// [`tend`] of one change. Records the event.
///
/// # Errors
/// As for [`commit`].
pub fn tend_as(
    locked: &mut Locked<'_, '_>,
    events: &Events<'_>,
    (class, name): (Class, &'static str),
    key: Key<'_>,
    change: ValueChange,
) -> Outcome {
    tend(locked, &[(key, change)])?;
    events.note(class, name, &key);
    Ok(())
}

/// Deletes the key if it exists. Used for the destination of an empty result.
///
/// # Errors
/// See `WriteError`. Nothing has been changed.
pub fn clear(locked: &mut Locked<'_, '_>, events: &Events<'_>, key: Key<'_>) -> Outcome {
    if locked.exists(&key)? {
        locked.delete(&key)?;
        events.note(Class::Generic, "del", &key);
    }
    Ok(())
}
