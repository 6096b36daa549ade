//! Changes users for good, on behalf of no client.

use super::{
    Stored, UNREADABLE, disconnect_revoked, has_catalog, items, read_catalog, write_catalog,
};
use crate::node::context::Outcome;
use crate::node::file_copies::record_files;
use crate::node::server::Server;
use crate::state::acl::User;

/// Replaces or removes users other than `default`: in a cluster's catalog, or else in memory and
/// in the ACL file. Only for threads that may block.
///
/// # Errors
/// The change is not stored. On a single server it is in effect all the same, and the next call
/// tries again to store it.
pub fn replace(server: &Server, changes: &[(&[u8], Option<User>)]) -> Outcome {
    if has_catalog(server) {
        return server.with_access(|access| {
            let stored = read_catalog(server, access)?;
            let Stored::Installed(before) = &stored else { return Err(UNREADABLE) };
            let mut next = before.next();
            for (name, user) in changes {
                next.set(&items::user_name(name), user.as_ref().map(User::rules));
            }
            disconnect_revoked(server, &write_catalog(server, access, &stored, next)?);
            Ok(())
        });
    }
    let acl = server.acl();
    let mut changed = Vec::new();
    for (name, user) in changes {
        match user {
            Some(user) => changed.push(acl.put(name, user.clone())),
            None => drop(acl.remove(name)),
        }
    }
    disconnect_revoked(server, &changed);
    acl.save_changes()?;
    server.with_access(|access| record_files(server, access))
}
