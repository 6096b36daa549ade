//! The NIFs with which Elixir shows and changes the groups of a cluster; see `ferric_sharding`.
//!
//! All of them may wait for the disk. Most fail while the node's store is not open.

use std::sync::Arc;

use ferric_cluster::Node;
use ferric_cluster::machine::Peer;
use ferric_server::Server;
use ferric_server::archive::inherit_archive;
use ferric_server::discovery::id_of;
use ferric_server::groups;
use ferric_sharding::{
    Change, Map, Member, Move, MoveChange, NewGroup, Phase, Record, Retired, SlotSet, Split,
};
use rustler::{Atom, Binary, Env, NifMap, NifTaggedEnum, NifUnitEnum, ResourceArc, Term};

use super::ClusterNode;
use super::moves::MoveTerm;
use crate::terms::binary;
use crate::{atoms, waiting};

/// The default rate of a move.
const SPLIT_BYTES_PER_SECOND: u64 = 128 << 20;

/// A node's name and peer address.
type NodeTerm = (String, String);

/// Unique, and the same after a restart.
pub(super) fn identity_of(cluster: u128, id: u64) -> Vec<u8> {
    [&cluster.to_le_bytes()[..], &id.to_le_bytes()].concat()
}

/// The members of the group that `own` leads, sorted by name.
pub(super) fn members_of(node: &Node, own: &Peer) -> Vec<Member> {
    let (view, status) = (node.cluster_view(), node.status());
    let peers = status.peers.iter().map(|peer| (&peer.name, &peer.address, peer.id));
    let members =
        peers.chain([(&own.name, &own.address, Some(status.id))]).map(|(name, address, id)| {
            let member =
                Member { name: name.clone(), address: address.clone(), ..Member::default() };
            match view.nodes.iter().find(|voter| Some(voter.id) == id) {
                Some(voter) => Member {
                    announced: voter.announced.clone(),
                    id: id_of(&identity_of(view.cluster, voter.id)),
                    is_reachable: voter.is_reachable,
                    ..member
                },
                None => member,
            }
        });
    let mut members: Vec<Member> = members.collect();
    members.sort();
    members
}

#[derive(NifMap)]
#[rustler(encode)]
struct RecordTerm {
    id: u16,
    epoch: u64,
    slots: String,
    strict: bool,
    /// This is still the parent's record.
    inherited: bool,
    split: Option<SplitTerm>,
    trim: Option<TrimTerm>,
    outgoing: Option<MoveTerm>,
    /// The source and the slots of the move that it receives.
    incoming: Option<(u16, String)>,
    closed: bool,
    handovers: u64,
    family: u64,
    origin: u64,
}

#[derive(NifMap)]
pub(super) struct SplitTerm {
    id: u64,
    pub(super) slots: String,
    nodes: Vec<NodeTerm>,
    trim_rate: u64,
    phase: PhaseTerm,
    /// The plan's estimate of the data.
    bytes: u64,
}

#[derive(NifUnitEnum)]
enum PhaseTerm {
    Copying,
    Frozen,
    HandedOver,
    Aborting,
}

#[derive(NifMap)]
#[rustler(encode)]
struct TrimTerm {
    deleted: u64,
    /// The database and the cursor of its scan.
    position: (u16, u64),
    keys_per_second: u64,
}

#[derive(NifTaggedEnum)]
pub(super) enum ChangeTerm {
    Strict(bool),
    Plan(SplitTerm),
    /// With whether the parent owns its archive.
    Activate(u64, bool),
    Abort,
    Finish(u64),
    TrimRate(u64),
    Move(MoveTerm),
    MoveRate(u64),
    AbortMove,
    /// With the ID of the source.
    AbandonMove(u16),
    Close,
    /// With the group's number of handovers.
    Retire(u16, u64),
}

#[derive(NifMap)]
#[rustler(encode)]
struct GroupTerm {
    id: u16,
    epoch: u64,
    slots: String,
    slot_count: usize,
    tag: u64,
    leader: Option<String>,
    members: Vec<NodeTerm>,
    handovers: u64,
}

#[derive(NifMap)]
#[rustler(encode)]
struct ViolationTerm {
    command: String,
    reason: String,
    count: u64,
    age_ms: u64,
}

impl SplitTerm {
    fn of(split: &Split) -> SplitTerm {
        SplitTerm {
            id: split.id,
            slots: split.slots.to_string(),
            nodes: split.nodes.iter().map(|it| (it.name.clone(), it.address.clone())).collect(),
            trim_rate: split.trim_rate,
            bytes: 0,
            phase: match split.phase {
                Phase::Copying => PhaseTerm::Copying,
                Phase::Frozen => PhaseTerm::Frozen,
                Phase::HandedOver(_) => PhaseTerm::HandedOver,
                Phase::Aborting => PhaseTerm::Aborting,
            },
        }
    }

