//! The stored limits of replicas' offsets.
//!
//! A replica tells only its replication ID and its offset. A limit is committed before the commands
//! up to it are sent. So if a replica is beyond its limit, the store is an older copy of itself.
//!
//! The list also has an entry for each address at which a replica may have the better copy.

use ferric_commands::{Fault, Outcome};
use ferric_engine::{Access, Key, Locked, ReadError};
use ferric_fields::{Reader, Writer};
use ferric_values::string;
use sha2::{Digest, Sha256};

/// The reserved key with the IDs and their limits, most recently changed first.
const KEY: &[u8] = b"replica offsets";
const MAX_IDS: usize = 64;
pub const ID_BYTES: usize = 40;
/// The start of the IDs that stand for protected addresses. They have a bound of their own.
const PROTECTED: &str = "stopped:";

/// The ID under which the replicas at this address are protected.
pub fn protection_id(address: &str) -> String {
    let digest = Sha256::digest(address);
    format!("{PROTECTED}{:032x}", u128::from_le_bytes(std::array::from_fn(|at| digest[at])))
}

fn is_protection(id: &[u8]) -> bool {
    id.starts_with(PROTECTED.as_bytes())
}

/// The replication ID of the replica that was served last.
pub fn last_served(access: &mut Access<'_>) -> Result<Option<Vec<u8>>, Fault> {
    let key = access.reserved_key(KEY);
    let limits = load(&mut access.acquire(&key)?, &key)?;
    Ok(limits.into_iter().map(|(id, _)| id).find(|id| !is_protection(id)))
}

pub fn clear_protections(access: &mut Access<'_>) -> Outcome {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let mut limits = load(&mut locked, &key)?;
    match limits.extract_if(.., |(id, _)| is_protection(id)).count() {
        0 => Ok(()),
        _ => store(&mut locked, &key, &limits),
    }
}

/// Whether this store may have sent the commands up to `offset`.
pub fn covers(access: &mut Access<'_>, id: &[u8], offset: u64) -> Result<bool, Fault> {
    let key = access.reserved_key(KEY);
    let limits = load(&mut access.acquire(&key)?, &key)?;
    Ok(limits.iter().any(|(known, limit)| known == id && offset <= *limit))
}

pub fn set_limit(access: &mut Access<'_>, id: &[u8], limit: u64) -> Outcome {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let mut limits = load(&mut locked, &key)?;
    limits.retain(|(other, _)| other != id);
    limits.insert(0, (id.to_vec(), limit));
    let mut counts = [0; 2];
    limits.retain(|(id, _)| {
        let count = &mut counts[usize::from(is_protection(id))];
        *count += 1;
        *count <= MAX_IDS
    });
    store(&mut locked, &key, &limits)
}

fn store(locked: &mut Locked<'_, '_>, key: &Key<'_>, limits: &[(Vec<u8>, u64)]) -> Outcome {
    let mut out = Writer::default();
    limits.iter().for_each(|(id, limit)| _ = out.bytes(id).number(*limit));
    Ok(locked.put(key, string::meta(0), &out.finish())?)
}

/// A corrupt record covers no replica, so that none is overwritten.
fn load(locked: &mut Locked<'_, '_>, key: &Key<'_>) -> Result<Vec<(Vec<u8>, u64)>, Fault> {
    let mut input = Reader(match locked.get(key) {
        Err(ReadError::Damaged) => &[],
        entry => entry?.map_or(&[][..], |entry| entry.value),
    });
    Ok(std::iter::from_fn(|| Some((input.bytes()?.to_vec(), input.number()?))).collect())
}
