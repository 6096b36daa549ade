//! An immutable snapshot of who serves which slot. One call of the executor uses one snapshot.

use std::path::Path;
use std::sync::Arc;

use ferric_sharding::{Group, GroupId, Knowledge, Loss, Map, Owners, Record, SlotSet};

use super::Sources;

/// A group's position in the map of one snapshot. `None` for slots that have no known owner.
pub type Position = Option<usize>;

/// What a leader does with a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ownership {
    /// It runs the command.
    Serves,
    /// No group is known to serve the slot at the moment.
    Waits,
    /// Another group does.
    Elsewhere,
}

pub struct Routes {
    pub map: Map,
    /// The encoded map. Empty before the first split is planned: earlier releases know no maps.
    pub encoded: Arc<[u8]>,
    pub owners: Owners,
    /// The slots of each group, by position.
    pub slots: Vec<SlotSet>,
    /// This node's group. `None` before a new group has its slots.
    pub own: Position,
    /// Commands have to be routed by their slots.
    pub is_sharded: bool,
    /// Valid only while this node leads, like the following fields.
    pub record: Record,
    served: SlotSet,
    /// The group serves all of its slots.
    pub is_whole: bool,
    /// A move is handing over slots.
    pub is_paused: bool,
    /// Another Raft cluster has taken the place of this group.
    pub is_displaced: bool,
    /// Why this node serves nothing, if its store is from before its group.
    loss: Option<String>,
    /// Commands that span slots are refused.
    pub is_strict: bool,
    /// See [`Sources::guard`].
    _guard: Arc<()>,
}

impl Routes {
    /// The routes of the node with this name.
    pub fn new(sources: &Sources, name: &str) -> Routes {
        let Sources { knowledge, reminder_path, guard, .. } = sources;
        let Knowledge { map, tag, .. } = knowledge;
        let (record, served) =
            (knowledge.record().cloned().unwrap_or_default(), knowledge.served(name));
        let own = map.groups().iter().position(|group| group.cluster == *tag);
        let is_sharded = map.is_sharded() || own.is_none() && !map.groups().is_empty();
        let is_paused = knowledge.paused.is_some();
        // Until it has a map, a split's new group would pass for a cluster that was never split.
        let is_whole = served == record.slots && !is_paused && !record.is_provisional();
        let owners = map.owners();
        Routes {
            encoded: if map.groups().is_empty() { [].into() } else { map.encode().into() },
            map: map.clone(),
            slots: (0..map.groups().len()).map(|at| owners.slots_of(at)).collect(),
            owners,
            own,
            is_sharded,
            is_strict: is_sharded || record.refuses_several_slots() || !is_whole,
            is_whole,
            is_paused,
            is_displaced: knowledge.is_displaced(name),
            loss: knowledge.loss(name).map(|loss| explain(loss, reminder_path.as_deref())),
            served,
            record,
            _guard: Arc::clone(guard),
        }
    }

    pub fn group(&self, position: Position) -> Option<&Group> {
        self.map.groups().get(position?)
    }

    pub fn position_of(&self, id: GroupId) -> Position {
        self.map.groups().binary_search_by_key(&id, Group::id).ok()
    }

    /// Whether the map names another group than this node's.
    #[inline]
    pub fn is_foreign(&self, position: Position) -> bool {
        position.is_some() && position != self.own
    }

    /// Whether this node belongs to the group that has the cluster's users and tokens.
    pub fn is_in_first_group(&self) -> bool {
        !self.is_sharded || self.own.is_some() && self.owners.of(0) == self.own
    }

    /// On a leader: what to do with a command on this slot.
    #[inline]
    pub fn ownership_of(&self, slot: u16) -> Ownership {
        match self.served.contains(slot) {
            true => Ownership::Serves,
            false if self.is_foreign(self.owners.of(slot)) => Ownership::Elsewhere,
            false => Ownership::Waits,
        }
    }

    /// On a leader: what to do with a command for the whole group as it was in this epoch.
    pub fn ownership_of_group(&self, epoch: u64) -> Ownership {
        let known = self.group(self.own).map_or(0, |group| group.epoch);
        match epoch {
            _ if epoch < known => Ownership::Elsewhere,
            _ if epoch == self.record.epoch && self.is_whole => Ownership::Serves,
            _ => Ownership::Waits,
        }
    }

    /// The error line for a command whose group has not been reached in time.
    pub fn unreachable(&self, position: Position) -> String {
        match self.group(position) {
            Some(group) => format!(
                "CLUSTERDOWN This node cannot reach a leader of group {} (slots {})",
                group.id(),
                if group.slots.is_empty() { "none".into() } else { group.slots.to_string() }
            ),
            None => "CLUSTERDOWN This node knows no group for some slots. Name a node of that \
                     group with bin/ferricstore cluster meet"
                .into(),
        }
    }

    pub fn has_lost_group(&self) -> bool {
        self.loss.is_some()
    }

    /// Why this node serves nothing, if its store has taken the place of a group's.
    pub fn loss(&self) -> Option<String> {
        self.loss.clone()
    }

    /// Why the node with this name serves none of its data, if another cluster has its group.
    pub fn displacement(&self, name: &str) -> Option<String> {
        let id = self.record.id();
        self.is_displaced.then(|| match self.map.group_of(name).map(Group::id) {
            Some(listed) if listed != id => format!(
                "this node belongs to group {listed}, but has the data of group {id}; stop the \
                 nodes of group {listed}, and give them their own volumes or restore the backup's \
                 directory group-{listed}"
            ),
            _ => format!(
                "another cluster has taken the place of group {id}, and gets its commands; stop \
                 this one, or else stop that one and run `cluster meet NODE --force` here"
            ),
        })
    }

    /// The error line for a command that has timed out waiting on the leader.
    pub fn stalled(&self) -> String {
        if let Some(loss) = self.loss() {
            return format!("CLUSTERDOWN {loss}");
        }
        match &self.record.split {
            Some(split) => format!(
                "CLUSTERDOWN The new group {} has not started yet. See bin/ferricstore cluster \
                 status",
                split.slots.first().unwrap_or(0)
            ),
            None if self.is_paused || self.record.incoming.is_some() => {
                "CLUSTERDOWN A move of slots is stuck. See bin/ferricstore cluster status".into()
            }
            None => self.unreachable(None),
        }
    }
}

fn explain(loss: Loss, reminder: Option<&Path>) -> String {
    let (id, otherwise) = match loss {
        Loss::Announced(id) => {
            (id, "stop the other groups' nodes if they are left over, and restart this one".into())
        }
        Loss::Remembered(id) => {
            let path = reminder.unwrap_or(Path::new("")).display();
            (id, format!("delete {path} to give up the other groups"))
        }
        Loss::Incomplete(id) => {
            return format!(
                "the store of group {id} is from before slots moved to it, so it lacks their keys; \
                 restore a later backup of it, or all groups from this one. `cluster meet NODE \
                 --force` serves the slots instead, empty or with the part that it had copied"
            );
        }
    };
    format!(
        "this node belongs to group {id} of a sharded cluster, but lacks its data; mount or restore \
         it, or {otherwise}. `cluster meet NODE --force` joins with this store instead, and deletes \
         its keys of the other groups' slots"
    )
}
