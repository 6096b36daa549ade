//! Pending entries, released entries and idempotence records, over time and restarts.

use super::store::{LITTLE_MEMORY, Store};
use crate::testing::{Fixture, encode, local_peer};

/// Replies with line ends as spaces.
fn run(store: &mut Store, command: &str) -> String {
    store.run(command).replace("\r\n", " ").trim_end().to_owned()
}

fn expect(store: &mut Store, cases: &[(&str, &str)]) {
    for (command, expected) in cases {
        assert_eq!(run(store, command), *expected, "{command}");
    }
}

/// A stream `s` with the entries 1 to `count`, of which the group `g` has 1 to 4 pending.
fn filled(page_size: usize, count: u64) -> Store {
    let mut store = Store::new(page_size, u64::MAX);
    store.run("CONFIG SET stream-node-max-entries 3");
    (1..=count).for_each(|n| _ = store.run(&format!("XADD s {n} f v")));
    store.run("XGROUP CREATE s g 0");
    store.run("XREADGROUP GROUP g alice COUNT 4 STREAMS s >");
    store
}

/// The IDs of the entries that a command replies with.
fn ids(store: &mut Store, command: &str) -> String {
    let reply = run(store, command);
    reply.split(' ').filter_map(|word| word.strip_suffix("-0")).collect::<Vec<_>>().join(" ")
}

fn restore(store: &mut Store, from: &str, to: &str) {
    let dump = store.send(&encode(&[b"DUMP", from.as_bytes()]));
    let start = dump.iter().position(|byte| *byte == b'\n').expect("a length") + 1;
    let payload = &dump[start..dump.len() - 2];
    assert_eq!(store.send(&encode(&[b"RESTORE", to.as_bytes(), b"0", payload])), b"+OK\r\n");
}

#[test]
fn released_entries_and_records_survive_copies_and_restarts() {
    for (page_size, count) in [(0, 5), (0, 400), (48, 400)] {
        let mut store = filled(page_size, count);
        for command in ["MULTI", "XNACK s g FATAL IDS 1 3", "XNACK s g SILENT IDS 1 1", "EXEC"] {
            store.run(command);
        }
        store.run("XCFGSET s IDMP-MAXSIZE 7");
        let first = store.run("XADD s IDMP p one * f v");
        let second = store.run("XADD s IDMPAUTO q * f v");
        let expected = store.run("XINFO STREAM s FULL");
        assert!(expected.contains("nacked-count\r\n:2") && expected.contains("iids-tracked\r\n:2"));
        restore(&mut store, "s", "restored");
        expect(&mut store, &[("COPY s copy", ":1"), ("RENAME s renamed", "+OK")]);
        store = store.crashed(1);
        store.compact();
        store = store.reopened();
        for key in ["restored", "copy", "renamed"] {
            assert_eq!(store.run(&format!("XINFO STREAM {key} FULL")), expected, "{key}");
            assert_eq!(store.run(&format!("XADD {key} IDMP p one * other fields")), first);
            assert_eq!(store.run(&format!("XADD {key} IDMPAUTO q * f v")), second);
            let claim = format!("XREADGROUP GROUP g bob COUNT 3 CLAIM 9999 STREAMS {key} >");
            assert_eq!(ids(&mut store, &claim), "3 1 5", "{key}");
        }
    }
}

#[test]
fn a_retry_is_recognised_within_the_duration_and_size() {
    let mut store = filled(0, 1);
    store.run("XCFGSET s IDMP-DURATION 10 IDMP-MAXSIZE 2");
    let add = |store: &mut Store, name: &str| store.run(&format!("XADD s IDMP p {name} * f v"));
    let first = add(&mut store, "a");
    store.pass_time(9_999);
    assert_eq!(add(&mut store, "a"), first);
    store.pass_time(1);
    let again = add(&mut store, "a");
    assert_ne!(again, first);
    add(&mut store, "b");
    assert_eq!(add(&mut store, "a"), again);
    add(&mut store, "c");
    assert_ne!(add(&mut store, "a"), again);
    assert_eq!(store.number("XLEN s"), 6);
}

