//! XCLAIM and XAUTOCLAIM.

use std::collections::BTreeMap;

use ferric_engine::PageSource;
use ferric_resp::Encoder;
use ferric_values::Collection;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;
use ferric_values::stream::{Delta, Fetched, Group, Id, Pending, PendingRange, Stream};

use super::counts_empty_polls;
use super::ids::{parse, parse_from};
use super::pending::{next_delivery_count, since};
use super::read_group::Batch;
use super::reply::{Budget, fault, no_group, put_entry, put_id};
use crate::context::{Args, Context};
use crate::families::as_c_string;
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, tend};

/// Number of pending entries that XAUTOCLAIM examines per entry that it may return.
const ATTEMPTS_PER_ENTRY: u64 = 10;

/// XAUTOCLAIM's maximum COUNT, and the COUNT above which Redis fails to allocate memory.
const MAX_COUNT: i64 = i64::MAX / 16;
const MAX_ALLOCATABLE_COUNT: i64 = 1 << 43;

fn parse_or(arg: &[u8], refusal: &'static str) -> Result<i64, Fault> {
    parse_i64(arg).ok_or(Fault::error(refusal))
}

/// XCLAIM's options, in the order in which they are given.
#[derive(Default)]
struct Options {
    /// The delivery time to record.
    time_ms: Option<i64>,
    deliveries: Option<u64>,
    force: bool,
    just_id: bool,
    last: Id,
    is_replaying: bool,
}

impl Options {
    fn parse(mut argv: Args<'_>, now_ms: u64) -> Result<Options, Fault> {
        let mut options = Options::default();
        while let Some((arg, rest)) = argv.split_first() {
            let value = rest.first();
            let mut length = 2;
            match value {
                _ if is_option(arg, "FORCE") => (options.force, length) = (true, 1),
                _ if is_option(arg, "JUSTID") => (options.just_id, length) = (true, 1),
                Some(value) if is_option(arg, "IDLE") => {
                    let idle = parse_or(value, "ERR Invalid IDLE option argument for XCLAIM")?;
                    options.time_ms = Some((now_ms as i64).wrapping_sub(idle));
                }
                Some(value) if is_option(arg, "TIME") => {
                    let time = parse_or(value, "ERR Invalid TIME option argument for XCLAIM")?;
                    options.time_ms = Some(time);
                }
                Some(value) if is_option(arg, "RETRYCOUNT") => {
                    let refusal = "ERR Invalid RETRYCOUNT option argument for XCLAIM";
                    options.deliveries = u64::try_from(parse_or(value, refusal)?).ok();
                }
                Some(value) if is_option(arg, "LASTID") => options.last = parse(value)?,
                _ => {
                    let quoted = as_c_string(arg);
                    return Err(fault(&[b"ERR Unrecognized XCLAIM option '", quoted, b"'"]));
                }
            }
            argv = &argv[length..];
        }
        Ok(options)
    }
}

/// `XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds]
/// [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID last-id]`
pub fn xclaim(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let (mut budget, is_replaying) = (Budget::new(ctx), ctx.caller.is_replaying());
    run(ctx, args, |claim, reply| {
        let refusal = "ERR Invalid min-idle-time argument for XCLAIM";
        claim.min_idle_ms = parse_or(args[4], refusal)?.max(0);
        let ids: Vec<Id> = args[5..].iter().map_while(|arg| parse(arg).ok()).collect();
        claim.options =
            Options { is_replaying, ..Options::parse(&args[5 + ids.len()..], claim.now_ms)? };
        claim.fetched = claim.group.fetch(&ids, claim.pages)?;
        let mark = reply.begin_deferred();
        let mut count = 0;
        for id in ids {
            if claim.take(id)? {
                claim.put(reply, id)?;
                count += 1;
            }
            budget.spend(reply)?;
        }
        reply.end_deferred_array(mark, count);
        Ok(())
    })
}

