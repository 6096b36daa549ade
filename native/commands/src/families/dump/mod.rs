//! DUMP and RESTORE: values in Redis's serialization format.

mod build;
mod group;
mod modules;
mod restore;
mod roots;
mod stream;
mod target;
mod write;

use std::any::Any;
use std::ops::ControlFlow;

use ferric_engine::account::{self, Purpose};
use ferric_engine::{Entry, Image, Key, Meta, PageReader};
use ferric_values::list::{End, List};
use ferric_values::page::NoPages;
use ferric_values::stream::Stream;
use ferric_values::time_series::Series;
use ferric_values::vector_set::VectorSet;
use ferric_values::{Kind, StoredValue, keyed, wire};

use crate::context::{Args, Context};
use crate::families::key_specs::key;
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, MAX_COPY, RESULT_TOO_LARGE, charge_copies, paged_bytes};
use crate::table::{Command, Flag};

pub use modules::{comparable, is_known as knows_module};
pub use restore::check_payload;
pub use target::{Flavor, Loss, StreamWidth, Target};
pub use write::{Encoding, write_value};

/// Values with up to this many bytes in pages are dumped if the machine has the memory, because
/// MIGRATE has no other way to move them.
const MIN_LIMIT: u64 = 1 << 30;

/// Maximum bytes of a collection's image or payload on a normal scheduler.
const MAX_BYTES: usize = 8 << 10;

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "dump",
        arity: 2,
        flags: &[Flag::Readonly],
        categories: &["keyspace", "read", "slow"],
        keys: &[key(&["RO", "access"])],
        tips: &["nondeterministic_output"],
        summary: "Returns a key's value in the serialization format of Redis.",
        complexity: "O(N) for a value of N bytes",
        handler: Some(dump),
        ..DEFAULTS
    },
    RESTORE,
    // MIGRATE sends this command in a cluster.
    Command {
        name: "restore-asking",
        flags: &[Flag::Write, Flag::DenyOom, Flag::Asking],
        group: "server",
        since: "3.0.0",
        ..RESTORE
    },
];

const RESTORE: Command = Command {
    name: "restore",
    arity: -4,
    flags: &[Flag::Write, Flag::DenyOom],
    categories: &["keyspace", "write", "slow", "dangerous"],
    keys: &[key(&["OW", "update"])],
    summary: "Makes a key of a value in the serialization format of Redis.",
    complexity: "O(N) for a value of N bytes, O(N*log(N)) for a sorted set",
    handler: Some(restore::restore),
    ..DEFAULTS
};

const DEFAULTS: Command = Command { group: "generic", since: "2.6.0", ..Command::BLANK };

/// A snapshot of a value, taken at lookup.
enum Contents {
    Image(Vec<u8>),
    /// Serialized after the lock is released.
    Frozen(Box<dyn Image>),
    /// Cloned, because an image would have to be decoded again.
    Stream(Stream),
    /// For the same reason.
    VectorSet(VectorSet),
    /// Already serialized, while its pages were in memory.
    Payload(Vec<u8>),
}

/// `DUMP key`
fn dump(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match payload_of(ctx, &ctx.key(args[1]))? {
        Some((_, payload)) => ctx.reply.bulk(&payload),
        None => ctx.reply.null(),
    }
    Ok(())
}

