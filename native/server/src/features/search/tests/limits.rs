//! Memory, time and the length of backlogs.

use ferric_test_support::wait_until;

use super::*;
use crate::base::progress::Next;
use crate::features::search::OUT_OF_MEMORY;
use crate::features::search::Search;

fn document(number: usize) -> String {
    format!("HSET d:{number} n {number} tag {number:0900}")
}

/// A store whose index has no memory left, and the number of its documents.
fn exhausted() -> (Store, usize) {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 1 << 20);
    store.write(CREATE);
    for number in 0..10_000 {
        store.info("num_docs");
        if store.say(&document(number)) == OUT_OF_MEMORY {
            return (store, number);
        }
    }
    panic!("no write was refused");
}

#[test]
fn a_refused_definition_does_not_advise_an_eviction_policy() {
    let (mut store, _) = exhausted();
    for command in ["FT.CREATE j SCHEMA a TAG", "FT.ALTER i SCHEMA ADD a TAG"] {
        let reply = store.say(command);
        assert!(reply.starts_with("OOM search") && !reply.contains("policy"), "{reply}");
    }
}

#[test]
fn writes_that_could_grow_a_full_index_are_refused() {
    let (mut store, _) = exhausted();
    store.write("HSET other a 1; SET d:text 1; EXPIRE d:0 1000; SELECT 1; HSET d:new n 1");
    assert_eq!(store.say("MOVE d:new 0"), OUT_OF_MEMORY);
    store.write("SELECT 0");
    let writes = ["HSET d:0 tag b", "HSET d:new views 1", "RENAME other d:new", "COPY other d:new"];
    writes.iter().for_each(|write| assert_eq!(store.say(write), OUT_OF_MEMORY, "{write}"));
    assert!(store.exec("SET first 1; HSET d:new n 1").starts_with("EXECABORT"));
    assert!(store.eval("return redis.call('HSET', 'd:new', 'n', 1)").starts_with("OOM search"));
    assert_eq!(store.say("EXISTS first d:new"), "0");
    assert_eq!(store.found("@n:[0 1]"), "d:0 d:1");
    assert_eq!(store.say(CREATE), "Index already exists");
}

#[test]
fn writes_that_cannot_grow_a_full_index_are_accepted() {
    let (mut store, _) = exhausted();
    store.write("HSET d:0 views 1 body x; HINCRBY d:0 views 1; HINCRBY d:0 n 7; RENAME d:1 d:x");
    store.write("HEXPIRE d:0 1000 FIELDS 1 tag; HSETEX d:0 EX 1000 FIELDS 1 a b");
    store.write("JSON.SET d:json $ {}");
    assert_eq!(store.exec("HINCRBY d:2 views 1"), "1");
    assert_eq!(store.eval("return redis.call('HINCRBY', 'd:2', 'views', 1)"), "2");
    assert_eq!(store.say("HSET d:0 views 2 tag b"), OUT_OF_MEMORY);
}

#[test]
fn a_bulk_load_is_refused_before_its_backlog_outgrows_the_budget() {
    // In a simulation, the indexer runs only while the client waits.
    let _simulation = simulated();
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 1 << 20);
    store.write(CREATE);
    assert_eq!(store.found("*"), "");
    let accepted = (0..10_000).take_while(|it| store.say(&document(*it)) != OUT_OF_MEMORY).count();
    assert_eq!(store.say("FT.SEARCH i * LIMIT 0 0"), accepted.to_string());
}

#[test]
#[ignore = "slow"]
fn deleting_documents_or_the_index_ends_the_refusals() {
    let (mut store, count) = exhausted();
    (0..count / 2).for_each(|number| _ = store.say(&format!("DEL d:{number}")));
    store.write(&document(count));
    let (mut store, count) = exhausted();
    store.write(&format!(
        "FT.DROPINDEX i; FT.CREATE j PREFIX 1 e: SCHEMA a TAG; {}",
        document(count)
    ));
}

