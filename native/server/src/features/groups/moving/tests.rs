//! The data of a move, between two stores that route no commands.

mod capacity;
mod endings;
mod expiry;
mod sizes;
mod splits;

use std::sync::Arc;

use fastrand::Rng;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Clock, ManualClock, SystemClock};
use ferric_resp::Value;
use ferric_test_support::{Deadline, seeds, wait_until};

use super::*;
use crate::base::options::{ServerOptions, Tuning};
use crate::features::groups::map::take_over_group;
use crate::features::groups::record::{group_record, lead_group};
use crate::features::groups::survey::measure_slots;
use crate::features::groups::trim::trim_group;
use crate::node::catalog::Items;
use crate::node::gate::Gate;
use crate::state::groups::stored;
use crate::testing::Fixture;
use crate::testing::store::{Store, items, text};
use crate::testing::tuning::{LOW_LIMITS, limits_of_seed};

/// It has the slot of the tag `{a}`, and not that of `{b}`.
const UPPER: &str = "8192-16383";
const PAGE_BYTES: usize = 300;
const KINDS: [&str; 9] =
    ["string", "list", "hash", "set", "zset", "stream", "json", "bloom", "bits"];

struct Tag(u64);

impl Gate for Tag {
    fn serves(&self) -> bool {
        true
    }

    fn is_finalized(&self) -> bool {
        true
    }

    fn tag(&self) -> u64 {
        self.0
    }
}

/// The groups 0 and 1. Their stores have different secrets and numbers of shards.
struct Pair {
    stores: [Store; 2],
    moves: [Moves; 2],
    replies: [Result<Vec<u8>, String>; 2],
    sent_bytes: usize,
    /// The movers' clock, which spares the tests the waits of the rate.
    now_ms: u64,
    deadline: Deadline,
}

fn open(disk: SimIo, id: usize) -> Store {
    open_with(disk, id, Arc::new(SystemClock), LOW_LIMITS)
}

fn open_with(disk: SimIo, id: usize, clock: Arc<dyn Clock>, tuning: Tuning) -> Store {
    let parameters = vec![("page-size".to_owned(), PAGE_BYTES.to_string())];
    let options = ServerOptions { parameters, tuning, ..ServerOptions::default() };
    let store = Store(Fixture::over_with(disk, options, |engine| {
        (engine.shards, engine.segment_size, engine.merge_rate) = (2 + id as u16, 256 << 10, 0);
        engine.clock = clock.clone();
    }));
    // Later versions show the times of empty polls, which are not stored and so do not move.
    report_version(&store, "7.0.0");
    store.server.set_gate(Arc::new(Tag(id as u64 + 1)));
    lead_group(&store.server).expect("readable");
    store
}

fn report_version(store: &Store, version: &str) {
    store.server.config().set(&[(b"reported-redis-version", version.as_bytes())]).expect("known");
}

impl Pair {
    fn new() -> Pair {
        Pair::with(&(Arc::new(SystemClock) as _), LOW_LIMITS)
    }

    fn of_seed(seed: u64) -> Pair {
        Pair::with(&(Arc::new(SystemClock) as _), limits_of_seed(seed))
    }

    fn with(clock: &Arc<dyn Clock>, tuning: Tuning) -> Pair {
        let stores = [0, 1].map(|id| open_with(SimIo::new(), id, Arc::clone(clock), tuning));
        change_group(&stores[0].server, Change::Move(MoveChange::AddGroup(1, 7))).expect("added");
        stored::write(stores[1].server.engine(), &Record::of_added_group(7, 1, 7))
            .expect("written");
        lead_group(&stores[1].server).expect("readable");
        let pair = Pair::of(stores);
        let maps = [0, 1].map(|id| pair.stores[id].server.groups().group_map());
        (0..2).for_each(|id| {
            merge_group_map(&pair.stores[id].server, &maps[1 - id]).expect("related")
        });
        pair
    }

