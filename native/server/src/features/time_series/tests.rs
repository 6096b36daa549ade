//! Time series in a whole server. test/time_series compares their replies with Redis Stack's.

use std::sync::atomic::Ordering::SeqCst;

use ferric_engine::Format;
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_rdb::encode::Writer;
use ferric_rdb::module::ModuleType;
use ferric_rdb::payload;
use ferric_test_support::wait_until;
use ferric_values::time_series::Aggregator;

use super::{LabelIndexes, check_rules_within_slots};
use crate::node::features::Feature;
use crate::testing::store::{Store, command, crash_image, open, open_with, proceed, text};
use crate::testing::{encode, local_peer};

fn store_with(commands: &str) -> Store {
    let mut store = open(SimIo::new());
    store.write(commands);
    store
}

/// Runs commands that are separated by semicolons, and returns the last reply.
fn last_reply(store: &mut Store, commands: &str) -> String {
    commands.split("; ").map(|line| store.say(line)).last().expect("a command")
}

const WITH_RULE: &str =
    "TS.CREATE raw LABELS k v; TS.CREATE sum; TS.CREATERULE raw sum AGGREGATION sum 10";

fn stored_format(store: &Store) -> u8 {
    let path = store.disk.file_names().into_iter().find(|it| it.ends_with("STORE"));
    let mut bytes = [0; 16];
    let file = store.disk.open(&path.expect("a manifest"), OpenMode::Read).expect("opened");
    file.read_exact_at(&mut bytes, 0).expect("read");
    bytes[12]
}

#[test]
fn a_store_gets_format_7_with_its_first_series() {
    let mut store = store_with("SET a 1; RPUSH b 1");
    assert_eq!(store.say("TS.QUERYINDEX k=v"), "");
    assert_eq!((store.server.engine().format(), stored_format(&store)), (Format::V7, 6));
    store.write("TS.ADD series 1 1");
    for seed in 0..4 {
        let mut survivor = open(crash_image(&store, seed));
        assert_eq!((stored_format(&survivor), survivor.say("TS.GET series")), (7, "1 1".into()));
    }
}

#[test]
fn a_sample_and_its_results_are_one_write() {
    let mut store = store_with(&format!("{WITH_RULE}; TS.MADD raw 1 1 raw 2 2"));
    store.say("TS.ADD raw 11 5");
    for seed in 0..16 {
        let mut survivor = open(crash_image(&store, seed));
        let state = survivor.say("TS.GET raw") + ", " + &survivor.say("TS.RANGE sum - + LATEST");
        assert!(["2 2, 0 3", "11 5, 0 3 10 5"].contains(&&*state), "{state}");
    }
}

#[test]
fn late_and_deleted_samples_correct_the_results() {
    let mut store = store_with(&format!("{WITH_RULE}; TS.MADD raw 1 1 raw 12 2 raw 25 4 raw 31 8"));
    for (change, expected) in [
        ("TS.ADD raw 5 16", "0 17 10 2 20 4 30 8"),
        ("TS.ADD raw 30 32", "0 17 10 2 20 4 30 40"),
        ("TS.DEL raw 5 29", "0 1 30 40"),
        ("TS.DEL raw 30 +", "0 1"),
        ("TS.ADD raw 2 2", "0 3"),
        ("TS.ADD raw 10 7", "0 3 10 7"),
    ] {
        store.write(change);
        assert_eq!(store.say("TS.RANGE sum - + LATEST"), expected, "{change}");
    }
}

