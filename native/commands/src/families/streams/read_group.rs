//! XREADGROUP.

use ferric_engine::PageSource;
use ferric_resp::Encoder;
use ferric_values::stream::{Delta, Group, Id, IdleEntries, Located, PendingRange, Stream, View};
use ferric_values::{Collection, Kind};

use super::counts_empty_polls;
use super::ids::{is_sign, parse};
use super::lag::ReadCounter;
use super::pending::{next_delivery_count, since};
use super::read::{ReadReply, Request};
use super::reply::{Budget, Selection, limit, no_group, put_claimed, put_each, put_entry, put_id};
use crate::RedisVersion;
use crate::context::{Args, BlockRequest, Context};
use crate::fault::{Fault, Outcome, SYNTAX, WRONG_TYPE};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, tend};

/// Redis 7.0's errors for a client whose stream or group was deleted while it was blocked. Later
/// versions give the errors of a new call.
const GONE_STREAM: Fault = Fault::error("UNBLOCKED the stream key no longer exists");
const GONE_GROUP: Fault =
    Fault::error("NOGROUP the consumer group this client was blocked on no longer exists");

/// Maximum number of resident pending entries and pages that CLAIM may scan on a normal scheduler.
const MAX_SCANNED: usize = 16 * MAX_KEYS;

/// Minimum interval at which a client blocked with CLAIM checks for entries that were delivered to
/// others meanwhile.
const MIN_CLAIM_INTERVAL_MS: u64 = 10;