    fn of(stores: [Store; 2]) -> Pair {
        let replies = [Err(String::new()), Err(String::new())];
        let (moves, deadline) = (Default::default(), Deadline::start());
        Pair { stores, moves, replies, sent_bytes: 0, now_ms: 0, deadline }
    }

    fn record(&self, id: usize) -> Record {
        group_record(&self.stores[id].server).expect("it leads")
    }

    /// At this rate, a batch has 16 KiB.
    fn begin(&mut self, source: usize) {
        let id = ferric_sharding::MoveId { number: random_u64(), attempt: 0 };
        let (slots, target) = (UPPER.parse().expect("slots"), 1 - source as u16);
        let planned = Move { id, slots, target, bytes_per_second: 64 << 10, ..Move::default() };
        self.deadline = Deadline::start();
        change_group(&self.stores[source].server, Change::Move(MoveChange::Plan(planned)))
            .expect("allowed");
    }

    fn step(&mut self, id: usize) {
        let reply = std::mem::replace(&mut self.replies[id], Err("no reply".into()));
        let (server, reply) = (&self.stores[id].server, reply.as_deref().map_err(String::clone));
        let progress = [0, 1].map(|id| self.moves[id].progress());
        self.deadline.check(&format!("the move goes on: {progress:?}"));
        let is_paused = self.stores.iter().any(|it| it.server.groups().routes.load().is_paused);
        self.now_ms += if is_paused { 1 } else { 300 };
        let step = self.moves[id].step_at(server, reply, self.now_ms);
        if let MoveStep::Send { request, .. } = step {
            self.moves[id].prepare(server);
            self.sent_bytes += request.len();
            self.replies[id] = Ok(self.moves[1 - id].answer(&self.stores[1 - id].server, &request));
        }
    }

    fn trim(&self, id: usize) {
        while self.record(id).trim.is_some() {
            trim_group(&self.stores[id].server).expect("trimmed");
        }
    }

    /// Runs a move until its source would begin to trim. `between` gets a turn whenever the source
    /// serves the slots.
    fn finish(&mut self, source: usize, mut between: impl FnMut(&mut Pair)) {
        while let Some(outgoing) = self.record(source).outgoing {
            if !outgoing.is_handed_over()
                && !self.stores[source].server.groups().routes.load().is_paused
            {
                between(self);
            }
            self.step(source);
            self.step(1 - source);
            self.trim(1 - source);
        }
    }

    fn restart(&mut self, id: usize) {
        let map = self.stores[id].server.groups().group_map();
        self.moves[id] = Moves::default();
        // These stores open as single servers, which delete the keys of an incoming move.
        if self.record(id).incoming.is_some() {
            return;
        }
        self.stores[id].server.engine().close().expect("it closes");
        let tuning = self.stores[id].server.config().options().tuning;
        self.stores[id] =
            open_with(self.stores[id].disk.clone(), id, Arc::new(SystemClock), tuning);
        merge_group_map(&self.stores[id].server, &map).expect("related");
    }

    fn page_records(&self, id: usize) -> u64 {
        let engine = self.stores[id].server.engine();
        engine.tidy_pages();
        engine.enter(0).len(engine.reserved_space() + 1)
    }
}

fn name(kind: &str, number: usize) -> String {
    format!("{{a}}{kind}{number}")
}

/// All that commands can tell about the keys of the random workload.
fn contents(store: &mut Store) -> Vec<String> {
    let mut all = Vec::new();
    for (kind, key) in
        KINDS.into_iter().flat_map(|kind| (0..2).map(move |it| (kind, name(kind, it))))
    {
        let detail = match kind {
            "hash" => format!("HPEXPIRETIME {key} FIELDS 4 e1 e2 e3 e4"),
            "stream" => format!("XINFO STREAM {key} FULL COUNT 0"),
            "json" => format!("JSON.GET {key}"),
            "bloom" => format!("DUMP {key}"),
            _ => format!("OBJECT ENCODING {key}"),
        };
        for line in [format!("DEBUG DIGEST-VALUE {key}"), format!("PEXPIRETIME {key}"), detail] {
            report_version(store, "7.4.0");
            all.push(format!("{line}: {:?}", store.ask(&line)));
            report_version(store, "7.0.0");
        }
    }
    all
}

