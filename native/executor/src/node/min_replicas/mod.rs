//! `min-replicas-to-write`: writes are refused while too few followers are in contact, and also
//! while a restored or recovered cluster has only one voter.
//!
//! Only a leader or a single server decides, and it does so before a command, transaction or script
//! begins. CONFIG SET is not a write, so the setting can always be changed back.

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Trait};

use crate::node::server::Server;
use crate::node::server::permit;
use crate::node::session::Session;
use crate::state::transactions::Multi;

/// Whether a command is a write that needs the replicas. The same commands are exempt as on a
/// read-only store, so that a token can still be revoked, for example.
pub(crate) fn applies_to(session: &Session, entry: &CommandEntry) -> bool {
    entry.has(Flag::Write) && permit::refuses(session, entry)
}

/// Whether `min-replicas-to-write` is set.
#[inline]
pub(crate) fn requires_replicas(server: &Server) -> bool {
    server.config().tunables().min_replicas.get() > 0
}

/// The number of followers that count; `None` if either setting turns the check off.
pub fn good_replicas(server: &Server) -> Option<usize> {
    let max_lag_s = server.config().tunables().max_replica_lag_s.get().unsigned_abs();
    // Redis measures the lag in whole seconds.
    (requires_replicas(server) && max_lag_s > 0)
        .then(|| server.gate().replicas_within(max_lag_s * 1000 + 999))
}

/// Whether this node has to refuse writes. A follower leaves that to its leader, and the target
/// of a live migration is a replica itself.
#[inline]
pub(crate) fn lacks_replicas(server: &Server) -> bool {
    is_short_of_replicas(server) && server.serves() && !server.is_read_only()
}

/// Whether this node has too few followers to accept writes as a leader.
#[inline]
pub fn is_short_of_replicas(server: &Server) -> bool {
    let is_short = |count| (count as i64) < server.config().tunables().min_replicas.get();
    server.awaits_second_voter() || good_replicas(server).is_some_and(is_short)
}

/// Whether this command has to be refused. EXEC is a write if one of its commands is.
#[cold]
pub(crate) fn lacks_replicas_for(
    server: &Server,
    session: &Session,
    entry: &CommandEntry,
    args: Args<'_>,
) -> bool {
    begins_write(server, session, entry, args) && lacks_replicas(server)
}

/// Whether this is a write, a script that declares writes, or the EXEC of one, that has yet to begin.
#[cold]
pub(crate) fn begins_write(
    server: &Server,
    session: &Session,
    entry: &CommandEntry,
    args: Args<'_>,
) -> bool {
    let writes = |entry: &CommandEntry, args: Args<'_>| {
        applies_to(session, entry) || server.node.scripts.declares_writes(entry, args)
    };
    let queue_writes = || {
        let mut queue = session.multi().into_iter().flat_map(Multi::queue);
        queue.any(|(entry, argv)| writes(entry, &argv))
    };
    // A command that has waited for a job is admitted again, but may have had an effect.
    let has_begun = session.job().is_some() || session.running.sent_keys.is_some();
    (writes(entry, args) || entry.is(Trait::RunsTransaction) && queue_writes()) && !has_begun
}

/// Warns at the start of a single server, whose configuration may come from a Redis primary.
pub fn warn_if_replicas_are_required(server: &Server) {
    if good_replicas(server).is_some() {
        log::warn!(
            "min-replicas-to-write is set, but a single server has no replicas, so it refuses \
             all writes; set it to 0 or run a cluster"
        );
    }
}
