//! Applies the [memory account](ferric_engine::account) to commands.
//!
//! Only long commands are charged. Any other moves to a worker before it takes much memory.

use ferric_commands::notifications::Events;
use ferric_commands::table::{CommandEntry, Flag};
use ferric_engine::Access;
use ferric_engine::account::{self, Purpose, Refusable, Shortage};
use ferric_values::pattern::is_option;

use crate::node::context::{Args, Fault, Outcome, Rerun};

/// The error for a request that no waiting would help.
pub const TOO_LARGE_TEXT: &str = "OOM the request needs more than the memory budget allows, and \
     had no effect; divide it into smaller ones, or raise FERRICSTORE_MAX_MEMORY";
pub(super) const CROWDED_TEXT: &str = "OOM other requests are using the memory budget, and this \
     one had no effect; try again, or raise FERRICSTORE_MAX_MEMORY";
pub(crate) const TOO_LARGE: Fault = Fault::Ended(TOO_LARGE_TEXT);
pub(super) const CROWDED: Fault = Fault::Ended(CROWDED_TEXT);

/// A write with longer arguments is a long command, so that its copies of them are charged.
pub const MAX_UNCHARGED_ARG_BYTES: usize = 1 << 20;
/// What a write takes for each argument, apart from its bytes.
const BYTES_PER_ARG: usize = 64;

/// An HTTP reply also exists as terms and as JSON.
pub(super) const HTTP_REPLY_COPIES: usize = 3;

/// Which memory may be denied to a command. A command about the server can have effects that no
/// rollback undoes, so it calls [`limited`] itself.
pub(super) fn refusable(entry: &CommandEntry, is_in_transaction: bool) -> Refusable {
    match entry.command.handler {
        None => Refusable::Nothing,
        Some(_) if is_in_transaction || entry.has(Flag::Readonly) => Refusable::Everything,
        Some(_) => Refusable::Copies,
    }
}

/// [`refusable`] outside a transaction. `SORT` is flagged as a write, but only reads unless it has
/// `STORE`, and its reply doubles its memory.
pub(super) fn refusable_alone(entry: &CommandEntry, args: Args<'_>) -> Refusable {
    let may_store = || args.iter().skip(2).any(|arg| is_option(arg, "STORE"));
    let only_reads = entry.command.name == "sort" && !may_store();
    if only_reads { Refusable::Everything } else { refusable(entry, false) }
}

/// Runs part of a command.
///
/// # Errors
/// Its own, unless it was denied memory. Then it is refused, or has to run again.
pub fn limited<R>(
    refusable: Refusable,
    run: impl FnOnce() -> Result<R, Fault>,
) -> Result<R, Fault> {
    let (result, shortage) = account::with_refusals(refusable, run);
    let is_void = match refusable {
        Refusable::Nothing => false,
        Refusable::Copies => result.is_err(),
        Refusable::Everything => true,
    };
    match shortage.filter(|_| is_void) {
        None => result,
        Some(Shortage::Temporary) => Err(Fault::Rerun(Rerun::Long)),
        Some(Shortage::Crowded) => Err(CROWDED),
        Some(Shortage::TooLarge) => Err(TOO_LARGE),
    }
}

/// Charges `bytes` in all for a purpose, to a command that can still be discarded.
///
/// # Errors
/// As for [`limited`].
pub(super) fn charge(purpose: Purpose, bytes: u64) -> Outcome {
    limited(Refusable::Everything, || Ok(account::grant(purpose, bytes))).map(drop)
}

/// Charges the open transaction's writes and messages, and those of a command with these arguments.
///
/// # Errors
/// As for [`limited`].
pub(super) fn charge_writes(
    access: &mut Access<'_>,
    events: &Events<'_>,
    args: Args<'_>,
) -> Outcome {
    let lengths = args.iter().map(|arg| arg.len()).inspect(|len| account::note_value(*len));
    charge(Purpose::Writes, access.pending_memory(lengths.sum()) + events.bytes() as u64)
}

/// Charges the copies that a write outside a transaction makes of its arguments.
///
/// # Errors
/// As for [`limited`].
pub(super) fn charge_arguments(entry: &CommandEntry, args: Args<'_>) -> Outcome {
    let copies = match entry.command.group {
        // A removal frees memory, so it must stay possible.
        _ if !entry.has(Flag::DenyOom) || entry.command.handler.is_none() => return Ok(()),
        // The record.
        "string" => 1,
        // Also the image. A document's tree is charged while it is parsed.
        "module" => 2,
        // Also the delta and the object.
        _ => 4,
    };
    let bytes: usize = args.iter().map(|arg| copies * arg.len() + BYTES_PER_ARG).sum();
    charge(Purpose::Writes, bytes as u64)
}

/// The [meter](ferric_resp::Encoder::set_meter) of a reply that will exist `COPIES` times.
pub(super) fn grant_reply<const COPIES: usize>(len: usize, value_len: usize) -> bool {
    account::note_value(value_len);
    account::grant(Purpose::Replies, (COPIES * len) as u64)
}

/// The meter of a script's result, which is then copied into the reply.
pub(super) fn grant_result(len: usize, _value_len: usize) -> bool {
    account::grant(Purpose::Copies, len as u64)
}