/// Mostly makes values grow. Errors, as for a missing key, change nothing.
fn random_command(random: &mut Rng) -> String {
    let kind = KINDS[random.usize(..KINDS.len())];
    let (number, choice, n) = (random.usize(..2), random.u16(..400), random.u32(..600));
    let (key, other) = (name(kind, number), name(kind, 1 - number));
    let (element, value) = (format!("e{n}"), format!("{n:030}"));
    match (kind, choice) {
        (_, 0) => format!("DEL {key}"),
        (_, 1) => format!("RENAME {key} {other}"),
        (_, 2) => format!("COPY {key} {other} REPLACE"),
        (_, 3..8) => format!("EXPIRE {key} {}", 1_000_000 + n),
        (_, 8) => format!("PERSIST {key}"),
        ("string", _) => format!("APPEND {key} {value}{value}"),
        ("bits", _) => format!("SETBIT {key} {} 1", n * 997),
        ("list", ..60) => format!("LPOP {key} 2"),
        ("list", ..80) => format!("LSET {key} {} {element}", n % 50),
        ("list", ..90) => format!("LREM {key} 1 {value}"),
        ("list", _) => format!("RPUSH {key} {value} {element}"),
        ("hash", ..60) => format!("HDEL {key} {element}"),
        ("hash", ..90) => format!("HEXPIRE {key} {} FIELDS 1 e{}", 1_000_000 + n, n % 5),
        ("hash", _) => format!("HSET {key} {element} {value}{choice} e{} v", n % 5),
        ("set", ..60) => format!("SPOP {key}"),
        ("set", _) => format!("SADD {key} {value} {element}"),
        ("zset", ..20) => format!("ZREMRANGEBYSCORE {key} {choice} {}", choice + 3),
        ("zset", ..60) => format!("ZPOPMIN {key}"),
        ("zset", _) => format!("ZADD {key} {choice} {value} {n} {element}"),
        ("stream", ..30) => format!("XGROUP CREATE {key} g 0 MKSTREAM"),
        ("stream", ..100) => format!("XREADGROUP GROUP g c{} COUNT 3 STREAMS {key} >", n % 3),
        ("stream", ..110) => format!("XTRIM {key} MAXLEN 80"),
        ("stream", ..130) => format!("XAUTOCLAIM {key} g c9 0 0 COUNT 2"),
        ("stream", _) => format!("XADD {key} * {element} {value}"),
        ("json", ..60) => format!("JSON.SET {key} $ [] NX"),
        ("json", _) => format!("JSON.ARRAPPEND {key} $ \"{value}\""),
        _ => format!("BF.ADD {key} {element}"),
    }
}