#[test]
fn a_rule_follows_a_rename_but_not_a_copy_or_a_new_key() {
    for wrap in ["{}", "MULTI; {}; EXEC"] {
        let mut store = store_with(&format!("{WITH_RULE}; TS.ADD raw 1 1"));
        let renames = "RENAME raw a; RENAMENX sum b; COPY a raw; COPY b sum; TS.ADD a 2 2";
        last_reply(&mut store, &wrap.replace("{}", renames));
        store.write("TS.ADD raw 10 1; TS.ADD a 10 1");
        assert_eq!((store.say("TS.GET b"), store.say("TS.GET sum")), ("0 3".into(), "".into()));
        store.write("DEL b; TS.CREATE b; TS.ADD a 20 1");
        assert_eq!(store.say("TS.GET b LATEST"), "");
        store.write("TS.CREATERULE a b AGGREGATION max 5");
    }
}

#[test]
fn a_rule_ends_with_a_move_even_if_the_key_comes_back() {
    for key in ["raw", "sum"] {
        let mut store = store_with(&format!("{WITH_RULE}; TS.ADD raw 1 1"));
        store.write(&format!("MOVE {key} 1; SELECT 1; MOVE {key} 0; SELECT 0; TS.ADD raw 10 1"));
        assert_eq!(store.say("TS.RANGE sum - + LATEST"), "", "{key}");
        assert_eq!(store.say("TS.RANGE raw - +"), "1 1 10 1", "{key}");
    }
}

/// Restores a series with samples at these times, and a rule whose open bucket has so many.
fn restore_crafted(times_ms: &[u64], bucket_samples: u64) -> String {
    let mut writer = Writer::default();
    let mut out = writer.module(&ModuleType { name: "TSDB-TYPE".into(), version: 7 });
    out.string(b"raw");
    // The retention, the chunk size, no compression, and the newest sample.
    out.unsigned([0, 4096, 1, 0]);
    out.doubles([0.0]);
    // No count, policy, source or label, and one rule.
    out.unsigned([0, 0, 0, 0, 1]);
    out.string(b"variance");
    out.unsigned([10, 0, Aggregator::VarP as u64, 0]);
    out.doubles([0.0, 0.0]);
    out.unsigned([bucket_samples]);
    let samples: Vec<u8> = times_ms.iter().flat_map(|it| u128::from(*it).to_le_bytes()).collect();
    out.unsigned([1, 0, times_ms.len() as u64, samples.len() as u64]);
    out.string(&samples);
    out.end();
    let store = open(SimIo::new());
    let mut session = store.server.connect(local_peer(1)).expect("accepted");
    let restore = encode(&[&b"RESTORE"[..], b"raw", b"0", &payload::seal(writer)]);
    text(&proceed(&store, &mut session, &restore).expect("a reply"))
}

#[test]
fn a_rule_of_redis_8_6_says_whether_its_bucket_has_samples() {
    for (has_samples, expected) in [(1, "0 2"), (0, "")] {
        let mut writer = Writer::default();
        let mut out = writer.module(&ModuleType { name: "TSDB-TYPE".into(), version: 9 });
        out.string(b"raw");
        // The retention, the chunk size, no compression, and the newest sample.
        out.unsigned([0, 4096, 1, 0]);
        out.doubles([0.0]);
        // No count, policy, source, IGNORE or label, and one rule.
        out.unsigned([0, 0, 0, 0]);
        out.doubles([0.0]);
        out.unsigned([0, 1]);
        out.string(b"sum");
        out.unsigned([10, 0, Aggregator::Sum as u64, 0, has_samples]);
        out.doubles([2.0]);
        // No chunk.
        out.unsigned([0]);
        out.end();
        let mut store = store_with(WITH_RULE);
        let mut session = store.server.connect(local_peer(1)).expect("accepted");
        let restore = encode(&[&b"RESTORE"[..], b"raw", b"0", &payload::seal(writer), b"REPLACE"]);
        assert_eq!(text(&proceed(&store, &mut session, &restore).expect("a reply")), "OK");
        assert_eq!(store.say("TS.GET sum LATEST"), expected);
    }
}

