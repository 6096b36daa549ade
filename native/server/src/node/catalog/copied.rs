//! The catalog in a cluster of several groups. Commands change it in every group, but the first
//! group is the authority: the others copy its catalog when theirs differs, as after an outage.

use super::{Stored, explain};
use crate::node::server::Server;
use crate::state::groups::Upkeep;

impl Server {
    /// Whether this node leads a group that takes its users and settings from the first one.
    pub(super) fn copies_catalog(&self) -> bool {
        let routes = self.groups().routes.load();
        routes.record.id() != 0 || routes.record.is_inherited_by(self.node_name())
    }

    /// Copies the first group's catalog if neither has changed since the previous call. A difference
    /// is otherwise likely to be a command that has not reached all groups yet.
    pub(crate) fn copy_first_catalog(&self, upkeep: &mut Upkeep) -> Result<(), String> {
        let Some(first) = self.router().first_catalog().filter(|_| self.copies_catalog()) else {
            return Ok(());
        };
        let revisions = (self.catalog_revision(), first.header.revision);
        let is_steady = std::mem::replace(&mut upkeep.revisions, revisions) == revisions;
        if !is_steady || upkeep.equal_revisions == revisions {
            return Ok(());
        }
        let copied = self.with_access(|access| {
            let stored = self.read_catalog(access)?;
            let Stored::Installed(own) = &stored else { return Ok(()) };
            if own.items() == first.items() {
                upkeep.equal_revisions = revisions;
            } else if own.header.revision == revisions.0 {
                let mut next = own.next();
                for name in own.items().keys().chain(first.items().keys()) {
                    if own.items().get(name) != first.items().get(name) {
                        next.set(name, first.items().get(name).cloned());
                    }
                }
                self.disconnect_revoked(&self.write_catalog(access, &stored, next)?);
                self.engine().sync_soon();
                log::info!("copied the users and settings of the first group");
            }
            Ok(())
        });
        copied.map_err(|fault| format!("cannot copy users and settings: {}", explain(fault)))
    }
}
