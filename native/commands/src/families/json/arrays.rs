//! JSON.ARR*: arrays.

use ferric_resp::Encoder;
use ferric_values::json::path::Budget;
use ferric_values::json::{Json, MAX_DEPTH, Step};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::edit::edit;
use super::get::{ReplyFormat, print_value};
use super::{
    Limit, NO_KEY, Parser, PathArg, parse_value, reply_all, view, wrong_arity, wrong_type,
};
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome};
use crate::stored::MAX_KEYS;

/// Number of element moves that count as one step of the budget.
pub(super) const ELEMENTS_PER_STEP: usize = 32;

fn integer(reply: &mut Encoder, number: &usize) {
    reply.integer(*number as i64);
}

/// Parses the elements that a command adds.
fn parse_values(ctx: &Context<'_, '_>, argv: Args<'_>) -> Result<Vec<Json>, Fault> {
    ctx.bound(argv.len(), MAX_KEYS)?;
    ctx.bound(argv.iter().map(|arg| arg.len()).sum(), super::MAX_TEXT)?;
    let mut parser = Parser::default();
    argv.iter().map(|arg| parser.parse(ctx, arg, false)).collect()
}

/// `JSON.ARRAPPEND key path value [value ...]`
pub(super) fn append(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let path = PathArg::parse(args[2])?;
    let values = parse_values(ctx, &args[3..])?;
    add(ctx, args[1], &path, &values, Ok)
}

/// `JSON.ARRINSERT key path index value [value ...]`
pub(super) fn insert(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let path = PathArg::parse(args[2])?;
    let index = parse_i64_or_fault(args[3])?;
    let values = parse_values(ctx, &args[4..])?;
    add(ctx, args[1], &path, &values, |len| {
        let place = if index < 0 { index.saturating_add(len as i64) } else { index };
        let place = usize::try_from(place).ok().filter(|place| *place <= len);
        place.ok_or(Fault::error("ERR index out of bounds"))
    })
}

/// Inserts values at the index that `place` computes from the array's length.
fn add(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    path: &PathArg<'_>,
    values: &[Json],
    place: impl Fn(usize) -> Result<usize, Fault>,
) -> Outcome {
    let depth = values.iter().map(Json::depth).max().unwrap_or(0);
    edit(ctx, name, NO_KEY, |edit| {
        let lens = edit.each(&path.path, |draft, budget, found| {
            let Json::Array(elements) = found.value else { return Ok(None) };
            let at = place(elements.len())?;
            if found.location.len() + 1 + depth > MAX_DEPTH {
                return Err(Fault::error("ERR recursion limit exceeded"));
            }
            budget.spend(at.min(elements.len() - at) / ELEMENTS_PER_STEP)?;
            draft.splice(found.location, at, 0, values);
            Ok(Some(elements.len() + values.len()))
        })?;
        reply_all(edit.reply, path, lens, || path.missing_or("not an array"), integer)?;
        Ok(true)
    })
}

/// `JSON.ARRLEN key [path]`
pub(super) fn len(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    super::objects::len_of(ctx, args, "array", |value| match value {
        Json::Array(elements) => Some(elements.len()),
        _ => None,
    })
}

/// `JSON.ARRINDEX key path value [start [stop]]`
pub(super) fn index(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args.len() > 6 {
        return Err(wrong_arity(ctx.name));
    }
    let path = PathArg::parse(args[2])?;
    let wanted = parse_value(ctx, args[3])?;
    let number = |at: usize| args.get(at).map_or(Ok(0), |arg| parse_i64_or_fault(arg));
    let (start, stop) = (number(4)?, number(5)?);
    let found = view(ctx, args[1], |mut reading| {
        let matches = path.path.find(reading.root, &mut reading.budget)?;
        let mut places = Vec::with_capacity(matches.len());
        for value in matches.values() {
            let Json::Array(elements) = value else {
                if path.is_legacy() {
                    return Err(wrong_type("array", value));
                }
                places.push(None);
                continue;
            };
            let range = search_range(elements.len(), start, stop);
            reading.budget.spend(range.len())?;
            reading.budget.allows(&wanted)?;
            let first = range.clone().find(|at| elements[*at] == wanted);
            places.push(Some(first.map_or(-1, |at| at as i64)));
            if path.is_legacy() {
                break;
            }
        }
        reply_all(reading.reply, &path, places, || path.missing(), |reply, at| reply.integer(*at))
    })?;
    found.ok_or_else(|| path.missing())
}

