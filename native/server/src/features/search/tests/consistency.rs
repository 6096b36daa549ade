//! Queries see exactly the committed keys, however those change.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use ferric_engine::ManualClock;
use ferric_runtime::time;
use ferric_test_support::{Deadline, wait_until};

use super::*;
use crate::base::progress::Next;
use crate::features::search::Search;

#[test]
fn documents_follow_every_kind_of_write() {
    let mut store = with_index();
    for (write, expected) in [
        ("RENAME d:1 d:3", "d:2 d:3"),
        ("RENAME d:3 outside", "d:2"),
        ("COPY outside d:4", "d:2 d:4"),
        ("SET d:4 text", "d:2"),
        ("MOVE d:2 1", ""),
        ("SWAPDB 0 1", "d:2"),
        ("HDEL d:2 tag n", ""),
        ("HSET d:5 n 5; CONFIG SET maxmemory-policy allkeys-random maxmemory 1; PING", ""),
    ] {
        store.write(write);
        assert_eq!(store.found("*"), expected, "{write}");
    }
}

#[test]
fn expired_keys_and_fields_are_not_found() {
    let _simulation = simulated();
    let mut store = with_index();
    // Neither may depend on the removal in the background.
    store.server.engine().set_sweeping(false);
    let engine = store.server.engine().clone();
    let _held = engine.hold_sweeper();
    store.write("PEXPIRE d:1 1000; HPEXPIRE d:2 2000 FIELDS 1 tag");
    assert_eq!(store.found("@tag:{a|b}"), "d:1 d:2");
    thread::sleep(Duration::from_millis(1001));
    assert_eq!(store.found("@tag:{a|b}"), "d:2");
    thread::sleep(Duration::from_millis(1000));
    assert_eq!(store.found("@tag:{a|b}"), "");
    assert_eq!(store.say("FT.SEARCH i *"), "1 d:2 n 2");
}

#[test]
fn a_key_that_the_indexer_expires_has_its_event() {
    let _simulation = simulated();
    let mut store = with_index();
    store.server.engine().set_sweeping(false);
    let mut subscriber = store.server.connect(local_peer(2)).expect("accepted");
    proceed(&store, &mut subscriber, &command("SUBSCRIBE __keyevent@0__:expired"));
    store.write("CONFIG SET notify-keyspace-events Ex; PEXPIRE d:1 10");
    thread::sleep(Duration::from_secs(1));
    let message = proceed(&store, &mut subscriber, b"").expect("a message");
    assert_eq!(text(&message), "message __keyevent@0__:expired d:1");
}

#[test]
fn a_clock_that_jumps_ahead_hides_documents_but_deletes_none() {
    let clock = std::sync::Arc::new(ManualClock::new(now_ms()));
    let mut store = open_with(SimIo::new(), |options| options.clock = clock.clone());
    store.write(&format!("{CREATE}; HSET d:1 n 1; EXPIRE d:1 10000"));
    assert_eq!(store.found("*"), "d:1");
    clock.step(20_000_000);
    assert!(!store.server.engine().is_clock_steady());
    assert_eq!(store.found("*"), "");
    clock.step(-20_000_000);
    assert_eq!((store.found("*"), store.say("EXISTS d:1")), ("d:1".into(), "1".into()));
}

#[test]
fn a_reply_waits_for_the_write_that_removed_a_document() {
    let mut store = with_index();
    let stopped = store.stop_disk();
    store.say("DEL d:1");
    // The indexer reads the key, so only the index knows what its absence depends on.
    wait_until!(Search::of(&store.server).backlog_keys() == 0);
    let (reply, progress) = store.feed(&command("FT.SEARCH i @tag:{a}"));
    assert_eq!((&reply[..], progress.next), (&b"*1\r\n:0\r\n"[..], Next::Read));
    assert!(!store.server.engine().is_durable(progress.wait));
    drop(stopped);
}

#[test]
#[ignore = "slow"]
fn cold_and_paged_documents_are_indexed_and_returned() {
    let _simulation = simulated();
    let open = |disk| open_with(disk, |it| (it.segment_size, it.max_memory) = (64 << 10, 5 << 20));
    let mut store = open(SimIo::new());
    store.write("CONFIG SET page-size 1024");
    for number in 0..400 {
        store.say(&format!("HSET d:paged field{number} {number:0100}"));
    }
    for number in 0..600 {
        store.say(&format!("HSET d:{number} n {number} body {number:04000}"));
    }
    store.write("HSET d:paged tag p");
    wait_until!(store.server.engine().stats().cold_segments > 10);
    store.server.engine().tidy_pages();
    assert!(!store.say("INFO ferricstore").contains("page_records:0\r"));
    store.write(CREATE);
    assert_eq!(
        store.say("FT.SEARCH i @tag:{p} RETURN 1 field7"),
        format!("1 d:paged field7 {:0100}", 7)
    );
    let all = "FT.SEARCH i -@tag:{p} SORTBY n LIMIT 0 600 RETURN 1 body";
    let expected: Vec<_> = (0..600).map(|it| format!("d:{it} body {it:04000}")).collect();
    let expected = format!("600 {}", expected.join(" "));
    for reply in [store.say(all), store.exec(all)] {
        assert!(reply == expected, "{reply:.200}");
    }
    store.write("FT.DROPINDEX i DD");
    assert_eq!(store.say("DBSIZE"), "0");
}

