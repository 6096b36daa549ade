//! LPOS: finding elements.

use std::ops::ControlFlow;

use ferric_engine::PageSource;
use ferric_resp::Encoder;
use ferric_values::list::{End, List, View};
use ferric_values::pattern::is_option;

use super::MAX_COMPARED;
use crate::RedisVersion;
use crate::arguments::{parse_at_least, parse_i64_or_fault};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::Lookup;

/// LPOS's options.
#[derive(Debug, PartialEq, Eq)]
struct Options {
    /// The first match to return, counted from 1. 0 returns all matches, regardless of `count`.
    rank: u64,
    /// Whether matches are counted from the end.
    backward: bool,
    /// COUNT: the number of positions to return as an array; 0 for all.
    count: Option<usize>,
    /// Elements to compare; 0: all.
    max_len: usize,
}

impl Options {
    fn parse(mut args: Args<'_>) -> Result<Options, Fault> {
        let mut options = Options { rank: 1, backward: false, count: None, max_len: 0 };
        while let [option, arg, rest @ ..] = args {
            if is_option(option, "RANK") {
                (options.rank, options.backward) = parse_rank(arg)?;
            } else if is_option(option, "COUNT") {
                options.count = Some(parse_at_least(0, arg, "ERR COUNT can't be negative")?);
            } else if is_option(option, "MAXLEN") {
                options.max_len = parse_at_least(0, arg, "ERR MAXLEN can't be negative")?;
            } else {
                break;
            }
            args = rest;
        }
        if args.is_empty() { Ok(options) } else { Err(SYNTAX) }
    }
}

/// Parses RANK into the first match to return, and whether to search from the end.
fn parse_rank(arg: &[u8]) -> Result<(u64, bool), Fault> {
    match parse_i64_or_fault(arg)? {
        0 => Err(Fault::error(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or \
             use negative to start from the end of the list",
        )),
        // Negating this value overflows in Redis, so it stays below the number of every match.
        i64::MIN => Ok((0, true)),
        rank => Ok((rank.unsigned_abs(), rank < 0)),
    }
}

/// `LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]`
pub fn lpos(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (element, options) = (args[2], Options::parse(&args[3..])?);
    if options.rank == 0 && ctx.limits.redis_version() != RedisVersion::V7_0 {
        let max = i64::MAX;
        return Err(
            format!("ERR value is out of range, value must between -{max} and {max}").into()
        );
    }
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_paged_as::<List, _>(access, &key, |held, pages| match (held, options.count) {
        (Some(held), Some(_)) => {
            let mark = reply.begin_deferred();
            let found =
                search(&lookup, (held.view, pages), element, &options, |at| reply_at(reply, at))?;
            reply.end_deferred_array(mark, found);
            Ok(())
        }
        (Some(held), None) => {
            let found =
                search(&lookup, (held.view, pages), element, &options, |at| reply_at(reply, at))?;
            if found == 0 {
                reply.null();
            }
            Ok(())
        }
        (None, Some(_)) => {
            reply.array(0);
            Ok(())
        }
        (None, None) => {
            reply.null();
            Ok(())
        }
    })
}

fn reply_at(reply: &mut Encoder, at: usize) {
    reply.integer(at as i64);
}

/// Passes the requested positions to `found`, and returns their number.
fn search(
    lookup: &Lookup<'_>,
    (view, pages): (View<'_>, &mut dyn PageSource),
    element: &[u8],
    options: &Options,
    mut found: impl FnMut(usize),
) -> Result<usize, Fault> {
    let len = view.len();
    let max_compared = if options.max_len == 0 { len } else { options.max_len.min(len) };
    let (range, from) = if options.backward {
        (len - max_compared..len, End::Right)
    } else {
        (0..max_compared, End::Left)
    };
    let wanted = match options.count {
        Some(count) if count > 0 && options.rank > 0 => count,
        Some(_) => usize::MAX,
        None => 1,
    };
    let (mut compared, mut matching, mut number) = (0, 0u64, 0);
    view.visit::<Fault>(range, from, pages, |other| {
        lookup.bound(compared, MAX_COMPARED)?;
        if other == element {
            matching += 1;
            if matching >= options.rank {
                found(if options.backward { len - 1 - compared } else { compared });
                number += 1;
            }
        }
        compared += 1;
        Ok(if number == wanted { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options() {
        let parse = |args: &str| {
            let args: Vec<&[u8]> = args.split(' ').map(str::as_bytes).collect();
            Options::parse(&args)
        };
        let expected = Options { rank: 2, backward: true, count: Some(0), max_len: 7 };
        assert_eq!(parse("rank -2 Count 0 MAXLEN 7"), Ok(expected));
        assert_eq!(parse("COUNT"), Err(SYNTAX));
        assert_eq!(parse("COUNT -1"), Err(Fault::error("ERR COUNT can't be negative")));
        assert!(parse("RANK 0").is_err());
        assert_eq!(parse("RANK -9223372036854775808").map(|options| options.rank), Ok(0));
    }
}