    /// `None` unless the cluster with this tag has planned the move as a split.
    fn of_move(outgoing: &Move, tag: u64) -> Option<SplitTerm> {
        let new_group = outgoing.new_group.as_ref().filter(|it| it.source_cluster == tag)?;
        Some(SplitTerm {
            id: outgoing.id.number,
            slots: outgoing.slots.to_string(),
            nodes: new_group.nodes.iter().map(|it| (it.name.clone(), it.address.clone())).collect(),
            trim_rate: new_group.trim_rate,
            phase: match outgoing.is_handed_over() {
                true => PhaseTerm::HandedOver,
                false => PhaseTerm::Copying,
            },
            bytes: outgoing.planned_bytes,
        })
    }

    /// Its move, as it begins on this node.
    pub(super) fn plan(self, source: &ClusterNode) -> Result<Move, String> {
        let node = |(name, address)| ferric_sharding::Node { name, address };
        let new_group = NewGroup {
            nodes: self.nodes.into_iter().map(node).collect(),
            trim_rate: self.trim_rate,
            source_cluster: source.node.tag(),
        };
        let planned = Move::of_split(self.id, self.slots.parse()?, new_group);
        Ok(Move { planned_bytes: self.bytes, bytes_per_second: SPLIT_BYTES_PER_SECOND, ..planned })
    }
}

impl ClusterNode {
    fn open_server(&self) -> Result<Arc<Server>, String> {
        let server = self.server().filter(|server| server.is_open() && !server.is_replaced());
        server.ok_or_else(|| "the store is not open".into())
    }

    fn group_map(&self) -> Map {
        let server = self.latest.lock().get();
        server.map(|server| server.groups().group_map()).unwrap_or_default()
    }

    fn record_term(&self, record: &Record) -> RecordTerm {
        let trim = record.trim;
        let split = record.outgoing.as_ref().and_then(|it| SplitTerm::of_move(it, self.node.tag()));
        RecordTerm {
            id: record.id(),
            epoch: record.epoch,
            slots: record.slots.to_string(),
            strict: record.is_strict,
            inherited: record.is_inherited_by(&self.name),
            split: record.split.as_ref().map(SplitTerm::of).or(split),
            trim: trim.map(|it| TrimTerm {
                deleted: it.deleted,
                position: (it.database, it.cursor),
                keys_per_second: it.keys_per_second,
            }),
            outgoing: record.outgoing.as_ref().map(MoveTerm::of),
            incoming: record.incoming.as_ref().map(|it| (it.source, it.slots.to_string())),
            closed: record.is_closed,
            handovers: record.handovers,
            family: record.family,
            origin: record.origin,
        }
    }
}

/// Runs `work` on the open server, and then wakes the embedded callers that it has released.
pub(super) fn with_server<T>(
    env: Env<'_>,
    node: &ClusterNode,
    work: impl FnOnce(&Server) -> Result<T, String>,
) -> Result<T, String> {
    let outcome = work(&*node.open_server()?);
    waiting::deliver_here(env);
    outcome
}

/// The committed record. Only the leader has it.
#[rustler::nif(schedule = "DirtyIo")]
fn group_record(env: Env<'_>, node: ResourceArc<ClusterNode>) -> Result<RecordTerm, String> {
    with_server(env, &node, |server| Ok(node.record_term(&groups::group_record(server)?)))
}

#[rustler::nif(schedule = "DirtyIo")]
fn group_change(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    change: ChangeTerm,
) -> Result<RecordTerm, String> {
    let inherits = if let ChangeTerm::Activate(id, true) = change { Some(id) } else { None };
    let change = match change {
        ChangeTerm::Strict(is_strict) => Change::Strict(is_strict),
        ChangeTerm::Plan(split) => Change::Move(MoveChange::Plan(split.plan(&node)?)),
        ChangeTerm::Activate(id, _) => Change::Activate(id),
        ChangeTerm::Abort => Change::Abort,
        ChangeTerm::Finish(id) => Change::Finish(id),
        ChangeTerm::TrimRate(rate) => Change::TrimRate(rate),
        ChangeTerm::Move(planned) => Change::Move(MoveChange::Plan(planned.plan()?)),
        ChangeTerm::MoveRate(rate) => Change::Move(MoveChange::Rate(rate)),
        ChangeTerm::AbortMove => Change::Move(MoveChange::Abort),
        ChangeTerm::AbandonMove(source) => Change::Move(MoveChange::Abandon(source)),
        ChangeTerm::Close => Change::Move(MoveChange::Close),
        ChangeTerm::Retire(id, handovers) => {
            Change::Move(MoveChange::Retire(Retired { id, handovers }))
        }
    };
    with_server(env, &node, |server| {
        let record = groups::change_group(server, change)?;
        if inherits == Some(record.origin) {
            inherit_archive(server);
        }
        Ok(node.record_term(&record))
    })
}

