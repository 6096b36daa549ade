//! XREAD, and the arguments that it shares with XREADGROUP.

use ferric_engine::{Entry, Keep, PageSource};
use ferric_resp::{DeferredLength, Encoder, Protocol};
use ferric_values::numbers::parse_i64;
use ferric_values::page::NoPages;
use ferric_values::pattern::is_option;
use ferric_values::stream::{Id, Stream, Text, View};
use ferric_values::{Kind, StoredValue};

use super::ids::{is_sign, parse};
use super::reply::{Budget, Caps, Selection, put_entries};
use crate::RedisVersion;
use crate::arguments::{check_deadline, parse_i64_or_fault};
use crate::context::{Args, BlockRequest, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, has_pages};

/// The parsed arguments of XREAD or XREADGROUP.
pub struct Request<'a> {
    /// Maximum number of entries per stream; 0 for no limit.
    pub count: u64,
    /// Limits for all streams together.
    pub caps: Caps,
    /// Pending entries that have been idle for this many milliseconds are delivered first.
    pub claim_ms: Option<u64>,
    /// The group and its consumer.
    pub group: Option<(&'a [u8], &'a [u8])>,
    /// The BLOCK timeout in milliseconds, 0 for no timeout; `None` if the command does not block.
    pub block_ms: Option<u64>,
    /// NOACK: delivered entries do not become pending.
    pub no_ack: bool,
    /// The streams.
    pub keys: Args<'a>,
    /// For each stream, the ID after which to read.
    pub after: Args<'a>,
}

impl<'a> Request<'a> {
    /// Parses the arguments of XREAD or, with `of_group`, XREADGROUP.
    ///
    /// # Errors
    /// The arguments are invalid.
    pub fn parse(
        args: Args<'a>,
        of_group: bool,
        ctx: &Context<'_, '_>,
    ) -> Result<Request<'a>, Fault> {
        let mut request = Request {
            count: 0,
            caps: Caps::NONE,
            claim_ms: None,
            group: None,
            block_ms: None,
            no_ack: false,
            keys: &[],
            after: &[],
        };
        let mut streams = None;
        let mut argv = &args[1..];
        while let Some((arg, rest)) = argv.split_first() {
            argv = match rest {
                [timeout, rest @ ..] if is_option(arg, "BLOCK") => {
                    request.block_ms = Some(parse_timeout(ctx.now_ms(), timeout)?);
                    rest
                }
                [count, rest @ ..] if is_option(arg, "COUNT") => {
                    request.count = u64::try_from(parse_i64_or_fault(count)?).unwrap_or(0);
                    rest
                }
                [count, rest @ ..] if is_option(arg, "MAXCOUNT") => {
                    request.caps.entries = parse_cap(count, "MAXCOUNT")?;
                    rest
                }
                [size, rest @ ..] if is_option(arg, "MAXSIZE") => {
                    request.caps.bytes = parse_cap(size, "MAXSIZE")?;
                    rest
                }
                [idle, rest @ ..] if is_option(arg, "CLAIM") => {
                    check_option(of_group, CLAIM_OPTION)?;
                    request.claim_ms = Some(parse_idle(idle)?);
                    rest
                }
                [_, ..] if is_option(arg, "STREAMS") => {
                    streams = Some(rest);
                    break;
                }
                [group, consumer, rest @ ..] if is_option(arg, "GROUP") => {
                    check_option(of_group, GROUP_OPTION)?;
                    request.group = Some((group, consumer));
                    rest
                }
                _ if is_option(arg, "NOACK") => {
                    check_option(of_group, NOACK_OPTION)?;
                    request.no_ack = true;
                    rest
                }
                _ => return Err(SYNTAX),
            };
        }
        let streams = streams.ok_or(SYNTAX)?;
        if streams.len() % 2 == 1 {
            let (name, id) = match ctx.limits.redis_version() {
                RedisVersion::V7_0 => ("XREAD", "ID or '$'"),
                _ if of_group => ("'xreadgroup'", "ID or '>'"),
                _ => ("'xread'", "ID, '+', or '$'"),
            };
            let rule = format!("for each stream key an {id} must be specified.");
            return Err(format!("ERR Unbalanced {name} list of streams: {rule}").into());
        }
        if of_group && request.group.is_none() {
            return Err(Fault::error("ERR Missing GROUP option for XREADGROUP"));
        }
        if request.count > request.caps.entries as u64 {
            return Err(Fault::error("ERR MAXCOUNT must be greater than or equal to COUNT"));
        }
        let (keys, after) = streams.split_at(streams.len() / 2);
        let to_try = ctx.caller.to_try(keys);
        (request.keys, request.after) = (&keys[to_try.clone()], &after[to_try]);
        Ok(request)
    }
}

const GROUP_OPTION: Fault =
    Fault::error("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.");
const NOACK_OPTION: Fault =
    Fault::error("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.");
const CLAIM_OPTION: Fault =
    Fault::error("ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.");

fn parse_cap(arg: &[u8], name: &str) -> Result<usize, Fault> {
    let cap = usize::try_from(parse_i64_or_fault(arg)?).ok().filter(|cap| *cap > 0);
    cap.ok_or_else(|| format!("ERR {name} must be a positive integer").into())
}

