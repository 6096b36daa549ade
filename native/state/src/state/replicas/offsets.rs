//! The stored limits of replicas' offsets.
//!
//! A replica tells only its replication ID and its offset. A limit is committed before the commands
//! up to it are sent. So if a replica is beyond its limit, the store is an older copy of itself.

use ferric_commands::{Fault, Outcome};
use ferric_engine::{Access, Key, Locked, ReadError};
use ferric_fields::{Reader, Writer};
use ferric_values::string;

/// The reserved key with the IDs and their limits, most recently changed first.
const KEY: &[u8] = b"replica offsets";
const MAX_IDS: usize = 64;
pub const ID_BYTES: usize = 40;

/// Whether this store may have sent the commands up to `offset`.
pub fn covers(access: &mut Access<'_>, id: &[u8], offset: u64) -> Result<bool, Fault> {
    let key = access.reserved_key(KEY);
    let limits = load(&mut access.acquire(&key)?, &key)?;
    Ok(limits.iter().any(|(known, limit)| known == id && offset <= *limit))
}

pub fn set_limit(access: &mut Access<'_>, id: &[u8], limit: u64) -> Outcome {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let limits = load(&mut locked, &key)?;
    let mut out = Writer::default();
    out.bytes(id).number(limit);
    for (other, limit) in limits.iter().filter(|(other, _)| other != id).take(MAX_IDS - 1) {
        out.bytes(other).number(*limit);
    }
    Ok(locked.put(&key, string::meta(0), &out.finish())?)
}

/// A corrupt record covers no replica, so that none is overwritten.
fn load(locked: &mut Locked<'_, '_>, key: &Key<'_>) -> Result<Vec<(Vec<u8>, u64)>, Fault> {
    let mut input = Reader(match locked.get(key) {
        Err(ReadError::Damaged) => &[],
        entry => entry?.map_or(&[][..], |entry| entry.value),
    });
    Ok(std::iter::from_fn(|| Some((input.bytes()?.to_vec(), input.number()?))).collect())
}
