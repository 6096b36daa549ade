//! The incremental decoder of a client's requests.

use crate::args::{Args, Span};
use crate::error::ProtocolError;
use crate::inline::{InlineLine, find_inline, split_words};
use crate::limits::Limits;
use crate::multibulk::{self, Outcome, Progress};
use crate::skip::Skip;
use crate::window::Window;
use crate::{pool, work};

/// Maximum capacity that an empty buffer keeps, in bytes. Thousands of connections may be idle.
const MAX_KEPT_BYTES: usize = 2 * 1024;
/// A buffer that still has input is not shrunk below this capacity.
const MIN_SHRUNK_BYTES: usize = 64 * 1024;
/// Minimum number of bytes copied to complete a command. Any surplus is returned to the input.
const MIN_COPY_BYTES: usize = 64;
/// Maximum spare capacity in an unauthenticated client's buffer, in bytes. Such a client may send
/// only little, so the more frequent reallocations are cheap.
const UNAUTHENTICATED_SLACK: usize = 8 * 1024;

/// The space that is left after a long argument for those that follow it.
const TAIL_BYTES: usize = 4 * 1024;

/// The result of [`Feed::next`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// A whole command: [`Feed::args`] gives its arguments.
    Command,
    /// The input ends before the next command does.
    Incomplete {
        /// At least this many more bytes are needed, unless they break the protocol.
        need: usize,
    },
    /// The client broke the protocol; every further step gives this error again.
    Error(ProtocolError),
}

/// Decodes one connection's stream of commands, in RESP arrays of bulk strings or inline.
///
/// Each read from the socket is given to [`feed`](Self::feed). Commands are decoded in place. Only
/// the leftover (an incomplete command, or commands the caller did not ask for) is copied into the
/// decoder, and parsing resumes where it stopped. Work and memory are therefore linear in the bytes
/// received, whatever lengths they announce and however they are split.
///
/// ```
/// use ferric_resp::{Decoder, Limits, Step};
///
/// let mut decoder = Decoder::new();
/// let mut feed = decoder.feed(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\nPING\r\n*1\r\n$4", &Limits::default());
/// assert_eq!(feed.next(), Step::Command);
/// assert_eq!(&feed.args()[1], b"k");
/// assert_eq!(feed.next(), Step::Command);
/// assert_eq!(&feed.args()[0], b"PING");
/// assert!(matches!(feed.next(), Step::Incomplete { .. }));
/// drop(feed);
/// assert_eq!(decoder.buffered(), 6);
/// assert_eq!(decoder.pending(), b"*1\r\n$4");
/// ```
#[derive(Default)]
pub struct Decoder {
    /// Bytes left over from earlier input. Those before `head` are consumed.
    buffer: Vec<u8>,
    head: usize,
    /// Arguments of the command being parsed, or of the one last returned.
    spans: Vec<Span>,
    /// The words of an inline command, unquoted.
    words: Vec<u8>,
    /// State of the incomplete command at `buffer[head..]`; the default between commands.
    progress: Progress,
    failed: Option<ProtocolError>,
}

impl Decoder {
    /// A decoder at the start of a stream. It allocates nothing yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Continues with the next bytes of the stream, which may be empty. Dropping the result keeps
    /// unconsumed input for the next call. A caller that stops early must not read from its socket
    /// until [`buffered`](Self::buffered) is small again, or memory grows with the stream.
    #[inline]
    pub fn feed<'d, 'b>(&'d mut self, bytes: &'b [u8], limits: &Limits) -> Feed<'d, 'b> {
        Feed {
            decoder: self,
            input: bytes,
            at: 0,
            borrowed: 0,
            limits: *limits,
            last: Last::default(),
        }
    }

    /// The number of buffered bytes that are not consumed yet.
    pub fn buffered(&self) -> usize {
        self.buffer.len() - self.head
    }