/// The key's expiry in Unix milliseconds (0 for none), and its value in Redis's format.
///
/// # Errors
/// The value cannot be read now or on this scheduler.
pub fn payload_of<C: ?Sized>(
    ctx: &mut Context<'_, '_, C>,
    key: &Key<'_>,
) -> Result<Option<(u64, Vec<u8>)>, Fault> {
    let (lookup, now_ms) = (Lookup::new(ctx), ctx.expiry_clock_ms());
    let found = lookup.view_paged(ctx.access, key, |entry, pages| {
        let Some(entry) = entry else { return Ok(None) };
        if entry.meta.kind == Kind::TimeSeries as u8 {
            let series = Series::of(entry)?;
            let bytes = modules::time_series::max_payload_bytes(&series);
            lookup.bound(bytes, MAX_BYTES)?;
            charge_payload(bytes, 0)?;
            return Ok(Some((entry.meta, Contents::Payload(write::time_series(&series, pages)?))));
        }
        if entry.meta.kind == Kind::VectorSet as u8 {
            let set = VectorSet::of(entry)?;
            let bytes = modules::vector_set::payload_bytes(&set);
            lookup.bound(bytes, MAX_BYTES)?;
            charge_payload(bytes, 0)?;
            return Ok(Some((entry.meta, Contents::VectorSet(set.into_owned()))));
        }
        if let Some(bytes) = paged_bytes(&entry) {
            if bytes > MIN_LIMIT {
                lookup.limit_reply(pages, || bytes)?;
            }
            lookup.bound(entry.image_len().saturating_add(bytes as usize), MAX_BYTES)?;
            charge_payload(entry.image_len() + bytes as usize, 0)?;
            return Ok(Some((entry.meta, read_pages(entry, pages, now_ms)?)));
        }
        let table_bytes = modules::table_bytes(entry)?;
        if table_bytes > ferric_rdb::MAX_STRING {
            return Err(Fault::error("ERR the filter is too large to dump; use its SCANDUMP"));
        }
        lookup.bound(table_bytes as usize, MAX_BYTES)?;
        // A string is dumped from its bytes, because its image may omit some.
        let contents = match entry.object.filter(|_| entry.value.is_empty()) {
            Some(object) => {
                lookup.bound(object.image_len(), MAX_BYTES)?;
                charge_payload(object.image_len().max(table_bytes as usize), object.heap_bytes())?;
                let any: &dyn Any = object;
                match any.downcast_ref::<Stream>() {
                    Some(stream) => Contents::Stream(stream.clone()),
                    None => Contents::Frozen(object.freeze()),
                }
            }
            None => {
                lookup.bound(entry.value.len(), limit(entry.meta))?;
                charge_payload(entry.value.len().max(table_bytes as usize), 0)?;
                Contents::Image(entry.value.to_vec())
            }
        };
        Ok::<_, Fault>(Some((entry.meta, contents)))
    })?;
    let Some((meta, contents)) = found else { return Ok(None) };
    let image = match contents {
        Contents::Image(image) => image,
        Contents::Stream(stream) => {
            return Ok(Some((meta.expiry_ms, write::stream(&stream, &mut NoPages)?)));
        }
        Contents::VectorSet(set) => return Ok(Some((meta.expiry_ms, write::vector_set(&set)))),
        Contents::Payload(payload) => return Ok(Some((meta.expiry_ms, payload))),
        Contents::Frozen(mut frozen) => {
            let mut image = Vec::new();
            while frozen.write(&mut image, MAX_COPY) {}
            image
        }
    };
    let thresholds = &ctx.limits.thresholds;
    Ok(Some((meta.expiry_ms, write::payload(meta, &image, thresholds, now_ms)?)))
}

/// Charges a payload of about `len` bytes and the `scratch` memory that builds it. As much again is
/// reserved, first for the image and then for the reply.
fn charge_payload(len: usize, scratch: usize) -> Outcome {
    account::note_value(len.max(scratch));
    charge_copies((len + scratch) as u64)?;
    if account::grant(Purpose::Reserved, len as u64) { Ok(()) } else { Err(RESULT_TOO_LARGE) }
}

/// The contents of a collection that has pages.
fn read_pages(
    entry: Entry<'_>,
    pages: &mut PageReader<'_>,
    now_ms: u64,
) -> Result<Contents, Fault> {
    if keyed::is_root(entry.meta) {
        pages.allow_search();
        return Ok(Contents::Payload(write::root(entry, pages, now_ms)?));
    }
    if entry.meta.kind == Kind::Stream as u8 {
        let stream = StoredValue::<Stream>::of(entry)?.view.to_stream()?;
        return Ok(Contents::Payload(write::stream(&stream, pages)?));
    }
    let (view, mut image) = (StoredValue::<List>::of(entry)?.view, Vec::new());
    wire::put_number(&mut image, view.len() as u64);
    view.visit::<Fault>(0..view.len(), End::Left, pages, |element| {
        wire::put_bytes(&mut image, element);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(Contents::Image(image))
}

/// Maximum bytes of a value on a normal scheduler. Strings are only copied; other kinds must be
/// decoded.
fn limit(meta: Meta) -> usize {
    if meta.kind == Kind::String as u8 { MAX_COPY } else { MAX_BYTES }
}