#[test]
#[ignore = "slow"]
fn every_type_arrives_whole_under_writes_and_restarts() {
    for seed in seeds(7) {
        println!("seed {seed}");
        let (mut pair, mut random) = (Pair::of_seed(seed), Rng::with_seed(seed));
        (0..2500).for_each(|_| drop(pair.stores[0].ask(&random_command(&mut random))));
        for source in [0, 1, 0] {
            pair.begin(source);
            let mut turns = 0;
            pair.finish(source, |pair| {
                turns += 1;
                let count = if turns < 40 { 60 } else { 2 };
                (0..count)
                    .for_each(|_| drop(pair.stores[source].ask(&random_command(&mut random))));
                match random.u8(..16) {
                    0 if turns < 40 => pair.restart(random.usize(..2)),
                    1..4 => pair.stores[random.usize(..2)].server.engine().tidy_pages(),
                    _ => {}
                }
            });
            let expected = contents(&mut pair.stores[source]);
            assert_eq!(contents(&mut pair.stores[1 - source]), expected);
            assert!(pair.page_records(1 - source) > 0);
            pair.trim(source);
            pair.restart(1 - source);
            assert_eq!(contents(&mut pair.stores[1 - source]), expected);
            assert_eq!(
                (pair.stores[source].server.engine().stats().keys, pair.page_records(source)),
                (0, 0)
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_large_value_under_writes_is_sent_once_and_then_by_its_changes() {
    for (command, count) in [("ZADD {a} 1", "ZCARD {a}"), ("RPUSH {a}", "LLEN {a}")] {
        let (mut pair, mut added) = (Pair::new(), 0);
        let mut add = |pair: &mut Pair, count: usize| {
            (added..added + count)
                .for_each(|n| drop(pair.stores[0].ask(&format!("{command} {n:0100}"))));
            added += count;
        };
        add(&mut pair, 3000);
        pair.stores[0].server.engine().tidy_pages();
        pair.begin(0);
        pair.finish(0, |pair| add(pair, 3));
        let stored_bytes = pair.stores[1].server.engine().stats().data_bytes as usize;
        assert_eq!(pair.stores[1].say(count), added.to_string());
        assert!(
            added > 3030 && pair.sent_bytes < stored_bytes * 7 / 4,
            "{} of {stored_bytes}",
            pair.sent_bytes
        );
    }
}

#[test]
fn sparse_bitmaps_keep_their_size() {
    let mut pair = Pair::new();
    for (name, bits) in [("one", 1), ("two", 2), ("many", 30)] {
        (0..bits).for_each(|n| {
            pair.stores[0].write(&format!("SETBIT {{a}}{name} {} 1", 80_000_000 - n * 99_999))
        });
    }
    pair.restart(0);
    pair.stores[0]
        .write("SETBIT {a}new 80000000 1; SETBIT {a}grown 1 1; SETBIT {a}grown 80000000 1");
    pair.begin(0);
    pair.finish(0, |pair| pair.stores[0].write("SETBIT {a}two 90000000 1"));
    assert_eq!(pair.stores[1].say("GETBIT {a}many 80000000"), "1");
    let stored_bytes = pair.stores[1].server.engine().stats().data_bytes;
    assert!(
        pair.sent_bytes < 100_000 && stored_bytes < 300_000,
        "{} {stored_bytes}",
        pair.sent_bytes
    );
}

#[test]
fn a_value_that_has_changed_on_the_target_is_sent_again() {
    let mut pair = Pair::new();
    (0..400).for_each(|n| drop(pair.stores[0].ask(&format!("RPUSH {{a}} {n:0100}"))));
    pair.begin(0);
    let mut has_interfered = false;
    pair.finish(0, |pair| {
        if pair.stores[1].say("EXISTS {a}") == "1" && !std::mem::replace(&mut has_interfered, true)
        {
            pair.stores[1].write("LPOP {a} 5");
        }
        pair.stores[0].write("RPUSH {a} more");
    });
    assert!(has_interfered);
    let [source, target] = pair.stores.each_mut().map(|store| store.say("DEBUG DIGEST-VALUE {a}"));
    assert_eq!(source, target);
}

/// Has about 100 KiB in the moving slots.
fn with_keys() -> Pair {
    let mut pair = Pair::new();
    (0..500).for_each(|n| drop(pair.stores[0].ask(&format!("SET {{a}}{n} {n:0200}"))));
    pair.stores[0].write("SET {b} stays");
    pair
}

fn copy_some(pair: &mut Pair) {
    pair.begin(0);
    while pair.stores[1].server.engine().stats().keys == 0 {
        pair.step(0);
    }
    assert!(pair.stores[1].server.engine().stats().keys < 500);
}

#[test]
fn the_target_of_an_aborted_move_finds_out_and_deletes_its_keys() {
    let mut pair = with_keys();
    copy_some(&mut pair);
    change_group(&pair.stores[0].server, Change::Move(MoveChange::Abort)).expect("allowed");
    (0..2).for_each(|_| pair.step(1));
    pair.trim(1);
    assert_eq!(pair.stores[1].server.engine().stats().keys, 0);
    assert_eq!(pair.stores[0].say("DBSIZE"), "501");
}

#[test]
#[ignore = "slow"]
fn a_move_resumes_after_a_restart_and_keeps_its_log_from_compaction() {
    let mut pair = with_keys();
    (500..2000).for_each(|n| drop(pair.stores[0].ask(&format!("SET {{a}}{n} {n:0200}"))));
    // A checkpoint covers whole steps of the scan, and one step can have a whole database.
    pair.stores[0].write("SELECT 1");
    (0..500).for_each(|n| drop(pair.stores[0].ask(&format!("SET {{a}}{n} {n:0200}"))));
    pair.stores[0].write("SELECT 0");
    pair.begin(0);
    while pair.stores[1].server.engine().stats().keys < 2200 {
        pair.step(0);
    }
    pair.stores[0].write("DEL {a}0 {a}1 {a}2 {a}3");
    (0..2).for_each(|id| pair.restart(id));
    (0..3000).for_each(|n| drop(pair.stores[0].ask(&format!("SET {{b}}{} {n:0400}", n % 50))));
    pair.stores[0].compact();
    pair.sent_bytes = 0;
    pair.finish(0, |pair| assert_eq!(pair.record(0).outgoing.map(|it| it.id.attempt), Some(0)));
    assert_eq!(pair.stores[1].say("DBSIZE"), "1996");
    assert!(pair.sent_bytes < 1000 * 250, "{}", pair.sent_bytes);
}

#[test]
#[ignore = "slow"]
fn a_large_value_that_is_renamed_again_and_again_does_not_keep_a_move_from_ending() {
    let mut pair = with_keys();
    (0..500).for_each(|n| drop(pair.stores[0].ask(&format!("RPUSH {{a}}list {n:0100}"))));
    pair.begin(0);
    pair.finish(0, |pair| pair.stores[0].write("RENAME {a}list {a}other; RENAME {a}other {a}list"));
    assert_eq!(pair.stores[1].say("LLEN {a}list") + &pair.stores[1].say("DBSIZE"), "500501");
}

#[test]
fn a_target_from_before_the_end_of_its_copy_serves_nothing_until_that_is_accepted() {
    let mut pair = with_keys();
    copy_some(&mut pair);
    let earlier = pair.stores[1].disk.snapshot();
    pair.finish(0, |_| {});
    let (restored, map) = (open(earlier, 1), pair.stores[1].server.groups().group_map());
    merge_group_map(&restored.server, &map).expect("related");
    let refusal = correct_record(&restored.server);
    assert!(refusal.is_err_and(|it| it.contains("lacks their keys")));
    assert!(restored.server.groups().group_loss().is_some());
    take_over_group(&restored.server, &map, &Items::default()).expect("accepted");
    assert_eq!(restored.server.groups().group_loss(), None);
    assert_eq!(group_record(&restored.server).expect("it leads").slots.to_string(), UPPER);
}

#[test]
#[ignore = "slow"]
fn a_source_that_has_gone_back_in_time_begins_again() {
    let mut pair = with_keys();
    pair.begin(0);
    pair.step(0);
    let (earlier, map) =
        (pair.stores[0].disk.snapshot(), pair.stores[0].server.groups().group_map());
    (0..500).for_each(|n| pair.stores[0].write(&format!("SET {{a}}lost{n} 1")));
    while pair.stores[1].server.engine().stats().keys < 600 {
        pair.step(0);
    }
    (pair.stores[0], pair.moves[0]) = (open(earlier, 0), Moves::default());
    merge_group_map(&pair.stores[0].server, &map).expect("related");
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].say("DBSIZE"), "500");
}

#[test]
fn a_group_is_not_closed_before_its_consumers_have_read_its_last_move() {
    let mut pair = Pair::new();
    let start = text(&items(&pair.stores[1].ask("FERRICSTORE.CHANGES $"))[0]);
    pair.stores[1].write(&format!("FERRICSTORE.CONSUMER SET reader {start}"));
    for source in [0, 1] {
        pair.begin(source);
        pair.finish(source, |_| {});
        pair.trim(source);
    }
    let close = |pair: &Pair| change_group(&pair.stores[1].server, Change::Move(MoveChange::Close));
    assert!(close(&pair).is_err_and(|why| why.contains("the consumer reader")));
    let end = text(&items(&pair.stores[1].ask(&format!("FERRICSTORE.CHANGES {start}")))[0]);
    pair.stores[1].write(&format!("FERRICSTORE.CONSUMER SET reader {end}"));
    assert!(close(&pair).is_ok());
}

#[test]
fn a_retry_finds_its_record_in_the_target() {
    let mut pair = Pair::new();
    pair.stores[0].write("ONCE before 600 INCR {a}; SELECT 3; SET {a} elsewhere");
    pair.stores[0].write("SELECT 0");
    pair.begin(0);
    pair.finish(0, |pair| pair.stores[0].write("ONCE during 600 INCR {a}"));
    let target = &mut pair.stores[1];
    assert_eq!(
        target.say("ONCE before 600 INCR {a}") + &target.say("ONCE during 600 INCR {a}"),
        "12"
    );
    target.write("SELECT 3");
    assert_eq!(target.say("GET {a}"), "elsewhere");
}

#[test]
fn keys_that_are_arriving_are_not_evicted() {
    let mut pair = with_keys();
    copy_some(&mut pair);
    pair.stores[1].write("CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    drop(pair.stores[1].ask("SET {b} 1"));
    pair.stores[1].write("CONFIG SET maxmemory 0");
    // Eviction draws among all keys, so it may not have found this one yet.
    drop(pair.stores[1].ask("DEL {b}"));
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].say("DBSIZE"), "500");
}

#[test]
fn a_move_waits_for_a_target_that_has_reached_maxmemory_and_evicts_nothing() {
    let mut pair = with_keys();
    copy_some(&mut pair);
    pair.stores[1].write("CONFIG SET maxmemory 1");
    while !pair.moves[0].progress().0.contains("more than maxmemory") {
        assert!(!pair.record(0).outgoing.expect("a move").is_handed_over());
        pair.step(0);
    }
    pair.stores[1].write("CONFIG SET maxmemory 0");
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].say("DBSIZE"), "500");
}