/// Calls `decide` to claim entries for the consumer in `args` and to reply, then writes the change.
fn run(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    decide: impl FnOnce(&mut Claim<'_>, &mut Encoder) -> Outcome,
) -> Outcome {
    let (key, lookup, now_ms) = (ctx.key(args[1]), Lookup::new(ctx), ctx.now_ms());
    let counts_polls = counts_empty_polls(ctx);
    let mut locked = ctx.access.acquire(&key)?;
    lookup.read(&mut locked, &key)?;
    let made = lookup.again().modify_paged::<Stream, _>(&mut locked, &key, |held, pages| {
        let held = held.ok_or_else(|| no_group(args[1], args[2], ""))?;
        let stream = held.view.to_stream()?;
        let group = stream.group(args[2]).ok_or_else(|| no_group(args[1], args[2], ""))?;
        let mut claim = Claim::new((&stream, pages), group, args[2], now_ms);
        decide(&mut claim, ctx.reply)?;
        let known = group.named(args[3]);
        if let Some(known) = known.filter(|_| counts_polls) {
            ctx.caller.idle_times().note_poll(&key, args[2], known, now_ms);
        }
        let is_new =
            known.is_none() && (counts_polls || claim.changed.values().any(Option::is_some));
        let Some(delta) = claim.finish(args[3], is_new) else { return Ok(None) };
        Ok(Some((held.change(held.meta, delta.as_bytes(), 1)?, is_new)))
    })?;
    let Some((change, is_new)) = made else { return Ok(()) };
    tend(&mut locked, &[(key, change)])?;
    if is_new {
        ctx.events.note(Class::Stream, "xgroup-createconsumer", &key);
    }
    Ok(())
}

/// The delivery time: `given`, unless it is in the future. A replayed time is kept, because it
/// comes from another clock.
fn time(given: Option<i64>, now_ms: u64, is_replaying: bool) -> u64 {
    // Redis marks a missing time with -1, so a negative time also means now.
    let given = given.and_then(|time| u64::try_from(time).ok());
    given.filter(|time| *time <= now_ms || is_replaying).unwrap_or(now_ms)
}

/// A claim of pending entries for a consumer.
struct Claim<'a> {
    stream: &'a Stream,
    pages: &'a mut dyn PageSource,
    group: &'a Group,
    /// Includes every pending entry that the claim examines.
    fetched: Fetched<'a>,
    name: &'a [u8],
    now_ms: u64,
    /// Entries delivered more recently than this are not claimed.
    min_idle_ms: i64,
    options: Options,
    /// Changed pending entries: the new delivery time and count, or `None` if removed.
    changed: BTreeMap<Id, Option<(u64, u64)>>,
}

impl<'a> Claim<'a> {
    /// Starts a claim in the group called `name`.
    fn new(
        (stream, pages): (&'a Stream, &'a mut dyn PageSource),
        group: &'a Group,
        name: &'a [u8],
        now_ms: u64,
    ) -> Claim<'a> {
        let (fetched, options, changed) =
            (Fetched::new(group), Options::default(), BTreeMap::new());
        Claim { stream, pages, group, fetched, name, now_ms, min_idle_ms: 0, options, changed }
    }

    /// When a pending entry was delivered, and how often.
    fn pending(&self, id: Id) -> Option<(u64, u64)> {
        let before = || self.fetched.get(id).map(|entry| (entry.time_ms(), entry.deliveries));
        self.changed.get(&id).copied().unwrap_or_else(before)
    }

    /// Claims an entry if it has waited long enough. One that was deleted is no longer pending.
    fn take(&mut self, id: Id) -> Result<bool, Fault> {
        let pending = self.pending(id);
        if self.stream.view().with_entry(id, self.pages, |_| ())?.is_none() {
            if pending.is_some() {
                self.changed.insert(id, None);
            }
            return Ok(false);
        }
        let is_released = || {
            !self.changed.contains_key(&id)
                && self.fetched.get(id).is_some_and(Pending::is_released)
        };
        let deliveries = match pending {
            Some((time_ms, deliveries)) if self.is_idle(time_ms) || is_released() => deliveries,
            // Redis makes it pending, and then counts the claim as another delivery.
            None if self.options.force => 1,
            _ => return Ok(false),
        };
        let counted =
            if self.options.just_id { deliveries } else { next_delivery_count(deliveries) };
        let deliveries = self.options.deliveries.unwrap_or(counted);
        let time_ms = time(self.options.time_ms, self.now_ms, self.options.is_replaying);
        self.changed.insert(id, Some((time_ms, deliveries)));
        Ok(true)
    }

    fn is_idle(&self, delivered_ms: u64) -> bool {
        self.min_idle_ms == 0 || since(self.now_ms, delivered_ms) >= self.min_idle_ms
    }

    /// Writes a claimed entry to the reply, or only its ID with JUSTID.
    fn put(&mut self, reply: &mut Encoder, id: Id) -> Outcome {
        if self.options.just_id {
            put_id(reply, id);
        } else {
            self.stream.view().with_entry(id, self.pages, |entry| put_entry(reply, &entry))?;
        }
        Ok(())
    }

    /// The delta of the claim, if it changes anything.
    fn finish(self, consumer: &[u8], is_new: bool) -> Option<Delta> {
        let moved = self.options.last > self.group.last;
        if !moved && !is_new && self.changed.is_empty() {
            return None;
        }
        let mut delta = Delta::default();
        delta.group(self.name);
        if is_new {
            delta.consumer(consumer, self.now_ms, 0);
        }
        if moved {
            delta.set_group_position(self.options.last, self.group.read);
        }
        self.changed.keys().for_each(|id| self.fetched.unpage(*id, &mut delta));
        let gone = self.changed.iter().filter(|(_, pending)| pending.is_none());
        delta.acknowledge(&gone.map(|(id, _)| *id).collect::<Vec<_>>());
        let mut batch = Batch::default();
        for (id, pending) in &self.changed {
            let Some((time_ms, deliveries)) = *pending else { continue };
            if batch.is_empty() {
                delta.consumer(consumer, self.now_ms, self.now_ms);
            }
            batch.add(&mut delta, time_ms, deliveries, *id);
        }
        batch.flush(&mut delta);
        Some(delta)
    }
}