fn parse_idle(arg: &[u8]) -> Result<u64, Fault> {
    let idle = parse_i64(arg)
        .ok_or(Fault::error("ERR min-idle-time is not an integer or out of range"))?;
    u64::try_from(idle).map_err(|_| Fault::error("ERR min-idle-time must be a positive integer"))
}

fn check_option(of_group: bool, refusal: Fault) -> Outcome {
    if of_group { Ok(()) } else { Err(refusal) }
}

/// The time to wait, in milliseconds.
fn parse_timeout(now_ms: u64, arg: &[u8]) -> Result<u64, Fault> {
    let refusal = Fault::error("ERR timeout is not an integer or out of range");
    let timeout = parse_i64_or_fault(arg).map_err(|_| refusal)?;
    let timeout = u64::try_from(timeout).map_err(|_| Fault::error("ERR timeout is negative"))?;
    check_deadline(now_ms, timeout)
}

/// The reply under construction: the key and entries of each stream that has any.
pub struct ReadReply {
    mark: DeferredLength,
    count: usize,
}

impl ReadReply {
    /// Begins a reply.
    pub fn begin(reply: &mut Encoder) -> ReadReply {
        ReadReply { mark: reply.begin_deferred(), count: 0 }
    }

    /// Starts the reply for one stream. Its entries follow.
    pub fn stream(&mut self, reply: &mut Encoder, key: &[u8]) {
        self.count += 1;
        if reply.protocol() == Protocol::Resp2 {
            reply.array(2);
        }
        reply.bulk(key);
    }

    /// Whether no stream has been added.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Ends the reply.
    pub fn end(self, reply: &mut Encoder) {
        match (self.count, reply.protocol()) {
            (0, _) => reply.null_array(),
            (count, Protocol::Resp2) => reply.end_deferred_array(self.mark, count),
            (count, Protocol::Resp3) => reply.end_deferred_map(self.mark, count),
        }
    }
}

/// `XREAD [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK milliseconds] STREAMS key [key ...]
/// id [id ...]`
pub fn xread(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let request = Request::parse(args, false, ctx)?;
    let keys: Vec<_> = request.keys.iter().map(|key| ctx.key(key)).collect();
    let (lookup, may_wait) = (Lookup::new(ctx), ctx.may_wait());
    let mut budget = Budget::new(ctx).capped(request.caps);
    let mut locked = ctx.access.acquire_all(&keys)?;
    let (mut after, mut has_new) = (Vec::with_capacity(keys.len()), false);
    let mut any_paged = false;
    for (key, arg) in keys.iter().zip(request.after) {
        let entry = lookup.read(&mut locked, key)?;
        any_paged |= entry.as_ref().is_some_and(has_pages);
        let held = entry.map(StoredValue::<Stream>::of).transpose()?;
        let from = start(arg, held.as_ref().map(|held| &held.view))?;
        has_new |= held.and_then(|held| held.view.last_id()).is_some_and(|top| top > from);
        after.push(from);
    }
    if let Some(timeout_ms) = request.block_ms
        && !has_new
        && may_wait
    {
        // Replace `$` with the resolved ID, because it would mean another entry on the rerun.
        let after: Vec<_> = after.iter().map(|id| id.text()).collect();
        let fixed = &args[..args.len() - after.len()];
        let argv: Vec<&[u8]> =
            fixed.iter().copied().chain(after.iter().map(Text::as_bytes)).collect();
        let request = BlockRequest::new(&argv, request.keys, Kind::Stream, timeout_ms);
        return Err(ctx.caller.wait(request));
    }
    let mut served = ReadReply::begin(ctx.reply);
    let mut serve = |number: usize, entry: Option<Entry<'_>>, pages: &mut dyn PageSource| {
        let Some(held) = entry.map(StoredValue::<Stream>::of).transpose()? else { return Ok(()) };
        let has_more = held.view.last_id().is_some_and(|last| last > after[number]);
        let has_more = has_more && !budget.is_full(ctx.reply);
        let Some(from) = after[number].next().filter(|_| has_more) else { return Ok(()) };
        served.stream(ctx.reply, keys[number].bytes);
        let wanted = Selection::from(from, request.count);
        put_entries(ctx.reply, &mut budget, (held.view, pages), wanted)
    };
    if any_paged {
        for (number, key) in keys.iter().enumerate() {
            let keep = if number + 1 == keys.len() { Keep::Pages } else { Keep::Keys };
            lookup
                .again()
                .with_pages(&mut locked, key, keep, |it, pages| serve(number, it, pages))?;
        }
    } else {
        let mut values = lookup.keep_all(&mut locked, &keys)?;
        for (number, key) in keys.iter().enumerate() {
            serve(number, values.entry(number, key)?, &mut NoPages)?;
        }
    }
    served.end(ctx.reply);
    Ok(())
}

/// The ID after which to read. For `+`, the ID just before the last entry.
fn start(arg: &[u8], stream: Option<&View<'_>>) -> Result<Id, Fault> {
    let newest = || stream.map_or(Id::MIN, |view| view.state().last);
    if is_sign(arg, b'$') {
        return Ok(newest());
    }
    if is_sign(arg, b'+') {
        let last = stream.and_then(View::last_id);
        return Ok(last.and_then(Id::previous).unwrap_or_else(newest));
    }
    if is_sign(arg, b'>') {
        return Err(Fault::error(
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
             <consumer> option.",
        ));
    }
    parse(arg)
}