#[test]
fn a_clock_that_jumps_ahead_makes_neither_the_plan_nor_the_copy_expire_keys() {
    const HOUR_MS: u64 = 3_600_000;
    // Commands go by the real time, so the stores take that for the time after the jump.
    let clock = Arc::new(ManualClock::new(SystemClock.now_ms() - HOUR_MS));
    let mut pair = Pair::with(&(clock.clone() as _), LOW_LIMITS);
    pair.stores[0].write("SET {a} v PX 1");
    let expiry_ms = SystemClock.now_ms() + 1;
    wait_until!(SystemClock.now_ms() > expiry_ms);
    clock.step(HOUR_MS as i64);
    measure_slots(&pair.stores[0].server).expect("readable");
    pair.begin(0);
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].server.engine().enter(0).len(0), 1);
}

/// The events up to the end of the feed, without the commits.
fn events(store: &mut Store, cursor: &str) -> Vec<Vec<String>> {
    let (mut cursor, mut events) = (cursor.to_owned(), Vec::new());
    loop {
        let page = store.ask(&format!("FERRICSTORE.CHANGES {cursor} COUNT 1"));
        let fields = |event: &Value| items(event).iter().skip(1).step_by(2).map(text).collect();
        events.extend(items(&items(&page)[1]).iter().map(fields));
        if std::mem::replace(&mut cursor, text(&items(&page)[0])) == cursor {
            return events.into_iter().filter(|event: &Vec<String>| event[0] != "commit").collect();
        }
    }
}

