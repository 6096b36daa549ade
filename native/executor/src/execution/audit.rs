//! Gives each command with [`Trait::Audited`] its event, on the node that runs it and once it has
//! taken effect.

use ferric_commands::table::{CommandEntry, Flag, Trait};

use crate::node::context::Args;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::audit::{CommandOutcome, Pending, Record};
use crate::state::clients::Transport;

/// The server runs these itself, every second.
const ROUTINE: [&str; 2] = ["ferricstore.consumer|replica", "ferricstore.token|check"];

/// Records a client's command that has ended with this reply.
#[cold]
pub(super) fn finished(
    server: &Server,
    session: &mut Session,
    entry: &'static CommandEntry,
    args: Args<'_>,
    reply: &[u8],
) {
    let outcome =
        reply.strip_prefix(b"-").map_or(CommandOutcome::Succeeded(reply), CommandOutcome::Failed);
    if let Some(record) = record_of(session, entry, args, outcome) {
        let pending = pending(server, session);
        pending.add(record, false);
        pending.commit();
    }
    session.audit = None;
}

/// Notes a command that waits for a job, which continues if the client leaves.
#[cold]
pub(super) fn waiting(
    server: &Server,
    session: &mut Session,
    entry: &'static CommandEntry,
    args: Args<'_>,
) {
    if let Some(record) = record_of(session, entry, args, CommandOutcome::Unknown) {
        let pending = pending(server, session);
        pending.add(record, false);
        pending.roll_back();
    }
}

/// Notes a command of a script or transaction, for when that commits.
#[cold]
pub(super) fn nested(
    server: &Server,
    session: &mut Session,
    entry: &'static CommandEntry,
    args: Args<'_>,
    outcome: CommandOutcome<'_>,
    in_script: bool,
) {
    if let Some(mut record) = record_of(session, entry, args, outcome) {
        record.add_field("via", if in_script { "script" } else { "transaction" });
        // Users, settings and connections are not part of the engine's transaction.
        pending(server, session).add(record, entry.has(Flag::Write));
    }
}

fn record_of(
    session: &Session,
    entry: &'static CommandEntry,
    args: Args<'_>,
    outcome: CommandOutcome<'_>,
) -> Option<Record> {
    let is_routine =
        || session.peer().transport == Transport::Embedded && ROUTINE.contains(&&*entry.full_name);
    (entry.is(Trait::Audited) && !is_routine())
        .then(|| Record::command(entry, args, outcome, session.client()))
}

fn pending<'s>(server: &Server, session: &'s mut Session) -> &'s mut Pending {
    session.audit.get_or_insert_with(|| Box::new(Pending::new(server.acl().audit())))
}
