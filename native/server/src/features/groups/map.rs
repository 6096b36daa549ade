//! Keeps the map of groups: this group's own entry, those that other nodes send, and the file.

use std::io::ErrorKind;

use ferric_sharding::{Cause, GroupId, Map, Record};

use super::correct_record_with;
use super::record::{commit_record, group_record, refresh_record};
use crate::base::clock::steady_ms;
use crate::node::catalog::Items;
use crate::node::catalog::copied::copy_cluster_catalog;
use crate::node::groups::{change_routes, describe_with, receive_map};
use crate::node::server::Server;
use crate::state::acl::File;
use crate::state::groups::saved::{self, MAP_FILE};

fn map_file(server: &Server) -> File {
    let settings = &server.node.settings;
    File::new(settings.io().clone(), settings.path().with_file_name(MAP_FILE))
}

/// Reads the saved map. Call it after [`Server::set_gate`].
pub fn load_group_map(server: &Server) {
    let file = map_file(server);
    let bytes = file.read().unwrap_or_else(|error| {
        if error.kind() != ErrorKind::NotFound {
            log::warn!("cannot read {}: {error}", file.path().display());
        }
        Vec::new()
    });
    let own = saved::decode(&bytes).filter(|(tag, _)| *tag == server.gate().tag());
    change_routes(server, |sources| {
        sources.listening_since_ms = steady_ms();
        own.is_some_and(|(_, map)| sources.knowledge.map.merge(&map) == Some(true))
    });
}

/// Writes the map unless the file has it, which is then in `saved`.
pub(super) fn save_map(server: &Server, saved: &mut Vec<u8>) -> Result<(), String> {
    let encoded = server.groups().routes.load().encoded.clone();
    if encoded.is_empty() {
        return Ok(());
    }
    let (file, bytes) =
        (map_file(server), [&server.gate().tag().to_le_bytes(), &*encoded].concat());
    if bytes != *saved || !file.exists() {
        let failed = |error| format!("cannot write {}: {error}", file.path().display());
        file.write(&bytes).map_err(failed)?;
        *saved = bytes;
    }
    Ok(())
}

/// Takes the newer entries of another node's map.
///
/// # Errors
/// That node belongs to an unrelated cluster, as far as this one knows.
pub fn merge_group_map(server: &Server, map: &Map) -> Result<(), String> {
    let is_related = receive_map(server, map, false, steady_ms());
    is_related.then_some(()).ok_or_else(|| "the groups belong to different clusters".into())
}

/// The group of `map` that this leader's store can stand for: the one that it is, or the one of
/// this node's name if it is older than that group, or empty.
///
/// # Errors
/// This node is not the leader, or its store has nothing to do with these groups.
pub fn group_to_replace(server: &Server, map: &Map) -> Result<GroupId, String> {
    let (record, name) = (group_record(server)?, server.node_name());
    match record.predates(map, name) {
        Some(group) => Ok(group.id()),
        None if record.family != 0 => Ok(record.id()),
        None => Err(format!("this cluster was never split, and no group has a node {name}")),
    }
}

/// Like [`merge_group_map`], but this node's group replaces any other Raft cluster with
/// its ID, which stops serving when it learns of that. See [`group_to_replace`].
/// `users` are the other node's, for a store that is older than the group.
///
/// # Errors
/// This node is not the leader, or the other belongs to an unrelated cluster.
pub fn take_over_group(server: &Server, map: &Map, users: &Items) -> Result<(), String> {
    let _changing = server.groups().changing.lock();
    let before = refresh_record(server)?;
    if let Some(lost) = before.predates(map, server.node_name()) {
        copy_cluster_catalog(server, users)?;
        commit_record(server, &before, Record::replacing(map.family, lost), Cause::Correction)?;
    }
    merge_group_map(server, map)?;
    correct_record_with(server, true)?;
    change_routes(server, |sources| describe_with(server, sources, Map::take_over));
    server.review_leader(steady_ms());
    Ok(())
}
