//! The NIFs with which Elixir plans a split and adds its group; see `ferric_sharding`.

use ferric_server::archive::owns_archive;
use ferric_server::groups::{Measurement, check_change, group_record, measure_slots, seed_split};
use ferric_sharding::{Change, MoveChange, SlotSet, SlotSizes};
use rustler::{Env, NifMap, NifTaggedEnum, ResourceArc, Term};

use super::ClusterNode;
use super::groups::{SplitTerm, with_server};
use crate::terms::binary;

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

impl SideTerm {
    fn of(slots: &SlotSet, sizes: &SlotSizes) -> SideTerm {
        let size = sizes.of(slots);
        let (keys, bytes) = (size.keys, size.bytes);
        SideTerm { slots: slots.to_string(), slot_count: slots.len(), keys, bytes }
    }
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
        let is_id = |slot: &u16| record.is_id_used(*slot, &map);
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
        let split = split.plan(&node)?;
        let change = Change::Move(MoveChange::Plan(split.clone()));
        record.apply(change.clone(), &node.name)?;
        check_change(server, &record, &change)?;
        let sizes = match measure_slots(server)? {
            Measurement::Partial(keys) => return Ok(PlanTerm::Measuring(keys)),
            Measurement::Complete(sizes) => sizes,
        };
        let moved = if is_chosen { upper_half(&sizes) } else { split.slots };
        let kept = record.slots.without(&moved);
        Ok(PlanTerm::Sides(SideTerm::of(&kept, &sizes), SideTerm::of(&moved, &sizes)))
    })
}

/// The contents of the first store of the group that the split with this ID adds.
#[rustler::nif(schedule = "DirtyIo")]
fn group_seed(env: Env<'_>, node: ResourceArc<ClusterNode>, id: u64) -> Result<Term<'_>, String> {
    let contents = with_server(env, &node, |server| seed_split(server, id, owns_archive(server)))?;
    Ok(binary(env, &contents))
}

#[rustler::nif(schedule = "DirtyIo")]
fn group_owns_archive(env: Env<'_>, node: ResourceArc<ClusterNode>) -> Result<bool, String> {
    with_server(env, &node, |server| Ok(owns_archive(server)))
}

/// The bytes that a new store could write on this node's disk, which leaves out its reserve.
#[rustler::nif(schedule = "DirtyIo")]
fn group_free_space(node: ResourceArc<ClusterNode>) -> Result<u64, String> {
    let space = ferric_engine::usable_space(&*node.io, &node.data_dir);
    space.map(|(usable, _reserve)| usable).map_err(|error| error.to_string())
}