#[test]
fn restore_refuses_many_late_samples_and_numbers_out_of_range() {
    assert_eq!(restore_crafted(&[1, 3, 2], 3), "OK");
    let descending: Vec<u64> = (0..1000).rev().collect();
    for (times_ms, bucket_samples) in [(&descending[..], 1), (&[1 << 63], 1), (&[1], u64::MAX)] {
        let reply = restore_crafted(times_ms, bucket_samples);
        assert!(reply.contains("Bad data format"), "{} {bucket_samples}: {reply}", times_ms[0]);
    }
}

#[test]
fn the_indexes_of_all_databases_share_half_of_the_budget() {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 16 << 20);
    // The test's own queries do all the work.
    wait_until!(!LabelIndexes::of(&store.server).is_thread_running.swap(true, SeqCst));
    // Each index takes about 5 MiB, mostly for the postings of these short labels.
    let labels: Vec<String> = (0..100).map(|n| format!("{n} v")).collect();
    let labels = labels.join(" ");
    let fill_and_query = |store: &mut Store, db: u16| {
        store.say(&format!("SELECT {db}"));
        (0..1500).for_each(|n| _ = store.say(&format!("TS.CREATE {n} LABELS n {n} {labels}")));
        store.say("TS.QUERYINDEX n=7")
    };
    assert_eq!(fill_and_query(&mut store, 0), "7");
    let reply = fill_and_query(&mut store, 1);
    assert!(reply.contains("OOM the labels"), "{reply}");
    assert_eq!(last_reply(&mut store, "SELECT 0; FLUSHDB; SELECT 1; TS.QUERYINDEX n=7"), "7");
}

#[test]
fn deleted_series_of_another_database_make_room_for_an_index() {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 16 << 20);
    // The test does the thread's work itself.
    wait_until!(!LabelIndexes::of(&store.server).is_thread_running.swap(true, SeqCst));
    let work = |store: &Store| LabelIndexes::of(&store.server).work(store.server.engine());
    // Each index takes about 5 of the 8 MiB.
    let labels: Vec<String> = (0..100).map(|n| format!("{n} v")).collect();
    let labels = labels.join(" ");
    let fill = |store: &mut Store, db: u16| {
        store.say(&format!("SELECT {db}"));
        (0..1500).for_each(|n| _ = store.say(&format!("TS.CREATE {n} LABELS n {n} {labels}")));
    };
    fill(&mut store, 1);
    assert_eq!(store.say("TS.QUERYINDEX n=7"), "7");
    work(&store);
    (0..1500).for_each(|n| _ = store.say(&format!("DEL {n}")));
    fill(&mut store, 0);
    let reply = store.say("TS.QUERYINDEX n=7");
    assert!(reply.contains("OOM the labels"), "{reply}");
    work(&store);
    assert_eq!(store.say("TS.QUERYINDEX n=7"), "7");
}

#[test]
fn a_rule_gives_no_access_to_its_other_end() {
    let mut store = store_with(&format!(
        "{WITH_RULE}; TS.ADD raw 1 1; TS.CREATE other LABELS k v own yes; \
         ACL SETUSER writer on nopass +@all ~raw; ACL SETUSER reader on nopass +@all ~sum ~other"
    ));
    for (user, line) in [
        ("writer", "TS.ADD raw 2 1"),
        ("writer", "TS.MADD raw 2 1"),
        ("writer", "TS.DEL raw - +"),
        ("writer", "TS.DELETERULE raw sum"),
        ("reader", "TS.GET sum LATEST"),
        ("reader", "TS.RANGE sum - + LATEST"),
        ("reader", "TS.MGET FILTER k=v"),
        ("reader", "TS.MRANGE - + FILTER k=v"),
    ] {
        let reply = last_reply(&mut store, &format!("AUTH {user} any; {line}"));
        assert!(reply.contains("NOPERM"), "{line}: {reply}");
    }
    assert_eq!(store.say("TS.MGET FILTER own=yes"), "other  ");
    assert_eq!(last_reply(&mut store, "AUTH writer any; TS.QUERYLABELS LABELS"), "k");
}

