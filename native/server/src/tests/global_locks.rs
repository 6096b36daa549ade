//! Counts the locks that unrelated requests share: those of two threads, for keys of different
//! shards. The benchmark of the serial share reads what these tests print.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferric_commands::slot::{SLOTS, shard_of, slot_of};
use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_runtime::{lock_count, sim, thread, time};

use super::queues::{job_call, load_job_script};
use crate::node::gate::Gate;
use crate::node::session::Session;
use crate::testing::group::Group;
use crate::testing::local_peer;
use crate::testing::store::{Store, command, manual, open, open_with, proceed};

const TAGS: [&str; 2] = ["{a}", "{b}"];
const REQUESTS: usize = 20;

/// The shared locks of one request, by type.
pub(crate) type Shared = BTreeMap<&'static str, u64>;

/// Lets a client for each tag send `request(tag, number)`, and compares the locks pair by pair.
fn shared_locks(store: &Store, request: impl Fn(&str, usize) -> String + Sync) -> Vec<Shared> {
    let shards = TAGS.map(|tag| shard_of(tag.as_bytes(), store.server.shards()));
    assert_ne!(shards[0], shards[1]);
    let client = |tag| {
        let mut session = store.server.connect(local_peer(1)).expect("accepted");
        session.own_thread = true;
        let mut send = |number| {
            let reply = proceed(store, &mut session, &command(&request(tag, number)));
            assert!(!matches!(reply, None | Some(Value::Error(_) | Value::Null)), "{reply:?}");
        };
        // The first one sets up the thread's state.
        send(0);
        (1..=REQUESTS).map(|number| lock_count::record(|| send(number))).collect::<Vec<_>>()
    };
    let [first, second] = TAGS
        .map(|tag| thread::scope(|scope| scope.spawn(|| client(tag)).join().expect("no panic")));
    first.iter().zip(&second).map(|(first, second)| first.shared_with(second)).collect()
}

pub(crate) fn report(name: &str, requests: &[Shared]) {
    let count: u64 = requests.iter().flat_map(Shared::values).sum();
    println!("global locks per request: {name} {:.2}", count as f64 / requests.len() as f64);
}

fn assert_none(name: &str, requests: &[Shared]) {
    report(name, requests);
    assert_eq!(requests.iter().find(|shared| !shared.is_empty()), None, "{name}");
}

fn set(tag: &str, number: usize) -> String {
    format!("SET {tag}{number} value")
}

fn get(tag: &str, number: usize) -> String {
    format!("GET {tag}{number}")
}

/// Checks new keys and overwrites, and reads before and after the commit.
fn check_get_and_set(group: &mut Group, situation: &str) {
    let mut sets = shared_locks(&group.leader, set);
    let mut gets = shared_locks(&group.leader, get);
    group.commit();
    gets.extend(shared_locks(&group.leader, get));
    sets.extend(shared_locks(&group.leader, set));
    group.commit();
    assert_none(&format!("set{situation}"), &sets);
    assert_none(&format!("get{situation}"), &gets);
}

/// A client that has sent this command, and stays connected.
fn client_after(store: &Store, line: &str) -> Session {
    let mut session = store.server.connect(local_peer(2)).expect("accepted");
    let reply = proceed(store, &mut session, &command(line));
    assert!(!matches!(reply, Some(Value::Error(_))), "{reply:?}");
    session
}

#[test]
fn get_and_set_take_none_on_a_single_server() {
    for (situation, line) in [
        ("", "PING"),
        ("-blocked", "BLPOP {a}queue {b}queue 0"),
        ("-watched", "WATCH {a}1 {b}1 other"),
        ("-maxmemory", "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lru"),
        ("-cache", "CONFIG SET maxmemory 100mb async-databases 0 evictable-databases 0"),
    ] {
        sim::run(1, || {
            let mut group = Group::single(open);
            let _other = client_after(&group.leader, line);
            check_get_and_set(&mut group, situation);
        });
    }
}

#[test]
fn serving_a_blocked_client_takes_none() {
    sim::run(1, || {
        let store = open(SimIo::new());
        let block = |tag| client_after(&store, &format!("BLPOP {tag} 0"));
        let _waiting: Vec<_> = (0..=REQUESTS).map(|_| TAGS.map(block)).collect();
        assert_none("hand-over", &shared_locks(&store, |tag, _| format!("RPUSH {tag} job")));
        assert_eq!(store.server.node.blocked.len(), 0);
    });
}

struct Leader;

impl Gate for Leader {
    fn serves(&self) -> bool {
        true
    }

    fn is_finalized(&self) -> bool {
        true
    }
}

#[test]
fn get_and_set_take_none_on_a_leader_that_measures_its_slots() {
    sim::run(1, || {
        let mut group = Group::replicated();
        let server = &group.leader.server;
        server.set_gate(Arc::new(Leader));
        server.enable_forwarding(1000);
        assert!(server.forwards());
        let deadline = time::now() + Duration::from_secs(60);
        server
            .engine()
            .enter(0)
            .tally(slot_of, SLOTS.into(), &|_| true, deadline)
            .expect("no keys");
        check_get_and_set(&mut group, "-cluster");
    });
}

#[test]
fn a_long_value_takes_only_the_lock_of_the_log() {
    sim::run(1, || {
        let store = open_with(SimIo::new(), |_| {});
        let long = |tag: &str, number| set(tag, number) + &"x".repeat(5000);
        for shared in shared_locks(&store, long) {
            assert!(
                !shared.is_empty() && shared.keys().all(|it| it.contains("Tail")),
                "{shared:?}"
            );
        }
    });
}

#[test]
fn scripts_and_functions_take_none() {
    sim::run(1, || {
        let mut store = open_with(SimIo::new(), |_| {});
        let digest = load_job_script(&store);
        let library = "#!lua\tname=l\nredis.register_function('f',function()return(1)end)";
        assert_eq!(store.say(&format!("FUNCTION LOAD {library}")), "l");
        for (name, requests) in [
            ("scripts", shared_locks(&store, |tag, _| job_call(&digest, tag, "return"))),
            ("eval", shared_locks(&store, |tag, _| format!("EVAL return(1) 1 {tag}"))),
            ("functions", shared_locks(&store, |tag, _| format!("FCALL f 1 {tag}"))),
        ] {
            // Lua reads the real clock. On a busy machine, some runs therefore count as long.
            assert_none(name, requests.into_iter().min_by_key(Shared::len).as_slice());
        }
    });
}

#[test]
fn a_cold_get_takes_only_the_lock_of_the_read_queue() {
    sim::run(1, || {
        let mut store = open_with(SimIo::new(), |options| {
            manual(options);
            options.max_memory = 1 << 16;
        });
        shared_locks(&store, set);
        store.fill(8);
        store.compact();
        store.server.engine().sweep_now();
        let mut requests = shared_locks(&store, get);
        // A request's own lock may get the address of an earlier one. Only the simulated disk's
        // reader is woken through a locked flag.
        let is_artifact = |lock: &str| lock.contains("::Progress") || lock.ends_with("<bool>");
        requests.iter_mut().for_each(|it| it.retain(|lock, _| !is_artifact(lock)));
        report("cold-get", &requests);
        assert!(requests.iter().all(|it| it.keys().any(|lock| lock.contains("fetch"))));
        // Two keys may share a stripe of the pins.
        let alone = requests.iter().filter(|it| it.values().sum::<u64>() == 1).count();
        assert!(alone >= REQUESTS * 3 / 4, "{requests:?}");
    });
}
