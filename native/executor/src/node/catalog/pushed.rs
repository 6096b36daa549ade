//! The catalog on the forwarding links. A follower's store may lag, but a client that has changed
//! a user must see that on its own node at once.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::{Catalog, disconnect_revoked, install_over};
use crate::node::server::Server;

/// Makes the leader's catalog take effect, unless this node has become the leader.
pub(crate) fn install_from_leader(server: &Server, catalog: &Arc<Catalog>) {
    let mut installed = server.node.catalog.installed.lock();
    let is_installed = installed.as_ref().is_some_and(|it| Arc::ptr_eq(it, catalog));
    if is_installed || server.opening().has_led.load(SeqCst) {
        return;
    }
    server.node.catalog.is_pushed.store(true, SeqCst);
    let changed = install_over(server, &mut installed, catalog);
    drop(installed);
    disconnect_revoked(server, &changed);
}

/// Whether the store's catalog is to be ignored.
pub(super) fn follows_pushed_catalog(server: &Server) -> bool {
    server.node.catalog.is_pushed.load(SeqCst) && !server.opening().has_led.load(SeqCst)
}
