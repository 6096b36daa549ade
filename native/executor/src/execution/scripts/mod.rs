//! Runs scripts and functions, and the commands that they call.

pub mod functions;
mod host;
pub mod run;

use ferric_commands::table::CommandEntry;
use ferric_values::pattern::is_option;

use crate::node::context::Args;
use crate::node::session::Session;
use crate::state::clients::Transport;

/// Whether Redis 7.0 refuses the command in scripts because it may wait. Later versions run it as
/// in a transaction, without waiting.
pub fn is_refused_by_redis_7_0(entry: &CommandEntry) -> bool {
    ["blmove", "blpop", "brpop", "brpoplpush", "bzpopmax", "bzpopmin", "wait", "waitaof"]
        .contains(&entry.command.name)
}

/// Notes a refused request for the debugger, also one that an ACL rule refused. Embedded callers
/// share sessions and do see the error.
pub fn note_refused(session: &mut Session, args: Args<'_>) {
    session.debugs_scripts |=
        starts_debugger(args) && session.peer().transport != Transport::Embedded;
}

pub fn starts_debugger(args: Args<'_>) -> bool {
    matches!(args, [script, debug, mode] if is_option(script, "SCRIPT")
        && is_option(debug, "DEBUG")
        && (is_option(mode, "YES") || is_option(mode, "SYNC")))
}