#[test]
fn label_queries_follow_every_way_in_which_a_key_gets_a_series() {
    let mut store = store_with("TS.CREATE a LABELS k v; TS.CREATE x LABELS k w");
    for (change, expected) in [
        ("PING", "a"),
        ("TS.ADD b 1 1 LABELS k v", "a b"),
        ("RENAME a c", "b c"),
        ("COPY c d", "b c d"),
        ("TS.ALTER x LABELS k v", "b c d x"),
        ("TS.ALTER b LABELS k w", "c d x"),
        ("SET c text", "d x"),
        ("MOVE d 1", "x"),
        ("SWAPDB 0 1", "d"),
        ("FLUSHDB", ""),
        ("SWAPDB 0 1", "x"),
    ] {
        let inside = last_reply(&mut store, &format!("MULTI; {change}; TS.QUERYINDEX k=v; EXEC"));
        assert!(inside.ends_with(&format!(" {expected}")), "{change}: {inside}");
        assert_eq!(store.say("TS.QUERYINDEX k=v"), expected, "{change}");
        store.write("SET durable 1");
        assert_eq!(open(crash_image(&store, 0)).say("TS.QUERYINDEX k=v"), expected, "{change}");
    }
}

#[test]
fn deleted_series_leave_the_index_without_a_query() {
    let mut store = store_with("TS.CREATE first LABELS k v");
    assert_eq!(store.say("TS.QUERYINDEX k=v"), "first");
    // The test does the work itself. A sweep that the thread had begun could take any time.
    wait_until!(!LabelIndexes::of(&store.server).is_thread_running.swap(true, SeqCst));
    let mut most = 0;
    for n in 0..5_000 {
        last_reply(&mut store, &format!("TS.CREATE key{n} LABELS n {n}"));
        LabelIndexes::of(&store.server).work(store.server.engine());
        store.say(&format!("DEL key{n}"));
        most = most.max(LabelIndexes::of(&store.server).memory().kept);
    }
    assert!(most < 300_000, "{most}");
}

#[test]
fn deleting_the_open_bucket_leaves_results_of_other_times() {
    let mut store = store_with("TS.CREATE raw; TS.CREATE sum; TS.MADD sum 10 5 sum 20 5");
    store.write("TS.CREATERULE raw sum AGGREGATION sum 10; TS.MADD raw 1 1 raw 50 1");
    assert_eq!(last_reply(&mut store, "TS.DEL raw 50 50; TS.RANGE sum - +"), "10 5 20 5");
}

#[test]
fn a_bucket_that_has_partly_expired_is_not_opened_again() {
    let mut store = store_with(&format!("{WITH_RULE}; TS.ALTER raw RETENTION 100"));
    store.write("TS.MADD raw 1 1 raw 5 1 raw 9 1 raw 106 1; TS.DEL raw 106 106; TS.ADD raw 20 1");
    assert_eq!(store.say("TS.RANGE sum - +"), "0 3");
}

#[test]
fn late_samples_of_one_command_correct_each_of_their_buckets() {
    let mut store = store_with(&format!("{WITH_RULE}; TS.ALTER raw DUPLICATE_POLICY SUM"));
    store.write("TS.MADD raw 21 1 raw 1 1 raw 2 2 raw 11 4 raw 3 8 raw 20 2 raw 21 4 raw 30 1");
    store.write("TS.INCRBY raw 2 TIMESTAMP 30; TS.INCRBY raw 4 TIMESTAMP 30");
    assert_eq!(store.say("TS.RANGE sum - + LATEST"), "0 11 10 4 20 7 30 7");
}

#[test]
fn replacing_the_newest_sample_counts_those_from_before_the_rule() {
    let mut store = store_with("TS.ADD raw 1 300; TS.CREATE sum");
    store.write("TS.CREATERULE raw sum AGGREGATION sum 10; TS.ADD raw 2 1");
    store.write("TS.INCRBY raw 1 TIMESTAMP 2");
    assert_eq!(store.say("TS.GET sum LATEST"), "0 302");
}

