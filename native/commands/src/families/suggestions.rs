//! Dictionaries for auto-completion: FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN.
//!
//! A dictionary is a sorted set, so it is paged, exported and replicated like one. All its members
//! have the score 0, and begin with their string in lower case, so a prefix is a range of them.

use std::fmt::Display;
use std::ops::{ControlFlow, Range};

use ferric_engine::{Meta, Object};
use ferric_values::numbers::{parse_f64, parse_i64};
use ferric_values::pattern::is_option;
use ferric_values::sorted::{Delta, LexRange, Limit, Member, SKIPLIST, SortedSet, View};
use ferric_values::{StoredValue, ValueChange};

use super::sorted_sets::limits::Limits;
use crate::context::{Args, Context};
use crate::families::key_specs::key;
use crate::fault::{Fault, Outcome, WRONG_TYPE};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, commit_as};
use crate::table::{Command, Flag};

/// Bytes of a suggestion's string, and of a prefix.
const MAX_STRING_BYTES: usize = 1024;
const MAX_PAYLOAD_BYTES: usize = 64 << 10;
/// `MAX` of FT.SUGGET.
const MAX_SUGGESTIONS: usize = 1000;
const DEFAULT_SUGGESTIONS: usize = 5;

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "ft.sugadd",
        arity: -4,
        flags: &[Flag::Write, Flag::DenyOom],
        summary: "Adds a string to a dictionary of suggestions.",
        handler: Some(add),
        ..WRITE
    },
    Command {
        name: "ft.sugdel",
        arity: 3,
        summary: "Removes a string from a dictionary of suggestions.",
        handler: Some(delete),
        ..WRITE
    },
    Command {
        name: "ft.sugget",
        arity: -3,
        summary: "Returns the best suggestions for a prefix.",
        complexity: "O(log(N)+M) for M strings with the prefix, or O(N) with FUZZY",
        handler: Some(get),
        ..READ
    },
    Command {
        name: "ft.suglen",
        arity: 2,
        summary: "Returns the number of strings in a dictionary of suggestions.",
        handler: Some(len),
        ..READ
    },
];

const READ: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["search", "read", "slow"],
    keys: &[key(&["RO", "access"])],
    group: "search",
    since: "1.0.0",
    complexity: "O(log(N))",
    ..Command::BLANK
};

const WRITE: Command = Command {
    flags: &[Flag::Write],
    categories: &["search", "write", "slow"],
    keys: &[key(&["RW", "update"])],
    ..READ
};

/// A member: these four, with a zero byte between them and the score as text.
struct Suggestion<'a> {
    folded: &'a [u8],
    string: &'a [u8],
    score: f32,
    payload: &'a [u8],
}