/// The range that JSON.ARRINDEX searches: from `start` to before `stop`, where a `stop` of 0 means
/// the end. Both are clamped to the array.
fn search_range(len: usize, start: i64, stop: i64) -> std::ops::Range<usize> {
    let round = |at: i64, max_index: usize| {
        let at = if at < 0 { at.saturating_add(len as i64) } else { at };
        usize::try_from(at).unwrap_or(0).min(max_index)
    };
    let stop = if stop == 0 { len } else { round(stop, len) };
    round(start, len.saturating_sub(1)).min(stop)..stop
}

/// `JSON.ARRPOP key [FORMAT format] [path [index]]`
pub(super) fn pop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let mut argv = &args[2..];
    let mut format = ReplyFormat::Text;
    // A path may itself be named FORMAT.
    if let [arg, name, rest @ ..] = argv
        && is_option(arg, "FORMAT")
    {
        format = ReplyFormat::named(name, "STRINGS", ctx.reply.protocol())?;
        argv = rest;
    }
    if argv.len() > 2 {
        return Err(wrong_arity(ctx.name));
    }
    let path = PathArg::at(argv, 0)?;
    let index = argv.get(1).and_then(|arg| parse_i64(arg)).unwrap_or(-1);
    let limit = Limit::new(ctx.long);
    edit(ctx, args[1], NO_KEY, |edit| {
        let popped = edit.each(&path.path, |draft, budget, found| {
            let Json::Array(elements) = found.value else { return Ok(None) };
            let at = if index < 0 { index.saturating_add(elements.len() as i64) } else { index };
            let at = usize::try_from(at).unwrap_or(0).min(elements.len().saturating_sub(1));
            let Some(element) = elements.get(at) else { return Ok(Some(None)) };
            budget.spend(at.min(elements.len() - at) / ELEMENTS_PER_STEP)?;
            budget.allows(element)?;
            draft.splice(found.location, at, 1, &[]);
            Ok(Some(Some(element.clone())))
        })?;
        let mut outcome = Ok(());
        reply_all(
            edit.reply,
            &path,
            popped,
            || path.missing_or("not an array"),
            |reply, value| match value {
                Some(value) if outcome.is_ok() => {
                    outcome = print_value(reply, value, format, limit);
                }
                _ => reply.null(),
            },
        )?;
        outcome.map(|()| true)
    })
}

/// `JSON.ARRTRIM key path start stop`
pub(super) fn trim(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let path = PathArg::parse(args[2])?;
    let (start, stop) = (parse_i64_or_fault(args[3])?, parse_i64_or_fault(args[4])?);
    edit(ctx, args[1], NO_KEY, |edit| {
        let lens = edit.each(&path.path, |draft, budget, found| {
            let Json::Array(elements) = found.value else { return Ok(None) };
            let kept = kept_range(elements.len(), start, stop);
            let len = elements.len();
            budget.spend((len - kept.start) / ELEMENTS_PER_STEP)?;
            drop_elements(budget, elements.range(..kept.start))?;
            drop_elements(budget, elements.range(kept.end..))?;
            // Cut the tail first, so that the indices of the head stay valid.
            let mut cut = |location: &[Step<'_>], range: std::ops::Range<usize>| {
                if !range.is_empty() {
                    draft.splice(location, range.start, range.len(), &[]);
                }
            };
            cut(found.location, kept.end..len);
            cut(found.location, 0..kept.start);
            Ok(Some(kept.len()))
        })?;
        reply_all(edit.reply, &path, lens, || path.missing_or("not an array"), integer)?;
        Ok(true)
    })
}

fn drop_elements<'j>(
    budget: &mut Budget,
    mut elements: impl ExactSizeIterator<Item = &'j Json>,
) -> Outcome {
    budget.spend(elements.len())?;
    Ok(elements.try_for_each(|element| budget.allows(element))?)
}

/// The range that JSON.ARRTRIM keeps: `start` to `stop`, inclusive.
fn kept_range(len: usize, start: i64, stop: i64) -> std::ops::Range<usize> {
    let from_end = |at: i64| if at < 0 { at.saturating_add(len as i64).max(0) } else { at };
    let start = usize::try_from(from_end(start)).unwrap_or(0).min(len);
    let stop = usize::try_from(from_end(stop)).unwrap_or(0).saturating_add(1).min(len);
    if start < stop { start..stop } else { 0..0 }
}
