//! Single commands, their permissions, and their use in transactions and scripts.

use super::*;
use crate::features::search::definitions;

#[test]
fn indexes_are_created_listed_and_dropped() {
    let mut store = with_index();
    assert_eq!(store.say(CREATE), "Index already exists");
    store.write("FT.CREATE j ON JSON SCHEMA $.a AS a TAG");
    assert_eq!(store.say("FT._LIST"), "i j");
    assert_eq!(store.say("FT.SEARCH i @tag:{b}"), "1 d:2 tag b n 2");
    assert_eq!(store.info("num_docs"), "2");
    assert_eq!(store.say("FT.DROPINDEX i"), "OK");
    assert_eq!(store.say("FT.DROPINDEX i"), "Unknown Index name");
    assert_eq!(store.say("FT.INFO i"), "Unknown index name");
    assert_eq!(store.found("*"), "i: no such index");
    assert_eq!((store.say("FT._LIST"), store.say("DBSIZE")), ("j".into(), "2".into()));
    assert!(store.say("FT.DROPINDEX j X").starts_with("ERR syntax error"));
}

#[test]
fn each_database_has_its_own_indexes() {
    let mut store = with_index();
    store.write("SELECT 1; HSET d:3 tag a");
    assert_eq!((store.say("FT._LIST"), store.found("*")), ("".into(), "i: no such index".into()));
    store.write(CREATE);
    assert_eq!(store.say("FT.SEARCH i @tag:{a}"), "1 d:3 tag a");
    store.write("SWAPDB 0 1");
    assert_eq!(store.found("*"), "d:1 d:2");
    store.write("FLUSHDB; SELECT 0");
    assert_eq!(store.found("*"), "d:3");
}

#[test]
fn an_index_with_a_reused_name_has_only_its_own_documents() {
    let mut store = with_index();
    store.write("HSET e:1 tag a; FT.DROPINDEX i; FT.CREATE i PREFIX 1 e: SCHEMA tag TAG");
    assert_eq!(store.found("@tag:{a}"), "e:1");
}

#[test]
fn dd_deletes_only_the_indexed_documents() {
    let mut store = with_index();
    store.write("SET d:text 1; HSET other tag a; FT.DROPINDEX i DD");
    assert_eq!(store.say("EXISTS d:1 d:2"), "0");
    assert_eq!(store.say("EXISTS d:text other"), "2");
}

#[test]
fn flushing_a_database_drops_its_indexes() {
    let mut store = with_index();
    store.write("SELECT 1; SET a 1; FLUSHDB; SELECT 0");
    assert_eq!(store.found("*"), "d:1 d:2");
    for flush in ["FLUSHDB", "FLUSHALL"] {
        store.write(flush);
        store = store.restarted();
        assert_eq!((store.say("FT._LIST"), store.say("DBSIZE")), ("".into(), "0".into()));
        store.write(CREATE);
        assert_eq!(store.found("*"), "");
    }
}

#[test]
fn a_query_in_a_transaction_sees_its_writes() {
    let mut store = with_index();
    let search = "FT.SEARCH i @tag:{a} RETURN 1 n";
    let replies = store.exec(&format!("{search}; DEL d:1; HSET d:3 tag a n 3; {search}"));
    assert_eq!(replies, "1 d:1 n 1 1 2 1 d:3 n 3");
    assert_eq!(store.found("@tag:{a}"), "d:3");
    assert!(store.exec("SWAPDB 0 1; FT.SEARCH i *").contains("flushed or swapped"));
    let replies = store.exec("FT.CREATE j SCHEMA a TAG; FT._LIST; FT.SEARCH j *");
    assert_eq!(
        replies,
        "OK i j ERR an index cannot be used in the transaction that creates or alters it"
    );
    assert_eq!(store.exec("FT.DROPINDEX i; FT.SEARCH i *"), "OK i: no such index");
}

#[test]
fn an_index_is_described_in_the_transaction_that_creates_or_alters_it() {
    let mut store = with_index();
    for (lines, start) in [
        ("FT.CREATE j SCHEMA new TAG; FT.INFO j", "OK index_name j "),
        ("FT.ALTER i SCHEMA ADD new TAG; FT.ALIASADD a i; FT.INFO a", "OK OK index_name i "),
    ] {
        let replies = store.exec(lines);
        assert!(replies.starts_with(start), "{replies}");
        for part in ["identifier new", "num_docs 0", "indexing 1"] {
            assert!(replies.contains(part), "{part}: {replies}");
        }
    }
    assert_eq!(store.found("-@new:{x}"), "d:1 d:2");
}

