//! DEBUG DIGEST and DIGEST-VALUE: 160-bit digests of the data, identical to redis-server's.
//!
//! The algorithm is Redis's, based on SHA-1 (RFC 3174). Ordered items are mixed (the digest so far
//! is hashed together with the next item), and unordered items are combined by XOR.

use std::fmt::Write;
use std::ops::ControlFlow;

use ferric_commands::families::time_series;
use ferric_commands::stored::{Lookup, paged_bytes};
use ferric_engine::{Entry, Keep, Key, PageSource};
use ferric_values::hash::Hash;
use ferric_values::keyed::in_parts;
use ferric_values::list::{End, List};
use ferric_values::numbers::format_17;
use ferric_values::page::NoPages;
use ferric_values::set::Set;
use ferric_values::sorted::SortedSet;
use ferric_values::stream::{Id, Order, Stream};
use ferric_values::time_series::Series;
use ferric_values::vector_set::VectorSet;
use ferric_values::{Kind, StoredValue};
use sha1::{Digest as _, Sha1};

use crate::node::context::{Args, Context, Fault, Outcome, Rerun};

/// Keys visited at a time.
const SCAN_BATCH: usize = 1000;

#[derive(Clone, Copy, Default)]
struct Digest([u8; 20]);

impl Digest {
    /// Adds bytes independently of their order.
    fn add(&mut self, bytes: &[u8]) {
        let hash = Sha1::digest(bytes);
        self.0.iter_mut().zip(hash).for_each(|(mine, other)| *mine ^= other);
    }

    fn of_pair(first: &[u8], second: &[u8]) -> Digest {
        let mut pair = Digest::default();
        pair.mix(first);
        pair.mix(second);
        pair
    }

    /// Adds bytes whose order matters.
    fn mix(&mut self, bytes: &[u8]) {
        self.add(bytes);
        self.0 = Sha1::digest(self.0).into();
    }

    fn reply(self, ctx: &mut Context<'_, '_>) {
        let mut text = String::with_capacity(40);
        for byte in self.0 {
            // Writing to a String cannot fail.
            let _ = write!(text, "{byte:02x}");
        }
        ctx.reply.simple(&text);
    }
}

/// `DEBUG DIGEST`
pub(super) fn all(ctx: &mut Context<'_, '_>) -> Outcome {
    ctx.move_to_worker()?;
    let mut total = Digest::default();
    for db in 0..ctx.caller.server.databases() {
        if ctx.access.is_empty(db) {
            continue;
        }
        total.mix(&u32::from(db).to_be_bytes());
        for name in keys(ctx, db)? {
            let key = ctx.key_in(db, &name);
            let mut digest = Digest::default();
            digest.mix(&name);
            if value(ctx, &key, &mut digest)? {
                total.add(&digest.0);
            }
        }
    }
    total.reply(ctx);
    Ok(())
}

/// `DEBUG DIGEST-VALUE key [key ...]`
pub(super) fn values(ctx: &mut Context<'_, '_>, names: Args<'_>) -> Outcome {
    ctx.move_to_worker()?;
    ctx.reply.array(names.len());
    for name in names {
        let (key, mut digest) = (ctx.key(name), Digest::default());
        value(ctx, &key, &mut digest)?;
        digest.reply(ctx);
    }
    Ok(())
}

/// `DEBUG RELOAD`: writes every in-memory object as an image, which is read back on its next use.
pub(super) fn reload(ctx: &mut Context<'_, '_>) -> Outcome {
    ctx.move_to_worker()?;
    for db in 0..ctx.caller.server.databases() {
        for name in keys(ctx, db)? {
            let key = ctx.key_in(db, &name);
            for attempt in 0.. {
                match rewrite(ctx, &key) {
                    Err(Fault::Rerun(Rerun::Cold)) => ctx.wait_for_disk(attempt)?,
                    Err(fault) => return Err(fault),
                    Ok(()) => break,
                }
            }
        }
    }
    ctx.reply.ok();
    Ok(())
}

/// Uses the stored form, in which a sparse string has no zeros, and one lock, so that no write is
/// undone.
fn rewrite(ctx: &mut Context<'_, '_>, key: &Key<'_>) -> Outcome {
    let mut locked = ctx.access.acquire(key)?;
    let Some(entry) = locked.peek(key)?.filter(|it| it.object.is_some()) else { return Ok(()) };
    let (meta, image) = entry.record();
    let image = image.into_owned();
    Ok(locked.put(key, meta, &image)?)
}