    /// The buffered bytes that are not consumed yet, for inspection with another decoder.
    #[inline]
    pub fn pending(&self) -> &[u8] {
        &self.buffer[self.head..]
    }

    /// Bytes of memory allocated for input and for the bookkeeping of arguments.
    pub fn allocated(&self) -> usize {
        self.buffer.capacity()
            + self.words.capacity()
            + self.spans.capacity() * std::mem::size_of::<Span>()
    }

    /// The memory that the incomplete command will take by what it has announced so far, with the
    /// slices of its arguments. 0 unless an array has begun.
    #[inline]
    pub fn expected_bytes(&self) -> usize {
        self.progress.announced() + self.spans.len() * (size_of::<Span>() + size_of::<&[u8]>())
    }

    /// The announced length of the argument that is arriving, or 0.
    pub fn expected_arg_len(&self) -> usize {
        self.progress.bulk_len()
    }

    /// Gives up the buffer's spare capacity, before a wait.
    pub fn shrink(&mut self) {
        if self.buffer.capacity() / 2 > self.buffer.len() {
            let exact = self.buffer.clone();
            pool::recycle(std::mem::replace(&mut self.buffer, exact));
        }
    }

    /// Forgets the command for which the last step was [`Step::Incomplete`], if it is an array.
    /// Further input must go to the result until that has found the command's end.
    pub fn abandon(&mut self) -> Option<Skip> {
        let old = (self.progress.announced() > 0).then(|| std::mem::take(self))?;
        Some(Skip::new(old.pending(), &old.progress))
    }

    /// Parses the start of `data`, resuming where the last call stopped.
    #[inline]
    fn parse(
        data: &[u8],
        progress: &mut Progress,
        spans: &mut Vec<Span>,
        words: &mut Vec<u8>,
        limits: &Limits,
    ) -> Outcome {
        match data.first() {
            Some(b'*') => multibulk::parse(data, progress, spans, limits),
            Some(_) => parse_inline(data, &mut progress.scanned, spans, words, limits),
            None => Outcome::Need(1),
        }
    }

    /// Clears the last command's arguments, and frees their memory if it is large.
    #[inline]
    fn clear_args(&mut self) {
        self.spans.clear();
        self.words.clear();
        if self.spans.capacity() > MAX_KEPT_BYTES / std::mem::size_of::<Span>() {
            self.spans = Vec::new();
        }
        if self.words.capacity() > MAX_KEPT_BYTES {
            self.words = Vec::new();
        }
    }

