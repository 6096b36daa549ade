//! XINFO.

use ferric_engine::{Key, Malformed, PageSource, Paged};
use ferric_resp::Encoder;
use ferric_values::Collection;
use ferric_values::pattern::is_option;
use ferric_values::stream::{
    Consumer, Group, Id, Idempotence, PendingRange, Stream, UNKNOWN_READ, View,
};

use super::idempotence::Recorder;
use super::lag::ReadCounter;
use super::pending::since;
use super::reply::{
    Budget, Selection, limit, no_group_at_key, put_entries, put_entry, put_id, wrong_subcommand,
};
use crate::RedisVersion;
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::families;
use crate::fault::{Fault, Outcome};
use crate::idle_times::IdleTimes;
use crate::stored::{Lookup, MAX_KEYS};

const HELP: &[&str] = &[
    "CONSUMERS <key> <group>",
    "    The consumers of a group.",
    "GROUPS <key>",
    "    The groups of a stream.",
    "STREAM <key> [FULL [COUNT <count>]]",
    "    A stream; FULL: with its entries, groups and what is pending, a few of each.",
];

/// `XINFO HELP`
pub fn help(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    families::help(ctx.reply, "XINFO", HELP)
}

/// Calls `describe` to reply about the stream in `args`.
fn about(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    describe: impl FnOnce(
        &mut Encoder,
        &Stream,
        &mut Budget<'_>,
        &mut dyn PageSource,
        (&IdleTimes, &Key<'_>),
    ) -> Outcome,
) -> Outcome {
    let (key, lookup, mut budget) = (ctx.key(args[2]), Lookup::new(ctx), Budget::new(ctx));
    let Context { access, reply, caller, .. } = ctx;
    lookup.view_paged_as::<Stream, _>(access, &key, |held, pages| {
        let held = held.ok_or(Fault::error("ERR no such key"))?;
        describe(reply, &*held.view.to_stream()?, &mut budget, pages, (caller.idle_times(), &key))
    })
}

/// `XINFO CONSUMERS key group`
pub fn consumers(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let now_ms = ctx.now_ms();
    about(ctx, args, |reply, stream, budget, _, (times, key)| {
        let group = stream.group(args[3]).ok_or_else(|| no_group_at_key(args[2], args[3]))?;
        reply.array(group.consumer_count());
        for consumer in group.consumers() {
            reply.map(4);
            put_name(reply, &consumer.name);
            put_number(reply, "pending", consumer.pending_count() as i64);
            put_number(
                reply,
                "idle",
                since(now_ms, times.idle_since_ms(key, args[3], consumer)).max(0),
            );
            let inactive = active_ms(consumer).map_or(-1, |time| since(now_ms, time).max(0));
            put_number(reply, "inactive", inactive);
            budget.spend(reply)?;
        }
        Ok(())
    })
}

/// `XINFO GROUPS key`
pub fn groups(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    about(ctx, args, |reply, stream, budget, _, _| {
        let counting = counting(stream.view());
        reply.array(stream.groups().len());
        for (name, group) in stream.groups() {
            reply.map(6);
            put_name(reply, name);
            put_number(reply, "consumers", group.consumer_count() as i64);
            put_number(reply, "pending", group.pending_count() as i64);
            put_progress(reply, group, &counting);
            budget.spend(reply)?;
        }
        Ok(())
    })
}

/// `XINFO STREAM key [FULL [COUNT count]]`
pub fn stream(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (lookup, now_ms) = (Lookup::new(ctx), ctx.now_ms());
    let as_redis_8 = ctx.limits.redis_version() == RedisVersion::V8_8;
    let unused = as_redis_8.then(|| Idempotence::new(Recorder::new(ctx).defaults));
    about(ctx, args, |reply, stream, budget, pages, (times, key)| {
        if stream.footprint().slices > 0 {
            // Counting the nodes of the radix tree visits each of them.
            lookup.bound(stream.view().span_count(), MAX_KEYS)?;
        }
        // Some clients reject fields that they do not know, so those of Redis 8 appear only when
        // their feature is in use, or that version is reported.
        let known = stream.idempotence().or(unused.as_ref());
        lookup.bound(known.map_or(0, Idempotence::record_count), 16 * MAX_KEYS)?;
        let more = if known.is_some() { 6 } else { 0 };
        let Some(count) = parse_full(args)? else {
            reply.map(10 + more);
            put_state(reply, stream);
            known.into_iter().for_each(|known| put_idempotence(reply, known, now_ms));
            return put_ends(reply, stream, pages);
        };
        reply.map(9 + more);
        put_state(reply, stream);
        known.into_iter().for_each(|known| put_idempotence(reply, known, now_ms));
        reply.bulk_str("entries");
        put_entries(reply, budget, (stream.view(), pages), Selection::from(Id::MIN, count))?;
        reply.bulk_str("groups");
        reply.array(stream.groups().len());
        let counting = counting(stream.view());
        for (name, group) in stream.groups() {
            let released = Some(group.released_count()).filter(|count| *count > 0 || as_redis_8);
            reply.map(7 + usize::from(released.is_some()));
            put_name(reply, name);
            put_progress(reply, group, &counting);
            put_number(reply, "pel-count", group.pending_count() as i64);
            if let Some(count) = released {
                put_number(reply, "nacked-count", count as i64);
            }
            put_group(reply, (group, pages), |it| times.seen_ms(key, name, it), count, budget)?;
        }
        Ok(())
    })
}

/// The maximum length of each list in a FULL reply, 0 for no limit; `None` without FULL.
fn parse_full(args: Args<'_>) -> Result<Option<u64>, Fault> {
    const DEFAULT: u64 = 10;
    match &args[3..] {
        [] => Ok(None),
        [full] if is_option(full, "FULL") => Ok(Some(DEFAULT)),
        [full, arg, count] if is_option(full, "FULL") && is_option(arg, "COUNT") => {
            let count = parse_i64_or_fault(count)?;
            Ok(Some(u64::try_from(count).unwrap_or(DEFAULT)))
        }
        _ => Err(wrong_subcommand("XINFO", args[1])),
    }
}

fn counting(view: View<'_>) -> ReadCounter {
    ReadCounter::new(view.state(), view.first_id())
}

fn put_name(reply: &mut Encoder, name: &[u8]) {
    reply.bulk_str("name");
    reply.bulk(name);
}

fn put_number(reply: &mut Encoder, name: &str, number: i64) {
    reply.bulk_str(name);
    reply.integer(number);
}

fn put_named_id(reply: &mut Encoder, name: &str, id: Id) {
    reply.bulk_str(name);
    put_id(reply, id);
}

/// Writes the seven basic fields of a stream.
fn put_state(reply: &mut Encoder, stream: &Stream) {
    let view = stream.view();
    let state = view.state();
    put_number(reply, "length", state.length as i64);
    put_number(reply, "radix-tree-keys", view.chunk_count() as i64);
    put_number(reply, "radix-tree-nodes", stream.radix_nodes() as i64);
    put_named_id(reply, "last-generated-id", state.last);
    put_named_id(reply, "max-deleted-entry-id", state.max_deleted);
    put_number(reply, "entries-added", state.added as i64);
    put_named_id(reply, "recorded-first-entry-id", view.first_id().unwrap_or(Id::MIN));
}

/// Writes the six idempotence fields.
fn put_idempotence(reply: &mut Encoder, known: &Idempotence, now_ms: u64) {
    let horizon_ms = known.retention.horizon_ms(now_ms);
    let (mut producers, mut records) = (0, 0);
    for (_, producer) in known.producers() {
        let valid = producer.records().filter(|(_, id)| id.ms > horizon_ms).count() as i64;
        (producers, records) = (producers + i64::from(valid > 0), records + valid);
    }
    put_number(reply, "idmp-duration", known.retention.duration_s as i64);
    put_number(reply, "idmp-maxsize", known.retention.max_size as i64);
    put_number(reply, "pids-tracked", producers);
    put_number(reply, "iids-tracked", records);
    put_number(reply, "iids-added", known.added as i64);
    put_number(reply, "iids-duplicates", known.duplicates as i64);
}

/// The three fields that only the short form has.
fn put_ends(reply: &mut Encoder, stream: &Stream, pages: &mut dyn PageSource) -> Outcome {
    let view = stream.view();
    put_number(reply, "groups", stream.groups().len() as i64);
    for (name, id) in [("first-entry", view.first_id()), ("last-entry", view.last_id())] {
        reply.bulk_str(name);
        let put = id.map(|id| view.with_entry(id, pages, |entry| put_entry(reply, &entry)));
        if put.transpose()?.flatten().is_none() {
            reply.null();
        }
    }
    Ok(())
}

/// Writes the three fields of a group's progress.
fn put_progress(reply: &mut Encoder, group: &Group, counting: &ReadCounter) {
    put_named_id(reply, "last-delivered-id", group.last);
    let known = (group.read != UNKNOWN_READ).then_some(group.read);
    for (name, number) in [("entries-read", known), ("lag", counting.lag(group))] {
        reply.bulk_str(name);
        match number {
            Some(number) => reply.integer(number),
            None => reply.null(),
        }
    }
}

/// The pending entries and consumers of a group, which only the full form has.
fn put_group(
    reply: &mut Encoder,
    (group, pages): (&Group, &mut dyn PageSource),
    seen_ms: impl Fn(&Consumer) -> u64,
    count: u64,
    budget: &mut Budget<'_>,
) -> Outcome {
    let (mut cursor, len) =
        (group.cursor(PendingRange::ALL), group.pending_count().min(limit(count)));
    reply.bulk_str("pending");
    reply.array(len);
    for _ in 0..len {
        let entry = cursor.next(pages)?.ok_or(Malformed)?.pending;
        reply.array(4);
        put_id(reply, entry.id);
        reply.bulk(group.consumer(entry.owner).map_or(&[], |consumer| &consumer.name));
        reply.integer(entry.time_ms() as i64);
        reply.integer(entry.deliveries as i64);
        budget.spend(reply)?;
    }
    reply.bulk_str("consumers");
    reply.array(group.consumer_count());
    for consumer in group.consumers() {
        put_consumer(reply, (group, pages), consumer, seen_ms(consumer), count, budget)?;
    }
    Ok(())
}

/// When the consumer last received an entry, if ever.
fn active_ms(consumer: &Consumer) -> Option<u64> {
    (consumer.active_ms != 0).then_some(consumer.active_ms)
}

fn put_consumer(
    reply: &mut Encoder,
    (group, pages): (&Group, &mut dyn PageSource),
    consumer: &Consumer,
    seen_ms: u64,
    count: u64,
    budget: &mut Budget<'_>,
) -> Outcome {
    reply.map(5);
    put_name(reply, &consumer.name);
    put_number(reply, "seen-time", seen_ms as i64);
    put_number(reply, "active-time", active_ms(consumer).map_or(-1, |time| time as i64));
    put_number(reply, "pel-count", consumer.pending_count() as i64);
    reply.bulk_str("pending");
    let len = consumer.pending_count().min(limit(count));
    let owner = group.number(&consumer.name);
    let mut cursor = group.cursor(PendingRange { owner, ..PendingRange::ALL });
    reply.array(len);
    for _ in 0..len {
        let entry = cursor.next(pages)?.ok_or(Malformed)?.pending;
        reply.array(3);
        put_id(reply, entry.id);
        reply.integer(entry.delivered_ms as i64);
        reply.integer(entry.deliveries as i64);
        budget.spend(reply)?;
    }
    Ok(())
}
