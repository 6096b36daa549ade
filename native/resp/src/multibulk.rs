//! Commands in the form that clients send: an array of bulk strings. Parsing can stop at any byte
//! and resume from there.

use crate::args::Span;
use crate::error::ProtocolError;
use crate::limits::{Limits, UNAUTHENTICATED_ARGS, UNAUTHENTICATED_BULK};
use crate::line::{Line, find_line, parse_integer, short_length};
use crate::work;

/// Minimum size of an argument, in bytes: `$0`, CR LF, CR LF.
const MIN_ARG_BYTES: usize = 6;

/// How far the command at the start of the data has been parsed. Offsets count from the command's
/// first byte, so that they stay true when the bytes move from one buffer to another.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Everything before this offset is parsed.
    pos: usize,
    /// There is no line end between `pos` and this offset.
    pub(crate) scanned: usize,
    /// Arguments still to come.
    missing: usize,
    /// The length of the argument whose bytes start at `pos`, once its length line is parsed.
    bulk: Option<usize>,
}

impl Progress {
    /// A lower bound on the command's length, from what it has announced so far.
    #[inline]
    pub(crate) fn announced(&self) -> usize {
        self.pos + self.bulk.map_or(0, |length| length + 2)
    }

    /// The announced length of the argument that is arriving, or 0.
    pub(crate) fn bulk_len(&self) -> usize {
        self.bulk.unwrap_or(0)
    }

    /// The number of arguments whose length has not arrived yet.
    pub(crate) fn unannounced(&self) -> usize {
        self.missing - usize::from(self.bulk.is_some())
    }
}

/// The result of parsing the start of the data.
pub(crate) enum Outcome {
    /// A command of this many bytes.
    Command(usize),
    /// This many bytes that hold no command: an empty array or an empty line.
    Nothing(usize),
    /// At least this many bytes more are needed.
    Need(usize),
    /// The client broke the protocol.
    Failed(ProtocolError),
}

/// Parses the multibulk command at the start of `data`, which grows from call to call while the
/// outcome is [`Outcome::Need`]. Appends the arguments found to `spans`.
#[inline]
pub(crate) fn parse(
    data: &[u8],
    progress: &mut Progress,
    spans: &mut Vec<Span>,
    limits: &Limits,
) -> Outcome {
    if progress.pos == 0 {
        match array_header(data, progress, limits) {
            Ok((0, next)) => return Outcome::Nothing(next),
            Ok((args, next)) => {
                progress.pos = next;
                progress.missing = args;
            }
            Err(outcome) => return outcome,
        }
    }
    arguments(data, progress, spans, limits)
}

/// Parses the arguments, resuming at `progress`.
#[inline]
fn arguments(
    data: &[u8],
    progress: &mut Progress,
    spans: &mut Vec<Span>,
    limits: &Limits,
) -> Outcome {
    let mut pos = progress.pos;
    let mut missing = progress.missing;
    let mut bulk = progress.bulk.take();
    let need = loop {
        if missing == 0 {
            return Outcome::Command(pos);
        }
        let length = match bulk.take() {
            Some(length) => length,
            None => match bulk_header(data, pos, progress, limits) {
                Ok((length, next)) => {
                    pos = next;
                    length
                }
                Err(Outcome::Need(bytes)) => break bytes,
                Err(outcome) => return outcome,
            },
        };
        work::add(1);
        // The two bytes after the argument are skipped unchecked, as in Redis.
        let end = pos + length + 2;
        if end > data.len() {
            bulk = Some(length);
            break end - data.len();
        }
        spans.push(Span::new(pos, length));
        pos = end;
        missing -= 1;
    };
    *progress = Progress { pos, scanned: progress.scanned, missing, bulk };
    Outcome::Need(need.saturating_add((missing - 1).saturating_mul(MIN_ARG_BYTES)))
}

/// Reads `*<count>`. Returns the number of arguments, 0 if it is negative, and their offset.
#[inline]
fn array_header(
    data: &[u8],
    progress: &mut Progress,
    limits: &Limits,
) -> Result<(usize, usize), Outcome> {
    if let Some((count, used)) = short_length(&data[1..])
        && count <= UNAUTHENTICATED_ARGS
        && count <= limits.max_args
    {
        return Ok((count, 1 + used));
    }
    long_array_header(data, progress, limits)
}

#[cold]
fn long_array_header(
    data: &[u8],
    progress: &mut Progress,
    limits: &Limits,
) -> Result<(usize, usize), Outcome> {
    let fail = |error| Err(Outcome::Failed(error));
    let (end, next) = match find_line(data, 0, &mut progress.scanned, limits.line_bytes()) {
        Line::Whole { end, next } => (end, next),
        // The array may be empty, so no bytes for arguments are included.
        Line::Partial { missing } => return Err(Outcome::Need(missing)),
        Line::TooLong => return fail(ProtocolError::MultibulkLineTooLong),
    };
    let Some(count) = parse_integer(&data[1..end]) else {
        return fail(ProtocolError::InvalidMultibulkLength);
    };
    let count = usize::try_from(count).unwrap_or(0);
    if count > limits.max_args {
        return fail(ProtocolError::InvalidMultibulkLength);
    }
    if count > UNAUTHENTICATED_ARGS && !limits.authenticated {
        return fail(ProtocolError::UnauthenticatedMultibulkLength);
    }
    Ok((count, next))
}

/// Reads `$<length>` at `pos`: the argument's length and where its bytes start.
#[inline]
fn bulk_header(
    data: &[u8],
    pos: usize,
    progress: &mut Progress,
    limits: &Limits,
) -> Result<(usize, usize), Outcome> {
    if let Some((b'$', rest)) = data.get(pos..).and_then(<[u8]>::split_first)
        && let Some((length, used)) = short_length(rest)
        && length <= limits.max_bulk
        && pos + length + 8 <= limits.query_bytes()
    {
        return Ok((length, pos + 1 + used));
    }
    long_bulk_header(data, pos, progress, limits)
}

#[inline(never)]
pub(crate) fn long_bulk_header(
    data: &[u8],
    pos: usize,
    progress: &mut Progress,
    limits: &Limits,
) -> Result<(usize, usize), Outcome> {
    let fail = |error| Err(Outcome::Failed(error));
    if pos == data.len() {
        return Err(Outcome::Need(MIN_ARG_BYTES));
    }
    let (end, next) = match find_line(data, pos, &mut progress.scanned, limits.line_bytes()) {
        Line::Whole { end, next } => (end, next),
        // At least the two bytes that end the argument follow the line.
        Line::Partial { missing } => return Err(Outcome::Need(missing + 2)),
        Line::TooLong => return fail(ProtocolError::BulkLineTooLong),
    };
    if data[pos] != b'$' {
        return fail(ProtocolError::ExpectedBulk(data[pos]));
    }
    let length = parse_integer(&data[pos + 1..end]).and_then(|length| usize::try_from(length).ok());
    let Some(length) = length.filter(|&length| length <= limits.max_bulk) else {
        return fail(ProtocolError::InvalidBulkLength);
    };
    if length > UNAUTHENTICATED_BULK && !limits.authenticated {
        return fail(ProtocolError::UnauthenticatedBulkLength);
    }
    // Fail early, so that no part of an oversized command is buffered.
    if length.saturating_add(next + 2) > limits.query_bytes() {
        return fail(ProtocolError::QueryTooLong);
    }
    Ok((length, next))
}
