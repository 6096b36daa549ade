//! The checks of the Redis Cluster port. It refuses keys in several slots, other databases, and
//! commands that must go to the leader.
//!
//! With one group the first two would work. They are refused as in Redis, so that applications on
//! this port do not come to depend on them.

use ferric_commands::slot::slot_of;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};

use crate::node::context::Args;
use crate::node::discovery::topology::Topology;
use crate::node::server::Server;
use crate::node::session::Session;

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// Whether a command of a client in cluster mode may run, or be forwarded, from here.
///
/// # Errors
/// The error line, without its `-`.
pub fn check_slots(
    server: &Server,
    session: &Session,
    entry: &CommandEntry,
    args: Args<'_>,
) -> Result<(), Vec<u8>> {
    if let Some(multi) = session.multi().filter(|_| entry.is(Trait::RunsTransaction)) {
        // The queued commands were accepted here, so EXEC is forwarded if the leader has changed
        // since.
        let mut slot = None;
        return multi.queue().try_for_each(|(entry, args)| add_slots(&mut slot, entry, &args));
    }
    let (inner, inner_args) = table::wrapped(entry, args).unwrap_or((entry, args));
    if !inner.accepts(inner_args.len()) {
        // ONCE replies with the error.
        return Ok(());
    }
    if let Some(operation) = table::use_of_other_database(inner, inner_args) {
        return Err(format!("ERR {operation} is not allowed in cluster mode").into());
    }
    let mut slot = None;
    add_slots(&mut slot, inner, inner_args)?;
    // Every node of a group serves its shard channels, and any node takes SPUBLISH.
    let is_served =
        |slot| !entry.is(Trait::SubscribesToChannels) || !server.groups().is_foreign_slot(slot);
    let Some(slot) = slot.filter(|slot| !(entry.has(Flag::Pubsub) && is_served(*slot))) else {
        return Ok(());
    };
    let reads_here = session.is_readonly() && !entry.has(Flag::Write);
    if reads_here && !server.groups().is_foreign_slot(slot) {
        Ok(())
    } else {
        redirect(server, session, slot)
    }
}

/// Sends the client to the leader, if that is another node and can be reached. Otherwise the
/// command is held until there is a leader, which spares the client its own retries.
pub fn redirect(server: &Server, session: &Session, slot: u16) -> Result<(), Vec<u8>> {
    let master = match Topology::of_foreign_slot(server, session.peer(), slot) {
        None if server.serves() => return Ok(()),
        None => Topology::of(server, Some(session.peer()), |it| it.cluster_port).master,
        Some(Some(topology)) => topology.master,
        Some(None) => return Ok(()),
    };
    if master.is_own || !master.is_up {
        return Ok(());
    }
    Err(format!("MOVED {slot} {}:{}", master.announced.host, master.announced.cluster_port).into())
}

fn add_slots(slot: &mut Option<u16>, entry: &CommandEntry, args: Args<'_>) -> Result<(), Vec<u8>> {
    let channels = table::shard_channels_of(entry, args);
    let keys = table::keys_of(entry, args).unwrap_or_default();
    let mut names = keys.iter().map(|key| args[key.position]).chain(channels.iter().copied());
    let is_same = names.all(|name| {
        let own = slot_of(name);
        *slot.get_or_insert(own) == own
    });
    if is_same { Ok(()) } else { Err(CROSS_SLOT.into()) }
}