#[test]
#[ignore = "slow"]
fn each_write_is_in_one_feed_and_both_announce_each_move() {
    let mut pair = Pair::new();
    let starts = pair.stores.each_mut().map(|it| text(&items(&it.ask("FERRICSTORE.CHANGES $"))[0]));
    pair.stores[0].write(&format!("FERRICSTORE.CONSUMER SET reader {}", starts[0]));
    for (source, value) in [(0, "first"), (1, "second"), (0, "third")] {
        pair.stores[source].write(&format!("SET {{a}} {value}"));
        pair.begin(source);
        pair.finish(source, |_| {});
        pair.trim(source);
    }
    pair.stores[1].write("SET {a} fourth");
    let show = |events: Vec<Vec<String>>| {
        let one = |event: &Vec<String>| match event[0].as_str() {
            "move" => format!("{} {}>{}", event[2], event[3], event[4]),
            _ => event.last().expect("a value").clone(),
        };
        events.iter().map(one).collect::<Vec<_>>().join(", ").replace(UPPER, "move")
    };
    let first = events(&mut pair.stores[0], &starts[0]);
    let first_cursor = first[1].last().expect("a cursor").clone();
    assert_eq!(show(first), "first, move 0>1, move 1>0, third, move 0>1");
    for cursor in [&starts[1], &first_cursor] {
        assert_eq!(
            show(events(&mut pair.stores[1], cursor)),
            "move 0>1, second, move 1>0, move 0>1, fourth"
        );
    }
    assert!(format!("{:?}", pair.stores[1].ask("FERRICSTORE.CONSUMER LIST")).len() > 50);
}

