//! The arguments of ONCE, and which commands it can run.

use ferric_commands::table::{self, CommandEntry, Flag, Trait, WRAPPED_AT};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::node::context::{Args, Fault, Outcome};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::clients::Transport;
use crate::state::refusal;

const MAX_ID_BYTES: usize = 256;
/// Seven days.
const MAX_SECONDS: i64 = 604_800;

pub const NOT_FIRST: &str = "ERR ONCE needs a command, unless it is the first command after MULTI";
const NOT_FINALIZED: &str =
    "ERR ONCE is not available until the cluster is finalized: bin/ferricstore cluster finalize";

/// A valid call of ONCE.
pub struct Call<'a> {
    pub id: &'a [u8],
    pub seconds: u64,
    /// Calls with different ones are different requests, but a call without one matches any. The
    /// embedded API appends it to the seconds, for an id that could stand for several operations.
    pub qualifier: &'a [u8],
    pub subject: Subject<'a>,
}

/// The command or transaction to run once.
#[derive(Clone, Copy)]
pub enum Subject<'a> {
    Command(&'static CommandEntry, Args<'a>),
    /// The transaction that the call begins, and the request text that identifies its commands.
    Transaction(Option<&'a [u8]>),
    /// A part of an embedded transaction: `FOR request KEY key RESULT [result]`. It replies like
    /// `FERRICSTORE.ONCE GET`, but first stores the result if the id is new.
    Part {
        request: &'a [u8],
        result: Option<&'a [u8]>,
    },
}

impl<'a> Call<'a> {
    /// # Errors
    /// The error line, without its `-`.
    pub fn parse(server: &Server, session: &Session, args: Args<'a>) -> Result<Call<'a>, Vec<u8>> {
        // A leader of release 1eb4713 could not answer the retry.
        if server.is_clustered() && !server.gate().is_finalized() {
            return Err(NOT_FINALIZED.into());
        }
        check_id(args[1])?;
        let is_embedded = session.peer().transport == Transport::Embedded;
        let slash = args[2].iter().position(|byte| *byte == b'/');
        let slash = slash.filter(|at| is_embedded && is_qualifier(&args[2][*at..]));
        let (seconds, qualifier) = args[2].split_at(slash.unwrap_or(args[2].len()));
        let seconds = parse_i64(seconds).filter(|seconds| (1..=MAX_SECONDS).contains(seconds));
        let seconds = seconds.ok_or_else(|| {
            format!("ERR the seconds of ONCE must be an integer from 1 to {MAX_SECONDS}")
        })?;
        let inner = &args[WRAPPED_AT..];
        let subject = match *inner {
            _ if is_mark(args) => Subject::Transaction(inner.get(1).copied()),
            [b"FOR", request, b"KEY", _, b"RESULT", ..] if is_embedded && inner.len() <= 6 => {
                Subject::Part { request, result: inner.get(5).copied() }
            }
            _ => {
                let entry = find(server, inner)?;
                check_supported(entry)?;
                Subject::Command(entry, inner)
            }
        };
        Ok(Call { id: args[1], seconds: seconds.unsigned_abs(), qualifier, subject })
    }
}

/// Whether this text can be a [`Call::qualifier`], which is stored as one line.
pub fn is_qualifier(text: &[u8]) -> bool {
    text.starts_with(b"/") && text.len() <= MAX_ID_BYTES && text.iter().all(u8::is_ascii_graphic)
}

/// Whether these arguments of ONCE are those that mark a transaction.
pub(crate) fn is_mark(args: Args<'_>) -> bool {
    match args[WRAPPED_AT..] {
        [] => true,
        [option, _] => is_option(option, "for"),
        [option, _, key, _] => is_option(option, "for") && is_option(key, "key"),
        _ => false,
    }
}

pub fn check_id(id: &[u8]) -> Result<(), Vec<u8>> {
    if (1..=MAX_ID_BYTES).contains(&id.len()) {
        return Ok(());
    }
    Err(format!("ERR the id of ONCE must be 1 to {MAX_ID_BYTES} bytes long").into())
}

/// Finds a command that another one is to run.
pub(crate) fn find(server: &Server, args: Args<'_>) -> Result<&'static CommandEntry, Vec<u8>> {
    if let Some(text) = server.missing(args) {
        return Err(text);
    }
    let entry =
        table::named_by(args).ok_or_else(|| match (table::lookup(args[0]), args.get(1)) {
            (Some(container), Some(given)) => refusal::unknown_subcommand(container, given).text,
            _ => refusal::unknown(args).text,
        })?;
    if !entry.is_callable() || !entry.accepts(args.len()) {
        return Err(refusal::arity(entry).text);
    }
    Ok(entry)
}

/// Refuses commands whose effects are not in the log, which a stored reply could not represent.
pub(crate) fn check_supported(entry: &CommandEntry) -> Result<(), Vec<u8>> {
    let is_supported = match entry.full_name.as_str() {
        "publish" | "spublish" | "ping" | "echo" | "time" | "dbsize" => true,
        "multi" | "exec" => {
            let text = "ERR to run a transaction once, send ONCE id seconds right after MULTI";
            return Err(text.into());
        }
        "migrate" | "once" => false,
        _ if entry.has(Flag::Admin) => false,
        _ => {
            entry.command.handler.is_some() || entry.has(Flag::Write) || entry.is(Trait::RunsScript)
        }
    };
    if is_supported {
        return Ok(());
    }
    Err(format!("ERR '{}' cannot be run with ONCE", entry.full_name).into())
}

/// A waiting XREAD rewrites its arguments, so it would no longer match its retries.
pub fn refuse_blocking_read(entry: &CommandEntry, args: Args<'_>) -> Outcome {
    let mut options = args.iter().take_while(|arg| !is_option(arg, "streams"));
    if entry.full_name == "xread" && options.any(|arg| is_option(arg, "block")) {
        return Err(Fault::error("ERR XREAD with BLOCK changes nothing; send it without ONCE"));
    }
    Ok(())
}
