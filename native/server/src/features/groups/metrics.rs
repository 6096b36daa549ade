//! The metrics of groups, splits and moves.

use ferric_sharding::{Phase, Record};

use crate::node::server::Server;
use crate::services::metrics::{Metric, gauge};

#[rustfmt::skip]
pub(crate) const METRICS: &[Metric] = &[
    gauge("known_groups", "Groups that this node knows of, or 0 before the first split.",
        |s| s.server.groups().routes.load().map.groups().len() as u64),
    gauge("unreachable_groups", "Other groups whose leader does not respond to this node.",
        |s| s.server.unreachable_groups().0 as u64),
    gauge("unreachable_slots", "Slots of those groups, and slots without a known group.",
        |s| s.server.unreachable_groups().1 as u64),
    gauge("split_phase",
        "On a leader: 0 without a split, 1 copying, 2 slots paused, 3 handed over, 4 aborting.",
        |s| of_record(s.server, split_phase)),
    gauge("move_phase",
        "On a leader: 0 without a move, 1 sending slots, 2 handed over, 3 receiving slots.",
        |s| of_record(s.server, move_phase)),
    gauge("trim_active", "1 on a leader that has yet to delete the keys of other groups.",
        |s| of_record(s.server, |record| record.trim.is_some().into())),
    gauge("trim_deleted_keys", "On a leader: keys that the running trim has deleted.",
        |s| of_record(s.server, |record| record.trim.map_or(0, |trim| trim.deleted))),
];

/// Reads the group's record, which only a leader has in memory. 0 on other nodes.
fn of_record(server: &Server, read: fn(&Record) -> u64) -> u64 {
    if server.serves() { read(&server.groups().routes.load().record) } else { 0 }
}

fn move_phase(record: &Record) -> u64 {
    match (&record.outgoing, &record.incoming) {
        (Some(outgoing), _) => 1 + u64::from(outgoing.is_handed_over()),
        (None, incoming) => 3 * u64::from(incoming.is_some()),
    }
}

fn split_phase(record: &Record) -> u64 {
    let moving = record.outgoing.as_ref().filter(|outgoing| outgoing.new_group.is_some());
    let moving = moving.map_or(0, |outgoing| if outgoing.is_handed_over() { 3 } else { 1 });
    record.split.as_ref().map_or(moving, |split| match split.phase {
        Phase::Copying => 1,
        Phase::Frozen => 2,
        Phase::HandedOver(_) => 3,
        Phase::Aborting => 4,
    })
}
