//! What clients see while slots move between the first group and the second one.

use std::collections::BTreeSet;

use ferric_sharding::{Change, Move, MoveChange, MoveId, Retired};
use ferric_test_support::Deadline;

use super::two_groups;
use crate::features::groups::moving::{MoveStep, Moves};
use crate::features::groups::record::{change_group, group_record};
use crate::features::groups::trim::trim_group;
use crate::node::server::Server;
use crate::services::forward::tests::client::Client;
use crate::services::forward::tests::world::{NODES, World};

/// The second group's ID, and its slots of the keys `d` and `a`.
const SECOND: u16 = 8192;
const OF_D_AND_A: &str = "11000-16383";

/// A move that the test advances, as the hosts of its leaders would.
pub(super) struct Moving {
    source: u16,
    moves: [Moves; 2],
    reply: Result<Vec<u8>, String>,
}

fn leader(world: &World, group: u16) -> Option<&Server> {
    let node = if group == 0 { world.leader? } else { NODES };
    Some(&*world.servers[node]).filter(|server| server.serves())
}

impl Moving {
    /// `None` while the source has no leader.
    pub(super) fn begin(world: &World, source: u16, slots: &str) -> Option<Moving> {
        let id = MoveId { number: world.now_ms, attempt: 0 };
        let (slots, target) = (slots.parse().expect("slots"), SECOND - source);
        let planned = Move { id, slots, target, ..Move::default() };
        change_group(leader(world, source)?, Change::Move(MoveChange::Plan(planned)))
            .expect("allowed");
        Some(Moving { source, moves: Default::default(), reply: Err(String::new()) })
    }

    /// Returns false once the move and its trim have ended.
    pub(super) fn step(&mut self, world: &World) -> bool {
        let Some(source) = leader(world, self.source) else { return true };
        let record = group_record(source).expect("it leads");
        if record.outgoing.is_none() {
            trim_group(source).expect("trimmed");
            return record.trim.is_some();
        }
        let reply = std::mem::replace(&mut self.reply, Err("no reply".into()));
        let step = self.moves[0].step(source, reply.as_deref().map_err(String::clone));
        if let MoveStep::Send { to, request, .. } = step
            && let Some(target) = leader(world, to)
        {
            self.reply = Ok(self.moves[1].answer(target, &request));
        }
        true
    }

    fn run_until(&mut self, world: &World, is_done: impl Fn(&Server) -> bool) {
        let deadline = Deadline::start();
        while !is_done(leader(world, self.source).expect("it leads")) && self.step(world) {
            deadline.check("the move goes on");
        }
    }
}

fn move_slots(world: &mut World, source: u16, slots: &str) {
    Moving::begin(world, source, slots).expect("it leads").run_until(world, |_| false);
}

fn fill(world: &mut World) {
    let pairs: String = (0..200).map(|number| format!(" k{number} v")).collect();
    assert_eq!(Client::socket(world, 0).run(world, &format!("MSET{pairs}")), "OK");
}

fn is_paused(server: &Server) -> bool {
    server.groups().routes.load().is_paused
}

#[test]
fn commands_wait_during_the_pause_and_then_reach_the_target() {
    let (mut world, [mut first, mut second, mut other]) = two_groups([1, 3, 2]);
    first.run(&mut world, "SET a 1");
    let mut moving = Moving::begin(&world, SECOND, OF_D_AND_A).expect("it leads");
    moving.run_until(&world, is_paused);
    for client in [&mut first, &mut second] {
        client.send("INCR a");
        (0..3).for_each(|_| (client.step(&world), world.exchange()).1);
        assert_eq!(client.take(), None);
    }
    assert_eq!(other.run(&mut world, "INCR b"), "1");
    moving.run_until(&world, |_| false);
    let replies = BTreeSet::from([first.receive(&mut world, 1), second.receive(&mut world, 1)]);
    assert_eq!(replies, ["2", "3"].map(String::from).into());
}

#[test]
#[ignore = "slow"]
fn a_count_whose_groups_answer_on_both_sides_of_a_handover_has_each_key_once() {
    for (source, slots) in [(SECOND, OF_D_AND_A), (0, "1-8191")] {
        let (mut world, [mut client]) = two_groups([1]);
        fill(&mut world);
        let mut moving = Moving::begin(&world, source, slots).expect("it leads");
        moving.run_until(&world, is_paused);
        // The target answers at once, and the source holds its part.
        client.send("DBSIZE");
        (0..3).for_each(|_| (client.step(&world), world.exchange()).1);
        moving.run_until(&world, |_| false);
        assert_eq!(client.receive(&mut world, 1), "200");
    }
}

#[test]
fn a_shared_change_across_a_handover_reaches_each_group_once() {
    let (mut world, [mut client]) = two_groups([1]);
    let mut moving = Moving::begin(&world, SECOND, OF_D_AND_A).expect("it leads");
    moving.run_until(&world, is_paused);
    client.send("FT.CREATE i SCHEMA n NUMERIC");
    (0..3).for_each(|_| (client.step(&world), world.exchange()).1);
    moving.run_until(&world, |_| false);
    assert_eq!(client.receive(&mut world, 1), "OK");
}

#[test]
fn a_search_finds_each_document_once_at_every_step() {
    let (mut world, [mut client]) = two_groups([1]);
    client.run(&mut world, "FT.CREATE i SCHEMA n NUMERIC; HSET a n 1; HSET b n 2; HSET d n 3");
    let mut moving = Moving::begin(&world, SECOND, OF_D_AND_A).expect("it leads");
    while moving.step(&world) {
        let record = group_record(&world.servers[NODES]).expect("it leads");
        if !is_paused(&world.servers[NODES])
            && record.outgoing.is_none_or(|it| !it.is_handed_over())
        {
            assert_eq!(client.run(&mut world, "FT.SEARCH i * NOCONTENT SORTBY n"), "[3 a b d]");
        }
    }
}