#[test]
fn each_query_of_a_transaction_sees_the_writes_before_it() {
    let mut store = store_with("TS.CREATE a LABELS k v; TS.CREATE b LABELS k w");
    let changes =
        ["PING", "TS.ALTER b LABELS k v", "RENAME a c", "FLUSHDB", "TS.CREATE d LABELS k v"];
    let body: Vec<_> = changes.iter().map(|it| format!("{it}; TS.QUERYINDEX k=v")).collect();
    let replies = last_reply(&mut store, &format!("MULTI; {}; EXEC", body.join("; ")));
    assert_eq!(replies, "PONG a OK a b OK b c OK  OK d");
}

#[test]
fn a_query_is_refused_if_its_groups_exceed_the_memory_budget() {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 16 << 20);
    store.write("TS.ADD a 0 1 LABELS k v; TS.ADD a 1000000 1");
    let reply = store.say("TS.MRANGE - + AGGREGATION max 1 EMPTY FILTER k=v GROUPBY k REDUCE max");
    assert!(reply.contains("OOM"), "{reply:.99}");
}

#[test]
fn a_user_who_may_only_write_adds_samples() {
    let mut store = store_with("ACL SETUSER sensor on nopass %W~* +@all; AUTH sensor x");
    assert_eq!(last_reply(&mut store, "TS.ADD a 1 1; TS.MADD a 2 2"), "2");
    assert!(store.say("TS.GET a").contains("NOPERM"));
}

#[test]
fn a_rule_across_slots_is_named_until_its_keys_have_one_tag() {
    let mut store = store_with(WITH_RULE);
    let refusal = check_rules_within_slots(&store.server).expect_err("refused");
    assert!(refusal.contains("\"raw\" to \"sum\""), "{refusal}");
    store.write("RENAME sum {raw}:sum");
    assert_eq!(check_rules_within_slots(&store.server), Ok(()));
}

#[test]
fn a_blocked_reader_gets_its_samples_or_what_there_is_at_the_end() {
    let mut store = store_with(&format!("{WITH_RULE}; TS.ADD raw 1 1"));
    for (read, changes, expected) in [
        ("raw $ BLOCK 0 2", "TS.ADD raw 2 2; TS.ADD raw 3 3", "2 2 3 3"),
        ("sum - BLOCK 0 1", "TS.ADD raw 4 4; TS.ADD raw 10 1", "0 10"),
        ("raw + BLOCK 0 5", "TS.ADD raw 11 1; CLIENT UNBLOCK {}", "10 1 11 1"),
        ("new $ BLOCK 0 1", "TS.CREATE new; TS.ADD new 0 7", "0 7"),
        ("new $ BLOCK 0 1", "PING; DEL new", ""),
    ] {
        let mut session = store.server.connect(local_peer(1)).expect("accepted");
        assert!(proceed(&store, &mut session, &command(&format!("TS.READ {read}"))).is_none());
        let changes = changes.replace("{}", &session.id().to_string());
        let (first, last) = changes.split_once("; ").expect("two commands");
        store.say(first);
        assert!(proceed(&store, &mut session, b"").is_none(), "{read}");
        store.say(last);
        assert_eq!(
            proceed(&store, &mut session, b"").as_ref().map(text).as_deref(),
            Some(expected)
        );
    }
}

#[test]
fn the_earliest_and_the_latest_time_have_buckets() {
    let mut store = store_with("TS.ADD a 0 1; TS.ADD a 9223372036854775807 2");
    assert_eq!(store.say("TS.RANGE a - + COUNT 2 AGGREGATION last 1 EMPTY"), "0 1 1 1");
    assert_eq!(
        store.say("TS.REVRANGE a - + AGGREGATION max 9223372036854775807"),
        "9223372036854775807 2 0 1"
    );
}
