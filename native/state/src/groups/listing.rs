//! Tells an operator that a directory holds only one group of a cluster, without opening its store.

use std::path::Path;
use std::sync::Arc;

use ferric_engine::io::Io;
use ferric_sharding::{GroupId, SlotSet};

use super::saved::{self, MAP_FILE};
use crate::acl::File;
use crate::sidecars::GROUP_LIST;

/// The name of a group's directory in a backup or a restore of all groups.
pub fn directory_name(id: GroupId) -> String {
    format!("group-{id}")
}

/// The sentence for the store of a group.
pub fn describe(id: GroupId, slots: &SlotSet) -> String {
    let slots = if slots.is_empty() { "no slots".into() } else { format!("the slots {slots}") };
    format!("this store is only part of a cluster: group {id}, with {slots}")
}

/// The contents of [`GROUP_LIST`]: that sentence, and a line for each known group.
pub fn text(id: GroupId, own: &SlotSet, all: &[(GroupId, &SlotSet)]) -> Vec<u8> {
    let line = |(id, slots): &(GroupId, &SlotSet)| format!("{} {slots}\n", directory_name(*id));
    (describe(id, own) + "\n" + &all.iter().map(line).collect::<String>()).into_bytes()
}

/// [`describe`] for a node's data directory, a backup or a restore. `None` if it has all slots.
pub fn describe_directory(io: &Arc<dyn Io>, dir: &Path) -> Option<String> {
    let read = |name| File::new(Arc::clone(io), dir.join(name)).read().ok();
    let of_node = read(MAP_FILE).and_then(|bytes| {
        let (tag, map) = saved::decode(&bytes).filter(|(_, map)| map.is_sharded())?;
        let own = map.groups().iter().find(|it| it.cluster == tag)?;
        Some(describe(own.id, &own.slots))
    });
    of_node.or_else(|| Some(String::from_utf8(read(GROUP_LIST)?).ok()?.lines().next()?.to_owned()))
}
