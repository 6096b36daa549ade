//! Makes one reply of the parts that several groups have sent for FT.SEARCH, FT.AGGREGATE or FT.INFO.
//!
//! A part is a bulk string, or with `WITHCURSOR` an array of one. No cursor is opened then, because
//! its reads could not return to this node: the first reply has all rows.

use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Merge, Spread};
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::time;
use ferric_search::{Context, Index, Reply};

use super::merge::PartReply;

/// The time for the steps of an aggregation, after the groups have answered.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a command's replies are merged here, which takes too long for a connection's thread.
pub(super) fn applies_to(entry: &CommandEntry) -> bool {
    entry.spread == Spread::Shared(Merge::Search)
}

/// The contents of a bulk string.
fn contents(reply: &[u8]) -> Option<&[u8]> {
    let rest = reply.strip_prefix(b"$")?;
    rest[memchr::memchr(b'\n', rest)? + 1..].strip_suffix(b"\r\n")
}

/// Appends the merged reply, or the first error.
pub(super) fn merge(
    (entry, args): (&CommandEntry, Args<'_>),
    parts: &[PartReply],
    protocol: Protocol,
    out: &mut Vec<u8>,
) {
    if let Some(error) = parts.iter().find(|part| part.reply.starts_with(b"-")) {
        return out.extend_from_slice(&error.reply);
    }
    let mut merged = Encoder::with_buffer(std::mem::take(out), protocol);
    if let Err(error) = write(entry, args, parts, &mut merged) {
        merged.error(&error);
    }
    *out = merged.into_inner();
}

fn write(
    entry: &CommandEntry,
    args: Args<'_>,
    parts: &[PartReply],
    out: &mut Encoder,
) -> Result<(), String> {
    const IN_ARRAY: &[u8] = b"*1\r\n";
    let has_cursor = parts.iter().any(|part| part.reply.starts_with(IN_ARRAY));
    let parts =
        parts.iter().map(|it| contents(it.reply.strip_prefix(IN_ARRAY).unwrap_or(&it.reply)));
    let parts: Option<Vec<&[u8]>> = parts.collect();
    let parts = parts.ok_or("TRYAGAIN a group has yet to learn that the cluster has been split")?;
    if entry.command.name == "ft.info" {
        return Index::write_merged_info(args[1], &parts, out).map_err(|error| error.to_string());
    }
    let deadline = time::now() + TIMEOUT;
    let context = Context { now_ms: 0, visible: None, interrupted: &|| time::now() >= deadline };
    let rows =
        Reply::from_parts(&args[2..], &parts, &context).map_err(|error| error.to_string())?;
    if has_cursor {
        out.array(2);
    }
    rows.write(out);
    if has_cursor {
        out.integer(0);
    }
    Ok(())
}