#[test]
#[ignore = "slow"]
fn a_cursor_from_before_the_remembered_moves_is_refused() {
    let mut pair = Pair::new();
    let start = text(&items(&pair.stores[0].ask("FERRICSTORE.CHANGES $"))[0]);
    for source in (0..9).map(|round| round % 2) {
        assert!(!matches!(
            pair.stores[0].ask(&format!("FERRICSTORE.CHANGES {start}")),
            Value::Error(_)
        ));
        pair.begin(source);
        pair.finish(source, |_| {});
        pair.trim(source);
    }
    assert!(matches!(pair.stores[0].ask(&format!("FERRICSTORE.CHANGES {start}")), Value::Error(_)));
}

#[test]
fn the_backlog_includes_what_was_logged_since_the_last_round() {
    let mut pair = Pair::new();
    let source = &mut pair.stores[0];
    let outgoing = Move { slots: UPPER.parse().expect("slots"), ..Move::default() };
    let mut export = Export::open(&source.server, &outgoing, &[], true).expect("readable");
    let mut next = |source: &Store| export.next_batch(&source.server, 4096, &[]).expect("readable");
    while next(source).stage != ferric_sharding::Stage::CaughtUp {}
    (0..200).for_each(|n| source.write(&format!("SET {{a}}{n} {n:0200}")));
    next(source);
    (0..500).for_each(|n| source.write(&format!("SET {{b}}{n} {n:0200}")));
    let stage = next(source).stage;
    assert!(matches!(stage, ferric_sharding::Stage::CatchingUp(100_000..)), "{stage:?}");
}

