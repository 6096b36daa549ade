//! What a standby does not copy, but its clients would notice after a promotion.

use std::collections::{BTreeMap, BTreeSet};

use crate::node::server::Server;

/// Values by name. Settings that have their defaults are left out.
pub type Settings = BTreeMap<String, Vec<u8>>;

const DEFAULT_USER: &str = "the default user's password or rules";
/// The beginnings of the parameters that describe a server's place or its links.
const LOCAL: [&str; 5] = ["serve-replicas", "feed-retention", "master", "tls-", "cluster-"];

/// The cluster-wide settings and the `default` user, whose rules have only hashes of passwords.
pub fn capture(server: &Server) -> Settings {
    let changes = server.config().cluster_wide_changes();
    let shared = changes.filter(|(name, _)| !LOCAL.iter().any(|it| name.starts_with(it)));
    let user = (DEFAULT_USER, server.acl().default().user().rules());
    shared.chain([user]).map(|(name, value)| (name.into(), value)).collect()
}

/// A warning that names what differs between this server and its source.
pub fn compare(server: &Server, source: &Settings) -> Option<String> {
    let own = capture(server);
    let names = own.keys().chain(source.keys()).filter(|it| own.get(*it) != source.get(*it));
    let names = Vec::from_iter(names.map(String::as_str).collect::<BTreeSet<_>>()).join(", ");
    let names = names.replace(char::is_control, "?");
    (!names.is_empty()).then(|| format!("these settings differ from the source's: {names}"))
}
