//! Selects and closes connections for CLIENT KILL, and after changes to users.

use std::sync::Arc;

use ferric_runtime::random::HashSet;

use crate::node::context::Context;
use crate::node::server::Server;
use crate::state::acl::account::Account;
use crate::state::clients::{Client, Transport};
use crate::state::pubsub::Topic;

/// The ids of the clients, of any user, with a subscription that this user may not have.
pub fn revoked_subscribers(server: &Server, account: &Account) -> HashSet<u64> {
    let user = account.user();
    if user.selectors().any(|selector| selector.allows_all_channels()) {
        return HashSet::default();
    }
    let is_denied = |topic, name: &[u8]| !user.allows_channel(name, topic == Topic::Pattern);
    server.pubsub().subscribers_of(is_denied)
}

/// Returns a predicate for clients whose user was deleted, or is in `changed` and has lost
/// access to a subscribed channel.
pub(crate) fn revoked_clients(
    server: &Server,
    changed: &[Arc<Account>],
) -> impl Fn(&Client) -> bool + use<> {
    let of = |account: &Arc<Account>| (Arc::clone(account), revoked_subscribers(server, account));
    let revoked: Vec<_> = changed.iter().map(of).filter(|(_, ids)| !ids.is_empty()).collect();
    move |client| {
        client.account.load().is_closed()
            || revoked.iter().any(|(user, ids)| is(client, user) && ids.contains(&client.id))
    }
}

/// Whether a client is logged in as this user.
pub fn is(client: &Client, account: &Arc<Account>) -> bool {
    Arc::ptr_eq(&client.account.load(), account)
}

/// Closes the matching clients' connections and stops executing their commands. The caller's own
/// connection is closed after its reply, which waits for the [fence](super::fence).
pub fn disconnect(ctx: &mut Context<'_, '_>, matches: impl Fn(&Client) -> bool) -> usize {
    let own = ctx.caller.session.id();
    // The embedded API has no connection that could be closed.
    let mut listed = ctx.caller.server.clients().list();
    listed.retain(|client| client.peer.transport != Transport::Embedded && matches(client));
    for client in &listed {
        let fence = ctx.caller.session.running.fence.get_or_insert_default();
        if client.id == own {
            fence.closes_caller = true;
        } else {
            client.dismiss();
            fence.killed.insert(client.id);
        }
    }
    listed.len()
}
