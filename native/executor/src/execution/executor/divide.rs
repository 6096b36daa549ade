//! How a follower divides a transaction: the leader runs its part first, and this node the rest.

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Runs, Trait};

use crate::execution::once;
use crate::node::forward::{is_cluster_wide, is_for_leader};
use crate::state::config::Config;
use crate::state::transactions::{Multi, QueuedArgs};

/// The cluster-wide parameters of a CONFIG SET, as a command.
pub(crate) fn cluster_wide_part<'a>(args: &[&'a [u8]]) -> QueuedArgs<'a> {
    let shared = args[2..].as_chunks::<2>().0.iter().filter(|pair| is_cluster_wide(pair[0]));
    args[..2].iter().chain(shared.flatten()).copied().collect()
}

/// The part of a queued command that is sent to the leader. A CONFIG SET that is invalid in a
/// transaction is sent whole, so that the leader refuses all of it.
pub(crate) fn leaders_part<'a>(
    entry: &CommandEntry,
    args: QueuedArgs<'a>,
    config: &Config,
) -> QueuedArgs<'a> {
    if entry.command.runs != Runs::ByParameter || !args.len().is_multiple_of(2) {
        return args;
    }
    let pairs: Vec<_> = args[2..].as_chunks::<2>().0.iter().map(|it| (it[0], it[1])).collect();
    let is_valid = config.listener_changes(&pairs).is_ok_and(|asked| asked.is_empty());
    if is_valid { cluster_wide_part(&args) } else { args }
}

/// Refuses a transaction that would behave differently than on the leader.
///
/// # Errors
/// The error line, without its `-`.
pub(crate) fn check_divisible(multi: &Multi) -> Result<(), String> {
    let refuse = |entry: &CommandEntry, position: &str| {
        let name = entry.full_name.replace('|', " ").to_uppercase();
        Err(format!(
            "EXECABORT Transaction discarded because a follower cannot run {name} {position}. \
             Send it before MULTI."
        ))
    };
    // ONCE stores the whole reply, so the leader runs all of such a transaction.
    let is_whole = once::is_marked(multi);
    let mut changer = None;
    for (entry, args) in multi.queue() {
        let has_local = || args.iter().skip(2).step_by(2).any(|name| !is_cluster_wide(name));
        if is_whole && entry.command.runs == Runs::ByParameter && has_local() {
            return refuse(entry, "of a local setting with ONCE");
        }
        if changes_connection(entry, &args) {
            if is_whole {
                return refuse(entry, "with ONCE");
            }
            changer = changer.or(Some(entry));
        } else if let Some(changer) = changer
            && entry.command.runs != Runs::Node
            && is_for_leader(entry, &args)
        {
            return refuse(changer, "before a data command");
        }
    }
    Ok(())
}

/// Whether a command that runs on this node changes what the connection's later commands do.
fn changes_connection(entry: &CommandEntry, args: Args<'_>) -> bool {
    match entry.command.runs {
        Runs::Login => args.len() > 1,
        Runs::Announced => true,
        _ => entry.is(Trait::ChangesConnection),
    }
}
