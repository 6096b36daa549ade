//! V*. The expected replies are those of Redis 8.8.

use ferric_commands::families::dump::comparable;
use ferric_rdb::payload;

use crate::store::Store;

fn expect(store: &mut Store, cases: &[(&str, &str)]) {
    for (command, reply) in cases {
        assert_eq!(store.run(command), *reply, "{command}");
    }
}

/// A set that is large enough to be changed by deltas.
fn filled(count: u32) -> Store {
    let mut store = Store::new();
    for n in 0..count {
        let [x, y] = [n * n % 101, n * 7 % 53];
        assert_eq!(store.run(&format!("VADD v VALUES 3 {x} {y} {n} e{n} M 4 EF 10")), ":1");
    }
    store
}

fn dump(store: &mut Store, key: &str) -> Vec<u8> {
    let reply = store.call(&[b"DUMP", key.as_bytes()]);
    let start = reply.iter().position(|byte| *byte == b'\n').expect("a length") + 1;
    reply[start..reply.len() - 2].to_vec()
}

#[test]
fn elements_are_added_found_and_removed() {
    expect(
        &mut Store::new(),
        &[
            ("VADD k VALUES 3 0.1 1.2 -0.5 a", ":1"),
            ("VADD k VALUES 3 3 1 2 b SETATTR [1]", ":1"),
            ("VADD k VALUES 3 3 1 2.5 b", ":0"),
            ("VADD k VALUES 3 0 0 0 z", ":1"),
            ("TYPE k", "+vectorset"),
            ("VCARD k", ":3"),
            ("VGETATTR k b", "$3 [1]"),
            ("VEMB k b RAW", "*4 +int8 $3 \x7f*j $17 4.031128883361816 $18 0.7442083954811096"),
            ("VSIM k ELE a WITHSCORES", "*6 $1 a $1 1 $1 b $18 0.5236214101314545 $1 z $3 0.5"),
            ("VSIM k ELE a EPSILON 0.4999 WITHATTRIBS", "*4 $1 a $-1 $1 b $3 [1]"),
            ("VSIM k ELE a FILTER 1", "*1 $1 b"),
            ("VRANGE k (a [z 1", "*1 $1 b"),
            ("VRANGE k - (b", "*1 $1 a"),
            ("VREM k a", ":1"),
            ("VREM k a", ":0"),
            ("VREM k z", ":1"),
            ("VRANDMEMBER k -2", "*2 $1 b $1 b"),
            ("VREM k b", ":1"),
            ("EXISTS k", ":0"),
        ],
    );
}

#[test]
fn a_write_has_to_repeat_the_options_of_its_set() {
    expect(
        &mut Store::new(),
        &[
            ("VADD r REDUCE 2 VALUES 4 1 2 3 4 c NOQUANT", ":1"),
            ("VEMB r c", "*2 $1 5 $2 -1"),
            ("VSIM r VALUES 4 1 1 1 1", "*1 $1 c"),
            ("VADD r VALUES 2 1 2 d", "-ERR asked quantization mismatch with existing vector set"),
            (
                "VADD r VALUES 2 1 2 d NOQUANT M 8",
                "-ERR asked M value mismatch with existing vector set",
            ),
            (
                "VADD r VALUES 2 1 2 d NOQUANT",
                "-ERR Vector dimension mismatch - got 2 but set has 2",
            ),
            (
                "VADD r REDUCE 2 VALUES 3 1 2 3 d NOQUANT",
                "-ERR Input dimension mismatch for projection - got 3 but projection expects 4",
            ),
            ("VADD new VALUES 2 1 nan d", "-ERR invalid vector specification"),
            ("VCARD r", ":1"),
        ],
    );
}

#[test]
fn an_empty_name_is_drawn_as_often_as_asked() {
    let mut store = Store::new();
    store.call(&[b"VADD", b"v", b"VALUES", b"1", b"1", b""]);
    assert_eq!(store.call(&[b"VRANDMEMBER", b"v", b"-2"]), b"*2\r\n$0\r\n\r\n$0\r\n\r\n");
}