/// XAUTOCLAIM's arguments after the consumer.
struct AutoClaimOptions {
    min_idle_ms: i64,
    from: Id,
    count: u64,
    just_id: bool,
}

impl AutoClaimOptions {
    fn parse(args: Args<'_>) -> Result<AutoClaimOptions, Fault> {
        let refusal = "ERR Invalid min-idle-time argument for XAUTOCLAIM";
        let min_idle_ms = parse_or(args[4], refusal)?.max(0);
        let mut sweep = AutoClaimOptions {
            min_idle_ms,
            from: parse_from(args[5])?,
            count: 100,
            just_id: false,
        };
        let mut argv = &args[6..];
        while let Some((arg, rest)) = argv.split_first() {
            argv = match rest {
                [count, rest @ ..] if is_option(arg, "COUNT") => {
                    sweep.count = parse_count(count)?;
                    rest
                }
                _ if is_option(arg, "JUSTID") => {
                    sweep.just_id = true;
                    rest
                }
                _ => return Err(SYNTAX),
            };
        }
        Ok(sweep)
    }
}

fn parse_count(arg: &[u8]) -> Result<u64, Fault> {
    let count = parse_or(arg, "ERR COUNT must be > 0")?;
    if !(1..=MAX_COUNT).contains(&count) {
        return Err(Fault::error("ERR COUNT must be > 0"));
    }
    Ok(count.unsigned_abs())
}

/// `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`
pub fn xautoclaim(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let sweep = AutoClaimOptions::parse(args)?;
    let (lookup, mut budget) = (Lookup::new(ctx), Budget::new(ctx));
    run(ctx, args, |claim, reply| {
        if sweep.count > MAX_ALLOCATABLE_COUNT.unsigned_abs() {
            return Err(Fault::error(
                "ERR Insufficient memory, failed allocating transient memory, COUNT too high.",
            ));
        }
        claim.min_idle_ms = sweep.min_idle_ms;
        claim.options.just_id = sweep.just_id;
        let swept = claim.sweep(&sweep, &lookup)?;
        reply.array(3);
        put_id(reply, swept.next);
        reply.array(swept.claimed.len());
        for &id in &swept.claimed {
            claim.put(reply, id)?;
            budget.spend(reply)?;
        }
        reply.array(swept.gone.len());
        swept.gone.iter().for_each(|id| put_id(reply, *id));
        Ok(())
    })
}

/// The result of XAUTOCLAIM's scan.
struct AutoClaimResult {
    /// Where to resume; the minimum ID at the end.
    next: Id,
    claimed: Vec<Id>,
    /// Pending, but deleted.
    gone: Vec<Id>,
}

impl Claim<'_> {
    /// Claims pending entries in order.
    fn sweep(
        &mut self,
        sweep: &AutoClaimOptions,
        lookup: &Lookup<'_>,
    ) -> Result<AutoClaimResult, Fault> {
        let (mut attempts, mut left) =
            (sweep.count.saturating_mul(ATTEMPTS_PER_ENTRY), sweep.count);
        let mut pending = self.group.cursor(PendingRange { from: sweep.from, ..PendingRange::ALL });
        let mut swept = AutoClaimResult { next: Id::MIN, claimed: Vec::new(), gone: Vec::new() };
        let mut looked_at = 0;
        while attempts > 0 && left > 0 {
            let Some(located) = pending.next(self.pages)? else { break };
            self.fetched.add(located);
            let entry = located.pending;
            attempts -= 1;
            looked_at += 1;
            lookup.bound(looked_at, MAX_KEYS)?;
            match self.take(entry.id)? {
                true => swept.claimed.push(entry.id),
                false if self.pending(entry.id).is_none() => swept.gone.push(entry.id),
                false => continue,
            }
            left -= 1;
        }
        swept.next = pending.next(self.pages)?.map_or(Id::MIN, |entry| entry.pending.id);
        Ok(swept)
    }
}
