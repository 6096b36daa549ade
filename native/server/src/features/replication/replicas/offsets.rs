//! The stored limits of replicas' offsets.
//!
//! A replica tells only its replication ID and its offset. A limit is committed before the commands
//! up to it are sent. So if a replica is beyond its limit, the store is an older copy of itself.
//!
//! The list also has the [`Standing`] of each address, for replicas that have lost their ID.

use ferric_commands::{Fault, Outcome};
use ferric_engine::{Access, Key, Locked, ReadError};
use ferric_fields::{Reader, Writer};
use ferric_values::string;
use sha2::{Digest, Sha256};

/// The reserved key with the IDs and their limits, most recently changed first.
const KEY: &[u8] = b"replica offsets";
const MAX_IDS: usize = 64;
pub const ID_BYTES: usize = 40;
/// The start of the IDs that stand for addresses. They have a bound of their own.
const ADDRESS_MARK: &str = "address:";

/// What is known of the replica at an address. It is stored in place of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Its ID has shown data that this store lacks. Serving the address does not change this,
    /// because several replicas may share one.
    Protected = 0,
    /// It has never been served. This replaces no other standing.
    New = 1,
    /// It has never been served, and has said that it has keys.
    HasKeys = 2,
    /// It has been served, or an operator has allowed that.
    Served = 3,
    /// It has been served, but the store may have lost writes since.
    MayBeAhead = 4,
}

impl Standing {
    fn of(number: u64) -> Standing {
        let others = [Standing::New, Standing::HasKeys, Standing::Served, Standing::MayBeAhead];
        others.into_iter().find(|it| *it as u64 == number).unwrap_or(Standing::Protected)
    }
}

/// The ID under which [`set_limit`] stores the standing of this address.
pub fn address_id(address: &str) -> String {
    let digest = Sha256::digest(address);
    format!("{ADDRESS_MARK}{:032x}", u128::from_le_bytes(std::array::from_fn(|at| digest[at])))
}

fn is_address(id: &[u8]) -> bool {
    id.starts_with(ADDRESS_MARK.as_bytes())
}

/// The replication ID of the replica that was served last.
pub fn last_served(access: &mut Access<'_>) -> Result<Option<Vec<u8>>, Fault> {
    let key = access.reserved_key(KEY);
    let limits = load(&mut access.acquire(&key)?, &key)?;
    Ok(limits.into_iter().map(|(id, _)| id).find(|id| !is_address(id)))
}

pub fn standing(access: &mut Access<'_>, address: &str) -> Result<Standing, Fault> {
    Ok(limit_of(access, address_id(address).as_bytes())?.map_or(Standing::New, Standing::of))
}

pub fn change_standings(access: &mut Access<'_>, change: fn(Standing) -> Standing) -> Outcome {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let before = load(&mut locked, &key)?;
    let mut limits = before.clone();
    for (_, number) in limits.iter_mut().filter(|(id, _)| is_address(id)) {
        *number = change(Standing::of(*number)) as u64;
    }
    if limits == before { Ok(()) } else { store(&mut locked, &key, &limits) }
}

/// Whether this store may have sent the commands up to `offset`.
pub fn covers(access: &mut Access<'_>, id: &[u8], offset: u64) -> Result<bool, Fault> {
    Ok(Some(offset) <= limit_of(access, id)?)
}

fn limit_of(access: &mut Access<'_>, id: &[u8]) -> Result<Option<u64>, Fault> {
    let key = access.reserved_key(KEY);
    let limits = load(&mut access.acquire(&key)?, &key)?;
    Ok(limits.iter().find(|(known, _)| known == id).map(|(_, limit)| *limit))
}

pub fn set_limit(access: &mut Access<'_>, id: &[u8], limit: u64) -> Outcome {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let mut limits = load(&mut locked, &key)?;
    if let Some((_, before)) = limits.iter().find(|(known, _)| is_address(id) && known == id)
        && (Standing::of(*before) == Standing::Protected || Standing::of(limit) == Standing::New)
    {
        return Ok(());
    }
    limits.retain(|(other, _)| other != id);
    limits.insert(0, (id.to_vec(), limit));
    let mut counts = [0; 2];
    limits.retain(|(id, _)| {
        let count = &mut counts[usize::from(is_address(id))];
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
