//! XACK and XPENDING.

use ferric_engine::PageSource;
use ferric_resp::Encoder;
use ferric_values::pattern::is_option;
use ferric_values::stream::{Delta, Group, Id, Pending, PendingRange, Stream};

use super::ids::{parse, parse_range};
use super::reply::{Budget, no_group, put_id};
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, MAX_KEYS, tend};

/// `XACK key group id [id ...]`
pub fn xack(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    lookup.read(&mut locked, &key)?;
    let change = lookup.again().modify_paged::<Stream, _>(&mut locked, &key, |held, pages| {
        let stream = held.as_ref().map(|held| held.view.to_stream()).transpose()?;
        let group = stream.as_ref().and_then(|stream| stream.group(args[2]));
        let (Some(held), Some(group)) = (&held, group) else {
            ctx.reply.integer(0);
            return Ok(None);
        };
        let mut ids = args[3..].iter().map(|arg| parse(arg)).collect::<Result<Vec<_>, _>>()?;
        let fetched = group.fetch(&ids, pages)?;
        ids.retain(|id| fetched.get(*id).is_some());
        ids.sort_unstable();
        ids.dedup();
        ctx.reply.integer(ids.len() as i64);
        if ids.is_empty() {
            return Ok(None);
        }
        let mut delta = Delta::default();
        delta.group(args[2]);
        fetched.unpage_all(&mut delta);
        delta.acknowledge(&ids);
        Ok(Some(held.change(held.meta, delta.as_bytes(), 1)?))
    })?;
    change.map_or(Ok(()), |change| tend(&mut locked, &[(key, change)]))
}

/// Which pending entries XPENDING is to list.
struct Filter<'a> {
    from: Id,
    to: Id,
    count: u64,
    /// Minimum time since the last delivery, in milliseconds; 0 for any.
    idle_ms: i64,
    consumer: Option<&'a [u8]>,
}

impl<'a> Filter<'a> {
    /// Parses the arguments after the group. Without any, returns `None`, which requests a summary.
    fn parse(args: Args<'a>) -> Result<Option<Filter<'a>>, Fault> {
        if args.is_empty() {
            return Ok(None);
        }
        if !(3..=6).contains(&args.len()) {
            return Err(SYNTAX);
        }
        let (mut rest, mut idle_ms) = (args, 0);
        if is_option(args[0], "IDLE") {
            idle_ms = parse_i64_or_fault(args[1])?;
            rest = &args[2..];
        }
        let [from, to, count, consumer @ ..] = rest else { return Err(SYNTAX) };
        let count = u64::try_from(parse_i64_or_fault(count)?).unwrap_or(0);
        let (from, to) = parse_range(from, to)?;
        let consumer = consumer.first().copied();
        Ok(Some(Filter { from, to, count, idle_ms, consumer }))
    }
}

/// `XPENDING key group [[IDLE min-idle-time] start end count [consumer]]`
pub fn xpending(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let filter = Filter::parse(&args[3..])?;
    let (key, lookup, now_ms) = (ctx.key(args[1]), Lookup::new(ctx), ctx.now_ms());
    let mut budget = Budget::new(ctx);
    let Context { access, reply, .. } = ctx;
    lookup.view_paged_as::<Stream, _>(access, &key, |held, pages| {
        let stream = held.map(|held| held.view.to_stream()).transpose()?;
        let group = stream.as_ref().and_then(|stream| stream.group(args[2]));
        let group = group.ok_or_else(|| no_group(args[1], args[2], ""))?;
        match &filter {
            None => summarize(reply, (group, pages), &mut budget),
            Some(filter) => list(reply, (group, pages), filter, now_ms, &mut budget),
        }
    })
}

fn summarize(
    reply: &mut Encoder,
    (group, pages): (&Group, &mut dyn PageSource),
    budget: &mut Budget<'_>,
) -> Outcome {
    reply.array(4);
    reply.integer(group.pending_count() as i64);
    let (Some(first), Some(last)) = (group.first_pending(pages)?, group.last_pending(pages)?)
    else {
        reply.null();
        reply.null();
        reply.null_array();
        return Ok(());
    };
    put_id(reply, first);
    put_id(reply, last);
    let mut owners = Vec::new();
    for consumer in group.unordered_consumers() {
        budget.spend(reply)?;
        owners.extend(Some(consumer).filter(|it| it.pending_count() > 0));
    }
    owners.sort_unstable_by(|a, b| a.name[..].cmp(&b.name[..]));
    reply.array(owners.len());
    for consumer in owners {
        budget.spend(reply)?;
        reply.array(2);
        reply.bulk(&consumer.name);
        reply.bulk(itoa::Buffer::new().format(consumer.pending_count()).as_bytes());
    }
    Ok(())
}

fn list(
    reply: &mut Encoder,
    (group, pages): (&Group, &mut dyn PageSource),
    filter: &Filter<'_>,
    now_ms: u64,
    budget: &mut Budget<'_>,
) -> Outcome {
    let owner = filter.consumer.map(|name| group.number(name));
    if owner == Some(None) {
        reply.array(0);
        return Ok(());
    }
    let max_time_ms = match filter.idle_ms {
        1.. => now_ms.saturating_sub(filter.idle_ms.unsigned_abs()),
        _ => u64::MAX,
    };
    let (from, to, owner) = (filter.from, filter.to, owner.flatten());
    let mut cursor = group.cursor(PendingRange { from, to, owner, max_time_ms });
    let mark = reply.begin_deferred();
    let mut count = 0;
    while count < filter.count
        && let Some(entry) = cursor.next(pages)?.map(|it| it.pending)
    {
        budget.spend(reply)?;
        let idle_ms = since(now_ms, entry.delivered_ms);
        if filter.idle_ms != 0 && idle_ms < filter.idle_ms && !entry.is_released() {
            continue;
        }
        put_pending(reply, group, &entry, idle_ms);
        count += 1;
    }
    reply.end_deferred_array(mark, count as usize);
    Ok(())
}

fn put_pending(reply: &mut Encoder, group: &Group, entry: &Pending, idle_ms: i64) {
    reply.array(4);
    put_id(reply, entry.id);
    reply.bulk(group.consumer(entry.owner).map_or(&[], |consumer| &consumer.name));
    reply.integer(if entry.is_released() { -1 } else { idle_ms.max(0) });
    reply.integer(entry.deliveries as i64);
}

/// Milliseconds from a point in time until now; negative when the clock was set back.
pub fn since(now_ms: u64, then_ms: u64) -> i64 {
    now_ms.wrapping_sub(then_ms) as i64
}

/// The delivery count of an entry that XNACK FATAL has marked, which further deliveries keep.
pub const MAX_DELIVERIES: u64 = i64::MAX as u64;

/// A delivery count after another delivery.
pub fn next_delivery_count(deliveries: u64) -> u64 {
    deliveries.wrapping_add(u64::from(deliveries != MAX_DELIVERIES))
}
