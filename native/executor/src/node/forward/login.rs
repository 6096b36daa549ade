//! Logins that a follower has accepted without asking the leader.
//!
//! An operator must be able to log in to a partitioned node, although its users may be outdated.
//! Such a login ends as soon as the node learns that it may have been wrong.

use std::sync::Arc;

use crate::node::server::Server;
use crate::node::session::Session;

/// The state against which an unverified login was checked.
#[derive(Clone, Copy)]
pub struct UnverifiedLogin {
    /// The revision of the users.
    revision: u64,
    /// Tokens are data, so revoking one does not change that revision.
    is_by_token: bool,
}

/// Must be called before a login is checked against this node's users. `None` if they are the
/// leader's.
pub fn unverified_login(server: &Server) -> Option<UnverifiedLogin> {
    (server.forwards() && !server.serves()).then(|| UnverifiedLogin {
        revision: server.node.catalog.catalog_revision(),
        is_by_token: false,
    })
}

/// Whether this node leads or has a link to the leader, and so has the current users.
pub fn has_current_users(server: &Server) -> bool {
    server.serves() || server.node.router.target().is_some()
}

impl UnverifiedLogin {
    pub fn by_token(self, is_by_token: bool) -> UnverifiedLogin {
        UnverifiedLogin { is_by_token, ..self }
    }
}

impl Session {
    /// Whether the session's login is no longer valid.
    #[inline]
    pub(crate) fn has_outdated_login(&mut self, server: &Server) -> bool {
        let Some(login) = self.forward.unverified else { return false };
        // Read first, because a leader's users are installed before the leader becomes known.
        let is_current = has_current_users(server);
        let needs_none =
            !server.acl().is_closed() && Arc::ptr_eq(self.account(), server.acl().default());
        let is_outdated = !needs_none
            && self.is_authenticated()
            && (login.revision != server.node.catalog.catalog_revision()
                || login.is_by_token && is_current);
        if is_current && !is_outdated {
            self.forward.unverified = None;
        }
        is_outdated
    }
}
