//! The feed of stores that release 0.3.0 has split.

use ferric_sharding::{Change, Phase};

use super::*;
use crate::features::groups::record::{change_group, group_record};
use crate::features::groups::trim::trim_group;
use crate::testing::splits::store_earlier_split;

const ID: u64 = 7;
/// Of the keys `a` and `b`, this has the slot of `a`.
const MOVED: &str = "8192-16383";

fn change(store: &Store, change: Change) {
    change_group(&store.server, change).expect("allowed");
}

/// Stores the split's position as that release does. Both groups have the same timeline here.
fn freeze(store: &Store) {
    let engine = store.server.engine();
    let mut position = Vec::new();
    engine.feed_position(engine.written(), true).expect("readable").encode(&mut position);
    let mut list = engine.timeline().0.to_le_bytes().repeat(2);
    for field in [MOVED.as_bytes(), &position] {
        list.extend((field.len() as u32).to_le_bytes().iter().chain(field));
    }
    let written = store.server.with_access(|access| {
        let key = access.reserved_key(b"feed splits");
        Ok(access.acquire(&key)?.put(&key, ferric_values::string::meta(0), &list)?)
    });
    written.expect("written");
    store_earlier_split(&store.server, Phase::Frozen);
}

fn trim(store: &Store) {
    while group_record(&store.server).expect("readable").trim.is_some() {
        trim_group(&store.server).expect("trimmed");
    }
}

#[test]
fn a_split_is_announced_once_and_its_trim_has_no_events() {
    let mut store = open(SimIo::new());
    let start = store.cursor();
    store.write("SET a 1; SET b 1");
    freeze(&store);
    store_earlier_split(&store.server, Phase::HandedOver(9));
    trim(&store);
    assert_eq!(store.server.engine().stats().keys, 1);
    store.write("SET b 2");
    let expected =
        "set 0 a string nil 1, |, set 0 b string nil 1, |, split, |, set 0 b string nil 2, |";
    for options in ["", "COUNT 1"] {
        assert_eq!(store.events(&mut start.clone(), options), expected);
    }
    store.write("FLUSHDB");
    let events = store.page(&mut start.clone(), "MATCH nothing");
    let slots: Vec<_> = events.iter().filter_map(|it| it.get("slots")).collect();
    assert_eq!(slots, [MOVED, "0-8191"]);
}

#[test]
fn an_aborted_split_leaves_the_feed_alone() {
    let mut store = open(SimIo::new());
    let mut cursor = store.cursor();
    freeze(&store);
    change(&store, Change::Abort);
    change(&store, Change::Finish(ID));
    store.write("SET a 1");
    assert_eq!(store.events(&mut cursor, ""), "set 0 a string nil 1, |");
}

#[test]
fn a_new_group_continues_at_the_announced_cursor_with_the_named_consumers() {
    let mut parent = open(SimIo::new());
    let mut cursor = parent.cursor();
    parent.write("FERRICSTORE.CONSUMER SET search $; SET a 1; SET b 1");
    freeze(&parent);
    let options = ServerOptions { node: Some("new".into()), ..ServerOptions::default() };
    let mut child = Store(Fixture::over_with(parent.disk.snapshot(), options, manual));
    store_earlier_split(&parent.server, Phase::HandedOver(9));
    change(&child, Change::Activate(ID));
    trim(&child);
    child.write("SET a 2");
    let events = parent.page(&mut cursor, "");
    let split = events.iter().find(|it| it["event"] == "split").expect("announced");
    let mut first = split["first_cursor"].clone();
    assert_eq!(
        (&*split["group"], child.say("FERRICSTORE.CONSUMER GET search")),
        ("8192", first.clone())
    );
    assert_eq!(child.events(&mut first, ""), "set 0 a string nil 2, |");
}

#[test]
fn a_single_server_on_a_groups_store_says_so_and_hides_the_moved_keys() {
    let mut store = open(SimIo::new());
    store.write("SET a 1; SET b 1");
    freeze(&store);
    store_earlier_split(&store.server, Phase::HandedOver(9));
    let mut alone = open(store.disk.snapshot());
    assert_eq!(alone.say("KEYS *"), "b");
    assert!(alone.say("INFO cluster").contains("ferricstore_group_slots:8192"));
    alone.write("SET a mine");
    assert_eq!(open(alone.disk.snapshot()).say("GET a"), "mine");
}