impl<'a> Suggestion<'a> {
    fn decode(member: &'a [u8]) -> Result<Suggestion<'a>, Fault> {
        let mut parts = member.splitn(4, |byte| *byte == 0);
        let mut next = || parts.next().ok_or(WRONG_TYPE);
        let (folded, string) = (next()?, next()?);
        let score = parse_f64(next()?).ok_or(WRONG_TYPE)? as f32;
        Ok(Suggestion { folded, string, score, payload: next()? })
    }

    fn encode(&self) -> Vec<u8> {
        [self.folded, self.string, self.score.to_string().as_bytes(), self.payload].join(&0)
    }
}

fn fold(string: &[u8]) -> Result<String, Fault> {
    if string.len() > MAX_STRING_BYTES || string.contains(&0) {
        let limit = format!("at most {MAX_STRING_BYTES} bytes, and no zero byte");
        return Err(format!("ERR a suggestion or prefix can have {limit}").into());
    }
    Ok(String::from_utf8_lossy(string).chars().flat_map(char::to_lowercase).collect())
}

/// The ranks of the members that begin with `prefix`, which must not end with the byte 255.
fn ranks_with(view: View<'_>, prefix: &[u8]) -> Range<usize> {
    let mut end = prefix.to_vec();
    let Some(last) = end.last_mut() else { return 0..view.len() };
    *last += 1;
    let (min, max) = (Limit::Member(prefix), Limit::Member(&end));
    view.ranks_by_lex(&LexRange { min, min_exclusive: false, max, max_exclusive: true }, false)
}

/// A copy of the first member in a range of ranks.
fn first_of(view: View<'_>, ranks: Range<usize>) -> Option<Vec<u8>> {
    let first = ranks.start..ranks.end.min(ranks.start + 1);
    view.visit(first, false, |_, member| ControlFlow::Break(member.to_vec())).break_value()
}

/// Refuses a sorted set that other commands have made.
fn check_type(view: View<'_>) -> Outcome {
    first_of(view, 0..view.len()).iter().try_for_each(|it| Suggestion::decode(it).map(drop))
}

/// The member of a string.
fn find(view: View<'_>, folded: &str, string: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
    check_type(view)?;
    Ok(first_of(view, ranks_with(view, &[folded.as_bytes(), string, b""].join(&0))))
}

/// `FT.SUGADD key string score [INCR] [PAYLOAD payload]`
fn add(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (mut increments, mut payload, mut options) = (false, None, args[4..].iter());
    while let Some(option) = options.next() {
        if is_option(option, "INCR") {
            increments = true;
        } else if is_option(option, "PAYLOAD") {
            payload = Some(*options.next().ok_or(Fault::error("ERR PAYLOAD needs a value"))?);
        } else {
            return Err(format!("Unknown argument `{}`", shown(option)).into());
        }
    }
    if payload.is_some_and(|payload| payload.len() > MAX_PAYLOAD_BYTES) {
        return Err(format!("ERR a payload can have {MAX_PAYLOAD_BYTES} bytes").into());
    }
    const INVALID_SCORE: Fault = Fault::error("ERR invalid score");
    let (string, score) = (args[2], parse_f64(args[3]).ok_or(INVALID_SCORE)? as f32);
    let folded = fold(string)?;
    let (key, lookup, limits) = (ctx.key(args[1]), Lookup::new(ctx), Limits::of(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let (len, change) = lookup.edit_as::<SortedSet, _>(&mut locked, &key, |held| {
        let len = held.as_ref().map_or(0, |held| held.view.len());
        let old = held.as_ref().map(|held| find(held.view, &folded, string)).transpose()?.flatten();
        let known = old.as_deref().map(Suggestion::decode).transpose()?;
        let score = score + known.as_ref().filter(|_| increments).map_or(0.0, |it| it.score);
        if score.is_nan() {
            return Err(INVALID_SCORE);
        }
        let payload = payload.or(known.map(|it| it.payload)).unwrap_or_default();
        let new = Suggestion { folded: folded.as_bytes(), string, score, payload }.encode();
        if string.is_empty() || old.as_ref() == Some(&new) {
            return Ok((len, None));
        }
        let mut delta = Delta::default();
        old.iter().for_each(|old| delta.remove(old));
        delta.set(0.0, &new);
        let len = len + usize::from(old.is_none());
        Ok((len, Some(change(held.as_ref(), &delta, len, limits.flags(len, new.len()))?)))
    })?;
    ctx.reply.integer(len as i64);
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, (Class::SortedSet, ctx.name), key, change)
}

fn change(
    held: Option<&StoredValue<'_, SortedSet>>,
    delta: &Delta,
    len: usize,
    flags: u8,
) -> Result<ValueChange, Fault> {
    let Some(held) = held else {
        let mut set = SortedSet::default();
        set.apply(delta.as_slice())?;
        return Ok(ValueChange::put(&set, flags, 0));
    };
    let flags = held.meta.flags | flags & SKIPLIST;
    Ok(held.change(Meta { flags, ..held.meta }, delta.as_slice(), len)?)
}

/// `FT.SUGDEL key string`
fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup, folded) = (ctx.key(args[1]), Lookup::new(ctx), fold(args[2])?);
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.edit_as::<SortedSet, _>(&mut locked, &key, |held| {
        let Some(held) = held else { return Ok(None) };
        let Some(member) = find(held.view, &folded, args[2])? else { return Ok(None) };
        let mut delta = Delta::default();
        delta.remove(&member);
        change(Some(&held), &delta, held.view.len() - 1, 0).map(Some)
    })?;
    ctx.reply.integer(change.is_some().into());
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, (Class::SortedSet, ctx.name), key, change)
}

/// `FT.SUGLEN key`
fn len(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let len = lookup.view_as::<SortedSet, _>(ctx.access, &key, |held| {
        held.map_or(Ok(0), |held| check_type(held.view).map(|()| held.view.len()))
    })?;
    ctx.reply.integer(len as i64);
    Ok(())
}

fn shown(option: &[u8]) -> impl Display {
    option[..option.len().min(128)].escape_ascii()
}

/// The arguments of FT.SUGGET.
#[derive(Default)]
struct Request {
    folded: String,
    is_fuzzy: bool,
    with_scores: bool,
    with_payloads: bool,
    max: usize,
}

