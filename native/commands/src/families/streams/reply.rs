//! Reply encoding and errors shared by the stream commands.

use std::ops::ControlFlow;

use ferric_engine::PageSource;
use ferric_resp::Encoder;
use ferric_values::stream::{Entry, Id, Order, View, Word};

use crate::context::Context;
use crate::families::as_c_string;
use crate::fault::Fault;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, RESULT_TOO_LARGE, max_result_bytes};

/// Tracks a reply's size against the scheduler's limits and the caps.
pub struct Budget<'c> {
    lookup: Lookup<'c>,
    /// Entries so far.
    entries: usize,
    /// Where the reply begins in the encoder's buffer.
    start: usize,
    /// The maximum length of the reply: for a long command, that of [`Lookup::limit_reply`].
    max_bytes: usize,
    caps: Caps,
}

/// MAXCOUNT and MAXSIZE: limits on a reply across all its streams.
#[derive(Clone, Copy)]
pub struct Caps {
    /// The number of entries.
    pub entries: usize,
    /// The length of the reply. The entry that reaches it is the last.
    pub bytes: usize,
}

impl Caps {
    /// No limits.
    pub const NONE: Caps = Caps { entries: usize::MAX, bytes: usize::MAX };
}

impl<'c> Budget<'c> {
    /// The budget of the reply that begins here.
    pub fn new(ctx: &Context<'c, '_>) -> Budget<'c> {
        let long_limit = || usize::try_from(max_result_bytes(&ctx.access.page_reader()));
        let max_bytes = if ctx.long { long_limit().unwrap_or(usize::MAX) } else { MAX_COPY };
        let (lookup, start) = (Lookup::new(ctx), ctx.reply.len());
        Budget { lookup, entries: 0, start, max_bytes, caps: Caps::NONE }
    }

    /// Applies `caps` to this budget.
    pub fn capped(self, caps: Caps) -> Budget<'c> {
        Budget { caps, ..self }
    }

    /// Whether the reply has reached one of its caps. An empty one never has.
    #[inline]
    pub fn is_full(&self, reply: &Encoder) -> bool {
        self.entries >= self.caps.entries
            || self.entries > 0 && reply.len() - self.start >= self.caps.bytes
    }

    /// Counts an entry that has been written or examined.
    ///
    /// # Errors
    /// [`Fault::Rerun`] if the work exceeds this scheduler's limit, or the reply is too large.
    #[inline]
    pub fn spend(&mut self, reply: &Encoder) -> Result<(), Fault> {
        self.entries += 1;
        self.lookup.bound(self.entries, MAX_KEYS)?;
        let bytes = reply.len() - self.start;
        if bytes <= self.max_bytes {
            return Ok(());
        }
        self.lookup.bound(bytes, MAX_COPY).and(Err(RESULT_TOO_LARGE))
    }

    /// Refuses entries whose size in pages alone is too large, before any of them is read.
    #[cold]
    fn admit(&self, view: View<'_>, wanted: Selection) -> Result<(), Fault> {
        let max_count = limit(wanted.max_count).min(self.caps.entries.saturating_sub(self.entries));
        let bytes = view.paged_bytes(wanted.range, wanted.order, max_count);
        let fits = bytes.min(self.caps.bytes as u64) <= self.max_bytes as u64;
        if fits { Ok(()) } else { Err(RESULT_TOO_LARGE) }
    }
}

/// An identifier.
#[inline]
pub fn put_id(reply: &mut Encoder, id: Id) {
    reply.bulk(id.text().as_bytes());
}

fn put_word(reply: &mut Encoder, word: Word<'_>) {
    word.with(|text| reply.bulk(text));
}

/// An entry: its identifier, and an array of names and values.
#[inline]
pub fn put_entry(reply: &mut Encoder, entry: &Entry<'_>) {
    reply.array(2);
    put_contents(reply, entry);
}