#[test]
fn a_replay_adds_what_its_source_added_whatever_the_time() {
    let mut store = Store::new(0, u64::MAX);
    let time = "9999999999999";
    expect(
        &mut store,
        &[
            ("FERRICSTORE.REPLAY ON", "+OK"),
            ("XADD s IDMP p a 5-0 f v", "$3 5-0"),
            // Redis logs a retry as the client sent it.
            ("XADD s IDMP p a * f v", "$3 5-0"),
            ("XADD s IDMP p a 6-0 f v", "$3 6-0"),
            ("XIDMPRECORD s p gone 1-0", "+OK"),
            ("XLEN s", ":2"),
            ("XGROUP CREATE s g 0", "+OK"),
            (&format!("XCLAIM s g c 0 5-0 TIME {time} FORCE JUSTID"), "*1 $3 5-0"),
            ("MSETEX 1 k v EX 10 PXAT 7 NX", ":1"),
            ("SET k w IFEQ other XX KEEPTTL", "+OK"),
            ("PEXPIRETIME k", ":7"),
        ],
    );
    assert!(store.run("XINFO STREAM s FULL").contains(time));
}

#[test]
fn acknowledged_trimming_leaves_what_a_group_still_needs() {
    for page_size in [0, 48] {
        let mut store = filled(page_size, 400);
        store.run("XREADGROUP GROUP g alice COUNT 393 NOACK STREAMS s >");
        expect(&mut store, &[("XACK s g 1 3", ":2"), ("XTRIM s MAXLEN 0 ACKED", ":395")]);
        assert_eq!(ids(&mut store, "XRANGE s - +"), "2 4 398 399 400");
        assert!(run(&mut store, "XINFO STREAM s").contains("max-deleted-entry-id $3 0-0"));
        expect(
            &mut store,
            &[
                ("XDELEX s ACKED IDS 3 1 2 399", "*3 :-1 :2 :2"),
                ("XACKDEL s g ACKED IDS 3 2 2 398", "*3 :1 :-1 :-1"),
                ("XADD s DELREF MAXLEN 1 401 f v", "$5 401-0"),
                ("XPENDING s g", "*4 :0 $-1 $-1 *-1"),
            ],
        );
    }
}

#[test]
fn claiming_takes_the_longest_idle_first_and_skips_deleted_entries() {
    let mut store = filled(0, 6);
    store.pass_time(10);
    store.run("XCLAIM s g alice 0 1");
    store.run("XDEL s 2");
    store.pass_time(100);
    let reply = run(&mut store, "XREADGROUP GROUP g bob COUNT 1 CLAIM 110 STREAMS s >");
    assert_eq!(reply, "*1 *2 $1 s *1 *4 $3 3-0 *2 $1 f $1 v :110 :1");
    assert_eq!(ids(&mut store, "XREADGROUP GROUP g bob COUNT 3 CLAIM 100 STREAMS s >"), "4 1 5");
}

#[test]
fn caps_hold_for_all_streams_together() {
    let mut store = filled(0, 7);
    store.run("COPY s t");
    assert_eq!(ids(&mut store, "XREAD COUNT 2 MAXCOUNT 3 STREAMS s t 0 0"), "1 2 1");
    assert_eq!(ids(&mut store, "XREAD MAXSIZE 1 STREAMS s t 0 0"), "1");
    assert_eq!(ids(&mut store, "XREADGROUP GROUP g alice MAXCOUNT 5 STREAMS s t 0 >"), "1 2 3 4 5");
    assert_eq!(ids(&mut store, "XREADGROUP GROUP g alice STREAMS t >"), "6 7");
    assert!(run(&mut store, "XREAD COUNT 2 MAXCOUNT 1 STREAMS s 0").starts_with("-ERR MAXCOUNT"));
}

#[test]
fn a_client_that_waits_with_claim_gets_a_released_entry() {
    let mut fixture = Fixture::asynchronous();
    for command in ["XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g a STREAMS s >"] {
        fixture.run(command);
    }
    let mut waiter = fixture.server.connect(local_peer(7)).expect("accepted");
    let (mut out, read) =
        (Vec::new(), b"XREADGROUP GROUP g b BLOCK 0 CLAIM 9999999 STREAMS s >\r\n");
    fixture.server.execute(&mut waiter, read, &mut out, true);
    assert!(waiter.blocked().is_some_and(|waiter| waiter.alarm_ms().is_some()) && out.is_empty());
    assert_eq!(fixture.run("XNACK s g FAIL IDS 1 1"), ":1\r\n");
    fixture.server.execute(&mut waiter, b"", &mut out, true);
    assert!(String::from_utf8_lossy(&out).contains("1-0"), "{}", out.escape_ascii());
}

