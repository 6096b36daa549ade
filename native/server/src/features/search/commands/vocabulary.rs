//! The commands about words and tags: FT.TAGVALS, FT.SPELLCHECK and its dictionaries.

use std::collections::BTreeSet;
use std::sync::Arc;

use ferric_runtime::time;
use ferric_search::{Error, Index, Request, SpellingOptions, UNKNOWN_INDEX_CAPITALIZED};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::{
    change_definitions, check_name, default_timeout, fault_of, find, permit_keys,
    replies_with_part, view_request,
};
use crate::features::search::definitions;
use crate::features::search::definitions::StoredIndex;
use crate::features::search::index::LiveIndex;
use crate::features::search::view::Stop;
use crate::node::context::{Args, Caller, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("ft.tagvals", tag_values),
    ("ft.spellcheck", check_spelling),
    ("ft.dictadd", |ctx, args| change_dictionary(ctx, args, |words, it| words.insert(it.to_vec()))),
    ("ft.dictdel", |ctx, args| change_dictionary(ctx, args, |words, it| words.remove(it))),
    ("ft.dictdump", dump_dictionary),
];

const MAX_DISTANCE: i64 = 4;

const NO_PERMISSION: Fault = Fault::error(
    "NOPERM this user has no permissions to write the keys that begin with the dictionary's name",
);

/// Calls `read` with the current index.
fn read_index<R>(
    ctx: &mut Context<'_, '_>,
    live: &Arc<LiveIndex>,
    read: impl Fn(&Index, &ferric_search::Context<'_>) -> Result<R, Error>,
) -> Result<R, Fault> {
    let timeout = default_timeout(ctx);
    let (request, is_owned) = (view_request(ctx, timeout), ctx.caller.owned_keys());
    let visible = is_owned.as_deref().map(|it| it as _);
    let interrupted = &|| time::now() >= request.deadline;
    let result = live.view(ctx.access, request, |view| {
        let context = ferric_search::Context {
            now_ms: view.now_ms(),
            visible,
            interrupted,
            grant_memory: &|_| true,
        };
        read(view.index, &context).map_err(Stop::of_search)
    });
    result.map_err(|stop| fault_of(ctx, live, stop, timeout))
}

/// `FT.TAGVALS index field`
fn tag_values(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let live = find(ctx, args, args[1])?.ok_or(Fault::error(UNKNOWN_INDEX_CAPITALIZED))?;
    let tags = read_index(ctx, &live, |index, context| index.tag_values(args[2], context))?;
    ctx.reply.set(tags.len());
    tags.iter().for_each(|tag| ctx.reply.bulk(tag));
    Ok(())
}

/// `FT.SPELLCHECK index query [DISTANCE edits] [TERMS INCLUDE|EXCLUDE dictionary] [DIALECT number]`
fn check_spelling(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let live = find(ctx, args, args[1])?.ok_or(Fault::error(UNKNOWN_INDEX_CAPITALIZED))?;
    let (stored, mut query) = (definitions::read(ctx.access)?, vec![args[2]]);
    let (mut options, mut rest) =
        (SpellingOptions { distance: 1, ..Default::default() }, &args[3..]);
    loop {
        rest = match rest {
            [] => break,
            [option, value, rest @ ..] if is_option(option, "DISTANCE") => {
                let distance = parse_i64(value).filter(|it| (1..=MAX_DISTANCE).contains(it));
                options.distance = distance.ok_or(Fault::error(
                    "bad distance given, distance must be a natural number between 1 to 4",
                ))? as usize;
                rest
            }
            [option, value, rest @ ..] if is_option(option, "DIALECT") => {
                query.extend([option, value]);
                rest
            }
            [option, how, name, rest @ ..] if is_option(option, "TERMS") => {
                let words = dictionary(&stored, ctx.db, name).iter().map(Vec::as_slice);
                match (is_option(how, "INCLUDE"), is_option(how, "EXCLUDE")) {
                    (true, _) => options.included.extend(words),
                    (_, true) => options.excluded.extend(words),
                    _ => return Err(Fault::error("ERR TERMS needs INCLUDE or EXCLUDE")),
                }
                rest
            }
            _ => return Err(Fault::error("ERR syntax error")),
        }
    }
    let query = super::with_default_dialect(ctx, &query);
    let request = Request::search(&live.definition, &query).map_err(|error| error.to_string())?;
    let is_part = replies_with_part(ctx);
    let (spelling, part) = read_index(ctx, &live, |index, context| {
        let spelling = index.check_spelling(&request, &options, context)?;
        let part = is_part.then(|| index.spelling_part(&spelling)).transpose()?;
        Ok((spelling, part))
    })?;
    match part {
        Some(part) => ctx.reply.bulk(&part),
        None => spelling.write(ctx.reply),
    }
    Ok(())
}

/// The words of a dictionary, in order. A missing one has none.
fn dictionary<'s>(stored: &'s [StoredIndex], db: u16, name: &[u8]) -> &'s [Vec<u8>] {
    stored.iter().find_map(|it| it.words_of(db, name)).unwrap_or_default()
}

/// `FT.DICTADD dictionary word ...` and `FT.DICTDEL dictionary word ...`
fn change_dictionary(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    change: fn(&mut BTreeSet<Vec<u8>>, &[u8]) -> bool,
) -> Outcome {
    check_name(args[1])?;
    permit_keys(ctx, args, &[args[1].to_vec()], true).map_err(|_| NO_PERMISSION)?;
    let count = change_definitions(ctx, |ctx, stored| {
        let mut words = dictionary(stored, ctx.db, args[1]).iter().cloned().collect();
        let count = args[2..].iter().filter(|word| change(&mut words, word)).count();
        stored.retain(|it| it.words_of(ctx.db, args[1]).is_none());
        if !words.is_empty() {
            stored.push(StoredIndex::dictionary(ctx.db, args[1], words));
        }
        Ok(count)
    })?;
    ctx.reply.integer(count as i64);
    Ok(())
}

/// `FT.DICTDUMP dictionary`
fn dump_dictionary(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let stored = definitions::read(ctx.access)?;
    let words = dictionary(&stored, ctx.db, args[1]);
    ctx.reply.set(words.len());
    words.iter().for_each(|word| ctx.reply.bulk(word));
    Ok(())
}