/// An entry as XREADGROUP CLAIM has it: with its idle time and delivery count before this delivery.
pub fn put_claimed(reply: &mut Encoder, entry: &Entry<'_>, idle_ms: i64, deliveries: u64) {
    reply.array(4);
    put_contents(reply, entry);
    reply.integer(idle_ms);
    reply.integer(deliveries as i64);
}

#[inline]
fn put_contents(reply: &mut Encoder, entry: &Entry<'_>) {
    put_id(reply, entry.id);
    let (count, fields) = entry.fields();
    reply.array(count * 2);
    for (name, value) in fields {
        put_word(reply, name);
        put_word(reply, value);
    }
}

/// The entries of a stream to return.
#[derive(Clone, Copy)]
pub struct Selection {
    /// The minimum and maximum ID.
    pub range: (Id, Id),
    /// The direction of the reply.
    pub order: Order,
    /// Maximum number of entries; 0 for no limit.
    pub max_count: u64,
}

impl Selection {
    /// The first `max_count` entries from an ID on.
    pub fn from(id: Id, max_count: u64) -> Selection {
        Selection { range: (id, Id::MAX), order: Order::Ascending, max_count }
    }
}

/// Writes an array of entries.
///
/// # Errors
/// [`Fault::Rerun`] if the work exceeds this scheduler's limit, or a page cannot be read.
pub fn put_entries(
    reply: &mut Encoder,
    budget: &mut Budget<'_>,
    stream: (View<'_>, &mut dyn PageSource),
    selection: Selection,
) -> Result<(), Fault> {
    let mark = reply.begin_deferred();
    let count = put_each(reply, budget, stream, selection, put_entry)?;
    reply.end_deferred_array(mark, count);
    Ok(())
}

/// Writes each selected entry with `put`, and returns their number.
///
/// # Errors
/// As for [`put_entries`].
pub fn put_each(
    reply: &mut Encoder,
    budget: &mut Budget<'_>,
    (view, pages): (View<'_>, &mut dyn PageSource),
    selection: Selection,
    mut put: impl FnMut(&mut Encoder, &Entry<'_>),
) -> Result<usize, Fault> {
    if budget.max_bytes > MAX_COPY {
        budget.admit(view, selection)?;
    }
    let (Selection { range, order, max_count }, mut count) = (selection, 0);
    view.visit::<Fault>(range, order, pages, |entry| {
        put(reply, &entry);
        budget.spend(reply)?;
        count += 1;
        let is_done = count == limit(max_count) || budget.is_full(reply);
        Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    Ok(count)
}

/// A number of elements where 0 is no limit.
pub fn limit(max_count: u64) -> usize {
    if max_count == 0 { usize::MAX } else { usize::try_from(max_count).unwrap_or(usize::MAX) }
}

/// Concatenates an error from fixed text and client arguments.
pub fn fault(parts: &[&[u8]]) -> Fault {
    Fault::Bytes(parts.concat())
}

/// The error for a missing key or group. `rest` is appended to the message.
pub fn no_group(key: &[u8], group: &[u8], rest: &str) -> Fault {
    fault(&[
        b"NOGROUP No such key '",
        as_c_string(key),
        b"' or consumer group '",
        as_c_string(group),
        b"'",
        rest.as_bytes(),
    ])
}

/// The error for a missing group of an existing key.
pub fn no_group_at_key(key: &[u8], group: &[u8]) -> Fault {
    fault(&[
        b"NOGROUP No such consumer group '",
        as_c_string(group),
        b"' for key name '",
        as_c_string(key),
        b"'",
    ])
}

/// The error for invalid arguments of a subcommand.
pub fn wrong_subcommand(container: &str, subcommand: &[u8]) -> Fault {
    /// Maximum bytes of the client's argument to quote.
    const MAX_QUOTED_BYTES: usize = 128;
    let word = as_c_string(subcommand);
    fault(&[
        b"ERR unknown subcommand or wrong number of arguments for '",
        &word[..word.len().min(MAX_QUOTED_BYTES)],
        b"'. Try ",
        container.as_bytes(),
        b" HELP.",
    ])
}