/// Adds the entries 1 to `count` to a stream `s`, and delivers them in the group `g` to `c0` and
/// `c1` in turn, 100 at a time.
fn deliver(store: &mut Store, count: usize) {
    store.run("XGROUP CREATE s g 0 MKSTREAM");
    for batch in 0..count / 100 {
        let adds = (1..=100).map(|n| format!("XADD s {} f v\r\n", batch * 100 + n));
        let read = format!("XREADGROUP GROUP g c{} STREAMS s >\r\n", batch % 2);
        store.send(adds.chain([read]).collect::<String>().as_bytes());
    }
}

#[test]
#[ignore = "slow"]
fn many_pending_entries_take_little_memory() {
    let mut store = Store::new(0, LITTLE_MEMORY);
    deliver(&mut store, 20_000);
    store.page_records();
    let mut store = store.crashed(1);
    expect(
        &mut store,
        &[
            ("XACK s g 1 1 7777 20001", ":2"),
            ("XCLAIM s g c1 0 3 JUSTID", "*1 $3 3-0"),
            ("XNACK s g FAIL IDS 1 5000", ":1"),
            ("XPENDING s g", "*4 :19998 $3 2-0 $7 20000-0 *2 *2 $2 c0 $4 9998 *2 $2 c1 $4 9999"),
        ],
    );
    assert_eq!(ids(&mut store, "XPENDING s g - + 3 c1"), "3 101 102");
    assert_eq!(ids(&mut store, "XREADGROUP GROUP g c0 COUNT 3 STREAMS s 99"), "100 201 202");
    assert_eq!(ids(&mut store, "XREADGROUP GROUP g c2 COUNT 3 CLAIM 0 STREAMS s >"), "5000 2 3");
    // Resident, they would take 1.2 MB.
    assert!(store.paged_pending("s") > 10_000);
    assert!(store.stats().object_bytes < 700_000, "{:?}", store.stats());
}

#[test]
fn existing_pending_entries_move_to_pages_in_the_background() {
    let mut store = Store::new(0, u64::MAX);
    deliver(&mut store, 1000);
    store.run("XNACK s g FAIL IDS 3 900 5 400");
    let expected = store.run("XINFO STREAM s FULL COUNT 0");
    assert_eq!(store.page_records(), 0);
    store.run("CONFIG SET page-size 500");
    store.page_records();
    assert!(store.paged_pending("s") > 900);
    restore(&mut store, "s", "restored");
    expect(&mut store, &[("COPY s copy", ":1"), ("RENAME s renamed", "+OK")]);
    store.page_records();
    store.compact();
    let mut store = store.reopened();
    for key in ["restored", "copy", "renamed"] {
        assert_eq!(store.run(&format!("XINFO STREAM {key} FULL COUNT 0")), expected, "{key}");
        let claim = format!("XREADGROUP GROUP g c2 COUNT 4 CLAIM 0 STREAMS {key} >");
        assert_eq!(ids(&mut store, &claim), "900 5 400 1", "{key}");
    }
}

#[test]
fn pages_of_pending_entries_are_kept_until_the_entries_are_removed() {
    let ways = [
        ["XGROUP DESTROY s g", "PING"],
        ["XGROUP DELCONSUMER s g c0", "XGROUP DELCONSUMER s g c1"],
        ["XAUTOCLAIM s g c0 0 0 COUNT 1000", "PING"],
    ];
    for way in ways {
        let mut store = Store::new(500, u64::MAX);
        deliver(&mut store, 400);
        store.run("XTRIM s MAXLEN 0");
        assert!(store.page_records() > 5);
        let mut store = store.crashed(1);
        store.page_records();
        assert_eq!(ids(&mut store, "XPENDING s g - + 1000").split(' ').count(), 400);
        way.iter().for_each(|command| assert!(!store.run(command).starts_with('-')));
        assert_eq!(store.page_records(), 0, "{way:?}");
    }
}

#[test]
fn trimming_respects_and_removes_references_in_pages() {
    let mut store = Store::new(100, u64::MAX);
    deliver(&mut store, 400);
    assert!(store.paged_pending("s") > 300);
    expect(
        &mut store,
        &[
            ("XGROUP DELCONSUMER s g c1", ":200"),
            ("XACKDEL s g ACKED IDS 3 50 50 150", "*3 :1 :-1 :-1"),
            ("XDELEX s ACKED IDS 2 51 151", "*2 :2 :1"),
            ("XTRIM s MAXLEN 0 ACKED", ":199"),
            ("XTRIM s MAXLEN 1 DELREF", ":198"),
            ("XPENDING s g", "*4 :1 $5 300-0 $5 300-0 *1 *2 $2 c0 $1 1"),
        ],
    );
}
