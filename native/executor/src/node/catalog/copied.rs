//! The catalog in a cluster of several groups. Commands change it in every group, but the first
//! group is the authority: the others copy its catalog when theirs differs, as after an outage.

use std::time::Duration;

use ferric_runtime::{thread, time};

use super::{
    Items, Stored, catalog_items, disconnect_revoked, explain, read_catalog, write_catalog,
};
use crate::node::server::Server;
use crate::state::groups::Upkeep;

/// How long a group that returns waits for the first one. It has to serve without that group too.
pub(super) const FIRST_GROUP_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Whether this node leads a group that takes its users and settings from the first one.
pub(super) fn copies_catalog(server: &Server) -> bool {
    let routes = server.groups().routes.load();
    routes.record.id() != 0 || routes.record.is_inherited_by(server.node_name())
}

/// Copies the first group's catalog if neither has changed since the previous call. A difference
/// is otherwise likely to be a command that has not reached all groups yet.
pub fn copy_first_catalog(server: &Server, upkeep: &mut Upkeep) -> Result<(), String> {
    let Some(first) = server.node.router.first_catalog().filter(|_| copies_catalog(server)) else {
        return Ok(());
    };
    let revisions = (server.node.catalog.catalog_revision(), first.header.revision);
    let is_steady = std::mem::replace(&mut upkeep.revisions, revisions) == revisions;
    if !is_steady || upkeep.equal_revisions == revisions {
        return Ok(());
    }
    if copy_catalog(server, first.items(), revisions.0)? {
        upkeep.equal_revisions = revisions;
    }
    Ok(())
}

/// Copies the first group's catalog before a group that was down serves again, so that it does
/// not accept users who have been deleted meanwhile.
pub fn copy_catalog_after_outage(server: &Server) -> Result<(), String> {
    let (router, routes) = (&server.node.router, server.groups().routes.load_full());
    if routes.record.id() == 0 || routes.map.group(0).is_none() || !router.is_returning() {
        return Ok(());
    }
    let deadline = time::now() + FIRST_GROUP_TIMEOUT;
    while router.first_catalog().is_none() && !router.is_down(0) && time::now() < deadline {
        thread::sleep(POLL_INTERVAL);
    }
    let Some(first) = router.first_catalog() else { return Ok(()) };
    copy_catalog(server, first.items(), server.node.catalog.catalog_revision()).map(drop)
}

/// Gives a store that replaces a lost group the users and settings of the other groups. If it is
/// the first group, they would otherwise copy its own, which may have no password.
pub fn copy_cluster_catalog(server: &Server, items: &Items) -> Result<(), String> {
    copy_catalog(server, items, server.node.catalog.catalog_revision())?;
    let is_copied = catalog_items(server) == *items;
    is_copied
        .then_some(())
        .ok_or_else(|| "this cluster's users have just changed; try again".into())
}

/// Copies `first` if this group's catalog is still at `revision`. Returns whether the two were
/// equal.
fn copy_catalog(server: &Server, first: &Items, revision: u64) -> Result<bool, String> {
    let copied = server.with_access(|access| {
        let stored = read_catalog(server, access)?;
        let Stored::Installed(own) = &stored else { return Ok(false) };
        let is_equal = own.items() == first;
        if !is_equal && own.header.revision == revision {
            let mut next = own.next();
            for name in own.items().keys().chain(first.keys()) {
                if own.items().get(name) != first.get(name) {
                    next.set(name, first.get(name).cloned());
                }
            }
            disconnect_revoked(server, &write_catalog(server, access, &stored, next)?);
            server.engine().sync_soon();
            log::info!("copied the users and settings of the first group");
        }
        Ok(is_equal)
    });
    copied.map_err(|fault| format!("cannot copy users and settings: {}", explain(fault)))
}
