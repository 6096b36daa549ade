//! Selects and closes connections for CLIENT KILL, and after changes to users.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::random::HashSet;

use crate::node::context::Context;
use crate::node::server::Server;
use crate::state::acl::account::Account;
use crate::state::clients::{Client, Transport};
use crate::state::pubsub::Topic;

/// The ids of the clients, of any user, with a subscription that this user may not have.
fn revoked_subscribers(server: &Server, account: &Account) -> HashSet<u64> {
    let user = account.user();
    if user.selectors().any(|selector| selector.allows_all_channels()) {
        return HashSet::default();
    }
    let is_denied = |topic, name: &[u8]| !user.allows_channel(name, topic == Topic::Pattern);
    server.pubsub().subscribers_of(is_denied)
}

/// Returns a predicate for clients that have [lost their access](Client::has_lost_access), or whose
/// user is in `changed` and has lost a subscribed channel.
pub fn revoked_clients(
    server: &Server,
    changed: &[Arc<Account>],
) -> impl Fn(&Client) -> bool + use<> {
    let of = |account: &Arc<Account>| (Arc::clone(account), revoked_subscribers(server, account));
    // ACL LOAD may change thousands of users, and each costs a scan of all channels.
    let clients = if changed.is_empty() { Vec::new() } else { server.clients().list() };
    let subscribers = clients.iter().filter(|client| client.is_subscriber());
    let users: HashSet<_> = subscribers.map(|it| it.account.load().name().to_vec()).collect();
    let changed = changed.iter().filter(|account| users.contains(account.name()));
    let revoked: Vec<_> = changed.map(of).filter(|(_, ids)| !ids.is_empty()).collect();
    let databases = server.databases();
    move |client| {
        let has_lost_channel =
            revoked.iter().any(|(user, ids)| is(client, user) && ids.contains(&client.id));
        !client.is_sentinel.load(Relaxed) && (has_lost_channel || client.has_lost_access(databases))
    }
}

/// Closes the connections of [`revoked_clients`], for a change that no local client has requested.
pub fn disconnect_revoked(server: &Server, changed: &[Arc<Account>]) {
    let is_revoked = revoked_clients(server, changed);
    for client in server.clients().list() {
        if client.peer.transport != Transport::Embedded && is_revoked(&client) {
            client.revoke();
        }
    }
}

/// Whether a client is logged in as this user.
pub fn is(client: &Client, account: &Arc<Account>) -> bool {
    Arc::ptr_eq(&client.account.load(), account)
}

/// Closes the matching clients' connections and stops executing their commands. The caller's own
/// connection is closed after its reply, which waits for the [fence](super::fence).
pub fn disconnect(ctx: &mut Context<'_, '_>, matches: impl Fn(&Client) -> bool) -> usize {
    let mut listed = ctx.caller.server.clients().list();
    listed.retain(|client| matches(client));
    disconnect_listed(ctx, listed)
}

/// Like [`disconnect`], for clients that the caller has found.
pub fn disconnect_listed(ctx: &mut Context<'_, '_>, mut listed: Vec<Arc<Client>>) -> usize {
    let own = ctx.caller.session.id();
    // The embedded API has no connection that could be closed.
    listed.retain(|client| client.peer.transport != Transport::Embedded);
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
