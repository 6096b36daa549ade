//! Keys and fields that expire while their slot moves.

use ferric_runtime::sim::probe::set_broken;
use ferric_runtime::{sim, thread};

use super::splits::begin_split;
use super::*;
use crate::features::groups::moving::operation::Operation;
use crate::node::session::Session;
use crate::testing::local_peer;
use crate::testing::store::{command, proceed};

const KEYS: usize = 120;
const MAX_TTL_MS: u64 = 2500;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Scene {
    Move,
    Split,
    AbortedMove,
    ColdSplit,
}

const SCENES: [Scene; 4] = [Scene::Move, Scene::Split, Scene::AbortedMove, Scene::ColdSplit];

fn subscribe(store: &mut Store) -> Session {
    store.server.config().set(&[(b"notify-keyspace-events", b"Exh")]).expect("known");
    report_version(store, "7.4.0");
    let mut session = store.server.connect(local_peer(2)).expect("accepted");
    proceed(store, &mut session, &command("PSUBSCRIBE __keyevent@0__:*expired"));
    session
}

fn reported_keys(store: &Store, subscriber: &mut Session) -> Vec<String> {
    let mut out = Vec::new();
    store.server.execute(subscriber, &command("PUNSUBSCRIBE"), &mut out, true);
    let text = String::from_utf8_lossy(&out);
    text.lines().filter(|line| line.starts_with('{')).map(String::from).collect()
}

/// Returns its name. One event is due for it.
fn add_expiring_key(store: &mut Store, number: usize, random: &mut Rng) -> String {
    let key = format!("{{{}}}{number}", if number.is_multiple_of(10) { 'b' } else { 'a' });
    let ttl_ms = random.u64(1..MAX_TTL_MS);
    store.write(&match random.u8(..8) {
        0 => format!("HSET {key} f v; HPEXPIRE {key} {ttl_ms} FIELDS 1 f"),
        1 | 2 => format!("HSET {key} f v stays v; HPEXPIRE {key} {ttl_ms} FIELDS 1 f"),
        3 => format!("RPUSH {key} {number:02000} {number:02000}; PEXPIRE {key} {ttl_ms}"),
        _ => format!("SET {key} v PX {ttl_ms}"),
    });
    key
}

fn pair_for(scene: Scene) -> Pair {
    match scene {
        Scene::Move | Scene::AbortedMove => {
            let mut pair = Pair::new();
            pair.begin(0);
            pair
        }
        Scene::Split => begin_split(open(SimIo::new(), 0)),
        Scene::ColdSplit => {
            let source = Store(Fixture::with(ServerOptions::default(), |engine| {
                engine.segment_size = 64 << 10;
                engine.max_memory = (4 << 20) + (320 << 10);
            }));
            source.server.set_gate(Arc::new(Tag(1)));
            lead_group(&source.server).expect("readable");
            begin_split(source)
        }
    }
}

/// The keys that have not had exactly one event, each with its number of events.
fn misreported(seed: u64, scene: Scene, fault: Option<&'static str>) -> Vec<(String, usize)> {
    sim::run(seed, || {
        fault.inspect(|fault| set_broken(fault, true));
        let mut random = Rng::with_seed(seed);
        let mut pair = pair_for(scene);
        let mut subscribers = pair.stores.each_mut().map(subscribe);
        let source = &mut pair.stores[0];
        let keys: Vec<_> = (0..KEYS).map(|n| add_expiring_key(source, n, &mut random)).collect();
        if scene == Scene::ColdSplit {
            (0..100).for_each(|n| source.write(&format!("SET {{b}}filler{n} {n:010000}")));
            wait_until!(source.server.engine().stats().cold_segments > 2);
        }
        while (0..2)
            .map(|id| pair.record(id))
            .any(|it| it.outgoing.is_some() || it.has_foreign_keys())
        {
            for id in 0..2 {
                // A sweep may lag, and any call of the executor removes fields.
                pair.stores[id].server.engine().set_sweeping(random.bool());
                thread::sleep(Duration::from_millis(random.u64(..150)));
                pair.stores[id].ask("PING");
                let server = &pair.stores[0].server;
                let is_paused = server.groups().routes.load().is_paused;
                if scene == Scene::AbortedMove && is_paused && id == 0 {
                    change_group(server, Change::Move(MoveChange::Abort)).expect("allowed");
                }
                pair.step(id);
                pair.trim(id);
            }
        }
        assert_eq!(pair.record(1).slots.is_empty(), scene == Scene::AbortedMove);
        pair.stores.iter().for_each(|store| store.server.engine().set_sweeping(true));
        thread::sleep(Duration::from_millis(MAX_TTL_MS + 4000));
        let reported =
            [0, 1].map(|id| reported_keys(&pair.stores[id], &mut subscribers[id])).concat();
        let count = |key: &String| reported.iter().filter(|it| *it == key).count();
        keys.iter().map(|key| (key.clone(), count(key))).filter(|it| it.1 != 1).collect()
    })
}

#[test]
#[ignore = "slow"]
fn each_expiry_during_a_move_has_one_event() {
    for seed in seeds(8) {
        for scene in SCENES {
            assert_eq!(misreported(seed, scene, None), [], "seed {seed}, {scene:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn each_broken_rule_of_expiry_loses_or_repeats_an_event() {
    for (fault, events) in [
        ("a source does not send its removals", 2),
        ("a target expires its copies", 0),
        ("paused slots expire keys", 2),
        ("a move skips expired keys", 0),
        ("a trim skips expired keys", 2),
    ] {
        let mut found = (0..40).flat_map(|seed| misreported(seed, Scene::Move, Some(fault)));
        assert!(found.any(|(_, count)| count == events), "{fault}");
    }
}

/// Such a source has no events, or runs release 0.4.0.
#[test]
fn a_target_expires_its_copies_if_the_source_sends_no_removals() {
    sim::run(1, || {
        let mut pair = pair_for(Scene::Move);
        let mut subscriber = subscribe(&mut pair.stores[1]);
        pair.stores[0].write("SET {a} v PX 1000");
        while pair.stores[1].server.engine().stats().keys == 0 {
            pair.step(0);
        }
        wait_until!(pair.stores[1].server.engine().stats().keys == 0);
        pair.finish(0, |_| {});
        assert_eq!(reported_keys(&pair.stores[1], &mut subscriber), [""; 0]);
    });
}

#[test]
fn release_0_4_0_reads_the_announcement_of_removals_as_an_operation_without_effect() {
    let operations =
        [Operation::SendsExpiry(true), Operation::Forget { space: u16::MAX, key: &[1] }];
    let [new, old] = operations.map(|operation| {
        let mut out = ferric_fields::Writer::default();
        operation.write(&mut out);
        out.finish()
    });
    assert_eq!(new, old);
}
