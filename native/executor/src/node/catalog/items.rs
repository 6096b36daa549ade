//! Converts between a server's users and settings and the items of a catalog.
//!
//! | Name | Value |
//! |---|---|
//! | `user NAME` | The rules that `ACL LIST` shows; for `default`, without its passwords |
//! | `password` | The password hashes of `default`, or `nopass` |
//! | `requirepass` | The hash of that parameter, if it is set. `ACL LOAD` keeps this password |
//! | `setting NAME` | The value of a cluster-wide parameter that differs from its default |
//!
//! The password is an item of its own so that rotating it leaves the user's other rules alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::contents::Items;
use crate::state::acl::{Account, Acl, DEFAULT, User, password_rule};
use crate::state::config::Config;

const USER: &[u8] = b"user ";
const SETTING: &[u8] = b"setting ";
pub(super) const PASSWORD: &[u8] = b"password";
pub(super) const REQUIREPASS: &[u8] = b"requirepass";

pub(super) fn user_name(user: &[u8]) -> Vec<u8> {
    [USER, user].concat()
}

pub(super) fn setting_name(parameter: &str) -> Vec<u8> {
    [SETTING, parameter.as_bytes()].concat()
}

/// Whether the item comes from the users file.
pub(super) fn is_of_users(name: &[u8]) -> bool {
    name.starts_with(USER) || name == PASSWORD
}

/// The user that an item describes, unless that is `default`, which cannot be removed.
pub(super) fn removable_user(name: &[u8]) -> Option<&[u8]> {
    name.strip_prefix(USER).filter(|user| *user != DEFAULT)
}

pub(super) fn is_setting(name: &[u8]) -> bool {
    name.starts_with(SETTING)
}

/// The items that describe one user.
pub(super) fn of_user(name: &[u8], user: &User) -> Items {
    if name != DEFAULT {
        return Items::from([(user_name(name), user.rules())]);
    }
    let (rules, passwords) = user.rules_and_passwords();
    Items::from([(user_name(name), rules), (PASSWORD.to_vec(), passwords)])
}

/// The user of this name.
pub(super) fn user(items: &Items, name: &[u8]) -> Option<User> {
    let rules = items.get(&user_name(name))?;
    let passwords = items.get(PASSWORD).filter(|_| name == DEFAULT).map(Vec::as_slice);
    Some(User::from_rules(name, &[&rules[..], passwords.unwrap_or_default()].join(&b' ')))
}

/// The items that are in effect.
pub(super) fn capture(acl: &Acl, config: &Config) -> Items {
    let users = acl.users();
    let mut items: Items = users.iter().flat_map(|it| of_user(it.name(), &it.user())).collect();
    let required = config.required_password();
    items.extend((!required.is_empty()).then(|| (REQUIREPASS.to_vec(), required)));
    let settings = config.cluster_wide_changes();
    items.extend(settings.map(|(parameter, value)| (setting_name(parameter), value)));
    items
}

/// Puts `new` into effect in place of `old`, and returns the users that were created or changed.
pub(super) fn install(acl: &Acl, config: &Config, old: &Items, new: &Items) -> Vec<Arc<Account>> {
    install_settings(config, new);
    config.keep_password_if(|plaintext| password_rule(plaintext).as_ref() == new.get(REQUIREPASS));
    let differing = old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name));
    let names: BTreeSet<&[u8]> = differing
        .filter_map(|name| if name == PASSWORD { Some(DEFAULT) } else { name.strip_prefix(USER) })
        .collect();
    let mut changed = Vec::new();
    for name in names {
        match user(new, name) {
            Some(user) => changed.push(acl.put(name, user)),
            None if name == DEFAULT => {}
            None => drop(acl.remove(name)),
        }
    }
    changed
}

pub(super) fn install_settings(config: &Config, items: &Items) {
    config.set_cluster_wide(|parameter| items.get(&setting_name(parameter)));
}