#[test]
#[ignore = "slow"]
fn a_build_without_memory_says_so_and_continues_with_more() {
    let log = crate::testing::CapturedLog::start();
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 1 << 20);
    (0..5000).for_each(|number| _ = store.say(&document(number)));
    store.write(CREATE);
    let error = store.found("*");
    assert!(error.starts_with("OOM index i is incomplete"), "{error:.99}");
    assert_eq!((store.info("indexing"), store.say("FT.DROPINDEX i DD")), ("1".into(), error));
    assert_eq!(Search::of(&store.server).memory().bytes(), 0);
    assert_eq!(log.lines_with("index i is incomplete").len(), 1);
    store.server.engine().set_max_memory(64 << 20);
    wait_until!(store.info("indexing") == "0");
    assert_eq!(store.info("num_docs"), "5000");
}

#[test]
#[ignore = "slow"]
fn writes_that_cannot_be_refused_do_not_grow_an_index_beyond_the_budget() {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 1 << 20);
    store.write(CREATE);
    assert_eq!(store.found("*"), "");
    store.eval("for n = 1, 5000 do redis.call('HSET', 'd:' .. n, 'tag', n .. ('x'):rep(900)) end");
    let error = store.found("*");
    assert!(error.starts_with("OOM index i is incomplete"), "{error:.99}");
    assert!(Search::of(&store.server).memory().bytes() < 1 << 20);
    store.eval("for n = 101, 5000 do redis.call('DEL', 'd:' .. n) end");
    store.eval("for n = 1, 90 do redis.call('DEL', 'd:' .. n) end");
    wait_until!(store.info("indexing") == "0");
    assert_eq!(store.info("num_docs"), "10");
}

#[test]
fn a_query_waits_for_a_build_until_its_timeout() {
    let _simulation = simulated();
    let mut store = open(SimIo::new());
    store.write("HSET d:1 n 1");
    // A build cannot pass a locked shard. This one does not hold the definitions.
    let engine = store.server.engine().clone();
    let mut access = engine.enter(0);
    let shard = (access.reserved_key(crate::features::search::definitions::KEY).shard + 1) % 3;
    access.begin(Some(&mut [shard].into_iter())).expect("not locked");
    store.write(CREATE);
    assert_eq!(
        store.say("FT.SEARCH i * TIMEOUT 500"),
        "TRYAGAIN index i is being built (0 % done)"
    );
    assert_eq!(store.info("indexing"), "1");
    drop(access);
    assert_eq!(store.found("*"), "d:1");
}

#[test]
#[ignore = "slow"]
fn writers_wait_while_the_backlog_is_long() {
    let _simulation = simulated();
    let mut store = with_index();
    let script = "for n = 1, 9000 do redis.call('HSET', 'd:' .. n, 'n', n) end";
    assert_eq!(store.eval(script), "nil");
    assert_eq!(store.feed(&command("HSET other n 1")).1.next, Next::Read);
    assert_eq!(store.feed(&command("HSET d:0 n 0")).1.next, Next::Waiting);
    let spare = store.server.connect(local_peer(4)).expect("accepted");
    let mut writer = std::mem::replace(&mut store.session, spare);
    wait(|wake| writer.wait_for_job(wake).is_none());
    assert_eq!(proceed(&store, &mut writer, b"").as_ref().map(text), Some("1".into()));
    assert!(Search::of(&store.server).backlog_keys() < 9000);
    assert_eq!(store.info("num_docs"), "9001");
}

#[test]
fn only_short_queries_run_on_the_connection_threads() {
    let mut store = with_index();
    store.eval("for n = 3, 3000 do redis.call('HSET', 'd:' .. n, 'n', n) end");
    store.write(&format!("HSET d:3 body {}", "x".repeat(100_000)));
    let next = |store: &mut Store, query: &str| {
        let mut session = store.server.connect(local_peer(2)).expect("accepted");
        store.server.execute(&mut session, &command(query), &mut Vec::new(), false).next
    };
    assert_eq!(store.found("@tag:{a}"), "d:1");
    assert_eq!(next(&mut store, "FT.SEARCH i @tag:{a}"), Next::Read);
    for query in ["*", "@n>=3 SORTBY n DIALECT 2", "@n==3 DIALECT 2", "@n<200 LIMIT 9 99 DIALECT 2"]
    {
        assert_eq!(next(&mut store, &format!("FT.SEARCH i {query}")), Next::Long, "{query}");
    }
}