#[test]
fn an_unreadable_document_fails_queries_until_it_is_deleted() {
    let mut store = with_index();
    let mut access = store.server.engine().enter(0);
    let key = access.key(0, ferric_commands::slot::shard_of(b"d:bad", 3), b"d:bad");
    let meta = ferric_engine::Meta { kind: ferric_values::Kind::Json as u8, ..Default::default() };
    access.lock(&key).put(&key, meta, b"\xff").expect("written");
    drop(access);
    store.write("FT.DROPINDEX i; FT.CREATE i ON JSON SCHEMA $.a AS a TAG; JSON.SET d:ok $ {}");
    let error = store.found("*");
    assert!(error.starts_with("ERR index i cannot read d:bad"), "{error}");
    assert_eq!(store.info("indexing"), "1");
    store.write("DEL d:bad");
    assert_eq!(store.found("*"), "d:ok");
}

/// Runs a transaction while the index is locked, as by an indexer that reads from disk. Checks that
/// it waits without its shards, and returns its reply after the index has been released.
fn exec_on_locked_index(query: &str, is_building: bool) -> String {
    let _simulation = simulated();
    let mut store = with_index();
    let search = std::sync::Arc::clone(Search::of(&store.server));
    let turn = search.indexer_turn.lock();
    let registry = search.registry.load_full();
    let live = registry.live().next().expect("an index");
    let contents = live.contents.write();
    if is_building {
        live.backlog.lock().request_scan();
    }
    let mut session = store.server.connect(local_peer(2)).expect("accepted");
    for line in ["MULTI", "INCR runs", query] {
        proceed(&store, &mut session, &command(line));
    }
    let mut input = command("EXEC");
    let mut assert_waits = || {
        let mut calls = (0..4).map(|_| {
            let input = std::mem::take(&mut input);
            store.server.execute(&mut session, &input, &mut Vec::new(), true).next
        });
        assert_eq!(calls.find(|it| !matches!(it, Next::Again | Next::Long)), Some(Next::Waiting));
    };
    if is_building {
        assert_waits();
        // FT.INFO asks for an incomplete index only after its wait for the build has timed out.
        thread::sleep(Duration::from_secs(1));
        search.waiters.end_round(&registry);
    }
    let began = time::now();
    assert_waits();
    assert!(time::since(began) >= Duration::from_millis(50), "it has not asked for the index");
    assert_eq!(store.say("INCR runs"), "1");
    drop((contents, turn));
    text(&proceed(&store, &mut session, b"").expect("a reply"))
}

#[test]
fn a_search_in_a_transaction_waits_for_a_locked_index_without_its_shards() {
    assert_eq!(exec_on_locked_index("FT.SEARCH i @tag:{a} NOCONTENT", false), "2 1 d:1");
}

#[test]
fn ft_info_in_a_transaction_pauses_before_it_asks_for_a_locked_index_again() {
    for is_building in [false, true] {
        let reply = exec_on_locked_index("FT.INFO i", is_building);
        assert!(reply.starts_with("2 index_name i "), "{reply}");
    }
}

/// Real threads, because the races are between steps that do not wait.
#[test]
#[ignore = "slow"]
fn queries_never_see_half_a_transaction() {
    const ACCOUNTS: usize = 6;
    let mut store = open(SimIo::new());
    store.write(CREATE);
    (0..ACCOUNTS).for_each(|it| store.write(&format!("HSET d:{it} n 0 tag t{}", it % 2)));
    let (store, is_done) = (&store, &AtomicBool::new(false));
    let client = || {
        let mut session = store.server.connect(local_peer(3)).expect("accepted");
        move |lines: &str| {
            let replies = lines.split("; ").map(|it| proceed(store, &mut session, &command(it)));
            replies.last().flatten().expect("a reply")
        }
    };
    thread::scope(|scope| {
        for seed in 0..2 {
            let (mut run, mut rng, deadline) =
                (client(), fastrand::Rng::with_seed(seed), Deadline::start());
            scope.spawn(move || {
                while !is_done.load(Relaxed) && !deadline.has_passed() {
                    let (a, b) = (rng.usize(..ACCOUNTS), rng.usize(..ACCOUNTS));
                    let swap = format!("RENAME d:{a} t; RENAME d:{b} d:{a}; RENAME t d:{b}");
                    let swap = if a == b { "PING" } else { &swap };
                    run(&format!("MULTI; HINCRBY d:{a} n 1; HINCRBY d:{b} n -1; {swap}; EXEC"));
                }
            });
        }
        let mut run = client();
        for round in 0..600 {
            let query = "FT.SEARCH i @tag:{t0|t1} SORTBY n RETURN 1 n";
            let reply = match round % 4 {
                0 => items(&run(&format!("MULTI; {query}; EXEC")))[0].clone(),
                _ => run(query),
            };
            let numbers = items(&reply).iter().skip(2).step_by(2).map(|it| text(&items(it)[1]));
            let numbers: Vec<i64> = numbers.map(|it| it.parse().expect("a number")).collect();
            // The order comes from the index, and the numbers from the documents.
            let is_right = numbers.len() == ACCOUNTS && numbers.iter().sum::<i64>() == 0;
            is_done.store(!is_right || !numbers.is_sorted(), Relaxed);
            assert!(!is_done.load(Relaxed), "{}", text(&reply));
        }
        is_done.store(true, Relaxed);
    });
}