impl Request {
    fn parse(args: Args<'_>) -> Result<Request, Fault> {
        let (folded, mut options) = (fold(args[2])?, args[3..].iter());
        let mut request = Request { folded, max: DEFAULT_SUGGESTIONS, ..Request::default() };
        while let Some(option) = options.next() {
            if is_option(option, "FUZZY") {
                request.is_fuzzy = true;
            } else if is_option(option, "WITHSCORES") {
                request.with_scores = true;
            } else if is_option(option, "WITHPAYLOADS") {
                request.with_payloads = true;
            } else if is_option(option, "MAX") {
                let max = options.next().and_then(|max| usize::try_from(parse_i64(max)?).ok());
                request.max = (max.filter(|max| (1..=MAX_SUGGESTIONS).contains(max)))
                    .ok_or_else(|| format!("ERR MAX must be from 1 to {MAX_SUGGESTIONS}"))?;
            } else {
                return Err(format!("Unrecognized argument: {}", shown(option)).into());
            }
        }
        Ok(request)
    }

    /// Redis's score of a match: the string itself comes first, and other strings lose by their
    /// difference in length and by a typing error.
    fn score(&self, suggestion: &Suggestion<'_>) -> Option<f32> {
        let folded = str::from_utf8(suggestion.folded).ok()?;
        let penalty = match folded.starts_with(&self.folded) {
            true => 1.0,
            false => begins_with_one_edit(folded, &self.folded).then(|| (-2.0_f64).exp())?,
        };
        let score = if suggestion.string == self.folded.as_bytes() {
            i32::MAX as f32
        } else {
            suggestion.score
        };
        let difference = folded.chars().count().abs_diff(self.folded.len());
        Some((f64::from(score) * penalty / (1.0 + difference as f64).sqrt()) as f32)
    }

    /// The best members with their scores, in order.
    fn best(&self, view: View<'_>, lookup: Lookup<'_>) -> Result<Vec<(f32, Vec<u8>)>, Fault> {
        check_type(view)?;
        let ranks = ranks_with(view, if self.is_fuzzy { b"" } else { self.folded.as_bytes() });
        lookup.bound(ranks.len(), MAX_KEYS)?;
        let (mut best, mut copied_bytes) = (Vec::<(f32, Vec<u8>)>::new(), 0);
        let mut consider = |member: &[u8]| {
            let Some(score) = self.score(&Suggestion::decode(member)?) else { return Ok(()) };
            let place = best.partition_point(|(other, _)| *other >= score);
            if place < self.max {
                best.truncate(self.max - 1);
                best.insert(place, (score, member.to_vec()));
                copied_bytes += member.len();
            }
            lookup.bound(copied_bytes, MAX_COPY)
        };
        let end = view.search(ranks, |_, member| {
            let (Member::Stored(member) | Member::Lent(member)) = member;
            consider(member).map_or_else(ControlFlow::Break, ControlFlow::Continue)
        });
        end.break_value().map_or(Ok(best), Err)
    }
}

/// Whether inserting, deleting or replacing one character makes `prefix` a prefix of `text`.
fn begins_with_one_edit(text: &str, prefix: &str) -> bool {
    let equal = text.chars().zip(prefix.chars()).take_while(|(a, b)| a == b);
    let common: usize = equal.map(|(character, _)| character.len_utf8()).sum();
    let (text, prefix) = (&text[common..], &prefix[common..]);
    let [text_tail, prefix_tail] = [text, prefix].map(|it| it.strip_prefix(|_| true).unwrap_or(""));
    text.starts_with(prefix_tail)
        || text_tail.starts_with(prefix_tail)
        || text_tail.starts_with(prefix)
}

/// `FT.SUGGET key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [MAX count]`
fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (request, key, lookup) = (Request::parse(args)?, ctx.key(args[1]), Lookup::new(ctx));
    let best = lookup.view_as::<SortedSet, _>(ctx.access, &key, |held| {
        held.map(|held| request.best(held.view, lookup)).transpose()
    })?;
    let Some(best) = best else {
        ctx.reply.null();
        return Ok(());
    };
    let parts = 1 + usize::from(request.with_scores) + usize::from(request.with_payloads);
    ctx.reply.array(parts * best.len());
    for (score, member) in &best {
        let Suggestion { string, payload, .. } = Suggestion::decode(member)?;
        ctx.reply.bulk(string);
        if request.with_scores {
            ctx.reply.double((*score).into());
        }
        match (request.with_payloads, payload) {
            (false, _) => {}
            (true, []) => ctx.reply.null(),
            (true, payload) => ctx.reply.bulk(payload),
        }
    }
    Ok(())
}
