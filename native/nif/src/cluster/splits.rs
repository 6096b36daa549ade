//! The NIFs with which Elixir plans a split and carries out its steps; see `ferric_sharding`.

use ferric_cluster::{PeerStatus, Status};
use ferric_server::archive::owns_archive;
use ferric_server::clock::steady_ms;
use ferric_server::groups::{Measurement, check_change, group_record, measure_slots};
use ferric_sharding::{
    Answer, Change, Follower, Parent, RecordSummary, Response, SlotSet, SlotSizes, Split, Step,
    has_enough_responses,
};
use rustler::{Env, NifMap, NifTaggedEnum, ResourceArc};

use super::ClusterNode;
use super::groups::{ChangeTerm, SplitTerm, with_server};

#[derive(NifMap)]
#[rustler(encode)]
struct SideTerm {
    slots: String,
    slot_count: usize,
    keys: u64,
    bytes: u64,
}

#[derive(NifTaggedEnum)]
#[rustler(encode)]
enum PlanTerm {
    /// With the number of keys so far.
    Measuring(u64),
    /// What stays, and what moves.
    Sides(SideTerm, SideTerm),
}

#[derive(NifMap)]
#[rustler(decode)]
struct AnswerTerm {
    id: u64,
    cluster: Option<u64>,
    leader: Option<String>,
    last: u64,
    healthy: bool,
    /// Its group, whether it is inherited, and the ID of its split if that is frozen.
    record: Option<(u16, bool, Option<u64>)>,
}

#[derive(NifTaggedEnum)]
#[rustler(decode)]
enum ResponseTerm {
    Pending,
    Failed,
    Answer(AnswerTerm),
}

#[derive(NifTaggedEnum)]
#[rustler(encode)]
enum StepTerm {
    Add(String, String),
    Replace(String),
    Commit(ChangeTerm),
    Fork,
    /// A new node's name and address, and whether this group owns its archive.
    Activate(String, String, bool),
    Remove(String),
    Wait(String),
}

#[derive(NifMap)]
#[rustler(encode)]
struct DecisionTerm {
    step: StepTerm,
    work: u64,
    pause_ms: u64,
}

impl SideTerm {
    fn of(slots: &SlotSet, sizes: &SlotSizes) -> SideTerm {
        let size = sizes.of(slots);
        let (keys, bytes) = (size.keys, size.bytes);
        SideTerm { slots: slots.to_string(), slot_count: slots.len(), keys, bytes }
    }
}

impl From<ResponseTerm> for Response {
    fn from(response: ResponseTerm) -> Response {
        match response {
            ResponseTerm::Pending => Response::Pending,
            ResponseTerm::Failed => Response::Failed,
            ResponseTerm::Answer(answer) => {
                Response::Answer(Answer {
                    id: answer.id,
                    cluster: answer.cluster,
                    leader: answer.leader,
                    last_frame: answer.last,
                    is_healthy: answer.healthy,
                    record: answer.record.map(|(group, is_inherited, frozen_split)| {
                        RecordSummary { group, is_inherited, frozen_split }
                    }),
                })
            }
        }
    }
}

fn parent_of(node: &ClusterNode) -> Parent {
    let Status { term, is_changing, fork, members, peers, .. } = node.node.status();
    let follower = |PeerStatus { name, id, snapshot, replica, .. }| Follower {
        name,
        id,
        snapshot,
        lag: replica.filter(|replica| !replica.is_silent).map(|replica| replica.lag),
        is_recovering: replica.is_some_and(|replica| replica.is_recovering),
    };
    let members = members.into_iter().map(|member| (member.id, member.name)).collect();
    let followers = peers.into_iter().map(follower).collect();
    Parent { tag: node.node.tag(), term, is_changing, fork, members, followers }
}

fn committed_split(env: Env<'_>, node: &ClusterNode, id: u64) -> Result<Split, String> {
    let record = with_server(env, node, group_record)?;
    record.split.filter(|split| split.id == id).ok_or_else(|| "the split has ended".into())
}