/// `XREADGROUP GROUP group consumer [COUNT count] [MAXCOUNT count] [MAXSIZE bytes]
/// [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]`
pub fn xreadgroup(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let request = Request::parse(args, true, ctx)?;
    let (name, consumer) = request.group.ok_or(SYNTAX)?;
    let keys: Vec<_> = request.keys.iter().map(|key| ctx.key(key)).collect();
    let (lookup, budget, now_ms) =
        (Lookup::new(ctx), Budget::new(ctx).capped(request.caps), ctx.now_ms());
    let may_wait = ctx.may_wait();
    let counts_polls = counts_empty_polls(ctx);
    let mut locked = ctx.access.acquire_all(&keys)?;
    let (mut after, mut expiry_ms) = (Vec::with_capacity(keys.len()), None);
    let reports_removal =
        ctx.caller.has_waited() && ctx.limits.redis_version() == RedisVersion::V7_0;
    for (key, arg) in keys.iter().zip(request.after) {
        let held = match lookup.read_as::<Stream>(&mut locked, key) {
            Ok(None) if reports_removal => return Err(GONE_STREAM),
            Err(fault) if reports_removal && fault == WRONG_TYPE => return Err(GONE_STREAM),
            held => held?,
        };
        let expiry = held.as_ref().map_or(0, |held| held.meta.expiry_ms);
        let stream = held.map(|held| held.view.to_stream()).transpose()?;
        if stream.is_none_or(|stream| stream.group(name).is_none()) {
            let gone = no_group(key.bytes, name, " in XREADGROUP with GROUP option");
            return Err(if reports_removal { GONE_GROUP } else { gone });
        }
        if expiry != 0 {
            // The key expires only after its expiry time has passed.
            expiry_ms = Some(expiry_ms.unwrap_or(u64::MAX).min(expiry + 1));
        }
        after.push(start(arg)?);
    }
    let served = ReadReply::begin(ctx.reply);
    let next_claim_ms = request.claim_ms.filter(|idle_ms| *idle_ms > 0);
    let next_claim_ms = next_claim_ms.map(|idle_ms| idle_ms.max(MIN_CLAIM_INTERVAL_MS));
    let mut delivery = Delivery {
        reply: ctx.reply,
        budget,
        lookup,
        served,
        request: &request,
        name,
        consumer,
        now_ms,
        next_claim_ms,
    };
    // A key may be named more than once. Each read sees the changes of the earlier ones.
    let mut deltas: Vec<Delta> = Vec::with_capacity(keys.len());
    let mut new_consumer_keys = Vec::new();
    for (at, key) in keys.iter().enumerate() {
        let delta = lookup.modify_paged::<Stream, _>(&mut locked, key, |held, pages| {
            let Some(held) = held else { return Ok(Delta::default()) };
            let mut stream = held.view.to_stream()?;
            let before = (0..at).filter(|earlier| keys[*earlier].bytes == key.bytes);
            for earlier in before {
                stream = std::borrow::Cow::Owned(stream.after(&deltas[earlier])?);
            }
            let mut delta = delivery.from(&stream, pages, key.bytes, after[at])?;
            let known = stream.group(name).and_then(|group| group.named(consumer));
            if delta.is_empty() && (counts_polls || matches!(after[at], Start::Pending(_))) {
                match known {
                    Some(known) => ctx.caller.idle_times().note_poll(key, name, known, now_ms),
                    // The consumer was deleted while it waited.
                    None if ctx.caller.has_waited() => {}
                    None => {
                        delta.group(name);
                        delta.consumer(consumer, now_ms, 0);
                    }
                }
            }
            if known.is_none() && !delta.is_empty() {
                new_consumer_keys.push(key);
            }
            Ok(delta)
        })?;
        deltas.push(delta);
    }
    let block_ms = request.block_ms.filter(|_| delivery.served.is_empty() && may_wait);
    let next_claim_ms = delivery.next_claim_ms;
    delivery.served.end(ctx.reply);
    let mut changes = Vec::with_capacity(keys.len());
    for (at, key) in keys.iter().enumerate() {
        let same = |other: &usize| keys[*other].bytes == key.bytes;
        if (0..at).any(|earlier| same(&earlier)) {
            continue;
        }
        let Some(held) = lookup.modify_as::<Stream>(&mut locked, key)? else { continue };
        let mut delta = Delta::default();
        (at..keys.len()).filter(same).for_each(|other| delta.extend(&deltas[other]));
        if delta.is_empty() {
            continue;
        }
        changes.push((*key, held.change(held.meta, delta.as_bytes(), 1)?));
    }
    if !changes.is_empty() {
        tend(&mut locked, &changes)?;
    }
    for key in new_consumer_keys {
        ctx.events.note(Class::Stream, "xgroup-createconsumer", key);
    }
    // A call that blocks has written at most its new consumer, which its rerun finds.
    let Some(timeout_ms) = block_ms else { return Ok(()) };
    let expires_in_ms = expiry_ms.map(|end| end.saturating_sub(now_ms));
    Err(ctx.caller.wait(BlockRequest {
        of_group: true,
        expires_in_ms: expires_in_ms.into_iter().chain(next_claim_ms).min(),
        ..BlockRequest::new(args, request.keys, Kind::Stream, timeout_ms)
    }))
}

/// Where a consumer starts reading.
#[derive(Clone, Copy)]
enum Start {
    /// At the entries not yet delivered to the group.
    New,
    /// At its own pending entries after this ID.
    Pending(Id),
}

fn start(arg: &[u8]) -> Result<Start, Fault> {
    if is_sign(arg, b'$') {
        return Err(Fault::error(
            "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the \
             history of this consumer by specifying a proper ID, or use the > ID to get new \
             messages. The $ ID would just return an empty result set.",
        ));
    }
    if is_sign(arg, b'>') {
        return Ok(Start::New);
    }
    match parse(arg)? {
        // Redis treats the maximum ID as `>`.
        Id::MAX => Ok(Start::New),
        id => Ok(Start::Pending(id)),
    }
}

/// The first entry to claim, and the source of the others.
type Idle<'g> = (Located, IdleEntries<'g>);

/// The state of delivering entries to a consumer.
struct Delivery<'a, 'c> {
    reply: &'a mut Encoder,
    budget: Budget<'c>,
    lookup: Lookup<'c>,
    served: ReadReply,
    request: &'a Request<'a>,
    /// The group.
    name: &'a [u8],
    consumer: &'a [u8],
    now_ms: u64,
    /// With CLAIM, the milliseconds until an entry may become claimable.
    next_claim_ms: Option<u64>,
}

