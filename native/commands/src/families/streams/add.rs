//! XADD and XTRIM.

use std::borrow::Cow;

use ferric_engine::PageSource;
use ferric_values::pattern::is_option;
use ferric_values::stream::{Bound, Delta, Id, Stream, Trim, View};
use ferric_values::thresholds::Thresholds;
use ferric_values::{Collection, ValueChange};

use super::idempotence::{Recorder, Token};
use super::ids::{self, IdRequest, is_sign, parse_id_request};
use super::references::References;
use super::require_format_5;
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, commit_as, tend};

/// Maximum size of a Redis node, regardless of configuration, and of an entry, in bytes.
const MAX_NODE: u64 = 1 << 30;

/// Approximate trimming removes as many entries as this many full nodes have, unless a limit is
/// given.
const DEFAULT_LIMIT_NODES: i64 = 100;
const DEFAULT_LIMIT: i64 = 10_000;
const MAX_DEFAULT_LIMIT: i64 = 1_000_000;

/// Maximum number of entries that one ACKED trim removes after the first referenced entry, because
/// their IDs are collected in memory. A replay removes as many as its source did.
const MAX_SCATTERED: usize = 1 << 20;

/// The command whose options are parsed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommandKind {
    Xadd,
    Xtrim,
}

/// The options of XTRIM, or those before the ID in XADD.
struct Options<'a> {
    trim: Option<Trim>,
    references: Option<References>,
    token: Option<Token<'a>>,
    is_replaying: bool,
    is_from_source: bool,
    no_mkstream: bool,
    wanted: IdRequest,
    /// Where the fields begin.
    fields: usize,
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>, of: CommandKind, ctx: &Context<'_, '_>) -> Result<Options<'a>, Fault> {
        let mut options = Options {
            trim: None,
            references: None,
            token: None,
            is_replaying: ctx.caller.is_replaying(),
            is_from_source: ctx.caller.is_source(),
            no_mkstream: false,
            wanted: IdRequest::Any,
            fields: 0,
        };
        let mut limit = None;
        let mut at = 2;
        while at < args.len() {
            let (arg, more) = (args[at], args.len() - at > 1);
            if of == CommandKind::Xadd && is_sign(arg, b'*') {
                break;
            } else if (is_option(arg, "MAXLEN") || is_option(arg, "MINID")) && more {
                at = options.parse_trim(args, at)?;
            } else if is_option(arg, "LIMIT") && more {
                limit = Some(at_least_0(args[at + 1], "ERR The LIMIT argument must be >= 0.")?);
                at += 2;
            } else if of == CommandKind::Xadd && is_option(arg, "NOMKSTREAM") {
                options.no_mkstream = true;
                at += 1;
            } else if let (None, option @ Some(_)) = (options.references, References::parse(arg)) {
                options.references = option;
                at += 1;
            } else if of == CommandKind::Xtrim {
                return Err(SYNTAX);
            } else if let Some((token, length)) = Token::read(&args[at..], options.token.is_some())?
            {
                options.token = Some(token);
                at += length;
            } else {
                options.wanted = parse_id_request(arg)?;
                break;
            }
        }
        // The log has the ID that was generated.
        if options.token.is_some() && options.wanted != IdRequest::Any && !options.is_replaying {
            return Err(Fault::error(
                "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
            ));
        }
        options.fields = at + 1;
        // The log has the exact outcome of an approximate trim, next to the LIMIT that led to it.
        if options.trim.is_none() || !options.is_replaying {
            options.check_limit(limit, of, &ctx.limits.thresholds)?;
        }
        Ok(options)
    }

    /// Whether trimming has to look at the groups: DELREF or ACKED.
    fn trims_by_references(&self) -> bool {
        self.trim.is_some() && self.references.is_some_and(|it| it != References::Keep)
    }

    /// Adds DELREF or ACKED trimming to a delta. Returns the number of removed entries.
    fn trim_by_references(
        &self,
        stream: (&Stream, &mut dyn PageSource),
        lookup: &Lookup<'_>,
        delta: &mut Delta,
    ) -> Result<u64, Fault> {
        let Some(trim) = self.trim else { return Ok(0) };
        let check = |work| lookup.bound(work, MAX_KEYS);
        if self.references == Some(References::Delete) {
            return trim.with_references(stream, delta, check);
        }
        let max_scattered = if self.is_replaying { usize::MAX } else { MAX_SCATTERED };
        trim.acknowledged(stream, delta, max_scattered, check)
    }

    /// Parses the MAXLEN or MINID clause at index `at`. Returns the index after it.
    fn parse_trim(&mut self, args: Args<'_>, mut at: usize) -> Result<usize, Fault> {
        if self.trim.is_some() {
            return Err(Fault::error(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let by_length = is_option(args[at], "MAXLEN");
        let sign = |sign| args.len() - at > 2 && is_sign(args[at + 1], sign);
        let approximate = sign(b'~');
        at += if approximate || sign(b'=') { 2 } else { 1 };
        let bound = if by_length {
            Bound::Length(at_least_0(args[at], "ERR The MAXLEN argument must be >= 0.")?)
        } else {
            Bound::From(ids::parse(args[at])?)
        };
        self.trim = Some(Trim { bound, approximate, limit: 0 });
        Ok(at + 1)
    }

    fn check_limit(
        &mut self,
        limit: Option<u64>,
        of: CommandKind,
        thresholds: &Thresholds,
    ) -> Result<(), Fault> {
        let Some(trim) = &mut self.trim else {
            return match limit {
                Some(1..) => Err(Fault::error(
                    "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
                )),
                _ if of == CommandKind::Xtrim => Err(Fault::error(
                    "ERR syntax error, XTRIM must be called with a trimming strategy",
                )),
                Some(0) => Err(LIMIT_IS_EXACT),
                None => Ok(()),
            };
        };
        trim.limit = match limit {
            Some(_) if !trim.approximate => return Err(LIMIT_IS_EXACT),
            Some(limit) => limit,
            None if trim.approximate => default_limit(thresholds),
            None => 0,
        };
        Ok(())
    }
}

const LIMIT_IS_EXACT: Fault =
    Fault::error("ERR syntax error, LIMIT cannot be used without the special ~ option");

fn default_limit(thresholds: &Thresholds) -> u64 {
    let limit = thresholds.stream_node_entries.get().saturating_mul(DEFAULT_LIMIT_NODES);
    let limit = if limit <= 0 { DEFAULT_LIMIT } else { limit.min(MAX_DEFAULT_LIMIT) };
    limit.unsigned_abs()
}

fn at_least_0(arg: &[u8], refusal: &'static str) -> Result<u64, Fault> {
    u64::try_from(parse_i64_or_fault(arg)?).map_err(|_| Fault::error(refusal))
}

/// `XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO producer | IDMP producer name]
/// [MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]`
pub fn xadd(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let thresholds = &ctx.limits.thresholds;
    let options = Options::parse(args, CommandKind::Xadd, ctx)?;
    let fields = args.get(options.fields..).unwrap_or_default();
    if fields.is_empty() || fields.len() % 2 == 1 {
        return Err(Fault::error("ERR wrong number of arguments for 'xadd' command"));
    }
    if options.wanted == IdRequest::Exactly(Id::MIN) {
        return Err(Fault::error("ERR The ID specified in XADD must be greater than 0-0"));
    }
    let size = fields.iter().map(|arg| arg.len()).sum();
    ctx.bound(size, MAX_COPY)?;
    ctx.bound(fields.len(), MAX_KEYS)?;
    let (key, lookup, now_ms) = (ctx.key(args[1]), Lookup::new(ctx), ctx.now_ms());
    if options.token.is_some() {
        require_format_5(&lookup, "idempotent XADD")?;
        ctx.bound(args.iter().map(|arg| arg.len()).sum(), MAX_COPY)?;
    }
    let names = options.token.as_ref().map(|token| token.names(fields));
    let (size, recorder) = (size as u64, Recorder::new(ctx));
    let addition =
        Addition { options: &options, fields, size, now_ms, thresholds, names, recorder };
    let mut locked = ctx.access.acquire(&key)?;
    let made = lookup.modify_paged::<Stream, _>(&mut locked, &key, |held, pages| match held {
        Some(held) => {
            let added = addition.to(held.view, &lookup, pages)?;
            let change = held.change(held.meta, added.delta.as_bytes(), 1)?;
            Ok(Some((added, change)))
        }
        None if options.no_mkstream => Ok(None),
        None => {
            let empty = Stream::default();
            let added = addition.to(empty.view(), &lookup, pages)?;
            let change = ValueChange::put(&empty.after(&added.delta)?, 0, 0);
            Ok(Some((added, change)))
        }
    })?;
    let Some((added, change)) = made else {
        ctx.reply.null();
        return Ok(());
    };
    ctx.reply.bulk(added.id.text().as_bytes());
    if added.is_retry {
        return tend(&mut locked, &[(key, change)]);
    }
    commit_as(&mut locked, ctx.events, (Class::Stream, "xadd"), key, change)?;
    if added.trims {
        ctx.events.note(Class::Stream, "xtrim", &key);
    }
    Ok(())
}

/// The effect of XADD on a stream.
struct Added {
    id: Id,
    delta: Delta,
    /// Whether entries are trimmed.
    trims: bool,
    /// The entry had been added before; the retry is only counted.
    is_retry: bool,
}

/// The entry that XADD adds, with its options.
struct Addition<'a> {
    options: &'a Options<'a>,
    fields: Args<'a>,
    /// Length of the fields, in bytes.
    size: u64,
    now_ms: u64,
    thresholds: &'a Thresholds,
    /// The producer and its name for the entry, if it is idempotent.
    names: Option<(&'a [u8], Cow<'a, [u8]>)>,
    recorder: Recorder,
}

impl Addition<'_> {
    /// Computes the effect on the stream `view`.
    fn to(
        &self,
        view: View<'_>,
        lookup: &Lookup<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Added, Fault> {
        let Some((producer, name)) = &self.names else {
            let mut added = self.append(view, lookup, pages)?;
            if let Some(known) = view.resident_idempotence() {
                self.recorder.forget(known, added.id, &mut added.delta);
            }
            return Ok(added);
        };
        let stream = view.to_stream()?;
        let known = stream.idempotence();
        // A logged entry with an ID was added, regardless of the local records. A source sends one
        // without an ID only for a retry, and its settings may keep more records than ours.
        let forgotten = self.options.is_from_source.then_some(view.state().last);
        if let Some(known) = known.filter(|_| self.options.wanted == IdRequest::Any)
            && let Some(id) = self.recorder.find(known, producer, name).or(forgotten)
        {
            let mut delta = Delta::default();
            delta.count_records(known.added, known.duplicates.wrapping_add(1));
            return Ok(Added { id, delta, trims: false, is_retry: true });
        }
        let mut added = self.append(view, lookup, pages)?;
        self.recorder.record(known, (producer, name), added.id, &mut added.delta)?;
        Ok(added)
    }

    /// Adds the entry, and trims.
    fn append(
        &self,
        view: View<'_>,
        lookup: &Lookup<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Added, Fault> {
        let id = new_id(self.options.wanted, view.state().last, self.now_ms)?;
        if self.size > MAX_NODE {
            return Err(Fault::error("ERR Elements are too large to be stored"));
        }
        let original = view;
        let reopened;
        let (view, mut delta) = match view.reopen(pages)? {
            None => (view, Delta::default()),
            Some(delta) => {
                reopened = view.to_stream()?.after(&delta)?;
                (reopened.view(), delta)
            }
        };
        let alone = self.needs_chunk(view);
        delta.append(id, alone, self.fields);
        let mut trims = false;
        if self.options.trims_by_references() {
            let longer = original.to_stream()?.after(&delta)?;
            trims = self.options.trim_by_references((&longer, pages), lookup, &mut delta)? > 0;
        } else if let Some(trim) = self.options.trim {
            let plan = trim.plan(view, Some((id, alone)), pages)?;
            lookup.bound(plan.chunks as usize, MAX_KEYS)?;
            if !plan.is_empty() {
                plan.add_to(&mut delta);
                trims = plan.removed > 0;
            }
        }
        Ok(Added { id, delta, trims, is_retry: false })
    }

    /// Whether Redis would begin a new node.
    fn needs_chunk(&self, view: View<'_>) -> bool {
        let Some(last) = view.last_chunk() else { return true };
        let max_bytes = match self.thresholds.stream_node_bytes.get() {
            bytes @ 1.. => bytes.unsigned_abs().min(MAX_NODE),
            _ => MAX_NODE,
        };
        let max_entries = self.thresholds.stream_node_entries.get();
        let entries = i64::from(last.live) + i64::from(last.dead);
        last.node_len.saturating_add(self.size) >= max_bytes
            || (max_entries != 0 && entries >= max_entries)
    }
}

/// The identifier of a new entry of a stream whose last one is `last`.
fn new_id(wanted: IdRequest, last: Id, now_ms: u64) -> Result<Id, Fault> {
    const TOO_SMALL: Fault = Fault::error(
        "ERR The ID specified in XADD is equal or smaller than the target stream top item",
    );
    if last == Id::MAX {
        return Err(Fault::error(
            "ERR The stream has exhausted the last possible ID, unable to add more items",
        ));
    }
    let id = match wanted {
        IdRequest::Exactly(id) => Some(id),
        IdRequest::InMillisecond(ms) if ms == last.ms => {
            last.seq.checked_add(1).map(|seq| Id::new(ms, seq))
        }
        IdRequest::InMillisecond(ms) => Some(Id::new(ms, 0)),
        IdRequest::Any if now_ms > last.ms => Some(Id::new(now_ms, 0)),
        IdRequest::Any => last.next(),
    };
    id.filter(|id| *id > last).ok_or(TOO_SMALL)
}

/// `XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]`
pub fn xtrim(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let options = Options::parse(args, CommandKind::Xtrim, ctx)?;
    let trim = options.trim.ok_or(SYNTAX)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.modify_paged::<Stream, _>(&mut locked, &key, |held, pages| {
        let Some(held) = held else {
            ctx.reply.integer(0);
            return Ok(None);
        };
        let mut delta = Delta::default();
        let removed = if options.trims_by_references() {
            options.trim_by_references((&*held.view.to_stream()?, pages), &lookup, &mut delta)?
        } else {
            let plan = trim.plan(held.view, None, pages)?;
            lookup.bound(plan.chunks as usize, MAX_KEYS)?;
            if !plan.is_empty() {
                plan.add_to(&mut delta);
            }
            plan.removed
        };
        ctx.reply.integer(removed as i64);
        if delta.is_empty() {
            return Ok(None);
        }
        Ok(Some(held.change(held.meta, delta.as_bytes(), 1)?))
    })?;
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, (Class::Stream, "xtrim"), key, change)
}
