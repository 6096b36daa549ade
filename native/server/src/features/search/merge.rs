//! Makes one reply of those that several groups have given to a search command.
//!
//! An index that only some groups have, because one was down, is listed but cannot be queried.
//! Creating or dropping it again then completes the change.
//!
//! A group's part of a result is a bulk string. Cursors are [relayed](super::relay) instead, except
//! while a group runs release 0.2.0: the part is then an array of one, and the reply has all rows.

use std::collections::BTreeSet;
use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag};
use ferric_resp::Encoder;
use ferric_runtime::time;
use ferric_search::{
    ALIAS_EXISTS, DUPLICATE_FIELD, HybridReply, INDEX_EXISTS, Index, Reply, Spelling,
    UNKNOWN_ALIAS, UNKNOWN_INDEX, UNKNOWN_INDEX_CAPITALIZED, no_such_index, with_dialect,
};

use super::Search;
use crate::node::features::CommandParts;
use crate::node::forward::merge::{PartReply, note_partial_success};
use crate::node::forward::round::{bulk_in, replies_in};
use crate::node::server::Server;

/// The time for the steps of an aggregation, after the groups have answered.
const TIMEOUT: Duration = Duration::from_secs(10);

const IN_ARRAY: &[u8] = b"*1\r\n";
/// Begins a part of FT.INFO for an alias: the name of the index, and the part itself.
const WITH_NAME: &[u8] = b"*2\r\n";
const NOT_A_PART: &str = "TRYAGAIN a group has yet to learn that the cluster has been split";
const IN_SOME_GROUPS: &[u8] =
    b" in some groups; repeat FT.CREATE, FT.ALIASUPDATE or FT.DROPINDEX\r\n";

fn is_error(reply: &[u8], text: &str) -> bool {
    reply.trim_ascii_end().strip_prefix(b"-") == Some(text.as_bytes())
}

/// Appends the merged reply, or the first error.
pub(super) fn merge(server: &Server, parts: &CommandParts<'_>, out: &mut Vec<u8>) {
    let &CommandParts { entry, args, parts, protocol } = parts;
    let replies = || parts.iter().map(|part| &part.reply[..]);
    let has_success = replies().any(|reply| !reply.starts_with(b"-"));
    let writes = entry.has(Flag::Write);
    let is_done_already = |reply: &[u8]| {
        let is_among = |texts: &[&str]| texts.iter().any(|text| is_error(reply, text));
        match entry.command.name {
            "ft.alter" => {
                reply.get(1..).is_some_and(|it| it.starts_with(DUPLICATE_FIELD.as_bytes()))
            }
            // Release 0.2.0 has the other spelling.
            "ft.dropindex" => is_among(&[UNKNOWN_INDEX_CAPITALIZED, UNKNOWN_INDEX]),
            _ => writes && is_among(&[INDEX_EXISTS, ALIAS_EXISTS, UNKNOWN_ALIAS]),
        }
    };
    let errors = || replies().filter(|reply| reply.starts_with(b"-"));
    let error = errors().find(|reply| !is_done_already(reply));
    if let Some(error) = error.or(errors().next().filter(|_| !has_success)) {
        let no_such_index = no_such_index(args.get(1).copied().unwrap_or_default());
        let missing = [UNKNOWN_INDEX, UNKNOWN_INDEX_CAPITALIZED, &no_such_index];
        if has_success && missing.iter().any(|text| is_error(error, text)) {
            return out.extend([error.trim_ascii_end(), IN_SOME_GROUPS].concat());
        }
        let start = out.len();
        out.extend_from_slice(error);
        if writes {
            note_partial_success(parts, start, out);
        }
        return;
    } else if writes {
        return out.extend_from_slice(b"+OK\r\n");
    }
    let mut merged = Encoder::with_buffer(std::mem::take(out), protocol);
    merged.set_double_format(server.config().redis_version().double_format());
    if let Err(error) = write(server, entry, args, parts, &mut merged) {
        merged.error(&error);
    }
    *out = merged.into_inner();
}

fn write(
    server: &Server,
    entry: &CommandEntry,
    args: Args<'_>,
    parts: &[PartReply],
    out: &mut Encoder,
) -> Result<(), String> {
    if entry.command.name == "ft._list" {
        let mut seen = BTreeSet::new();
        let names = parts.iter().flat_map(|part| replies_in(&part.reply));
        let names: Vec<&[u8]> = names.filter(|name| seen.insert(*name)).collect();
        out.set(names.len());
        names.iter().for_each(|name| out.raw(name));
        return Ok(());
    }
    if entry.command.name == "ft.tagvals" {
        let tags = parts.iter().flat_map(|part| replies_in(&part.reply));
        let tags: BTreeSet<&[u8]> = tags.filter_map(bulk_in).collect();
        out.set(tags.len());
        tags.iter().for_each(|tag| out.bulk(tag));
        return Ok(());
    }
    let (start, search) = (time::now(), Search::of(server));
    if entry.command.name == "ft.hybrid" {
        let [text, vector] = [0, 1].map(|at| {
            let of_search = parts.iter().map(|part| bulk_in(replies_in(&part.reply).nth(at)?));
            of_search.collect::<Option<Vec<_>>>().ok_or(NOT_A_PART)
        });
        let (text, vector) = (text?, vector?);
        let reply = search.merge(server.engine(), TIMEOUT, |context| {
            HybridReply::from_parts(&args[2..], [&text, &vector], context)
        });
        let elapsed_ms = (time::now() - start).as_secs_f64() * 1000.0;
        reply?.write(elapsed_ms, out);
        return Ok(());
    }
    let has_cursor = parts.iter().any(|part| part.reply.starts_with(IN_ARRAY));
    let with_name = parts.iter().find(|part| part.reply.starts_with(WITH_NAME));
    let name = with_name.and_then(|part| bulk_in(replies_in(&part.reply).next()?));
    let parts = parts.iter().map(|PartReply { reply, .. }| {
        let is_array = reply.starts_with(IN_ARRAY) || reply.starts_with(WITH_NAME);
        bulk_in(if is_array { replies_in(reply).last()? } else { reply })
    });
    let parts: Option<Vec<&[u8]>> = parts.collect();
    let parts = parts.ok_or(NOT_A_PART)?;
    if entry.command.name == "ft.info" {
        let name = name.unwrap_or(args[1]);
        return Index::write_merged_info(name, &parts, out).map_err(|error| error.to_string());
    }
    if entry.command.name == "ft.spellcheck" {
        Spelling::from_parts(&parts).map_err(|error| error.to_string())?.write(out);
        return Ok(());
    }
    let arguments = with_dialect(server.config().tunables().search_dialect.size(), &args[2..]);
    let rows =
        search.merge(server.engine(), TIMEOUT, |it| Reply::from_parts(&arguments, &parts, it))?;
    if has_cursor {
        out.array(2);
    }
    rows.write(out);
    if has_cursor {
        out.integer(0);
    }
    Ok(())
}
