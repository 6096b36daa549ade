//! KEYS, SCAN and RANDOMKEY: the keys of a database.

use std::sync::Arc;

use ferric_engine::{Access, NameFilter, ReadError};
use ferric_values::pattern::{is_option, matches};
use ferric_values::rng::SampleRng;
use ferric_values::type_name;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::context::{Args, Context, KeyFilter};
use crate::families::element_scan::{parse_count, parse_cursor};
use crate::families::string_list::Strings;
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::MAX_KEYS;

/// Number of keys that KEYS visits per step, so that it holds no shard for long.
const KEYS_PER_STEP: usize = 1024;

/// How often RANDOMKEY draws again after a key of another group, before it visits all keys.
const MAX_DRAWS: u32 = 1000;

/// Maximum pattern-matching steps per SCAN on a normal scheduler.
const MAX_STEPS: usize = 150_000;

/// `KEYS pattern`
pub fn keys(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let pattern = args[1].to_vec();
    let filter: NameFilter = Arc::new(move |name| pattern == b"*" || matches(&pattern, name));
    let is_owned = ctx.caller.owned_keys();
    let list = ctx.access.list_keys(ctx.db, &filter)?;
    let mut found: Vec<_> = list.names().collect();
    is_owned.inspect(|is_owned| found.retain(|key| is_owned(key)));
    reply_keys(ctx, &found);
    Ok(())
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
pub fn scan(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let cursor = ctx.caller.scan_cursor(parse_cursor(args[1])?);
    let (filter, count) = parse_options(&args[2..])?;
    ctx.bound(count, MAX_KEYS)?;
    let db = ctx.db;
    let mut steps = 0usize;
    let mut names = Strings::with_capacity(count.min(MAX_KEYS));
    let next = ctx.access.scan_names(db, cursor, count, &mut |key, meta| {
        steps = steps.saturating_add(filter.steps(key));
        if (ctx.long || steps <= MAX_STEPS) && filter.accepts(key, meta.kind) {
            names.push(key);
        }
    })?;
    ctx.bound(steps, MAX_STEPS)?;
    let mut found: Vec<_> = names.iter().collect();
    ctx.caller.owned_keys().inspect(|is_owned| found.retain(|key| is_owned(key)));
    ctx.reply.array(2);
    ctx.reply.bulk(itoa::Buffer::new().format(next).as_bytes());
    reply_keys(ctx, &found);
    Ok(())
}

/// `RANDOMKEY`
pub fn randomkey(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    let mut key = ctx.access.random(ctx.db, ctx.seed)?;
    let is_owned = ctx.caller.owned_keys();
    if let Some(is_owned) = &is_owned
        && key.as_ref().is_some_and(|key| !is_owned(key))
    {
        key = draw_owned_key(ctx, is_owned)?;
    }
    // Nearly all keys may have expired, or belong to another group.
    if key.is_none() && ctx.access.try_len(ctx.db).map_err(ReadError::from)? > 0 {
        key = choose_among_all(ctx, is_owned.as_ref())?;
    }
    ctx.reply.bulk_or_null(key);
    Ok(())
}

/// Draws again until a key belongs to this group. `None` if the draws find none.
fn draw_owned_key(
    ctx: &mut Context<'_, '_>,
    is_owned: &KeyFilter,
) -> Result<Option<Vec<u8>>, Fault> {
    ctx.move_to_worker()?;
    let db = ctx.db;
    let may_block = ctx.access.may_block();
    let mut rng = SampleRng::new(!ctx.seed);
    for _ in 0..MAX_DRAWS {
        let seed = rng.bits();
        let draw = |access: &mut Access<'_>| access.random(db, seed);
        // A restart for each cold key would repeat all earlier draws.
        let key = ctx.access.retry_while(|error| may_block && *error == ReadError::Cold, draw)?;
        if key.as_ref().is_none_or(|key| is_owned(key)) {
            return Ok(key);
        }
    }
    Ok(None)
}

/// The key with the lowest seeded hash, which is fair although a scan may visit keys twice.
fn choose_among_all(
    ctx: &mut Context<'_, '_>,
    is_owned: Option<&KeyFilter>,
) -> Result<Option<Vec<u8>>, Fault> {
    ctx.move_to_worker()?;
    let seed = ctx.seed;
    let mut lowest = u64::MAX;
    let mut chosen = None;
    let mut cursor = 0;
    loop {
        cursor = ctx.access.scan_names(ctx.db, cursor, KEYS_PER_STEP, &mut |key, _| {
            let hash = xxh3_64_with_seed(key, seed);
            if hash <= lowest && is_owned.is_none_or(|is_owned| is_owned(key)) {
                lowest = hash;
                chosen = Some(key.to_vec());
            }
        })?;
        if cursor == 0 {
            return Ok(chosen);
        }
    }
}

fn reply_keys(ctx: &mut Context<'_, '_>, keys: &[&[u8]]) {
    ctx.reply.array(keys.len());
    for key in keys {
        ctx.reply.bulk(key);
    }
}

/// Which keys are wanted.
#[derive(Debug, Default, PartialEq, Eq)]
struct Filter<'a> {
    pattern: Option<&'a [u8]>,
    /// Name of a kind of value, in any case.
    kind: Option<&'a [u8]>,
}

