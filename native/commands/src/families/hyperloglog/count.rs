//! PFCOUNT: the estimate.

use ferric_engine::Key;
use ferric_values::hyperloglog::{self, Registers};
use ferric_values::string;

use super::{MAX_VALUES, check};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, MAX_COPY, commit, replaced};

/// `PFCOUNT key [key ...]`
pub fn pfcount(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = match args[1..] {
        [key] => count_one(ctx, key)?,
        ref keys => count_union(ctx, keys)?,
    };
    ctx.reply.integer(count as i64);
    Ok(())
}

/// The state of a value's cached count.
enum CachedCount {
    /// The cached count is valid.
    Known(u64),
    /// The count must be computed and cached.
    OutOfDate,
}

fn count_one(ctx: &mut Context<'_, '_>, key: &[u8]) -> Result<u64, Fault> {
    let (key, lookup) = (ctx.key(key), Lookup::new(ctx));
    let counted = lookup.view(ctx.access, &key, |entry| {
        let Some(entry) = check(entry)? else { return Ok(CachedCount::Known(0)) };
        lookup.bound(entry.value.len(), MAX_COPY)?;
        Ok(match hyperloglog::cached_count(entry.value) {
            Some(count) if string::is_raw(&entry) => CachedCount::Known(count),
            _ => CachedCount::OutOfDate,
        })
    })?;
    match counted {
        CachedCount::Known(count) => Ok(count),
        CachedCount::OutOfDate => count_and_cache(ctx, &key, &lookup),
    }
}

/// Computes the count and caches it in the value, which makes the string `raw`.
fn count_and_cache(
    ctx: &mut Context<'_, '_>,
    key: &Key<'_>,
    lookup: &Lookup<'_>,
) -> Result<u64, Fault> {
    let is_read_only = ctx.access.has_source() && !ctx.caller.is_source();
    let mut locked = ctx.access.acquire(key)?;
    // Another client may have changed or deleted the key meanwhile. The lookup is already counted.
    let Some(entry) = check(lookup.modify(&mut locked, key)?)? else { return Ok(0) };
    lookup.bound(entry.value.len(), MAX_COPY)?;
    let count = match hyperloglog::cached_count(entry.value) {
        Some(count) => count,
        None => hyperloglog::count(entry.value)?,
    };
    if is_read_only {
        return Ok(count);
    }
    let mut value = entry.value.to_vec();
    hyperloglog::cache_count(&mut value, count);
    let change = replaced(Some(entry), value);
    commit(&mut locked, &[(*key, change)])?;
    Ok(count)
}

fn count_union(ctx: &mut Context<'_, '_>, keys: Args<'_>) -> Result<u64, Fault> {
    ctx.bound(keys.len(), MAX_VALUES)?;
    let lookup = Lookup::new(ctx);
    let keys: Vec<Key<'_>> = keys.iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    let mut union = Registers::new();
    for key in &keys {
        if let Some(entry) = check(lookup.read(&mut locked, key)?)? {
            lookup.bound(entry.value.len(), MAX_COPY)?;
            union.merge(entry.value)?;
        }
    }
    Ok(union.count())
}
