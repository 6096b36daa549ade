//! Simulates moves, and adding and removing groups, under crashes, partitions and stale
//! maps. The crate's README lists the invariants, and says what is a model.
//!
//! `MOVE_SEEDS=10000` runs more seeds, and `MOVE_SEED=47` one with a trace.

mod clients;
mod group;
mod operator;
mod world;

use ferric_sharding::{Group, Map, Move, Record};
use world::{Broken, Totals, World};

const DEFAULT_SEEDS: u64 = 200;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("a number"))
}

#[test]
#[ignore = "slow"]
fn the_invariants_hold() {
    let one = variable("MOVE_SEED");
    let seeds = one.map_or(0..variable("MOVE_SEEDS").unwrap_or(DEFAULT_SEEDS), |it| it..it + 1);
    let mut totals = Totals::default();
    for seed in seeds {
        let mut world = World::new(seed, None, one.is_some());
        world.run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        world.totals.iter().for_each(|(name, count)| *totals.entry(name).or_default() += count);
    }
    println!("{totals:#?}");
    let missing: Vec<_> =
        world::EXPECTED.iter().filter(|name| !totals.contains_key(**name)).collect();
    assert!(one.is_some() || missing.is_empty(), "these never happened: {missing:?}");
}

#[test]
fn a_new_leader_with_an_old_map_hides_no_handover_from_a_scan() {
    let slots = |text: &str| text.parse().expect("slots");
    let target_slots = Some(slots("0-99"));
    let outgoing = Some(Move { target_slots, target_handovers: 1, ..Move::default() });
    let mut map = Map::default();
    map.offer(&Group::of(&Record::default(), 1));
    assert!(map.announce(&Record { id: 5, epoch: 3, outgoing, ..Record::default() }));
    assert_eq!(map.group(0).map(|it| (it.epoch, it.handovers)), Some((3, 1)));
}

#[test]
#[ignore = "slow"]
fn each_broken_rule_is_noticed() {
    for (broken, expected) in [
        (Broken::ServesAfterUnknownHandover, "two owners"),
        (Broken::SkipsLastChanges, "lost write"),
        (Broken::SkipsConfirmation, "lost write"),
        (Broken::TrimsAtHandover, "early trim"),
        (Broken::ServesByEntryMap, "stale read"),
        (Broken::ScanIgnoresMoves, "incomplete scan"),
        (Broken::ShowsForeignKeys, "foreign key"),
        (Broken::ForgetsRetiredGroups, "retired group"),
        (Broken::TargetNeverAsks, "no progress"),
    ] {
        let violation = |seed| World::new(seed, Some(broken), false).run().err();
        let seed =
            (0..2000).find(|seed| violation(*seed).is_some_and(|it| it.starts_with(expected)));
        assert!(seed.is_some(), "{broken:?} has not led to: {expected}");
        println!("{broken:?}: {seed:?}");
    }
}
