//! What a standby does not copy, but its clients would notice after a promotion.

use std::collections::{BTreeMap, BTreeSet};

use ferric_config::table;

use crate::node::server::Server;

/// Values by name. Settings that have their defaults are left out.
pub type Settings = BTreeMap<String, Vec<u8>>;

const DEFAULT_USER: &str = "the default user's password or rules";

/// The cluster-wide settings and the `default` user, whose rules have only hashes of passwords.
pub fn capture(server: &Server) -> Settings {
    let changes = server.config().cluster_wide_changes();
    let shared = changes.filter(|(name, _)| is_compared(name));
    let user = (DEFAULT_USER, server.acl().default().user().rules());
    shared.chain([user]).map(|(name, value)| (name.into(), value)).collect()
}

fn is_compared(parameter: &str) -> bool {
    !table::parameter(parameter.as_bytes()).is_some_and(|(_, it)| table::may_differ(it))
}

/// A warning that names what differs between this server and its source.
pub fn compare(server: &Server, source: &Settings) -> Option<String> {
    let own = capture(server);
    let names = own
        .keys()
        .chain(source.keys())
        .filter(|it| own.get(*it) != source.get(*it) && is_compared(it));
    let names = Vec::from_iter(names.map(String::as_str).collect::<BTreeSet<_>>()).join(", ");
    let names = names.replace(char::is_control, "?");
    (!names.is_empty()).then(|| format!("these settings differ from the source's: {names}"))
}
