//! Stored replies, which a retry may request in either protocol version.
//!
//! A reply is recorded in RESP3, from which RESP2 can be derived. Two additions make that possible:
//! the null array of RESP2, and a marker line before a reply that RESP2 nests differently.

use ferric_commands::table::CommandEntry;
use ferric_engine::Malformed;
use ferric_resp::scan::Item;
use ferric_resp::{Encoder, Protocol};

use crate::node::context::Context;

/// The next reply may be an array of pairs, which is a flat array in RESP2.
const FLAT_PAIRS: u8 = b'F';
/// The next reply may be a map, which is an array of pairs in RESP2.
const NESTED_PAIRS: u8 = b'N';

/// Must be called before each command whose reply may be recorded.
#[inline]
pub fn prepare_reply(ctx: &mut Context<'_, '_>, entry: &CommandEntry) {
    if !ctx.reply.is_recording() {
        return;
    }
    let name = entry.full_name.as_str();
    // These replies differ in values, not only types, so they are recorded in the client's
    // protocol.
    let differs = name.starts_with("json.") || matches!(name, "bf.info" | "cf.insert");
    ctx.reply.set_protocol(if differs { ctx.caller.session.protocol() } else { Protocol::Resp3 });
    let shape = match name {
        "xread" | "xreadgroup" => NESTED_PAIRS,
        "hrandfield" | "zdiff" | "zinter" | "zpopmax" | "zpopmin" | "zrandmember" | "zrange"
        | "zrangebyscore" | "zrevrange" | "zrevrangebyscore" | "zunion" => FLAT_PAIRS,
        _ => return,
    };
    ctx.reply.raw(&[shape, b'\r', b'\n']);
}

/// Writes a recorded reply in the version of `out`.
pub(crate) fn send(recorded: &[u8], out: &mut Encoder) -> Result<(), Malformed> {
    if out.is_recording() {
        out.raw(recorded);
        return Ok(());
    }
    let mut reader = Reader(recorded);
    while !reader.0.is_empty() {
        let item = reader.next()?;
        match (item.header.kind, out.protocol()) {
            (FLAT_PAIRS, Protocol::Resp2) => flatten(&mut reader, out)?,
            (NESTED_PAIRS, Protocol::Resp2) => nest(&mut reader, out)?,
            (FLAT_PAIRS | NESTED_PAIRS, Protocol::Resp3) => {}
            _ => _ = write(&item, out)?,
        }
    }
    Ok(())
}

fn flatten(reader: &mut Reader<'_>, out: &mut Encoder) -> Result<(), Malformed> {
    let first = reader.next()?;
    let pairs = if first.header.kind == b'*' { first.header.len.unwrap_or(0) } else { 0 };
    if pairs == 0 || !reader.0.starts_with(b"*") {
        return write(&first, out).map(drop);
    }
    out.array(2 * pairs);
    for _ in 0..pairs {
        reader.next()?;
        reader.copy(2, out)?;
    }
    Ok(())
}

fn nest(reader: &mut Reader<'_>, out: &mut Encoder) -> Result<(), Malformed> {
    let first = reader.next()?;
    let (b'%', Some(pairs)) = (first.header.kind, first.header.len) else {
        return write(&first, out).map(drop);
    };
    out.array(pairs);
    for _ in 0..pairs {
        out.array(2);
        reader.copy(2, out)?;
    }
    Ok(())
}

/// Writes an item, and returns its number of child values.
fn write(item: &Item<'_>, out: &mut Encoder) -> Result<usize, Malformed> {
    match (item.header.kind, item.header.len) {
        (b'*', None) => out.null_array(),
        (b'$', None) | (b'_', _) => out.null(),
        (b'*', Some(len)) => out.array(len),
        (b'~', Some(len)) => out.set(len),
        (b'%', Some(len)) => out.map(len),
        (b'#', _) => out.boolean(item.text == b"t"),
        (b',' | b'(', _) if out.protocol() == Protocol::Resp2 => out.bulk(item.text),
        (b'=', _) if out.protocol() == Protocol::Resp2 => {
            out.bulk(item.text.get(b"txt:".len()..).ok_or(Malformed)?);
        }
        (b'+' | b'-' | b':' | b'$' | b',' | b'(' | b'=', _) => out.raw(item.encoded),
        _ => return Err(Malformed),
    }
    Ok(item.header.children())
}

struct Reader<'r>(&'r [u8]);

impl<'r> Reader<'r> {
    fn next(&mut self) -> Result<Item<'r>, Malformed> {
        Item::split_off(&mut self.0).ok_or(Malformed)
    }

    /// Copies this many whole values.
    fn copy(&mut self, mut values: usize, out: &mut Encoder) -> Result<(), Malformed> {
        while values > 0 {
            values = values - 1 + write(&self.next()?, out)?;
        }
        Ok(())
    }
}