impl Delivery<'_, '_> {
    /// Delivers from one stream, and returns the stream's delta.
    fn from(
        &mut self,
        stream: &Stream,
        pages: &mut dyn PageSource,
        key: &[u8],
        start: Start,
    ) -> Result<Delta, Fault> {
        let mut delta = Delta::default();
        let Some(group) = stream.group(self.name) else { return Ok(delta) };
        if self.budget.is_full(self.reply) {
            return Ok(delta);
        }
        let view = stream.view();
        if let Start::Pending(after) = start {
            self.served.stream(self.reply, key);
            delta.group(self.name);
            let count = self.again((view, pages), group, after, &mut delta)?;
            return Ok(if count > 0 { delta } else { Delta::default() });
        }
        let idle = self.idle_entries((view, pages), group)?;
        let has_new = view.last_id().is_some_and(|last| last > group.last);
        if idle.is_none() && !has_new {
            return Ok(delta);
        }
        self.served.stream(self.reply, key);
        delta.group(self.name);
        delta.consumer(self.consumer, self.now_ms, self.now_ms);
        let mark = self.reply.begin_deferred();
        let mut count = idle.map_or(Ok(0), |idle| self.claim((view, pages), idle, &mut delta))?;
        if has_new && count < limit(self.request.count) && !self.budget.is_full(self.reply) {
            let max_count = self.request.count.saturating_sub(count as u64);
            count += self.deliver_new((view, pages), group, max_count, &mut delta)?;
        }
        self.reply.end_deferred_array(mark, count);
        Ok(delta)
    }