/// Checks a split without beginning it, and measures both sides. Empty slots are chosen.
#[rustler::nif(schedule = "DirtyIo")]
fn group_plan(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    split: SplitTerm,
) -> Result<PlanTerm, String> {
    let mut split = split;
    with_server(env, &node, |server| {
        let (record, is_chosen) = (group_record(server)?, split.slots.is_empty());
        // The lowest slot names the new group.
        let map = server.groups().group_map();
        let is_id =
            |slot: &u16| map.has_id(*slot) || record.children.iter().any(|it| it.0 == *slot);
        let upper_half = |sizes: &SlotSizes| -> SlotSet {
            sizes
                .upper_half(&record.slots)
                .iter()
                .filter(|slot| *slot != record.id)
                .skip_while(is_id)
                .collect()
        };
        if is_chosen && upper_half(&SlotSizes::default()).is_empty() {
            return Err(format!("group {} has too few slots to be split", record.id()));
        } else if is_chosen {
            // Any valid slots will do for the checks, which should not wait for the measurement.
            split.slots = upper_half(&SlotSizes::default()).to_string();
        }
        let split = split.plan()?;
        record.check_plan(&split)?;
        check_change(server, &record, &Change::Plan(split.clone()))?;
        let sizes = match measure_slots(server)? {
            Measurement::Partial(keys) => return Ok(PlanTerm::Measuring(keys)),
            Measurement::Complete(sizes) => sizes,
        };
        let moved = if is_chosen { upper_half(&sizes) } else { split.slots };
        let kept = record.slots.without(&moved);
        Ok(PlanTerm::Sides(SideTerm::of(&kept, &sizes), SideTerm::of(&moved, &sizes)))
    })
}

/// Whether a round of the split with this ID can end with these responses of its nodes.
#[rustler::nif(schedule = "DirtyIo")]
fn group_round_ends(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    id: u64,
    responses: Vec<ResponseTerm>,
) -> Result<bool, String> {
    let responses: Vec<Response> = responses.into_iter().map(Response::from).collect();
    Ok(has_enough_responses(&committed_split(env, &node, id)?, &parent_of(&node), &responses))
}

/// The next step of the split with this ID.
#[rustler::nif(schedule = "DirtyIo")]
fn group_next_step(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    id: u64,
    responses: Vec<ResponseTerm>,
) -> Result<DecisionTerm, String> {
    let responses: Vec<Response> = responses.into_iter().map(Response::from).collect();
    let (split, parent) = (committed_split(env, &node, id)?, parent_of(&node));
    let decision = node.driver.lock().decide(&split, &parent, &responses, steady_ms());
    let step = match decision.step {
        Step::Add(node) => StepTerm::Add(node.name, node.address),
        Step::Replace(node) => StepTerm::Replace(node.name),
        Step::Commit(Change::Freeze(id)) => StepTerm::Commit(ChangeTerm::Freeze(id)),
        Step::Commit(Change::HandOver(id, tag)) => StepTerm::Commit(ChangeTerm::HandOver(id, tag)),
        Step::Commit(Change::Finish(id)) => StepTerm::Commit(ChangeTerm::Finish(id)),
        Step::Commit(Change::Abort) => StepTerm::Commit(ChangeTerm::Abort),
        Step::Commit(other) => return Err(format!("{other:?} is no step of a split")),
        Step::Fork => StepTerm::Fork,
        Step::Activate(new) => {
            let owns_archive = with_server(env, &node, |server| Ok(owns_archive(server)))?;
            StepTerm::Activate(new.name, new.address, owns_archive)
        }
        Step::Remove(node) => StepTerm::Remove(node.name),
        Step::Wait(reason) => StepTerm::Wait(reason),
    };
    Ok(DecisionTerm { step, work: decision.work, pause_ms: decision.pause_ms })
}

/// The bytes that a new store could write on this node's disk, which leaves out its reserve.
#[rustler::nif(schedule = "DirtyIo")]
fn group_free_space(node: ResourceArc<ClusterNode>) -> Result<u64, String> {
    let space = ferric_engine::usable_space(&*node.io, &node.data_dir);
    space.map(|(usable, _reserve)| usable).map_err(|error| error.to_string())
}