fn scan_page(client: &mut Client, world: &mut World, cursor: &mut String) -> Vec<String> {
    let reply = client.run(world, &format!("SCAN {cursor} COUNT 20")).replace(['[', ']'], "");
    let mut words = reply.split_whitespace().map(str::to_owned);
    *cursor = words.next().expect("a cursor");
    assert!(cursor.len() <= 14, "{cursor}");
    words.collect()
}

fn retire_second(world: &mut World) {
    let handovers = group_record(&world.servers[NODES]).expect("it leads").handovers;
    let retire = MoveChange::Retire(Retired { id: SECOND, handovers });
    change_group(&world.servers[0], Change::Move(retire)).expect("allowed");
    world.pass(300);
}

#[test]
#[ignore = "slow"]
fn a_scan_returns_the_keys_that_move_to_a_group_that_it_has_passed() {
    for pages in 1..10 {
        let (mut world, [mut client]) = two_groups([1]);
        fill(&mut world);
        let (mut cursor, mut seen) = ("0".to_owned(), BTreeSet::new());
        for page in 0.. {
            seen.extend(scan_page(&mut client, &mut world, &mut cursor));
            if cursor == "0" {
                break;
            } else if page == pages {
                move_slots(&mut world, SECOND, "8192-16383");
            } else if page == pages + 3 && pages % 2 == 0 {
                retire_second(&mut world);
            }
        }
        assert_eq!(seen.len(), 200, "moved after {pages} pages");
    }
}

#[test]
fn a_scan_after_a_move_ends_only_when_every_group_confirms_its_slots() {
    let (mut world, [mut client]) = two_groups([NODES]);
    move_slots(&mut world, SECOND, OF_D_AND_A);
    let mut cursor = "0".to_owned();
    let last_step = loop {
        let command = format!("SCAN {cursor}");
        scan_page(&mut client, &mut world, &mut cursor);
        if cursor == "0" {
            break command;
        }
    };
    world.set_lease(false);
    assert_eq!(client.run(&mut world, &last_step), "(waiting)");
    world.set_lease(true);
    world.pass(300);
    assert_eq!(client.receive(&mut world, 1), "[0 []]");
}

#[test]
fn blocked_watching_tracking_and_subscribed_clients_follow_their_keys() {
    let (mut world, [mut blocked, mut watcher, mut tracker, mut subscriber, mut writer]) =
        two_groups([1, 2, 3, 3, 1]);
    blocked.send("BLPOP a 0");
    (0..3).for_each(|_| (blocked.step(&world), world.exchange()).1);
    watcher.run(&mut world, "WATCH d");
    tracker.run(&mut world, "HELLO 3; CLIENT TRACKING on");
    subscriber.run(&mut world, "SUBSCRIBE a");
    move_slots(&mut world, SECOND, OF_D_AND_A);
    world.pass(300);
    tracker.step(&world);
    while tracker.take().is_some() {}
    tracker.run(&mut world, "GET d");

    writer.run(&mut world, "RPUSH a x; SET d 1; PUBLISH a hello");
    assert_eq!(blocked.receive(&mut world, 1), "[a x]");
    assert_eq!(watcher.run(&mut world, "MULTI; SET d 2; EXEC"), "OK; QUEUED; nil");
    assert!(tracker.receive(&mut world, 1).contains("invalidate [d]"));
    assert_eq!(subscriber.receive(&mut world, 1), "[message a hello]");
}

#[test]
fn a_group_without_slots_gets_changes_and_a_retired_one_only_forwards() {
    let (mut world, [mut first, mut second]) = two_groups([1, 3]);
    fill(&mut world);
    move_slots(&mut world, SECOND, "8192-16383");
    assert_eq!(first.run(&mut world, "ACL SETUSER u on nopass +@all; DBSIZE"), "OK; 200");
    assert!(second.run(&mut world, "ACL USERS").contains('u'));
    assert!(change_group(&world.servers[0], Change::Strict(false)).is_err());

    retire_second(&mut world);
    assert!(first.run(&mut world, "RENAME k1 k2").starts_with("CROSSSLOT"));
    change_group(&world.servers[0], Change::Strict(false)).expect("one group is left");
    assert_eq!(first.run(&mut world, "RENAME k1 k2; DBSIZE"), "OK; 199");
    assert_eq!(second.run(&mut world, "SET a 1; DBSIZE"), "OK; 200");
    assert_eq!(world.servers[NODES].engine().stats().keys, 0);
}

#[test]
fn slot_stats_has_the_keys_bytes_and_commands_of_the_own_slots() {
    let (mut world, [mut client]) = two_groups([1]);
    client.run(&mut world, "SET b 1; SET {b}2 1; GET c; GET c; GET c; SET a 1");
    let mut cluster = Client::in_cluster_mode(&world, 0);
    let mut ask = |line| cluster.run(&mut world, &format!("CLUSTER SLOT-STATS {line}"));
    assert_eq!(
        ask("ORDERBY key-count LIMIT 1"),
        "[[3300 [key-count 2 memory-bytes 122 commands 2]]]"
    );
    assert_eq!(
        ask("ORDERBY commands DESC LIMIT 1"),
        "[[7365 [key-count 0 memory-bytes 0 commands 3]]]"
    );
    assert_eq!(ask("SLOTSRANGE 8191 16383"), "[[8191 [key-count 0 memory-bytes 0 commands 0]]]");
    assert_eq!(ask("ORDERBY cpu-usec"), "ERR Unrecognized sort metric for ORDERBY.");
    assert_eq!(ask("SLOTSRANGE 2 1"), "ERR Start slot number 2 is greater than end slot number 1");
}
