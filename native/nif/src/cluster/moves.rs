//! The NIFs with which Elixir plans and carries out moves, and adds groups; see `ferric_sharding`.

use std::sync::Arc;

use ferric_cluster::{Command, Refusal};
use ferric_engine::Options;
use ferric_server::archive::owns_archive;
use ferric_server::groups::{
    Measurement, MoveStep, group_record, measure_slots, reserve_group, write_first_store,
};
use ferric_sharding::{Balance, GroupId, Move, MoveId, SLOTS, SlotSet};
use rustler::{Atom, Binary, Encoder, Env, NifMap, NifTaggedEnum, ResourceArc, Term};

use super::ClusterNode;
use super::groups::with_server;
use crate::atoms;
use crate::terms::binary;

rustler::atoms!(send, wait);

/// How long a node whose store is not open waits before its next step.
const CLOSED_WAIT_MS: u64 = 100;

#[derive(NifMap)]
pub(super) struct MoveTerm {
    id: u64,
    slots: String,
    target: GroupId,
    rate: u64,
    bytes: u64,
    handed_over: bool,
}

#[derive(NifTaggedEnum)]
#[rustler(encode)]
enum SizesTerm {
    /// With the number of keys so far.
    Measuring(u64),
    /// Each of the group's slots that has keys, with their number and bytes.
    Sizes(Vec<(u16, u64, u64)>),
}

impl MoveTerm {
    pub(super) fn of(outgoing: &Move) -> MoveTerm {
        MoveTerm {
            id: outgoing.id.number,
            slots: outgoing.slots.to_string(),
            target: outgoing.target,
            rate: outgoing.bytes_per_second,
            bytes: outgoing.planned_bytes,
            handed_over: outgoing.is_handed_over(),
        }
    }

    /// The move as it begins.
    pub(super) fn plan(self) -> Result<Move, String> {
        Ok(Move {
            id: MoveId { number: self.id, attempt: 0 },
            slots: self.slots.parse()?,
            target: self.target,
            bytes_per_second: self.rate,
            planned_bytes: self.bytes,
            ..Move::default()
        })
    }
}

/// `{:send, group, request, timeout}` or `{:wait, milliseconds}`.
#[rustler::nif(schedule = "DirtyIo")]
fn move_step<'a>(
    env: Env<'a>,
    node: ResourceArc<ClusterNode>,
    reply: Result<Binary<'_>, String>,
) -> Term<'a> {
    let reply = reply.as_deref().map_err(String::clone);
    match with_server(env, &node, |server| Ok(node.moves.step(server, reply))) {
        Ok(MoveStep::Send { to, request, timeout_ms }) => {
            (send(), to, binary(env, &request), timeout_ms).encode(env)
        }
        Ok(MoveStep::Wait(ms)) => (wait(), ms).encode(env),
        Err(_) => (wait(), CLOSED_WAIT_MS).encode(env),
    }
}

#[rustler::nif(schedule = "DirtyIo")]
fn move_prepare(env: Env<'_>, node: ResourceArc<ClusterNode>) -> Result<Atom, String> {
    with_server(env, &node, |server| {
        node.moves.prepare(server);
        Ok(atoms::ok())
    })
}

#[rustler::nif(schedule = "DirtyIo")]
fn move_answer<'a>(
    env: Env<'a>,
    node: ResourceArc<ClusterNode>,
    request: Binary<'_>,
) -> Result<Term<'a>, String> {
    with_server(env, &node, |server| Ok(binary(env, &node.moves.answer(server, &request))))
}

#[rustler::nif]
fn move_progress(node: ResourceArc<ClusterNode>) -> (String, u64) {
    node.moves.progress()
}

/// Continues the measurement.
#[rustler::nif(schedule = "DirtyIo")]
fn slot_sizes(env: Env<'_>, node: ResourceArc<ClusterNode>) -> Result<SizesTerm, String> {
    with_server(env, &node, |server| {
        let own = group_record(server)?.slots;
        Ok(match measure_slots(server)? {
            Measurement::Partial(keys) => SizesTerm::Measuring(keys),
            Measurement::Complete(sizes) => {
                let all = own.iter().map(|slot| (slot, sizes.of_slot(slot)));
                let used = all.filter(|(_, size)| size.keys > 0);
                SizesTerm::Sizes(used.map(|(slot, size)| (slot, size.keys, size.bytes)).collect())
            }
        })
    })
}

/// The slots for which this node has executed commands, with their number.
#[rustler::nif(schedule = "DirtyCpu")]
fn slot_commands(node: ResourceArc<ClusterNode>) -> Vec<(u16, u64)> {
    let counts = node.server().map(|server| server.groups().slot_commands()).unwrap_or_default();
    (0..).zip(counts).filter(|(_, count)| *count > 0).collect()
}

/// The slots in a text of ranges.
#[rustler::nif(schedule = "DirtyCpu")]
fn slots_parse(text: String) -> Result<Vec<u16>, String> {
    Ok(text.parse::<SlotSet>()?.iter().collect())
}

#[rustler::nif(schedule = "DirtyCpu")]
fn slots_format(slots: Vec<u16>) -> String {
    slots.into_iter().collect::<SlotSet>().to_string()
}

/// The moves that even out these groups, or that empty the one that is `leaving`.
#[rustler::nif(schedule = "DirtyCpu")]
fn move_plan(
    groups: Vec<(GroupId, Vec<u16>)>,
    weights: Vec<(u16, u64)>,
    min_total: u64,
    leaving: Option<GroupId>,
) -> Vec<(GroupId, GroupId, String)> {
    let mut all = vec![0; SLOTS.into()];
    for (slot, weight) in weights.into_iter().filter(|(slot, _)| *slot < SLOTS) {
        all[usize::from(slot)] = weight;
    }
    let groups = groups.into_iter().map(|(id, slots)| (id, slots.into_iter().collect())).collect();
    let balance = Balance::new(groups, &all, min_total);
    let moves = match leaving {
        Some(group) => balance.empty(group),
        None => balance.even_out(),
    };
    moves.into_iter().map(|it| (it.source, it.target, it.slots.to_string())).collect()
}

/// On the leader of group 0: the ID of a new group, and the contents of its first store.
#[rustler::nif(schedule = "DirtyIo")]
fn group_reserve(
    env: Env<'_>,
    node: ResourceArc<ClusterNode>,
    origin: u64,
) -> Result<(GroupId, Term<'_>), String> {
    let (id, contents) =
        with_server(env, &node, |server| reserve_group(server, origin, owns_archive(server)))?;
    Ok((id, binary(env, &contents)))
}

/// On a node without a cluster: forms one of these nodes, with that store.
#[rustler::nif(schedule = "DirtyIo")]
fn group_found(
    node: ResourceArc<ClusterNode>,
    nodes: Vec<(String, Option<String>)>,
    contents: Binary<'_>,
) -> Result<Atom, String> {
    let _alone = node.founding.lock();
    if node.node.status().cluster != 0 {
        return Err("it already belongs to a cluster".into());
    }
    let mut options = Options::new(&node.data_dir, Arc::clone(&node.io));
    // With another number of shards, the node would log that it cannot use the checkpoint.
    (options.segment_size, options.shards) = (node.segment_size, node.shards);
    write_first_store(options, &contents)?;
    match node.node.run(Command::Found(nodes)) {
        // A node with a slow disk answers late but goes on, and the caller waits for its group.
        Ok(()) | Err(Refusal::NotYet(_)) => Ok(atoms::ok()),
        Err(Refusal::Invalid(reason)) => Err(reason),
    }
}