impl Filter<'_> {
    /// Drops the pattern `*`, which matches every key, including the empty one.
    fn simplified(mut self) -> Self {
        self.pattern = self.pattern.filter(|&pattern| pattern != b"*");
        self
    }

    /// The maximum number of steps needed to match this key.
    fn steps(&self, key: &[u8]) -> usize {
        self.pattern.map_or(0, |pattern| pattern.len().saturating_mul(key.len()))
    }

    fn accepts(&self, key: &[u8], kind: u8) -> bool {
        self.pattern.is_none_or(|pattern| matches(pattern, key))
            && self.kind.is_none_or(|wanted| is_option(wanted, type_name(kind)))
    }
}

/// The filter and the number of keys to visit.
fn parse_options(mut args: Args<'_>) -> Result<(Filter<'_>, usize), Fault> {
    let (mut filter, mut count) = (Filter::default(), 10);
    while let [arg, rest @ ..] = args {
        let [value, rest @ ..] = rest else { return Err(SYNTAX) };
        if is_option(arg, "COUNT") {
            count = parse_count(value)?;
        } else if is_option(arg, "MATCH") {
            filter.pattern = Some(value);
        } else if is_option(arg, "TYPE") {
            filter.kind = Some(value);
        } else {
            return Err(SYNTAX);
        }
        args = rest;
    }
    Ok((filter.simplified(), count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options() {
        let expected = Filter { pattern: Some(b"a*"), kind: Some(b"string") };
        let args: &[&[u8]] = &[b"count", b"5", b"MATCH", b"a*", b"Type", b"string"];
        assert_eq!(parse_options(args), Ok((expected, 5)));
        assert_eq!(parse_options(&[b"match", b"*"]), Ok((Filter::default(), 10)));
        for args in [&[&b"COUNT"[..], b"0"][..], &[b"MATCH"], &[b"x", b"1"], &[b"COUNT", b"-1"]] {
            assert_eq!(parse_options(args), Err(SYNTAX));
        }
        let fault = Fault::error("ERR value is not an integer or out of range");
        assert_eq!(parse_options(&[b"COUNT", b"x"]), Err(fault));
    }

    #[test]
    fn filters() {
        let filter = Filter { pattern: Some(b"*"), kind: None }.simplified();
        assert!(filter.accepts(b"", 0));
        let filter = Filter { pattern: Some(b"a?"), kind: Some(b"STRING") };
        assert!(filter.accepts(b"ab", 0));
        assert!(!filter.accepts(b"ab", 1));
        assert!(!filter.accepts(b"b", 0));
        assert!(!Filter { pattern: None, kind: Some(b"nosuch") }.accepts(b"", 0));
    }
}
