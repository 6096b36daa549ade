//! Writes what no command can: the source's reserved keys, its deltas of documents and filters, and
//! its values as they are stored.

use ferric_commands::families::time_series;
use ferric_commands::table::lookup;
use ferric_engine::{Entry, MAX_REWRITTEN, Malformed, Meta, Op};
use ferric_values::{Kind, registry, string};

use crate::features::replication::source::End;
use crate::features::replication::source::apply::Batch;
use crate::features::replication::standby::{Message, OPTION};
use crate::features::search::Search;
use crate::features::search::definitions;
use crate::node::context::{Args, Context, Fault, Outcome};

const DIFFERS: Fault = Fault::error(
    "ERR a value differs from the source's; copy that again with FERRICSTORE.FOLLOW RESUME RESYNC",
);

/// Adds a message to a batch, for [`write()`].
pub(crate) fn add(batch: &mut Batch, message: &[u8]) -> Result<(), End> {
    let entry = lookup(b"replconf").expect("one of our commands");
    batch.add(entry, &[b"REPLCONF", OPTION.as_bytes(), message])
}

/// The handler of REPLCONF in the source's session.
pub(crate) fn write(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match Message::decode(args[2]) {
        Some(Message::Record { key, expiry_ms, value }) => write_record(ctx, key, expiry_ms, value),
        Some(Message::Delta { key, kind, expiry_ms, delta }) => {
            write_delta(ctx, key, Meta { kind, expiry_ms, ..Meta::default() }, delta)
        }
        Some(Message::Value { key, meta, image }) => write_value(ctx, key, meta, image),
        _ => Err(Malformed.into()),
    }
}

fn write_record(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    expiry_ms: u64,
    value: Option<&[u8]>,
) -> Outcome {
    let key = ctx.access.reserved_key(name);
    let put = |value| Op::Put { key, meta: string::meta(expiry_ms), value };
    if let Some(value) = value {
        if name == definitions::KEY {
            definitions::check_copy(ctx.access.format(), value)?;
        }
        ctx.access.set_adds_data(true);
    }
    ctx.access.acquire(&key)?.write(&[value.map_or(Op::Delete { key }, put)])?;
    if name == definitions::KEY {
        let search = Search::of(ctx.caller.server);
        search.note_definitions_changed();
        search.start_indexer_if_needed();
    }
    Ok(())
}

fn write_value(ctx: &mut Context<'_, '_>, name: &[u8], meta: Meta, image: &[u8]) -> Outcome {
    // The engine would take a record that it cannot decode for corruption.
    registry::decode(meta, image)?;
    let key = ctx.key(name);
    ctx.access.set_adds_data(true);
    ctx.access.acquire(&key)?.put(&key, meta, image)?;
    ctx.field_expiry.note_value(&key, meta);
    Ok(())
}

fn write_delta(ctx: &mut Context<'_, '_>, name: &[u8], meta: Meta, delta: &[u8]) -> Outcome {
    let key = ctx.key(name);
    ctx.access.set_adds_data(true);
    if meta.kind == Kind::TimeSeries as u8 {
        return time_series::repeat(ctx, key, meta.expiry_ms, delta)?.then_some(()).ok_or(DIFFERS);
    }
    let mut locked = ctx.access.acquire(&key)?;
    let entry = locked.get(&key)?.filter(|it| it.meta.kind == meta.kind).ok_or(DIFFERS)?;
    let meta = Meta { flags: entry.meta.flags, ..meta };
    if entry.object.is_some() || entry.value.len() > MAX_REWRITTEN {
        return Ok(locked.write(&[Op::Patch { key, meta, delta }])?);
    }
    // A value that has shrunk may have stayed an object only in the source.
    let mut object = registry::decode(entry.meta, entry.value)?;
    object.apply(delta).map_err(|_| DIFFERS)?;
    Ok(locked.put(&key, meta, &Entry::of_object(meta, &*object, 0).image())?)
}
