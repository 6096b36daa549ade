//! The steps of a split that a node's host takes, and the stores that earlier releases have split.

use std::sync::Arc;

use ferric_engine::Options;
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_sharding::{
    Change, Move, MoveChange, NewGroup, Node, Phase, Record, SlotSet, Split, Trim,
};

use crate::features::groups::record::{change_group, group_record};
use crate::features::groups::seed::{create_store, seed_split};
use crate::node::server::Server;
use crate::state::groups::stored;

fn new_nodes() -> Vec<Node> {
    vec![Node { name: "new".into(), address: "host:1".into() }]
}

pub(crate) fn plan_split(server: &Server, id: u64, slots: &str) {
    let new_group =
        NewGroup { nodes: new_nodes(), trim_rate: 0, source_cluster: server.gate().tag() };
    let planned = Move::of_split(id, slots.parse().expect("slots"), new_group);
    change_group(server, Change::Move(MoveChange::Plan(planned))).expect("allowed");
}

/// A disk with the first store of that split's group in `dir`.
pub(crate) fn new_group_disk(source: &Server, id: u64, dir: &str) -> SimIo {
    let disk = SimIo::new();
    disk.create_dir(dir.as_ref()).expect("created");
    let mut options = Options::new(dir, Arc::new(disk.clone()));
    options.segment_size = 1 << 20;
    let contents = seed_split(source, id, true).expect("it is planned");
    create_store(options, &contents).expect("written");
    disk
}

/// Stores the record of release 0.3.0 whose split 7 gives the upper half of the slots to `new`.
pub(crate) fn store_earlier_split(server: &Server, phase: Phase) {
    let slots: SlotSet = "8192-16383".parse().expect("slots");
    let mut record = Record { family: 7, ..Record::default() };
    if let Phase::HandedOver(_) = phase {
        let kept = record.slots.without(&slots);
        record = Record { epoch: 1, slots: kept, trim: Some(Trim::default()), ..record };
    }
    record.split = Some(Split { id: 7, slots, nodes: new_nodes(), trim_rate: 0, phase });
    stored::write(server.engine(), &record).expect("written");
    group_record(server).expect("committed");
}
