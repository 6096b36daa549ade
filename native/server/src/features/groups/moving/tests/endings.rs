//! Moves that meet a flush, or lose their source.

use super::*;

fn attempt(pair: &Pair) -> u64 {
    pair.record(0).outgoing.expect("a move").id.attempt
}

#[test]
#[ignore = "slow"]
fn a_flush_of_either_group_leaves_the_target_with_the_keys_of_the_source() {
    for (flushed, expected) in [(0, "0"), (1, "500")] {
        let mut pair = with_keys();
        copy_some(&mut pair);
        assert_eq!(pair.stores[1].say("DBSIZE"), "0");
        pair.stores[flushed].write("FLUSHALL");
        pair.finish(0, |pair| assert_eq!(attempt(pair), 0));
        assert_eq!(pair.stores[1].say("DBSIZE"), expected);
    }
}

#[test]
fn a_database_that_is_flushed_all_the_time_does_not_have_the_others_sent_again() {
    let mut pair = with_keys();
    pair.stores.iter_mut().for_each(|store| store.write("SELECT 1"));
    pair.begin(0);
    let mut turns = 0;
    pair.finish(0, |pair| {
        turns += 1;
        pair.stores.iter_mut().for_each(|store| store.write("FLUSHDB"));
        pair.stores[0].write(&format!("SET {{a}}page{turns} cached"));
        assert_eq!(attempt(pair), 0);
    });
    assert_eq!(pair.stores[1].say("KEYS *"), format!("{{a}}page{turns}"));
    assert_eq!(pair.stores[1].server.engine().enter(0).len(0), 500);
    assert!(pair.sent_bytes < 2 * 500 * 200, "{}", pair.sent_bytes);
}

#[test]
#[ignore = "slow"]
fn every_type_arrives_whole_under_flushes_and_restarts() {
    for seed in seeds(4) {
        println!("seed {seed}");
        let mut pair = with_keys();
        let mut random = Rng::with_seed(seed);
        pair.begin(0);
        let mut turns = 0;
        pair.finish(0, |pair| {
            turns += 1;
            if turns > 30 {
                return;
            }
            let (id, select) = (random.usize(..2), format!("SELECT {}", random.u8(..3)));
            pair.stores.iter_mut().for_each(|store| store.write(&select));
            match random.u8(..6) {
                0 => pair.restart(id),
                1 | 2 => pair.stores[id].write("FLUSHDB"),
                _ => (0..200).for_each(|_| drop(pair.stores[0].ask(&random_command(&mut random)))),
            }
        });
        for database in 0..3 {
            let [source, target] = pair.stores.each_mut().map(|store| {
                store.write(&format!("SELECT {database}; DEL {{b}}"));
                let len = store.server.engine().enter(0).len(database);
                (len, contents(store))
            });
            assert_eq!(source, target, "database {database}");
        }
    }
}

#[test]
fn a_flush_of_the_source_leaves_the_own_keys_of_the_target_alone() {
    let mut pair = with_keys();
    copy_some(&mut pair);
    pair.stores[1].write("SET {b} own");
    pair.stores[0].write("FLUSHDB");
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].say("MGET {b} {a}1"), "own nil");
}

#[test]
fn with_a_partner_of_release_0_3_a_flush_makes_the_move_begin_again() {
    for flushed in [0, 1] {
        let mut pair = with_keys();
        copy_some(&mut pair);
        let [source, target] = pair.stores.each_ref().map(|store| &store.server);
        let incoming = pair.record(1).incoming.expect("a move");
        let (mut import, checkpoint) = Import::open(target, &incoming).expect("it receives");
        let outgoing = pair.record(0).outgoing.expect("a move");
        let mut export = Export::open(source, &outgoing, &checkpoint, false).expect("readable");
        pair.stores[flushed].write("FLUSHDB");
        let batch = export.next_batch(&pair.stores[0].server, 4096, &[]);
        let outcome = batch.and_then(|batch| import.apply(&pair.stores[1].server, &batch.data));
        assert!(matches!(outcome, Err(CopyError::Outdated(_))), "{outcome:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_source_that_returns_after_its_target_has_given_up_keeps_its_slots() {
    let mut pair = with_keys();
    copy_some(&mut pair);
    change_group(&pair.stores[1].server, Change::Move(MoveChange::Abandon(0))).expect("allowed");
    pair.trim(1);
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].server.engine().stats().keys, 0);
    assert_eq!(pair.stores[0].say("DBSIZE"), "501");
    pair.begin(0);
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].say("DBSIZE"), "500");
}
