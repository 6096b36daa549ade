//! Error replies to commands that are not run.

use ferric_commands::Args;
use ferric_commands::table::{self, CommandEntry, Flag};

use crate::acl::CommandSet;

/// Maximum bytes that an error quotes of a command's name, and again of its arguments.
const MAX_QUOTED_BYTES: usize = 128;

/// The description of a full disk in error replies: the system's text for ENOSPC.
pub const NO_SPACE: &str = "No space left on device";

/// The reply to a write at the ceiling that the archive has set.
pub const BACKLOG_FULL: &str = "MISCONF the archive's backlog is full, and \
    FERRICSTORE_ARCHIVE_REFUSE_WRITES is set; see archive_error in INFO";

/// The reply of a node that has given up waiting for a leader.
pub const NO_LEADER: &str = "CLUSTERDOWN This node cannot reach a leader";

/// An error reply to a command that was not run.
pub struct Refusal {
    /// The command's index, when it is known.
    pub index: Option<usize>,
    /// The error line without its `-`.
    pub text: Vec<u8>,
}

impl Refusal {
    #[cold]
    pub fn of(entry: &CommandEntry, text: impl Into<Vec<u8>>) -> Refusal {
        Refusal { index: Some(entry.index), text: text.into() }
    }
}

#[cold]
pub fn arity(entry: &CommandEntry) -> Refusal {
    let text = format!("ERR wrong number of arguments for '{}' command", entry.full_name);
    Refusal::of(entry, text)
}

pub const NO_AUTH: &str = "NOAUTH Authentication required.";

/// The reply to an EXEC that was not run.
#[cold]
pub fn aborted(refused: Refusal) -> Refusal {
    // Cluster clients act on this code.
    if refused.text.starts_with(b"CROSSSLOT ") {
        return refused;
    }
    let why = refused.text.strip_prefix(b"ERR ").unwrap_or(&refused.text);
    let text = [b"EXECABORT Transaction discarded because of: ", why].concat();
    Refusal { text, ..refused }
}

pub const NOT_IN_MULTI: &str = "ERR Command not allowed inside a transaction";

/// The reply to a RESP2 client that is subscribed, where replies and messages look alike.
#[cold]
pub fn subscribed(entry: &CommandEntry) -> Refusal {
    let text = format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context",
        entry.full_name
    );
    Refusal::of(entry, text)
}

/// The reply to a monitor that sends a keyspace command.
pub const MONITORING: &str = "ERR Replica can't interact with the keyspace";

/// Whether the command accesses the keyspace, which a monitor must not.
pub fn accesses_keyspace(entry: &CommandEntry) -> bool {
    [Flag::Write, Flag::Readonly, Flag::MayReplicate].iter().any(|&flag| entry.has(flag))
}

/// The reply to a command that would add data beyond `maxmemory`.
pub const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// The reply to a command that would add data while the rest of the container takes its memory.
pub const STARVED: &str = "OOM the container has no memory left for writes: raise its limit, or \
    free what other processes or a tmpfs take";

/// The reply to a write while `min-replicas-to-write` is not met.
pub const NO_REPLICAS: &str = "NOREPLICAS Not enough good replicas to write.";

#[cold]
pub fn read_only(entry: &CommandEntry, reason: &str) -> Refusal {
    Refusal::of(entry, misconf(reason))
}

/// The reply to a write when the log has failed.
pub fn misconf(reason: &str) -> Vec<u8> {
    format!("MISCONF Errors writing to the AOF file: {reason}").into_bytes()
}

/// Whether the arguments begin a line of an HTTP request. A browser that was tricked into sending
/// one to this port must not reach the commands in its body, so the connection is closed without a
/// reply.
#[cold]
pub fn is_http(args: Args<'_>) -> bool {
    let name = args.first().copied().unwrap_or_default();
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

/// The error line for a disabled command, which is the same as for an unknown one.
#[cold]
pub fn disabled(disabled: &CommandSet, args: Args<'_>) -> Vec<u8> {
    let container = args.first().and_then(|name| table::lookup(name));
    let refused = match (container, args.get(1)) {
        (Some(container), Some(given)) if !disabled.contains(container) => {
            unknown_subcommand(container, given)
        }
        _ => unknown(args),
    };
    refused.text
}

#[cold]
pub fn unknown(args: Args<'_>) -> Refusal {
    let name = args.first().copied().unwrap_or_default();
    let mut text = b"ERR unknown command '".to_vec();
    text.extend_from_slice(quoted(name, MAX_QUOTED_BYTES));
    text.extend_from_slice(b"', with args beginning with: ");
    let start = text.len();
    for arg in args.iter().skip(1) {
        let remaining = MAX_QUOTED_BYTES.saturating_sub(text.len() - start);
        if remaining == 0 {
            break;
        }
        text.push(b'\'');
        text.extend_from_slice(quoted(arg, remaining));
        text.extend_from_slice(b"' ");
    }
    Refusal { index: None, text }
}

#[cold]
pub fn unknown_subcommand(container: &CommandEntry, given: &[u8]) -> Refusal {
    let mut text = b"ERR unknown subcommand '".to_vec();
    text.extend_from_slice(quoted(given, MAX_QUOTED_BYTES));
    let name = container.command.name.to_uppercase();
    text.extend_from_slice(format!("'. Try {name} HELP.").as_bytes());
    Refusal { index: None, text }
}

/// The part of an argument that Redis quotes: up to a NUL byte, and at most `remaining` bytes.
fn quoted(arg: &[u8], remaining: usize) -> &[u8] {
    let end = arg.iter().position(|&b| b == 0).unwrap_or(arg.len());
    &arg[..end.min(remaining)]
}
