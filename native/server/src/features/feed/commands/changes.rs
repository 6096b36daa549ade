//! `FERRICSTORE.CHANGES cursor [COUNT n] [BLOCK ms] [MATCH pattern]`

use std::sync::Arc;

use ferric_commands::arguments::{check_deadline, parse_i64_or_fault};
use ferric_engine::Lsn;
use ferric_engine::feed::{Archived, Event, FeedError, Position, Reader};
use ferric_resp::Encoder;
use ferric_values::Kind;
use ferric_values::pattern::{self, is_option};

use super::{archive, check_available, events, parse_cursor};
use crate::base::clock::steady_ms;
use crate::features::feed::Feed;
use crate::features::feed::coverage::{Coverage, Turn};
use crate::features::feed::cursor::{Cursor, Signer, fault_of};
use crate::node::context::{
    Args, BlockRequest, Caller, Context, Fault, Handlers, Outcome, Rerun, TimeoutReply,
};
use crate::node::server::Server;
use crate::state::blocked::Waiter;

pub(crate) const HANDLERS: Handlers = &[("ferricstore.changes", changes)];

const DEFAULT_COUNT: u64 = 100;
/// No further event is added to a reply of this many bytes.
const MAX_REPLY_BYTES: usize = 1 << 20;
/// The [work](Reader::work) after which a call returns, even without events.
const MAX_WORK: u64 = 32 << 20;
/// The work, and the length of a pattern, beyond which a call leaves an event loop.
const MAX_QUICK_WORK: u64 = 256 << 10;
const MAX_QUICK_PATTERN: usize = 256;

const SYNTAX: Fault = Fault::error("ERR syntax error");

struct Options<'a> {
    count: u64,
    block_ms: Option<u64>,
    pattern: Option<&'a [u8]>,
    /// `None` unless this is one group of several.
    coverage: Option<Coverage>,
}