#[test]
fn short_and_long_cold_values_are_read_ahead_for_one_batch() {
    for value_bytes in [1000, 20_000] {
        let mut store = open(SimIo::new(), 0);
        let mut random = Rng::with_seed(1);
        for number in 0..60 {
            let value: String = (0..value_bytes).map(|_| random.alphanumeric()).collect();
            store.write(&format!("SET {{a}}{number} {value}"));
        }
        store.write("SELECT 1");
        let filler = "x".repeat(50_000);
        (0..140).for_each(|number| store.write(&format!("SET {{b}}{number} {filler}")));
        let server = &store.server;
        // Too little for the segments of the values, beside those of the filler.
        server.engine().set_max_memory(8 << 20);
        server.engine().sweep_now();
        wait_until!(server.engine().stats().cold_segments > 6);
        let _held = server.engine().hold_sweeper();
        let outgoing = Move { slots: UPPER.parse().expect("slots"), ..Move::default() };
        let mut export = Export::open(server, &outgoing, &[], true).expect("readable");
        let fetched_before = server.engine().stats().fetched;
        let ahead = [8, 3, 13, 5, 11, 7].map(|values| {
            let sent = export.next_batch(server, values * value_bytes, &[]).expect("readable").keys;
            (server.engine().stats().fetched - fetched_before).saturating_sub(sent)
        });
        let furthest = ahead.into_iter().max().unwrap_or(0);
        assert!((2..=16).contains(&furthest), "{ahead:?} values of {value_bytes} bytes");
    }
}

#[test]
fn a_record_that_drops_slots_is_not_stored_and_the_group_goes_on() {
    let mut pair = Pair::new();
    let before = pair.record(0);
    let slots = before.slots.without(&UPPER.parse().expect("slots"));
    let broken = Record { slots, epoch: before.epoch + 1, ..before.clone() };
    let refusal = commit_record(&pair.stores[0].server, &before, broken, Cause::Step);
    assert!(refusal.is_err_and(|why| why.contains("loses only slots that it hands over")));
    assert_eq!(pair.record(0), before);

    pair.stores[0].ask("SET {a}key 1");
    pair.begin(0);
    pair.finish(0, |_| {});
    assert_eq!(pair.stores[1].ask("EXISTS {a}key"), Value::Integer(1));
}

#[test]
fn a_batch_with_a_key_outside_the_move_is_refused_whole() {
    let mut pair = Pair::new();
    pair.begin(0);
    let incoming = loop {
        match pair.record(1).incoming {
            Some(incoming) => break incoming,
            None => pair.step(0),
        }
    };
    let target = &pair.stores[1].server;
    let (mut import, _) = Import::open(target, &incoming).expect("it receives");
    let meta = ferric_values::string::meta(0);
    for (space, foreign) in [(0, &b"{b}key"[..]), (target.engine().reserved_space(), stored::KEY)] {
        let mut batch = ferric_fields::Writer::default();
        batch.bytes(b"");
        for (space, key) in [(0, &b"{a}key"[..]), (space, foreign)] {
            operation::Operation::Put { space, key, meta, image: b"x" }.write(&mut batch);
        }
        let refusal = import.apply(target, &batch.finish());
        assert!(format!("{refusal:?}").contains("only keys of its slots"), "{refusal:?}");
        assert_eq!(target.engine().enter(0).len(0), 0);
    }
}

#[test]
fn a_consumer_that_has_polled_the_source_is_not_idle_on_the_target() {
    ferric_runtime::sim::run(1, || {
        let mut pair = Pair::new();
        pair.stores[0].write("XGROUP CREATE {a} g $ MKSTREAM; XGROUP CREATECONSUMER {a} g c");
        ferric_runtime::thread::sleep(Duration::from_secs(5));
        pair.stores[0].write("XREADGROUP GROUP g c STREAMS {a} 0");
        pair.begin(0);
        pair.finish(0, |_| {});
        let consumers = pair.stores[1].ask("XINFO CONSUMERS {a} g");
        assert!(matches!(items(&items(&consumers)[0])[5], Value::Integer(..1000)), "{consumers:?}");
    });
}
