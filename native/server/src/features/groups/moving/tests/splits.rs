//! What a split does besides moving its slots.

use super::*;
use crate::testing::splits::{new_group_disk, plan_split};
use crate::testing::store::proceed;
use crate::testing::{encode, local_peer};

const ID: u64 = 7;

pub(super) fn begin_split(source: Store) -> Pair {
    plan_split(&source.server, ID, UPPER);
    let disk = new_group_disk(&source.server, ID, "store");
    Pair::of([source, open(disk, 1)])
}

#[test]
fn a_split_has_one_event_and_its_new_group_continues_there_with_the_named_consumers() {
    let mut source = open(SimIo::new(), 0);
    let start = text(&items(&source.ask("FERRICSTORE.CHANGES $"))[0]);
    source.write("SET a 1");
    let mut pair = begin_split(source);
    (0..2).for_each(|_| pair.step(0));
    pair.stores[0].write("FERRICSTORE.CONSUMER SET late $");
    pair.finish(0, |_| {});
    pair.trim(0);
    let [source, target] = &mut pair.stores;
    target.write("SET a 2");
    let first = target.say("FERRICSTORE.CONSUMER GET late");
    assert_eq!(events(source, &start)[1..], [["split", "8192", UPPER, &first]]);
    assert_eq!(events(target, &first), [["set", "0", "a", "string", "nil", "2"]]);
}

#[test]
fn a_new_group_is_in_no_map_during_the_copy_and_still_gets_functions_and_indexes() {
    let source = open(SimIo::new(), 0);
    let library = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    let request = encode(&[b"FUNCTION", b"LOAD", library.as_bytes()]);
    let mut session = source.server.connect(local_peer(1)).expect("accepted");
    proceed(&source, &mut session, &request);
    let mut pair = begin_split(source);
    (0..2).for_each(|_| pair.step(0));
    assert!(pair.stores.iter().all(|store| store.server.groups().group_map().groups().len() == 1));
    pair.stores[0].write("FT.CREATE late SCHEMA n NUMERIC");
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].say("FCALL one 0"), "1");
    assert_eq!(pair.stores[1].say("FT._LIST"), "late");
}

#[test]
fn a_restored_copy_aborts_the_split_of_its_original() {
    let pair = begin_split(open(SimIo::new(), 0));
    let copy = open(pair.stores[0].disk.snapshot(), 2);
    let outgoing = |store: &Store| correct_record(&store.server).expect("it leads").outgoing;
    assert!(outgoing(&copy).is_none() && outgoing(&pair.stores[0]).is_some());
}
