//! CLUSTER SLOT-STATS: the keys, bytes and commands of this group's slots.

use std::cmp::Reverse;

use ferric_engine::sort::sort_by_key;
use ferric_sharding::{SLOTS, SlotSet};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::features::groups::survey::slot_amounts;
use crate::node::context::{Args, Context, Fault, Outcome};

const METRICS: [&str; 3] = ["key-count", "memory-bytes", "commands"];
const DEFAULT_LIMIT: usize = 16;

const SYNTAX: Fault = Fault::error("ERR syntax error");

enum Choice {
    Range(u16, u16),
    Order { metric: usize, limit: usize, is_descending: bool },
}

fn parse_slot(text: &[u8]) -> Result<u16, Fault> {
    let slot = parse_i64(text).and_then(|slot| u16::try_from(slot).ok()).filter(|it| *it < SLOTS);
    slot.ok_or(Fault::error("ERR Invalid or out of range slot"))
}

fn parse_order(metric: &[u8], mut options: Args<'_>) -> Result<Choice, Fault> {
    let metric = METRICS.iter().position(|name| is_option(metric, name));
    let metric = metric.ok_or(Fault::error("ERR Unrecognized sort metric for ORDERBY."))?;
    let (mut limit, mut is_descending) = (None, None);
    while let [option, ref rest @ ..] = *options {
        let is_repeated = if let (true, [count, rest @ ..]) = (is_option(option, "limit"), rest) {
            let count = parse_i64(count).filter(|count| (1..=SLOTS.into()).contains(count));
            let wrong = "ERR Limit has to lie in between 1 and 16384 (maximum number of slots).";
            options = rest;
            limit.replace(count.ok_or(Fault::error(wrong))? as usize).is_some()
        } else if is_option(option, "asc") || is_option(option, "desc") {
            options = rest;
            is_descending.replace(is_option(option, "desc")).is_some()
        } else {
            return Err(SYNTAX);
        };
        if is_repeated {
            return Err(Fault::error("ERR Multiple filters of the same type are disallowed."));
        }
    }
    let (limit, is_descending) = (limit.unwrap_or(DEFAULT_LIMIT), is_descending.unwrap_or(true));
    Ok(Choice::Order { metric, limit, is_descending })
}

fn parse(args: Args<'_>) -> Result<Choice, Fault> {
    match args[2..] {
        [word, first, last] if is_option(word, "slotsrange") => {
            match (parse_slot(first)?, parse_slot(last)?) {
                (first, last) if first <= last => Ok(Choice::Range(first, last)),
                (first, last) => Err(format!(
                    "ERR Start slot number {first} is greater than end slot number {last}"
                )
                .into()),
            }
        }
        [word, metric, ref options @ ..] if is_option(word, "orderby") => {
            parse_order(metric, options)
        }
        _ => Err(Fault::error(
            "ERR unknown subcommand or wrong number of arguments for 'slot-stats'. Try CLUSTER HELP.",
        )),
    }
}

/// `CLUSTER SLOT-STATS SLOTSRANGE first last | ORDERBY metric [LIMIT count] [ASC | DESC]`
pub(super) fn slot_stats(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (server, choice) = (ctx.caller.server, parse(args)?);
    ctx.move_to_worker()?;
    let sizes = slot_amounts(ctx.access)?;
    let routes = server.groups().routes.load();
    let own = match routes.own {
        _ if !routes.is_sharded => SlotSet::all(),
        own => own.map(|own| routes.slots[own].clone()).unwrap_or_default(),
    };
    let row = |slot: u16| {
        let size = sizes[usize::from(slot)];
        (slot, [size.keys, size.bytes, server.groups().load.of(slot)])
    };
    let mut rows: Vec<(u16, [u64; METRICS.len()])> = own.iter().map(row).collect();
    match choice {
        Choice::Range(first, last) => rows.retain(|(slot, _)| (first..=last).contains(slot)),
        Choice::Order { metric, limit, is_descending } => {
            match is_descending {
                true => sort_by_key(&mut rows, |(_, values)| Reverse(values[metric])),
                false => sort_by_key(&mut rows, |(_, values)| values[metric]),
            }
            rows.truncate(limit);
        }
    }
    ctx.reply.array(rows.len());
    for (slot, values) in rows {
        ctx.reply.array(2);
        ctx.reply.integer(slot.into());
        ctx.reply.map(METRICS.len());
        for (name, value) in METRICS.into_iter().zip(values) {
            ctx.reply.bulk_str(name);
            ctx.reply.integer(i64::try_from(value).unwrap_or(i64::MAX));
        }
    }
    Ok(())
}