#[test]
fn a_crash_leaves_the_same_graph() {
    let mut store = filled(150);
    for n in (0..150).step_by(3) {
        store.run(&format!("VREM v e{n}"));
        store.run(&format!("VADD v VALUES 3 {n} -1 2 e{} M 4 SETATTR {n}", n + 1));
    }
    assert_eq!(store.run("VCARD v"), ":100");
    store.synced();
    assert!(dump(&mut store.crashed(), "v") == dump(&mut store, "v"));
}

#[test]
fn a_write_with_much_work_keeps_the_expiry() {
    let mut store = filled(100);
    store.run("EXPIRE v 1000");
    let attributes = "x".repeat(1 << 20);
    assert_eq!(store.run(&format!("VADD v VALUES 3 1 2 3 new M 4 SETATTR {attributes}")), ":1");
    assert_eq!(store.run("VGETATTR v new"), format!("$1048576 {attributes}"));
    assert_eq!(store.run("PERSIST v"), ":1");
}

#[test]
fn a_payload_has_only_mutual_links_and_restores_an_equal_set() {
    let mut store = filled(200);
    store.run("VSETATTR v e1 {}");
    store.run("VREM v e2");
    let payload = dump(&mut store, "v");
    assert_eq!(store.call(&[b"RESTORE", b"copy", b"0", &payload]), b"+OK\r\n");
    assert!(comparable(&payload).is_some());
    assert!(comparable(&payload) == comparable(&dump(&mut store, "copy")));
    for name in (3..200).map(|n| format!("e{n}")) {
        let links = store.run(&format!("VLINKS copy {name}"));
        let neighbors: Vec<&str> = links.split(' ').filter(|it| it.starts_with('e')).collect();
        assert!(neighbors.len() >= 2, "{name}: {links}");
        for neighbor in neighbors {
            assert!(store.run(&format!("VLINKS copy {neighbor}")).split(' ').any(|it| it == name));
        }
    }
    store.run("VSETATTR copy e1 []");
    assert!(comparable(&payload) != comparable(&dump(&mut store, "copy")));
}

#[test]
fn the_unused_range_in_a_payload_is_ignored() {
    let mut store = Store::new();
    store.run("VADD v VALUES 1 2 a NOQUANT");
    let payload = dump(&mut store, "v");
    // The last number has the norm in its 32 bits. It is followed by the end of the value.
    let (head, norm) = payload[..payload.len() - 11].split_at(payload.len() - 16);
    let with_range = [head, &[0x81, 1, 2, 3, 4], &norm[1..], &[0]].concat();
    assert!(comparable(&payload).is_some());
    assert!(comparable(&payload::seal_as(with_range, 12)) == comparable(&payload));
}

#[test]
fn a_changed_payload_is_refused_or_can_be_used() {
    let mut store = Store::new();
    (0..4).for_each(|n| drop(store.run(&format!("VADD v REDUCE 2 VALUES 2 1 {n} {n} SETATTR 1"))));
    let payload = dump(&mut store, "v");
    let mut restored = 0;
    for (at, byte) in (0..payload.len() - 10).flat_map(|at| [(at, 0), (at, 3), (at, 0x81)]) {
        let mut changed = payload[..payload.len() - 10].to_vec();
        changed[at] = byte;
        let changed = payload::seal_as(changed, 12);
        let reply = store.call(&[b"RESTORE", b"copy", b"0", &changed, b"REPLACE"]);
        assert!(!reply.starts_with(b"-ERR internal"), "{at} {byte}");
        if reply == b"+OK\r\n" {
            restored += 1;
            for command in ["VSIM copy VALUES 2 1 1", "VREM copy 1", "VLINKS copy 2 WITHSCORES"] {
                assert!(!store.run(command).starts_with('-'), "{at} {byte} {command}");
            }
        }
    }
    assert!(restored > 0);
}