#[test]
fn writes_of_a_transaction_that_is_rolled_back_leave_the_index() {
    let mut store = with_index();
    // The replies exceed this limit after the query, which discards the transaction.
    store.session.set_http(20);
    let reply = store.exec("DEL d:1; HSET d:3 tag a; FT.SEARCH i *");
    assert!(reply.starts_with("EXECABORT"), "{reply}");
    assert_eq!(store.found("@tag:{a}"), "d:1");
}

#[test]
fn a_script_queries_its_own_writes_and_waits_for_a_build() {
    let mut store = open(SimIo::new());
    store.write(&format!("HSET d:1 tag a; {CREATE}"));
    let script = "redis.call('HSET', 'd:2', 'tag', 'a') \
                  return redis.call('FT.SEARCH', 'i', '@tag:{a}', 'LIMIT', 0, 0)";
    assert_eq!(store.eval(script), "2");
}

#[test]
fn a_user_needs_every_key_of_an_index_and_write_access_to_create_or_drop_it() {
    let mut store = with_index();
    for (keys, may_read, may_delete) in [
        ("~d:1 ~d:2", false, false),
        ("~d:1*", false, false),
        ("~d?", false, false),
        ("%W~d:*", false, false),
        ("%R~d*", true, false),
        ("~d:*", true, true),
    ] {
        store.write(&format!("AUTH default x; ACL SETUSER u reset on nopass +@search {keys}"));
        store.write("AUTH u x");
        for command in ["FT.SEARCH i *", "FT.AGGREGATE i *", "FT.INFO i"] {
            assert_eq!(!store.say(command).starts_with("NOPERM"), may_read, "{keys}: {command}");
        }
        if !may_delete {
            for write in ["FT.DROPINDEX i", "FT.CREATE j PREFIX 1 d: SCHEMA a TAG"] {
                assert!(store.say(write).starts_with("NOPERM"), "{keys}: {write}");
            }
        }
        assert!(store.say("FT.CREATE all SCHEMA a TAG").starts_with("NOPERM"));
        assert_eq!(store.say("FT.DROPINDEX i DD") == "OK", may_delete, "{keys}");
    }
    store.write("AUTH default x");
    assert!(store.say("ACL LOG 1").contains("reason key"));
}

#[test]
#[ignore = "slow"]
fn a_cursor_returns_each_row_once_to_its_user() {
    let _simulation = simulated();
    let mut store = with_index();
    store.write("HSET d:3 n 3; ACL SETUSER u on nopass +@all ~*");
    let open = |store: &mut Store| {
        let reply = store.ask("FT.AGGREGATE i * LOAD 1 n SORTBY 1 @n WITHCURSOR COUNT 1");
        assert!(text(&items(&reply)[0]).ends_with("n 1"));
        text(&items(&reply)[1])
    };
    let id = open(&mut store);
    let read = format!("FT.CURSOR READ i {id}");
    store.write("AUTH u x");
    assert!(store.say(&read).starts_with("Cursor not found"));
    store.write("AUTH default x");
    assert!(store.say(&format!("{read} COUNT 5")).ends_with("n 2 n 3 0"));
    assert!(store.say(&read).starts_with("Cursor not found"));

    let delete = format!("FT.CURSOR DEL i {}", open(&mut store));
    assert_eq!(store.say(&delete), "OK");
    assert_eq!(store.say(&delete), "Cursor does not exist");
    let read = format!("FT.CURSOR READ i {}", open(&mut store));
    thread::sleep(Duration::from_secs(301));
    assert!(store.say(&read).starts_with("Cursor not found"));
}

#[test]
fn corrupt_definitions_are_reported_and_can_be_cleared() {
    let mut store = with_index();
    let mut access = store.server.engine().enter(0);
    let key = access.reserved_key(definitions::KEY);
    access.lock(&key).put(&key, Default::default(), b"12345678 cut").expect("written");
    drop(access);
    assert!(store.found("*").contains("FT.DROPINDEX with any name"));
    store.write(&format!("FT.DROPINDEX x; {CREATE}"));
    assert_eq!(store.found("*"), "d:1 d:2");
}