/// Deletes some keys of other groups, and returns their number.
#[rustler::nif(schedule = "DirtyIo")]
fn group_trim(env: Env<'_>, node: ResourceArc<ClusterNode>) -> Result<u64, String> {
    with_server(env, &node, groups::trim_group)
}

#[rustler::nif(schedule = "DirtyIo")]
fn group_tend(env: Env<'_>, node: ResourceArc<ClusterNode>) -> Result<Atom, String> {
    match node.open_server() {
        Ok(_) => with_server(env, &node, groups::tend_groups).map(|()| atoms::ok()),
        Err(_) => Ok(atoms::ok()),
    }
}

/// The groups in this node's map. Empty before the first split is planned.
#[rustler::nif(schedule = "DirtyCpu")]
fn group_list(node: ResourceArc<ClusterNode>) -> Vec<GroupTerm> {
    let map = node.group_map();
    let owners = map.owners();
    let groups = map.groups().iter().enumerate().map(|(at, group)| {
        let slots = owners.slots_of(at);
        GroupTerm {
            id: group.id(),
            epoch: group.epoch,
            slots: slots.to_string(),
            slot_count: slots.len(),
            tag: group.cluster,
            leader: Some(group.leader.clone()).filter(|name| !name.is_empty()),
            members: group.members.iter().map(|it| (it.name.clone(), it.address.clone())).collect(),
            handovers: group.handovers,
        }
    });
    groups.collect()
}

/// The IDs of the groups that have been removed, and whether the map shows that slots have moved.
#[rustler::nif(schedule = "DirtyCpu")]
fn group_history(node: ResourceArc<ClusterNode>) -> (Vec<u16>, bool) {
    let map = node.group_map();
    (map.retired().iter().map(|group| group.id).collect(), map.has_moves())
}

/// Merges an encoded map, unless it is empty, and returns this node's.
#[rustler::nif(schedule = "DirtyCpu")]
fn group_exchange<'a>(
    env: Env<'a>,
    node: ResourceArc<ClusterNode>,
    encoded: Binary<'_>,
) -> Result<Term<'a>, String> {
    with_server(env, &node, |server| {
        let map = if encoded.is_empty() { Some(Map::default()) } else { Map::decode(&encoded) };
        let map = map.ok_or("the map of groups is malformed")?;
        if !map.groups().is_empty() {
            groups::merge_group_map(server, &map)?;
        }
        Ok(binary(env, &server.groups().group_map().encode()))
    })
}

/// The ID of the group in an encoded map that this leader's store can stand for.
#[rustler::nif(schedule = "DirtyIo")]
fn group_to_replace(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    encoded: Binary<'_>,
) -> Result<u16, String> {
    let map = Map::decode(&encoded).ok_or("the map of groups is malformed")?;
    with_server(env, &node, |server| groups::group_to_replace(server, &map))
}

/// Merges an encoded map, and makes this leader's cluster the group with its ID.
#[rustler::nif(schedule = "DirtyIo")]
fn group_take_over<'a>(
    env: Env<'a>,
    node: ResourceArc<ClusterNode>,
    encoded: Binary<'_>,
    users: Vec<(Binary<'a>, Binary<'a>)>,
) -> Result<Term<'a>, String> {
    let map = Map::decode(&encoded).ok_or("the map of groups is malformed")?;
    let users = users.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect();
    with_server(env, &node, |server| {
        groups::take_over_group(server, &map, &users)?;
        Ok(binary(env, &server.groups().group_map().encode()))
    })
}

/// The ID of the group that has the lowest of these slots.
#[rustler::nif(schedule = "DirtyCpu")]
fn group_owner(node: ResourceArc<ClusterNode>, slots: String) -> Result<Option<u16>, String> {
    let first = slots.parse::<SlotSet>()?.first().unwrap_or(0);
    let map = node.group_map();
    Ok(map.owners().of(first).map(|at| map.groups()[at].id()))
}

#[rustler::nif(schedule = "DirtyCpu")]
fn group_violations(node: ResourceArc<ClusterNode>) -> (u64, Vec<ViolationTerm>) {
    let (total, reports) =
        node.server().map(|it| it.groups().slot_violations()).unwrap_or_default();
    let term = |ferric_server::ViolationReport { command, reason, count, age_ms }| ViolationTerm {
        command,
        reason,
        count,
        age_ms,
    };
    (total, reports.into_iter().map(term).collect())
}
