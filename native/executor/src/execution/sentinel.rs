//! Admission of commands on the Sentinel port.

use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_resp::Protocol;

use crate::node::context::Args;
use crate::node::discovery::Service;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::refusal::{self, Refusal};

/// Whether a Sentinel's client may run a command. Replaces the store's admission checks.
pub fn admit(
    server: &Server,
    session: &Session,
    entry: &CommandEntry,
    args: Args<'_>,
) -> Result<(), Refusal> {
    if server.handlers(session)[entry.index].is_none() {
        return Err(refusal::unknown(args));
    }
    if !entry.accepts(args.len()) {
        return Err(refusal::arity(entry));
    }
    if session.service != (Service::Sentinel { is_logged_in: true }) && !entry.has(Flag::NoAuth) {
        return Err(Refusal::of(entry, refusal::NO_AUTH));
    }
    let is_listening = session.is_subscriber() && session.protocol() == Protocol::Resp2;
    if is_listening && !entry.is(Trait::ForSubscribers) {
        return Err(refusal::subscribed(entry));
    }
    Ok(())
}
