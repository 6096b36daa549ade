//! Keeps the map of groups: this group's own entry, those that other nodes send, and the file.

use std::io::ErrorKind;
use std::sync::atomic::Ordering::Relaxed;

use ferric_sharding::{Group, GroupId, Map, Member, Phase, Record};

use crate::base::clock::steady_ms;
use crate::node::catalog::Items;
use crate::node::server::Server;
use crate::state::acl::File;
use crate::state::groups::Sources;
use crate::state::groups::saved::{self, MAP_FILE};

impl Server {
    fn map_file(&self) -> File {
        let settings = self.settings_file();
        File::new(settings.io().clone(), settings.path().with_file_name(MAP_FILE))
    }

    /// Reads the saved map. Call it after [`Server::set_gate`].
    pub fn load_group_map(&self) {
        let file = self.map_file();
        let bytes = file.read().unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                log::warn!("cannot read {}: {error}", file.path().display());
            }
            Vec::new()
        });
        let own = saved::decode(&bytes).filter(|(tag, _)| *tag == self.cluster_tag());
        self.change_routes(|sources| {
            sources.listening_since_ms = steady_ms();
            own.is_some_and(|(_, map)| sources.knowledge.map.merge(&map) == Some(true))
        });
    }

    /// Writes the map unless the file has it, which is then in `saved`.
    pub(super) fn save_map(&self, saved: &mut Vec<u8>) -> Result<(), String> {
        let encoded = self.groups().routes.load().encoded.clone();
        if encoded.is_empty() {
            return Ok(());
        }
        let (file, bytes) =
            (self.map_file(), [&self.cluster_tag().to_le_bytes(), &*encoded].concat());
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
    pub fn merge_group_map(&self, map: &Map) -> Result<(), String> {
        let is_related = self.receive_map(map, false, steady_ms());
        is_related.then_some(()).ok_or_else(|| "the groups belong to different clusters".into())
    }

    /// The group of `map` that this leader's store can stand for: the one that it is, or the one of
    /// this node's name if it is older than that group, or empty.
    ///
    /// # Errors
    /// This node is not the leader, or its store has nothing to do with these groups.
    pub fn group_to_replace(&self, map: &Map) -> Result<GroupId, String> {
        let (record, name) = (self.group_record()?, self.node_name());
        match record.predates(map, name) {
            Some(group) => Ok(group.id()),
            None if record.family != 0 => Ok(record.id()),
            None => Err(format!("this cluster was never split, and no group has a node {name}")),
        }
    }

    /// Like [`Server::merge_group_map`], but this node's group replaces any other Raft cluster with
    /// its ID, which stops serving when it learns of that. See [`Server::group_to_replace`].
    /// `users` are the other node's, for a store that is older than the group.
    ///
    /// # Errors
    /// This node is not the leader, or the other belongs to an unrelated cluster.
    pub fn take_over_group(&self, map: &Map, users: &Items) -> Result<(), String> {
        let _changing = self.groups().changing.lock();
        if let Some(lost) = self.refresh_record()?.predates(map, self.node_name()) {
            self.copy_cluster_catalog(users)?;
            self.commit_record(Record::replacing(map.family, lost))?;
        }
        self.merge_group_map(map)?;
        self.correct_record()?;
        self.change_routes(|sources| self.describe_with(sources, Map::take_over));
        self.review_leader(steady_ms());
        Ok(())
    }

    /// Returns whether the map is this cluster's.
    pub(crate) fn receive_map(&self, map: &Map, is_from_own_group: bool, now_ms: u64) -> bool {
        let mut is_related = false;
        let has_changed = self.change_routes(|sources| {
            let receipt = sources.knowledge.receive(map, is_from_own_group, self.node_name());
            is_related = receipt.is_related;
            receipt.has_changed
        });
        if has_changed {
            self.review_leader(now_ms);
        }
        is_related
    }

    /// Updates this group's entry if this node leads, and notes how long the record has stood.
    pub(crate) fn review_groups(&self, now_ms: u64) {
        let serves = self.serves();
        self.change_routes(|sources| {
            let since_ms = *sources.record_since_ms.get_or_insert(now_ms);
            let is_stalled = now_ms.saturating_sub(since_ms) >= self.router().timeout_ms();
            self.groups().is_stalled.store(is_stalled, Relaxed);
            serves && self.describe_group(sources)
        });
    }

    /// Returns whether the map has changed.
    pub(super) fn describe_group(&self, sources: &mut Sources) -> bool {
        self.describe_with(sources, Map::describe)
    }

    fn describe_with(&self, sources: &mut Sources, put: fn(&mut Map, u64, Group) -> bool) -> bool {
        let (name, knowledge) = (self.node_name(), &mut sources.knowledge);
        let record = knowledge.record().filter(|it| it.family != 0 && !it.is_inherited_by(name));
        let Some(record) = record else { return false };
        let (family, cluster) = (record.family, knowledge.tag);
        let mut members = self.group_members();
        let child = new_group(record, &mut members);
        let (epoch, slots, leader) = (record.epoch, record.slots.clone(), name.to_owned());
        let own = Group { epoch, generation: 0, version: 0, slots, cluster, leader, members };
        let map = &mut knowledge.map;
        put(map, family, own) | child.is_some_and(|child| map.offer(&child))
    }
}

/// The first entry of a group that has just received its slots. Its nodes leave `members`.
fn new_group(record: &Record, members: &mut Vec<Member>) -> Option<Group> {
    let split = record.split.as_ref()?;
    let Phase::HandedOver(cluster) = split.phase else { return None };
    members.retain(|member| !record.is_inherited_by(&member.name));
    let members = split.nodes.iter().map(|node| Member {
        name: node.name.clone(),
        address: node.address.clone(),
        ..Member::default()
    });
    let (epoch, slots, leader) = (record.epoch, split.slots.clone(), String::new());
    Some(Group {
        epoch,
        generation: 0,
        version: 0,
        slots,
        cluster,
        leader,
        members: members.collect(),
    })
}