/// All keys of a database.
fn keys(ctx: &mut Context<'_, '_>, db: u16) -> Result<Vec<Vec<u8>>, Fault> {
    let (mut found, mut cursor) = (Vec::new(), 0);
    loop {
        cursor = ctx
            .access
            .scan_names(db, cursor, SCAN_BATCH, &mut |key, _| found.push(key.to_vec()))?;
        if cursor == 0 {
            break;
        }
    }
    // A key may be visited twice if the index grows during the scan.
    found.sort_unstable();
    found.dedup();
    Ok(found)
}

/// Adds the value of a key; false if there is none.
fn value(ctx: &mut Context<'_, '_>, key: &Key<'_>, digest: &mut Digest) -> Result<bool, Fault> {
    let (lookup, now_ms, mut attempts) = (Lookup::new(ctx).again(), ctx.now_ms(), 0);
    let (meta, sum) = loop {
        let mut sum = *digest;
        let mut locked = ctx.access.acquire(key)?;
        let found = lookup.with_pages(&mut locked, key, Keep::Pages, |entry, pages| {
            let Some(entry) = entry else { return Ok(None) };
            sum.mix(&type_number(entry.meta.kind).to_be_bytes());
            // Hashing is slow, so a value without pages is only copied under the lock.
            let image = paged_bytes(&entry).is_none().then(|| entry.image().into_owned());
            if image.is_none() {
                contents(entry, pages, now_ms, &mut sum)?;
            }
            Ok(Some((entry.meta, image)))
        });
        drop(locked);
        match found {
            Err(Fault::Rerun(Rerun::Cold)) => ctx.wait_for_disk(attempts)?,
            found => {
                let Some((meta, image)) = found? else { return Ok(false) };
                if let Some(value) = &image {
                    let entry = Entry { meta, value, object: None, idle_seconds: 0 };
                    contents(entry, &mut NoPages, now_ms, &mut sum)?;
                }
                break (meta, sum);
            }
        }
        attempts += 1;
    };
    *digest = sum;
    if meta.expiry_ms != 0 {
        digest.add(b"!!expire!!");
    }
    Ok(true)
}

/// Redis's number for a type. All module types share one.
fn type_number(kind: u8) -> u32 {
    match Kind::of(kind) {
        Some(Kind::String) => 0,
        Some(Kind::List) => 1,
        Some(Kind::Set) => 2,
        Some(Kind::SortedSet) => 3,
        Some(Kind::Hash) => 4,
        Some(Kind::Stream) => 6,
        _ => 5,
    }
}

/// Adds an image, or an object with pages.
fn contents(
    entry: Entry<'_>,
    pages: &mut dyn PageSource,
    now_ms: u64,
    digest: &mut Digest,
) -> Outcome {
    let image = entry.value;
    match Kind::of(entry.meta.kind) {
        Some(Kind::List) => {
            let view = StoredValue::<List>::of(entry)?.view;
            view.visit::<Fault>(0..view.len(), End::Left, pages, |element| {
                digest.mix(element);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Some(Kind::Set) => in_parts::<Set, Fault>(entry, pages, |set, cursor, count| {
            set.scan(cursor, count, &mut |member| member.with(|text| digest.add(text)))
        })?,
        Some(Kind::Hash) => in_parts::<Hash, Fault>(entry, pages, |hash, cursor, count| {
            hash.live(now_ms).scan(cursor, count, &mut |name, field| {
                let mut pair = Digest::of_pair(name, field.value);
                if field.expiry_ms != 0 {
                    pair.add(b"!!hexpire!!");
                }
                digest.add(&pair.0);
            })
        })?,
        Some(Kind::SortedSet) => {
            in_parts::<SortedSet, Fault>(entry, pages, |set, cursor, count| {
                let add = |score, member| {
                    digest.add(&Digest::of_pair(member, format_17(score).as_bytes()).0);
                };
                set.scan(cursor as u32, count, add).into()
            })?
        }
        Some(Kind::Stream) => stream(entry, pages, digest)?,
        Some(Kind::TimeSeries) => {
            time_series::describe(&*Series::of(entry)?, pages, &mut |bytes| digest.mix(bytes))?;
        }
        Some(Kind::VectorSet) => VectorSet::of(entry)?.describe(&mut |bytes| digest.mix(bytes)),
        // Other types are hashed by their image.
        _ => digest.mix(image),
    }
    Ok(())
}

fn stream(entry: Entry<'_>, pages: &mut dyn PageSource, digest: &mut Digest) -> Outcome {
    let view = StoredValue::<Stream>::of(entry)?.view;
    view.visit((Id::MIN, Id::MAX), Order::Ascending, pages, |entry| {
        digest.mix(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
        for (name, value) in entry.fields().1 {
            name.with(|name| digest.mix(name));
            value.with(|value| digest.mix(value));
        }
        Ok(ControlFlow::Continue(()))
    })
}
