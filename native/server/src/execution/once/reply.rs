//! Stored replies, which a retry may request in either protocol version.
//!
//! A reply is recorded in RESP3, from which RESP2 can be derived. Two additions make that possible:
//! the null array of RESP2, and a marker line before a reply that RESP2 nests differently.

use ferric_commands::table::CommandEntry;
use ferric_engine::Malformed;
use ferric_resp::{Encoder, Protocol};

use crate::node::context::Context;

/// The next reply may be an array of pairs, which is a flat array in RESP2.
const FLAT_PAIRS: u8 = b'F';
/// The next reply may be a map, which is an array of pairs in RESP2.
const NESTED_PAIRS: u8 = b'N';

/// Must be called before each command whose reply may be recorded.
#[inline]
pub(crate) fn prepare_reply(ctx: &mut Context<'_, '_>, entry: &CommandEntry) {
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
pub(super) fn send(recorded: &[u8], out: &mut Encoder) -> Result<(), Malformed> {
    if out.is_recording() {
        out.raw(recorded);
        return Ok(());
    }
    let mut reader = Reader(recorded);
    while !reader.0.is_empty() {
        let item = reader.next()?;
        match (item.kind, out.protocol()) {
            (FLAT_PAIRS, Protocol::Resp2) => flatten(&mut reader, out)?,
            (NESTED_PAIRS, Protocol::Resp2) => nest(&mut reader, out)?,
            (FLAT_PAIRS | NESTED_PAIRS, Protocol::Resp3) => {}
            _ => _ = item.write(out)?,
        }
    }
    Ok(())
}

fn flatten(reader: &mut Reader<'_>, out: &mut Encoder) -> Result<(), Malformed> {
    let header = reader.next()?;
    let pairs = if header.kind == b'*' { header.len.unwrap_or(0) } else { 0 };
    if pairs == 0 || !reader.0.starts_with(b"*") {
        return header.write(out).map(drop);
    }
    out.array(2 * pairs);
    for _ in 0..pairs {
        reader.next()?;
        reader.copy(2, out)?;
    }
    Ok(())
}

fn nest(reader: &mut Reader<'_>, out: &mut Encoder) -> Result<(), Malformed> {
    let header = reader.next()?;
    let (b'%', Some(pairs)) = (header.kind, header.len) else { return header.write(out).map(drop) };
    out.array(pairs);
    for _ in 0..pairs {
        out.array(2);
        reader.copy(2, out)?;
    }
    Ok(())
}

/// A scalar, or the header of an aggregate.
struct Item<'r> {
    kind: u8,
    /// The length of a non-null aggregate or string.
    len: Option<usize>,
    text: &'r [u8],
    /// The item's complete encoding.
    encoded: &'r [u8],
}

impl Item<'_> {
    /// Writes the item, and returns its number of child values.
    fn write(&self, out: &mut Encoder) -> Result<usize, Malformed> {
        match (self.kind, self.len) {
            (b'*', None) => out.null_array(),
            (b'$', None) | (b'_', _) => out.null(),
            (b'*', Some(len)) => out.array(len),
            (b'~', Some(len)) => out.set(len),
            (b'%', Some(len)) => out.map(len),
            (b'#', _) => out.boolean(self.text == b"t"),
            (b',' | b'(', _) if out.protocol() == Protocol::Resp2 => out.bulk(self.text),
            (b'=', _) if out.protocol() == Protocol::Resp2 => {
                out.bulk(self.text.get(b"txt:".len()..).ok_or(Malformed)?);
            }
            (b'+' | b'-' | b':' | b'$' | b',' | b'(' | b'=', _) => out.raw(self.encoded),
            _ => return Err(Malformed),
        }
        Ok(match self.kind {
            b'*' | b'~' => self.len.unwrap_or(0),
            b'%' => 2 * self.len.unwrap_or(0),
            _ => 0,
        })
    }
}

struct Reader<'r>(&'r [u8]);

impl<'r> Reader<'r> {
    fn next(&mut self) -> Result<Item<'r>, Malformed> {
        let bytes = self.0;
        let line_end = memchr::memchr(b'\r', bytes).ok_or(Malformed)?;
        let (&kind, mut text) = bytes[..line_end].split_first().ok_or(Malformed)?;
        let has_len = matches!(kind, b'$' | b'=' | b'*' | b'~' | b'%');
        let len = has_len.then(|| str::from_utf8(text).ok()?.parse::<u32>().ok()).flatten();
        let (len, mut end) = (len.map(|len| len as usize), line_end + 2);
        if let (b'$' | b'=', Some(len)) = (kind, len) {
            text = bytes.get(end..end + len).ok_or(Malformed)?;
            end += len + 2;
        }
        let (encoded, rest) = bytes.split_at_checked(end).ok_or(Malformed)?;
        self.0 = rest;
        Ok(Item { kind, len, text, encoded })
    }

    /// Copies this many whole values.
    fn copy(&mut self, mut values: usize, out: &mut Encoder) -> Result<(), Malformed> {
        while values > 0 {
            values = values - 1 + self.next()?.write(out)?;
        }
        Ok(())
    }
}
