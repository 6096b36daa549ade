//! Tells readers of the log which large values a transaction has renamed.
//!
//! A value whose records cannot be shared, such as a short root of many pages, is put again, and a
//! transaction's rename then looks like a new value. So it first writes a list of the keys whose
//! stored values it takes away. A replica can then be sent the rename instead of the value.

use ferric_engine::{Key, Meta};
use ferric_fields::{Reader, Writer};
use ferric_values::{registry, string};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::context::Context;
use crate::fault::{Fault, Outcome};
use crate::stored::Lookup;

/// The reserved key with the list of the last such transaction.
pub const KEY: &[u8] = b"renames";
/// Shorter values without pages are not worth an entry.
const MIN_VALUE_BYTES: usize = 64 << 10;
/// The list takes no entry that would make it longer than about this.
const MAX_LIST_BYTES: usize = 16 << 10;

/// Identifies the contents of a value, without its expiry.
pub type Digest = [u8; 16];

/// A key whose next record replaces or deletes its value, which another key may get.
pub struct Renamed {
    /// Its database.
    pub db: u16,
    /// Its name.
    pub key: Box<[u8]>,
    /// Its value before the transaction.
    pub digest: Digest,
}

/// The digest of a record's value, if that is large.
pub fn digest(meta: Meta, image: &[u8]) -> Option<Digest> {
    let seed = u16::from_le_bytes([meta.kind, meta.flags]).into();
    is_large(meta, image.len()).then(|| xxh3_128_with_seed(image, seed).to_le_bytes())
}

fn is_large(meta: Meta, image_len: usize) -> bool {
    registry::is_paged(meta) || image_len >= MIN_VALUE_BYTES
}

/// The entries in a value of [`KEY`].
pub fn decode(list: &[u8]) -> Vec<Renamed> {
    let mut input = Reader(list);
    let next = || {
        let db = input.number()?;
        Some(Renamed { db, key: input.bytes()?.into(), digest: input.bytes()?.try_into().ok()? })
    };
    std::iter::from_fn(next).collect()
}

/// Runs `rename`, which may give the value of `name` to another key, and lists it if it has.
pub(crate) fn noting(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    rename: &dyn Fn(&mut Context<'_, '_>) -> Outcome,
) -> Outcome {
    if !ctx.access.is_in_transaction() || !ctx.caller.serves_replicas() {
        return rename(ctx);
    }
    let source = ctx.key(name);
    let Some(digest) = stored_digest(ctx, &source)? else { return rename(ctx) };
    let key = ctx.access.reserved_key(KEY);
    let mut list = Writer::default();
    if !is_unchanged(ctx, &key) {
        list.0.extend(ctx.access.acquire(&key)?.peek(&key)?.map_or(&[][..], |it| it.value));
    }
    // Records are logged in the order of their keys' first writes.
    ctx.access.acquire(&key)?.put(&key, string::meta(0), &list.0)?;
    rename(ctx)?;
    let fits = list.0.len() + name.len() <= MAX_LIST_BYTES;
    if fits && !is_unchanged(ctx, &source) {
        list.number(source.space).bytes(name).bytes(digest);
        ctx.access.acquire(&key)?.put(&key, string::meta(0), &list.0)?;
    }
    Ok(())
}

/// `None` unless the key has a large value that a rename puts again, and has had that before the
/// transaction.
fn stored_digest(ctx: &mut Context<'_, '_>, key: &Key<'_>) -> Result<Option<Digest>, Fault> {
    let lookup = Lookup::new(ctx);
    let mut locked = ctx.access.acquire(key)?;
    let is_put = !locked.shares_on_rename(key)?
        && locked.peek(key)?.is_some_and(|it| is_large(it.meta, it.image_len()));
    drop(locked);
    if !is_put || !is_unchanged(ctx, key) {
        return Ok(None);
    }
    let mut locked = ctx.access.acquire(key)?;
    let Some(entry) = locked.peek(key)? else { return Ok(None) };
    lookup.copy_value(entry.image_len(), 1)?;
    let (meta, image) = entry.record();
    Ok(digest(meta, &image))
}

fn is_unchanged(ctx: &Context<'_, '_>, key: &Key<'_>) -> bool {
    ctx.access.written_keys(key.space).is_some_and(|mut all| all.all(|it| it != key.bytes))
}
