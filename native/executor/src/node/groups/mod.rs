//! What routing needs of a cluster of several groups. `features::groups` has the rest.
//!
//! A leader keeps its group's record in memory. Only a pause takes effect without being committed,
//! so whatever a leader serves or tells others is committed. Every node keeps a map of all groups.

pub mod place;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Access;
use ferric_sharding::{Group, Knowledge, Map, Member, Phase, Record};

use crate::node::server::Server;
use crate::state::groups::routes::Routes;
use crate::state::groups::stored::KEY;
use crate::state::groups::{Followed, Sources};

/// Changes what the routes are made of. `change` returns whether it has changed anything.
pub fn change_routes(server: &Server, change: impl FnOnce(&mut Sources) -> bool) -> bool {
    let groups = server.groups();
    let (mut sources, tag) = (groups.sources.lock(), server.gate().tag());
    let is_new_cluster = std::mem::replace(&mut sources.knowledge.tag, tag) != tag;
    let has_changed = is_new_cluster | change(&mut sources);
    if has_changed {
        groups.routes.store(Arc::new(Routes::new(&sources, server.node_name())));
        drop(sources);
        server.node.mesh.wake_inbound();
    }
    has_changed
}

/// Returns whether the map is this cluster's.
pub fn receive_map(server: &Server, map: &Map, is_from_own_group: bool, now_ms: u64) -> bool {
    let mut is_related = false;
    let has_changed = change_routes(server, |sources| {
        let own_epoch = |it: &Knowledge| {
            it.map.groups().iter().find(|own| own.cluster == it.tag).map(|own| own.epoch)
        };
        let before = own_epoch(&sources.knowledge);
        let receipt = sources.knowledge.receive(map, is_from_own_group, server.node_name());
        if own_epoch(&sources.knowledge) != before {
            // Commands for the slots that this group has been given begin to wait only now.
            sources.record_since_ms = None;
            server.groups().is_stalled.store(false, Relaxed);
        }
        is_related = receipt.is_related;
        receipt.has_changed
    });
    if has_changed {
        server.review_leader(now_ms);
    }
    is_related
}

/// Updates this group's entry if this node leads, and notes how long the record has stood.
pub(crate) fn review_groups(server: &Server, now_ms: u64) {
    let serves = server.serves();
    change_routes(server, |sources| {
        let since_ms = *sources.record_since_ms.get_or_insert(now_ms);
        let is_stalled = now_ms.saturating_sub(since_ms) >= server.node.router.timeout_ms();
        server.groups().is_stalled.store(is_stalled, Relaxed);
        serves && describe_group(server, sources)
    });
}

/// Returns whether the map has changed.
pub fn describe_group(server: &Server, sources: &mut Sources) -> bool {
    describe_with(server, sources, Map::describe)
}

pub fn describe_with(
    server: &Server,
    sources: &mut Sources,
    put: fn(&mut Map, u64, Group) -> bool,
) -> bool {
    let (name, knowledge) = (server.node_name(), &mut sources.knowledge);
    let record = knowledge.record().filter(|it| it.family != 0 && !it.is_unannounced(name));
    let Some(record) = record else { return false };
    let (family, cluster) = (record.family, knowledge.tag);
    let mut members = server.gate().group_members();
    let child = new_group(record, &mut members);
    let own = Group { leader: name.to_owned(), members, ..Group::of(record, cluster) };
    let (record, map) = (record.clone(), &mut knowledge.map);
    put(map, family, own) | child.is_some_and(|child| map.offer(&child)) | map.announce(&record)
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
    Some(Group {
        members: members.collect(),
        ..Group::of_split(record.epoch, split.slots.clone(), cluster)
    })
}

/// Whether the record in the store lets this node answer a read of `slot`, or without one a read
/// of any keys. Call it after the read: a trim only follows the record that allows it.
pub fn may_have_read(server: &Server, access: &mut Access<'_>, slot: Option<u16>) -> bool {
    let (key, followed) = (access.reserved_key(KEY), &server.groups().followed);
    let allows = |it: &Followed| slot.map_or(it.is_unrestricted, |slot| it.served.contains(slot));
    let is_allowed = access.read(&key, true, |entry| {
        let Some(entry) = entry else { return !server.groups().routes.load().has_lost_group() };
        let encoded = entry.image();
        if let Some(known) = followed.load().as_deref().filter(|it| it.encoded == *encoded) {
            return allows(known);
        }
        let Some(record) = Record::decode(&encoded) else { return false };
        let is_unrestricted = !record.refuses_several_slots() && record.split.is_none();
        let served = record.served_by(server.node_name());
        let read = Arc::new(Followed { encoded: encoded.into_owned(), served, is_unrestricted });
        followed.store(Some(Arc::clone(&read)));
        allows(&read)
    });
    is_allowed.unwrap_or_else(|_| {
        access.fetch_missing_in_background();
        false
    })
}