    /// The pending entries that CLAIM asks for, if there are any.
    fn idle_entries<'g>(
        &mut self,
        (view, pages): (View<'_>, &mut dyn PageSource),
        group: &'g Group,
    ) -> Result<Option<Idle<'g>>, Fault> {
        let Some(min_idle_ms) = self.request.claim_ms else { return Ok(None) };
        let check = |work| self.lookup.bound(work, MAX_SCANNED);
        let mut idle = group.idle_entries(self.now_ms, min_idle_ms, check)?;
        let first = self.next_existing((view, pages), &mut idle)?;
        if let Some(wait_ms) = idle.wait_ms() {
            self.next_claim_ms = self.next_claim_ms.min(Some(wait_ms));
        }
        Ok(first.map(|first| (first, idle)))
    }

    /// The next idle entry that has not been deleted. Deleted ones stay pending until XAUTOCLAIM or
    /// XACK removes them, as in Redis.
    fn next_existing(
        &self,
        (view, pages): (View<'_>, &mut dyn PageSource),
        idle: &mut IdleEntries<'_>,
    ) -> Result<Option<Located>, Fault> {
        let mut skipped = 0;
        while let Some(entry) = idle.next(pages)? {
            if view.with_entry(entry.pending.id, pages, |_| ())?.is_some() {
                return Ok(Some(entry));
            }
            skipped += 1;
            self.lookup.bound(skipped, MAX_KEYS)?;
        }
        Ok(None)
    }

    /// Delivers idle entries, and returns their number.
    fn claim(
        &mut self,
        (view, pages): (View<'_>, &mut dyn PageSource),
        (first, mut idle): Idle<'_>,
        delta: &mut Delta,
    ) -> Result<usize, Fault> {
        let (mut batch, mut count, mut next) = (Batch::default(), 0, Some(first));
        while let Some(located @ Located { pending, .. }) = next {
            let idle_ms = since(self.now_ms, pending.time_ms()).max(0);
            view.with_entry(pending.id, pages, |entry| {
                put_claimed(self.reply, &entry, idle_ms, pending.deliveries);
            })?;
            delta.unpage(&located);
            batch.add(delta, self.now_ms, next_delivery_count(pending.deliveries), pending.id);
            self.budget.spend(self.reply)?;
            count += 1;
            if count == limit(self.request.count) || self.budget.is_full(self.reply) {
                break;
            }
            next = self.next_existing((view, pages), &mut idle)?;
        }
        batch.flush(delta);
        Ok(count)
    }

    /// Delivers up to `max_count` (0 for all) entries that are new to the group, and returns their
    /// number.
    fn deliver_new(
        &mut self,
        (view, pages): (View<'_>, &mut dyn PageSource),
        group: &Group,
        max_count: u64,
        delta: &mut Delta,
    ) -> Result<usize, Fault> {
        let counting = ReadCounter::new(view.state(), view.first_id());
        let from = group.last.next().unwrap_or(Id::MAX);
        let mut read = group.read;
        let mut ids = Vec::new();
        let (wanted, claims) = (Selection::from(from, max_count), self.request.claim_ms.is_some());
        put_each(self.reply, &mut self.budget, (view, pages), wanted, |reply, entry| {
            if claims {
                put_claimed(reply, entry, 0, 0)
            } else {
                put_entry(reply, entry)
            }
            read = counting.advance(read, ids.last().copied().unwrap_or(group.last), entry.id);
            ids.push(entry.id);
        })?;
        delta.set_group_position(ids.last().copied().unwrap_or(group.last), read);
        if !self.request.no_ack {
            // They can be pending already after XGROUP SETID or FORCE.
            group.fetch(&ids, pages)?.unpage_all(delta);
            delta.deliver(self.now_ms, 1, &ids);
        }
        Ok(ids.len())
    }

    /// Delivers the consumer's pending entries again, and returns their number.
    fn again(
        &mut self,
        (view, pages): (View<'_>, &mut dyn PageSource),
        group: &Group,
        after: Id,
        delta: &mut Delta,
    ) -> Result<usize, Fault> {
        let consumer = group.named(self.consumer);
        delta.consumer(self.consumer, self.now_ms, consumer.map_or(0, |before| before.active_ms));
        let from = after.next().unwrap_or(Id::MAX);
        let owner = group.number(self.consumer);
        let mut cursor = group.cursor(PendingRange { from, owner, ..PendingRange::ALL });
        let max_count = consumer.map_or(0, |it| it.pending_count().min(limit(self.request.count)));
        let mut batch = Batch::default();
        let mark = self.reply.begin_deferred();
        let mut count = 0;
        while count < max_count
            && let Some(located) = cursor.next(pages)?
        {
            let (id, deliveries) = (located.pending.id, located.pending.deliveries);
            match view.with_entry(id, pages, |entry| put_entry(self.reply, &entry))? {
                Some(()) => {
                    delta.unpage(&located);
                    batch.add(delta, self.now_ms, next_delivery_count(deliveries), id);
                }
                None => {
                    self.reply.array(2);
                    put_id(self.reply, id);
                    self.reply.null_array();
                }
            }
            self.budget.spend(self.reply)?;
            count += 1;
            if self.budget.is_full(self.reply) {
                break;
            }
        }
        batch.flush(delta);
        self.reply.end_deferred_array(mark, count);
        Ok(count)
    }
}

/// Collects entries with the same delivery time and count into one change.
#[derive(Default)]
pub struct Batch {
    time_ms: u64,
    deliveries: u64,
    ids: Vec<Id>,
}

impl Batch {
    /// Adds an entry. If its time or count differs, first flushes the batch to `delta`.
    pub fn add(&mut self, delta: &mut Delta, time_ms: u64, deliveries: u64, id: Id) {
        if (self.time_ms, self.deliveries) != (time_ms, deliveries) {
            self.flush(delta);
            (self.time_ms, self.deliveries) = (time_ms, deliveries);
        }
        self.ids.push(id);
    }

    /// Whether nothing has been added since the last flush.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Appends the collected entries to `delta`.
    pub fn flush(&mut self, delta: &mut Delta) {
        if !self.ids.is_empty() {
            delta.deliver(self.time_ms, self.deliveries, &self.ids);
            self.ids.clear();
        }
    }
}