    /// Appends input to the buffer.
    fn keep(&mut self, bytes: &[u8], limits: &Limits) {
        work::add(bytes.len());
        if limits.authenticated {
            let len = (self.buffer.len() + bytes.len()).max(self.head + self.progress.announced());
            pool::grow(&mut self.buffer, len);
            // The last doubling for a long argument would be mostly unused, and yet be charged.
            if self.progress.bulk_len() > MIN_SHRUNK_BYTES.max(len / 2)
                && self.buffer.len() + bytes.len() > self.buffer.capacity()
                && len < 2 * self.buffer.capacity()
            {
                self.buffer.reserve_exact(len + TAIL_BYTES - self.buffer.len());
            }
            pool::avoid_doubling(&mut self.buffer, bytes.len());
        } else {
            let growth = self.buffer.len().min(UNAUTHENTICATED_SLACK);
            if self.buffer.capacity() - self.buffer.len() < bytes.len() {
                self.buffer.reserve_exact(bytes.len().max(growth));
            }
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Drops consumed bytes when nothing else is left, or when they are more than half of the
    /// buffer. Moving the rest thus costs no more than reading the dropped bytes did.
    fn compact(&mut self) {
        if self.head == self.buffer.len() {
            self.buffer.clear();
            self.head = 0;
            if self.buffer.capacity() > MAX_KEPT_BYTES {
                pool::recycle(std::mem::take(&mut self.buffer));
            }
        } else if self.head > self.buffer.len() / 2 {
            work::add(self.buffered());
            self.buffer.drain(..self.head);
            self.head = 0;
            if self.buffer.capacity() / 4 > self.buffer.len().max(MIN_SHRUNK_BYTES / 4) {
                self.buffer.shrink_to(MIN_SHRUNK_BYTES);
            }
        }
    }
}

/// Parses the inline command at the start of `data`.
fn parse_inline(
    data: &[u8],
    scanned: &mut usize,
    spans: &mut Vec<Span>,
    words: &mut Vec<u8>,
    limits: &Limits,
) -> Outcome {
    match find_inline(data, scanned, limits.line_bytes()) {
        InlineLine::Partial => Outcome::Need(1),
        InlineLine::TooLong => Outcome::Failed(ProtocolError::InlineTooLong),
        InlineLine::Whole { end, next } => match split_words(&data[..end], words, spans) {
            Err(error) => Outcome::Failed(error),
            Ok(()) if spans.is_empty() => Outcome::Nothing(next),
            Ok(()) => Outcome::Command(next),
        },
    }
}

/// The command last returned: where its bytes and its arguments are.
#[derive(Debug, Clone, Copy, Default)]
struct Last {
    source: Source,
    /// Offset of the command's first byte in the input or the buffer.
    start: usize,
    inline: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Source {
    #[default]
    None,
    Input,
    Buffer,
}

/// A pass over one chunk of input. See [`Decoder::feed`].
pub struct Feed<'d, 'b> {
    decoder: &'d mut Decoder,
    input: &'b [u8],
    /// Input before this offset is consumed, or copied into the buffer.
    at: usize,
    /// Bytes at the end of the buffer that were copied from this input for the current command.
    borrowed: usize,
    limits: Limits,
    last: Last,
}

impl Feed<'_, '_> {
    /// Decodes the next command. Empty commands are skipped, as Redis does.
    #[inline]
    #[allow(clippy::should_implement_trait)] // Arguments borrow from `self`, unlike iterator items.
    pub fn next(&mut self) -> Step {
        if let Some(error) = self.decoder.failed {
            return Step::Error(error);
        }
        self.forget_last();
        if self.decoder.buffer.is_empty() { self.next_in_input() } else { self.next_in_buffer() }
    }

    /// Decodes the next command in place in the input.
    #[inline]
    fn next_in_input(&mut self) -> Step {
        loop {
            let Decoder { spans, words, progress, .. } = &mut *self.decoder;
            let data = &self.input[self.at..];
            match Decoder::parse(data, progress, spans, words, &self.limits) {
                Outcome::Command(len) => {
                    *progress = Progress::default();
                    let inline = data[0] != b'*';
                    self.last = Last { source: Source::Input, start: self.at, inline };
                    self.at += len;
                    return Step::Command;
                }
                Outcome::Nothing(len) => {
                    *progress = Progress::default();
                    self.at += len;
                }
                Outcome::Need(need) => return Step::Incomplete { need },
                Outcome::Failed(error) => return self.fail(error),
            }
        }
    }

    /// Decodes the next command out of the buffer, completing it from the input.
    fn next_in_buffer(&mut self) -> Step {
        loop {
            let Decoder { buffer, head, spans, words, progress, .. } = &mut *self.decoder;
            if *head == buffer.len() {
                self.decoder.compact();
                return self.next_in_input();
            }
            let start = *head;
            let data = &buffer[start..];
            match Decoder::parse(data, progress, spans, words, &self.limits) {
                Outcome::Command(len) => {
                    let inline = data[0] != b'*';
                    self.last = Last { source: Source::Buffer, start, inline };
                    self.consume_buffered(len);
                    return Step::Command;
                }
                Outcome::Nothing(len) => self.consume_buffered(len),
                Outcome::Need(need) if self.at == self.input.len() => {
                    return Step::Incomplete { need };
                }
                Outcome::Need(need) => self.borrow(need),
                Outcome::Failed(error) => return self.fail(error),
            }
        }
    }

    /// Appends the next input to the buffer, `need` bytes of it or a few more.
    fn borrow(&mut self, need: usize) {
        let rest = &self.input[self.at..];
        let taken = &rest[..rest.len().min(need.max(MIN_COPY_BYTES))];
        self.decoder.keep(taken, &self.limits);
        self.at += taken.len();
        self.borrowed += taken.len();
    }

    /// Consumes `len` bytes of the buffer. Bytes that were copied beyond them are returned to the
    /// input, where the next commands are decoded in place.
    fn consume_buffered(&mut self, len: usize) {
        let decoder = &mut *self.decoder;
        decoder.progress = Progress::default();
        decoder.head += len;
        let surplus = decoder.buffered().min(self.borrowed);
        decoder.buffer.truncate(decoder.buffer.len() - surplus);
        self.at -= surplus;
        self.borrowed = 0;
    }

    #[cold]
    fn fail(&mut self, error: ProtocolError) -> Step {
        self.decoder.failed = Some(error);
        Step::Error(error)
    }

    /// The arguments of the command the last step gave. None before the first one.
    #[inline]
    pub fn args(&self) -> Args<'_> {
        let source: &[u8] = match self.last.source {
            Source::None => return Args::new(&[], &[]),
            _ if self.last.inline => return Args::new(&self.decoder.words, &self.decoder.spans),
            Source::Input => self.input,
            Source::Buffer => &self.decoder.buffer,
        };
        Args::new(&source[self.last.start..], &self.decoder.spans)
    }

    /// Puts the last command back: the next step, in this pass or a later one, gives it again.
    /// Without a last command, or a second time, it does nothing.
    pub fn unread(&mut self) {
        match self.last.source {
            Source::None => return,
            Source::Input => self.at = self.last.start,
            Source::Buffer => self.decoder.head = self.last.start,
        }
        self.last.source = Source::None;
        self.decoder.clear_args();
    }

    /// Replaces the limits, from the next command on.
    pub fn set_limits(&mut self, limits: &Limits) {
        self.limits = *limits;
    }

    /// Bytes that no step has consumed: in the input and kept from earlier.
    pub fn remaining(&self) -> usize {
        self.decoder.buffered() + self.input.len() - self.at
    }
}

impl<'b> Feed<'_, 'b> {
    /// Decodes the next commands into `window` without consuming them. It stays empty if the next
    /// command needs [`Feed::next`].
    #[inline]
    pub fn peek(&self, window: &mut Window<'b>) {
        let is_in_place = self.decoder.buffered() == 0 && self.decoder.failed.is_none();
        window.decode(if is_in_place { &self.input[self.at..] } else { &[] }, &self.limits);
    }

    /// Consumes commands that [`Feed::peek`] has decoded, given their length in bytes. They cannot
    /// be put back.
    #[inline]
    pub fn skip(&mut self, bytes: usize) {
        self.forget_last();
        self.at += bytes;
    }

    #[inline]
    fn forget_last(&mut self) {
        if self.last.source != Source::None {
            self.last.source = Source::None;
            self.decoder.clear_args();
        }
    }

    /// Drops the undecoded input instead of keeping it. For callers that only inspect a stream that
    /// another decoder consumes.
    pub fn discard(mut self) {
        self.at = self.input.len();
    }
}

impl Drop for Feed<'_, '_> {
    fn drop(&mut self) {
        let decoder = &mut *self.decoder;
        if self.last.source != Source::None {
            decoder.clear_args();
        }
        if decoder.failed.is_some() {
            *decoder = Decoder { failed: decoder.failed, ..Decoder::default() };
            return;
        }
        if decoder.head > 0 {
            decoder.compact();
        }
        let rest = &self.input[self.at..];
        if !rest.is_empty() {
            decoder.keep(rest, &self.limits);
        }
    }
}
