//! Copies the source's users without touching the standby's own.
//!
//! A user follows the source if it is missing here, or is as it was last copied, in either
//! direction. Any other user was defined by the standby's operator, who may need it to promote the
//! standby.

use std::collections::BTreeSet;

use crate::base::clock::steady_ms;
use crate::features::replication::Replication;
use crate::features::replication::source::state::shown;
use crate::features::replication::standby::{
    Users, copied_users, is_protected, store_copied_users,
};
use crate::node::catalog::{self, explain};
use crate::node::context::Outcome;
use crate::node::server::Server;
use crate::state::acl::{DEFAULT, User, is_word};

const RETRY_INTERVAL_MS: u64 = 1000;
/// Deleted users stay in the stored list, so that an older ACL file does not bring them back.
const MAX_DELETED_USERS: usize = 1024;

#[derive(Default)]
pub(super) struct CopiedUsers {
    needs_login: bool,
    wanted: Option<Users>,
    inherited: Users,
    /// The version of the server's users that was last compared with `wanted`.
    compared: Option<u64>,
    /// What was last copied. It is ahead of the stored list while the users cannot be stored.
    copied: Option<Users>,
    /// Set after a failure, by [`steady_ms`].
    retry_ms: Option<u64>,
    warnings: Vec<String>,
}

impl CopiedUsers {
    pub(super) fn receive(&mut self, needs_login: bool, mut users: Users, inherited: Users) {
        self.inherited = inherited;
        for users in [&mut users, &mut self.inherited] {
            users.retain(|name, _| name != DEFAULT && is_word(name));
            users.iter_mut().for_each(|(name, rules)| *rules = normalized(name, rules));
        }
        self.needs_login = needs_login;
        self.wanted = Some(users);
        self.compared = None;
    }

    /// Acts on changes at either end, and returns the warnings that apply.
    pub(super) fn update(&mut self, server: &Server) -> &[String] {
        let version = server.acl().version();
        let is_due = self.retry_ms.is_some_and(|at| steady_ms() >= at);
        if self.compared.replace(version) != Some(version) || is_due {
            self.warnings.clear();
            if self.needs_login && !is_protected(server) {
                self.warnings.push("the source needs a login, and this server does not".into());
            }
            self.retry_ms = self.copy(server).err().map(|fault| {
                self.warnings.push(format!("cannot store the source's users: {}", explain(fault)));
                steady_ms() + RETRY_INTERVAL_MS
            });
        }
        &self.warnings
    }

    fn copy(&mut self, server: &Server) -> Outcome {
        let Some(wanted) = &self.wanted else { return Ok(()) };
        let _alone = Replication::of(server).copying_users.lock();
        let stored = copied_users(server)?;
        let copied = self.copied.replace(wanted.clone()).unwrap_or_default();
        let mut changes = Vec::new();
        let mut kept = Vec::new();
        let earlier = [&stored, &copied, &self.inherited];
        let names: BTreeSet<_> =
            earlier.into_iter().chain([wanted]).flat_map(Users::keys).collect();
        for name in names {
            let own = server.acl().find(name).map(|it| normalized(name, &it.user().rules()));
            let new = wanted.get(name);
            if own.as_ref() == new {
                continue;
            } else if own.is_none() || earlier.iter().any(|it| it.get(name) == own.as_ref()) {
                changes.push((&name[..], new.map(|rules| User::from_rules(name, rules))));
            } else if new.is_some() {
                kept.push(&name[..]);
            }
        }
        if !kept.is_empty() {
            self.warnings.push(format!(
                "these users differ from the source's, which replace them after ACL DELUSER: {}",
                shown(&kept.join(&b' '))
            ));
        }
        let mut users = wanted.clone();
        for (name, rules) in copied.iter().chain(&stored) {
            if users.len() < wanted.len() + MAX_DELETED_USERS {
                users.entry(name.clone()).or_insert_with(|| rules.clone());
            }
        }
        if changes.is_empty() && stored == users && self.retry_ms.is_none() {
            return Ok(());
        }
        catalog::users::replace(server, &changes)?;
        store_copied_users(server, users)
    }
}

/// Rules as this release shows them after it has parsed them.
fn normalized(name: &[u8], rules: &[u8]) -> Vec<u8> {
    User::from_rules(name, rules).rules()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::replication::standby::forget_deleted_users;
    use crate::testing::Fixture;

    #[test]
    fn a_copy_in_progress_does_not_put_back_an_erased_user() {
        let fixture = Fixture::new();
        let (server, mut copier) = (&fixture.server, CopiedUsers::default());
        let mut copy = |users| {
            copier.receive(false, users, Users::new());
            assert_eq!(copier.update(server), [""; 0]);
        };
        for _ in 0..200 {
            copy(Users::from([(b"ann".to_vec(), b"on".to_vec())]));
            ferric_runtime::thread::scope(|scope| {
                let copying = scope.spawn(|| copy(Users::new()));
                while server.acl().find(b"ann").is_some() && !copying.is_finished() {
                    std::hint::spin_loop();
                }
                forget_deleted_users(server).expect("stored");
            });
            assert_eq!(copied_users(server).expect("read"), Users::new());
        }
    }
}