impl<'a> Options<'a> {
    fn parse(args: Args<'a>, now_ms: u64) -> Result<Options<'a>, Fault> {
        let mut options =
            Options { count: DEFAULT_COUNT, block_ms: None, pattern: None, coverage: None };
        for pair in args.chunks(2) {
            let [name, value] = *pair else { return Err(SYNTAX) };
            if is_option(name, "count") {
                let count = u64::try_from(parse_i64_or_fault(value)?).ok().filter(|it| *it > 0);
                options.count = count.ok_or(Fault::error("ERR COUNT must be positive"))?;
            } else if is_option(name, "block") {
                let timeout_ms = u64::try_from(parse_i64_or_fault(value)?);
                let timeout_ms = timeout_ms.map_err(|_| Fault::error("ERR timeout is negative"))?;
                options.block_ms = Some(check_deadline(now_ms, timeout_ms)?);
            } else if is_option(name, "match") {
                options.pattern = Some(value);
            } else {
                return Err(SYNTAX);
            }
        }
        Ok(options)
    }
}

/// The events that one call has found.
struct Page {
    encoded: Encoder,
    /// The number of events, including the commit markers.
    len: usize,
    /// The position after the last event.
    cursor: Cursor,
    /// The end of the committed log, if that has been reached.
    end: Option<Lsn>,
    /// Where to resume after an error, if not at the reader's position.
    stopped_at: Option<Position>,
}

fn changes(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let mut options = Options::parse(&args[2..], ctx.now_ms())?;
    let server = ctx.caller.server;
    check_available(server)?;
    ctx.bound(options.pattern.map_or(0, <[u8]>::len), MAX_QUICK_PATTERN)?;
    let (cursor, routes) = (parse_cursor(ctx, args[1])?, server.groups().routes.load_full());
    options.coverage = Coverage::read(ctx.access, &routes.record, cursor.position.next_frame())?;
    // Also lease the starting position: the client retries from it if the reply is lost.
    Feed::of(server).lease(ctx.access, cursor.position.address());
    let (mut page, error) = read(ctx, args, &options, cursor, None)?;
    if let Some(error) = error {
        // After the download the command starts over, and so asks for the same frame.
        let frame = page.cursor.position.next_frame();
        let Some(frames) = archive::frames(ctx, frame)? else {
            if matches!(error, FeedError::Missing) {
                Feed::of(server).losses.note_expired(ctx.caller.session.client().id, frame);
            }
            return Err(fault_of(error));
        };
        let (found, error) = read(ctx, args, &options, page.cursor.clone(), Some(&frames))?;
        if let Some(error) = error.filter(|_| found.cursor == page.cursor) {
            return Err(fault_of(error));
        }
        page = found;
    }
    // The event of a move that has ended meanwhile may belong in this page.
    let current = server.groups().routes.load();
    if current.is_paused || current.record.epoch != routes.record.epoch {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    let Page { encoded, len, cursor, end, .. } = page;
    Feed::of(server).lease(ctx.access, cursor.position.address());
    let text = Signer::of(server.engine()).sign(&cursor.position, cursor.owes_sync);
    if let (0, Some(end), Some(timeout_ms)) = (len, end, options.block_ms)
        && !has_timed_out(ctx)
    {
        // The client resumes after the events already filtered out, on whichever node leads by
        // then.
        let argv = [&[args[0], &text][..], &args[2..]].concat();
        let request = BlockRequest::new(&argv, &[], Kind::String, timeout_ms);
        let fault =
            ctx.caller.wait(BlockRequest { timeout_reply: TimeoutReply::NoChanges, ..request });
        if let Some(waiter) = ctx.caller.session.blocked() {
            wake_after_commit(server, waiter, cursor.position.address(), end);
        }
        return Err(fault);
    }
    ctx.reply.array(2);
    ctx.reply.bulk(&text);
    ctx.reply.array(len);
    ctx.reply.raw(encoded.as_slice());
    Ok(())
}

/// Checks the deadline here: commits without matching events may wake the client so often that its
/// timer never fires.
fn has_timed_out(ctx: &Context<'_, '_>) -> bool {
    let deadline_ms = ctx.caller.session.resumed().and_then(|(_, deadline_ms)| deadline_ms);
    deadline_ms.is_some_and(|deadline_ms| steady_ms() > deadline_ms)
}

/// Reads one page. If the log lacks a frame before any event is found, also returns that error.
fn read(
    ctx: &Context<'_, '_>,
    args: Args<'_>,
    options: &Options<'_>,
    cursor: Cursor,
    archived: Option<&Archived>,
) -> Result<(Page, Option<FeedError>), Fault> {
    let (server, user) = (ctx.caller.server, ctx.caller.session.account().user());
    let may_read =
        user.key_filter(ctx.caller.entry, args, server.database_scope(ctx.caller.session));
    let matches = |key: &[u8]| options.pattern.is_none_or(|it| pattern::matches(it, key));
    let is_wanted = |event: &Event<'_>| match *event {
        Event::Put { space, key, .. }
        | Event::Changed { space, key, .. }
        | Event::Delete { space, key } => matches(key) && may_read(space, Some(key)),
        Event::Flush { space } => may_read(space, None),
        Event::Swap { spaces: (first, second) } => may_read(first, None) || may_read(second, None),
        Event::Nothing => false,
    };
    let reader = server.engine().read_changes(cursor.position.clone(), archived, ctx.long);
    let encoded = Encoder::with_buffer(Vec::new(), ctx.reply.protocol());
    let mut page = Page { encoded, len: 0, cursor, end: None, stopped_at: None };
    let outcome = reader.and_then(|mut reader| {
        let (signer, coverage) = (Signer::of(server.engine()), options.coverage.as_ref());
        let outcome =
            page.fill(&mut reader, &signer, options.count, ctx.long, coverage, &is_wanted);
        page.cursor.position = page.stopped_at.take().unwrap_or_else(|| reader.position().clone());
        outcome
    });
    match outcome {
        Ok(()) => Ok((page, None)),
        // The next call reports the error.
        Err(error) if page.len > 0 && !matches!(error, FeedError::WouldBlock) => Ok((page, None)),
        Err(error @ (FeedError::Missing | FeedError::Corrupt(_))) => Ok((page, Some(error))),
        Err(error) => Err(fault_of(error)),
    }
}

impl Page {
    fn fill(
        &mut self,
        reader: &mut Reader<'_>,
        signer: &Signer,
        mut count: u64,
        may_take_long: bool,
        coverage: Option<&Coverage>,
        is_wanted: &dyn Fn(&Event<'_>) -> bool,
    ) -> Result<(), FeedError> {
        while count > 0 && self.encoded.len() < MAX_REPLY_BYTES && reader.work() < MAX_WORK {
            if reader.work() > MAX_QUICK_WORK && !may_take_long {
                return Err(FeedError::WouldBlock);
            }
            let (frame, was_at_end) =
                (reader.position().next_frame(), reader.position().is_at_frame_end());
            let turn = coverage.filter(|_| was_at_end).and_then(|it| it.turn_before(frame));
            // A read that fails may have entered the frame, and the turn would then be skipped.
            let before = turn.map(|_| reader.position().clone());
            let outcome = reader.read();
            self.stopped_at = before.filter(|_| outcome.is_err());
            if let Some(turn) = turn.filter(|_| matches!(outcome, Ok(Some(_)))) {
                match turn {
                    Turn::Split(split) => {
                        let first = signer.for_timeline(split.child).sign(&split.position, false);
                        events::write_split(&mut self.encoded, &split.slots, &first);
                    }
                    Turn::SplitOff(it) => {
                        events::write_split(&mut self.encoded, &it.slots, &it.first_cursor);
                    }
                    Turn::Move(handover) | Turn::Origin(handover) => {
                        events::write_move(&mut self.encoded, handover)
                    }
                }
                (self.len, self.cursor.owes_sync) = (self.len + 1, true);
            }
            let Some(event) = outcome? else {
                self.end = Some(reader.end());
                break;
            };
            let is_shown = |key| coverage.is_none_or(|it| it.has(key, frame));
            let is_written = match (event, coverage) {
                _ if !is_wanted(&event) => false,
                (Event::Flush { space }, Some(coverage)) => {
                    events::write_flush(&mut self.encoded, space, coverage.slots_at(frame));
                    true
                }
                _ => {
                    events::key_of(&event).is_none_or(is_shown)
                        && events::write(&mut self.encoded, &event)
                }
            };
            if is_written {
                (self.len, count) = (self.len + 1, count - 1);
                self.cursor.owes_sync = true;
            }
            if self.cursor.owes_sync && reader.position().is_at_frame_end() {
                events::write_commit(&mut self.encoded, &signer.sign(reader.position(), false));
                self.len += 1;
                self.cursor.owes_sync = false;
            }
        }
        Ok(())
    }
}

/// Has a blocked client run its command again when the committed log extends past `end`.
fn wake_after_commit(server: &Server, waiter: &Arc<Waiter>, from: Lsn, end: Lsn) {
    let sleepers = Arc::clone(&Feed::of(server).sleepers);
    let is_awaited = sleepers.add(server.generation(), waiter, from, end);
    let wake = Box::new(move |_| sleepers.wake_all());
    // A replaced engine commits nothing more, and its blocked clients have been recalled.
    if server.is_replaced() || !is_awaited && server.engine().wait_commit_after(end, wake).is_some()
    {
        Feed::of(server).sleepers.wake_all();
    }
}
