//! The group's record in a store that no leader serves: a backup, a restore or a follower's.

use std::borrow::Cow;

use ferric_engine::{Access, Engine, Lsn};
use ferric_sharding::Record;
use ferric_values::string;

/// The record's key in the reserved key space.
pub const KEY: &[u8] = b"group";

/// Waits for the disk.
///
/// # Errors
/// The record cannot be read.
pub fn read(engine: &Engine) -> Result<Record, String> {
    read_in(&mut engine.enter(0))
}

/// The address from which a move of this group needs the log. Waits for the disk.
pub fn held_log(access: &mut Access<'_>) -> Option<Lsn> {
    // A leader reports a record that cannot be read.
    read_in(access).ok()?.outgoing?.held_log
}

fn read_in(access: &mut Access<'_>) -> Result<Record, String> {
    let key = access.reserved_key(KEY);
    let read = access.retry_cold(|access| {
        access.read(&key, false, |entry| entry.map(|it| Cow::into_owned(it.image())))
    });
    match read.map_err(|error| format!("cannot read the group's slots: {error}"))? {
        None => Ok(Record::default()),
        Some(bytes) => Record::decode(&bytes).ok_or_else(|| "the group's slots are corrupt".into()),
    }
}

/// Replaces the record of a store that has no clients, after a [`read`].
///
/// # Errors
/// The store accepts no writes.
pub fn write(engine: &Engine, record: &Record) -> Result<(), String> {
    let failed = |error: &dyn std::fmt::Debug| format!("cannot store the group's slots: {error:?}");
    let mut access = engine.enter(0);
    let key = access.reserved_key(KEY);
    access.set_blocking(true);
    access.set_adds_data(false);
    let mut locked = access.acquire(&key).map_err(|error| failed(&error))?;
    locked.put(&key, string::meta(0), &record.encode()).map_err(|error| failed(&error))
}
