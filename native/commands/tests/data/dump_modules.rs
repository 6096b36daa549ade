//! RESTORE of payloads written by the Redis Stack modules.

use ferric_rdb::module::ModuleType;
use ferric_rdb::payload;
use ferric_resp::Value;
use ferric_server::testing::{Fixture, encode};

/// A part of a module's value.
enum Part<'p> {
    Unsigned(u64),
    Signed(i64),
    Double(f64),
    String(&'p [u8]),
}

use Part::{Double as D, Signed as I, String as S, Unsigned as U};

/// The payload of a module's value.
fn sealed(name: &str, version: u16, parts: &[Part<'_>]) -> Vec<u8> {
    let id = ModuleType { name: name.into(), version }.id().expect("a name");
    let count = |number: u64| [&[0x81][..], &number.to_be_bytes()].concat();
    let mut bytes = [&[7][..], &count(id)].concat();
    for part in parts {
        bytes.extend(match part {
            U(number) => [&[2][..], &count(*number)].concat(),
            I(number) => [&[1][..], &count(*number as u64)].concat(),
            D(number) => [&[4][..], &number.to_le_bytes()].concat(),
            S(text) => [&[5][..], &count(text.len() as u64), text].concat(),
        });
    }
    bytes.push(0);
    payload::seal_bytes(bytes)
}

fn call(fixture: &mut Fixture, args: &[&[u8]]) -> Value {
    let (out, progress) = fixture.feed(&encode(args));
    fixture.wait_until_durable(progress.wait);
    Value::parse(&out).expect("RESP").expect("a whole reply").0
}

fn restore(fixture: &mut Fixture, payload: &[u8]) -> String {
    match call(fixture, &[b"RESTORE", b"copy", b"0", payload, b"REPLACE"]) {
        Value::Simple(text) | Value::Error(text) => String::from_utf8(text).expect("text"),
        other => panic!("{other:?}"),
    }
}

/// A filter's header and bytes from SCANDUMP. A payload stores the bytes in the same form.
fn scan(fixture: &mut Fixture, command: &[u8]) -> [Vec<u8>; 2] {
    [&b"0"[..], b"1"].map(|position| {
        let Value::Array(reply) = call(fixture, &[command, b"filter", position]) else {
            panic!("no reply of two")
        };
        match reply.into_iter().nth(1) {
            Some(Value::Bulk(bytes)) => bytes,
            other => panic!("{other:?}"),
        }
    })
}

#[test]
fn restored_filters_contain_their_items() {
    let mut fixture = Fixture::new();
    fixture.run("BF.RESERVE filter 0.01 100");
    fixture.run("BF.MADD filter one two");
    let [_, bits] = scan(&mut fixture, b"BF.SCANDUMP");
    let hashes = (2f64.ln() * (-0.005f64.ln() / 2f64.ln().powi(2))).ceil() as u64;
    let layer =
        [U(100), D(0.005), U(hashes), D(11.0), U(bits.len() as u64 * 8), U(0), S(&bits), U(2)];
    let bloom = [&[U(2), U(1), U(5), U(2)][..], &layer].map(|parts| parts.iter());
    let bloom: Vec<_> = bloom.into_iter().flatten().map(copy).collect();
    assert_eq!(restore(&mut fixture, &sealed("MBbloom--", 4, &bloom)), "OK");
    assert_eq!(fixture.run("BF.MEXISTS copy one two three"), "*3\r\n:1\r\n:1\r\n:0\r\n");
    assert_eq!(fixture.run("BF.ADD copy three"), ":1\r\n");

    fixture.run("DEL filter");
    fixture.run("CF.RESERVE filter 64");
    fixture.run("CF.ADD filter one");
    let [header, prints] = scan(&mut fixture, b"CF.SCANDUMP");
    let word = |at: usize| u64::from_le_bytes(header[at..at + 8].try_into().expect("8 bytes"));
    let short = |at: usize| u64::from(u16::from_le_bytes([header[at], header[at + 1]]));
    let shape = [U(1), U(word(8)), U(word(0)), U(0), U(short(32)), U(short(34)), U(short(36))];
    let cuckoo: Vec<_> = shape.into_iter().chain([U(word(8)), S(&prints)]).collect();
    assert_eq!(restore(&mut fixture, &sealed("MBbloomCF", 4, &cuckoo)), "OK");
    assert_eq!(fixture.run("CF.MEXISTS copy one two"), "*2\r\n:1\r\n:0\r\n");
    assert_eq!(restore(&mut fixture, &sealed("MBbloomCF", 4, &cuckoo[..8])), "ERR Bad data format");
}

fn copy<'p>(part: &Part<'p>) -> Part<'p> {
    match part {
        U(number) => U(*number),
        I(number) => I(*number),
        D(number) => D(*number),
        S(text) => S(text),
    }
}

#[test]
fn sketches_keep_their_counts() {
    let mut fixture = Fixture::new();
    let sketch = sealed("CMSk-TYPE", 0, &[U(1), U(2), U(9), S(&[7, 0, 0, 0, 9, 0, 0, 0])]);
    assert_eq!(restore(&mut fixture, &sketch), "OK");
    assert_eq!(fixture.run("CMS.QUERY copy any"), "*1\r\n:7\r\n");

    let heap = [&[0; 16][..], &[5, 0, 0, 0, 0, 0, 0, 0]].concat();
    let parts = [U(1), U(1), U(1), D(0.9), S(&[0; 8]), S(&heap), S(b"word\0")];
    assert_eq!(restore(&mut fixture, &sealed("TopK-TYPE", 0, &parts)), "OK");
    assert_eq!(fixture.run("TOPK.LIST copy WITHCOUNT"), "*2\r\n$4\r\nword\r\n:5\r\n");

    let head = [D(100.0), D(1.0), D(3.0), I(610), I(3), I(0), I(1), D(3.0), D(0.0)];
    let nodes = [D(1.0), D(2.0), D(3.0), D(1.0), D(1.0), D(1.0)];
    let digest: Vec<_> = head.into_iter().chain(nodes).collect();
    assert_eq!(restore(&mut fixture, &sealed("TDIS-TYPE", 0, &digest)), "OK");
    assert_eq!(fixture.run("TDIGEST.QUANTILE copy 0.5"), "*1\r\n$1\r\n2\r\n");
}

#[test]
fn documents_in_all_their_forms() {
    let mut fixture = Fixture::new();
    let text = br#"{"a":[1,-2.5,true,null],"b":"x"}"#;
    let nodes = [
        &[U(0x20), U(2), U(0x80), S(b"a"), U(0x40), U(4), U(8), I(1), U(4), D(-2.5)][..],
        &[U(0x10), S(b"1"), U(1), U(0x80), S(b"b"), U(2), S(b"x")],
    ];
    let nodes: Vec<_> = nodes.into_iter().flatten().map(copy).collect();
    // A map of two: an array of a number, a half, true and null; a text.
    let cbor = b"\xa2\x61a\x84\x01\xf9\xc1\x00\xf5\xf6\x61b\x61x";
    for (version, parts) in [
        (0, &nodes[..]),
        (2, &[S(text), U(0)]),
        (2, &[S(text), U(1), S(b"index"), S(b"$")]),
        (3, &[S(text)]),
        (4, &[S(cbor)]),
    ] {
        assert_eq!(restore(&mut fixture, &sealed("ReJSON-RL", version, parts)), "OK", "{version}");
        let expected = format!("${}\r\n{}\r\n", text.len(), text.escape_ascii()).replace('\\', "");
        assert_eq!(fixture.run("JSON.GET copy"), expected, "{version}");
    }
    // Arrays of numbers of one width.
    let typed = b"\x82\xd8\x4d\x44\xff\xff\x07\x00\xd8\x55\x44\xcd\xcc\xcc\x3d";
    assert_eq!(restore(&mut fixture, &sealed("ReJSON-RL", 4, &[S(typed)])), "OK");
    assert_eq!(fixture.run("JSON.GET copy"), "$14\r\n[[-1,7],[0.1]]\r\n");
    let typed = b"\x82\xd8\x54\x44\x00\x3c\x01\x80\xda\x00\x01\x00\x00\x42\x20\xc0";
    assert_eq!(restore(&mut fixture, &sealed("ReJSON-RL", 4, &[S(typed)])), "OK");
    assert_eq!(fixture.run("JSON.GET copy"), "$28\r\n[[1.0,-5.9604645e-8],[-2.5]]\r\n");
    // An array, a map and a text of indefinite length.
    let open = b"\x9f\x01\xbf\x7f\x61a\x61b\xff\x20\xff\xff";
    assert_eq!(restore(&mut fixture, &sealed("ReJSON-RL", 4, &[S(open)])), "OK");
    assert_eq!(fixture.run("JSON.GET copy"), "$13\r\n[1,{\"ab\":-1}]\r\n");
}

#[test]
fn malformed_module_payloads_are_rejected() {
    let mut fixture = Fixture::new();
    let deep = [[0x81; 200].as_slice(), &[0xf6]].concat();
    for (name, version, parts) in [
        ("ReJSON-RL", 3, &[S(b"{")][..]),
        ("ReJSON-RL", 3, &[S(b"{}"), U(1)]),
        ("ReJSON-RL", 4, &[S(&deep)]),
        ("ReJSON-RL", 0, &[U(0x40), U(u64::MAX), U(0x40)]),
        ("ReJSON-RL", 9, &[S(b"{}")]),
        ("MBbloom--", 4, &[U(1), U(u64::MAX), U(5), U(2)]),
        ("MBbloom--", 4, &[U(0), U(0), U(5), U(2)]),
        ("CMSk-TYPE", 0, &[U(1 << 40), U(1 << 40), U(9), S(b"")]),
        ("TopK-TYPE", 0, &[U(1 << 62), U(1), U(1), D(0.9), S(&[0; 8]), S(b"")]),
        ("TDIS-TYPE", 0, &[D(f64::NAN), D(1.0), D(3.0), I(610), I(-3), I(0), I(1), D(3.0), D(0.0)]),
        ("SomeOther", 1, &[]),
    ] {
        let reply = restore(&mut fixture, &sealed(name, version, parts));
        assert_eq!(reply, "ERR Bad data format", "{name}");
    }
}

/// For each type, the commands that create a value and one that reads it.
const SAMPLES: [(&str, &str); 9] = [
    (r#"JSON.SET KEY $ {"b":[1,-0.1,1e300,null],"a":18446744073709551615}"#, "JSON.GET KEY"),
    ("BF.RESERVE KEY 0.01 2; BF.MADD KEY a b c d e f g", "BF.MEXISTS KEY a g x"),
    ("BF.RESERVE KEY 0.01 1 NONSCALING; BF.ADD KEY a", "BF.INFO KEY"),
    (
        "CF.RESERVE KEY 4 EXPANSION 2; CF.INSERT KEY ITEMS a a b c d e f; CF.DEL KEY b",
        "CF.INFO KEY",
    ),
    ("CMS.INITBYDIM KEY 10 2; CMS.INCRBY KEY a 7 b 2", "CMS.QUERY KEY a b x"),
    ("TOPK.RESERVE KEY 4; TOPK.ADD KEY a a a b\0c b\0c d", "TOPK.LIST KEY WITHCOUNT"),
    ("TOPK.RESERVE KEY 3", "TOPK.INFO KEY"),
    ("TDIGEST.CREATE KEY; TDIGEST.ADD KEY 5 -1 2.5 9", "TDIGEST.QUANTILE KEY 0 0.5 1"),
    ("TDIGEST.CREATE KEY", "TDIGEST.MIN KEY"),
];

fn dump_of(fixture: &mut Fixture, commands: &str) -> Vec<u8> {
    fixture.run("DEL original");
    for command in commands.replace("KEY", "original").split("; ") {
        assert!(!fixture.run(command).starts_with('-'), "{command}");
    }
    match call(fixture, &[b"DUMP", b"original"]) {
        Value::Bulk(payload) => payload,
        other => panic!("{commands}: {other:?}"),
    }
}

#[test]
fn documents_and_sketches_are_restored_as_they_were_dumped() {
    let mut fixture = Fixture::new();
    for (make, read) in SAMPLES {
        let dumped = dump_of(&mut fixture, make);
        assert_eq!(payload::open(&dumped).map(|value| value.version), Some(10), "{make}");
        assert_eq!(restore(&mut fixture, &dumped), "OK", "{make}");
        let [original, copy] =
            ["original", "copy"].map(|key| fixture.run(&read.replace("KEY", key)));
        assert!(original == copy && !copy.starts_with('-'), "{make}: {original} {copy}");
        assert_eq!(call(&mut fixture, &[b"DUMP", b"copy"]), Value::Bulk(dumped), "{make}");
    }
}

#[test]
#[ignore = "slow"]
fn an_altered_payload_is_refused_or_gives_a_usable_value() {
    let mut fixture = Fixture::asynchronous();
    for (make, read) in SAMPLES {
        let dumped = dump_of(&mut fixture, make);
        let value = payload::verify(&dumped).expect("intact");
        for (at, byte) in (0..value.len()).flat_map(|at| [(at, 0), (at, 0x3f), (at, 0xff)]) {
            let mut altered = value.to_vec();
            altered[at] = byte;
            let args = [&b"RESTORE"[..], b"copy", b"0", &payload::seal_as(altered, 10), b"REPLACE"];
            let mut replies = fixture.feed(&encode(&args)).0;
            for command in [&read.replace("KEY", "copy"), "DUMP copy"] {
                replies.extend(fixture.run(command).bytes());
            }
            let replies = String::from_utf8_lossy(&replies);
            let is_sound = !replies.contains("internal error") && !replies.contains("malformed");
            assert!(is_sound, "{make}, {byte} at {at}: {replies}");
        }
    }
}

#[test]
fn signed_numbers_are_read_as_redis_writes_them() {
    let head = [D(100.0), D(1.0), D(1.0), U(610), U(1), U(0), U(1), D(1.0), D(0.0), D(1.0)];
    let digest = |weight| head.iter().map(copy).chain([D(weight)]).collect::<Vec<_>>();
    let mut fixture = Fixture::new();
    assert_eq!(restore(&mut fixture, &sealed("TDIS-TYPE", 0, &digest(1.0))), "OK");
    for weight in [0.0, -1.0, 0.5, f64::NAN, f64::INFINITY] {
        let reply = restore(&mut fixture, &sealed("TDIS-TYPE", 0, &digest(weight)));
        assert_eq!(reply, "ERR Bad data format", "{weight}");
    }
}

#[test]
fn a_filter_that_no_payload_can_hold_is_refused_before_it_is_expanded() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run("BF.RESERVE huge 0.01 600000000"), "+OK\r\n");
    assert!(fixture.run("DUMP huge").starts_with("-ERR the filter is too large to dump"));
}

#[test]
fn a_digest_of_one_number_keeps_it() {
    let parts = [D(100.0), D(-4.0), D(-4.0), U(610), U(0), U(1), U(0), D(0.0), D(1.0)];
    let mut fixture = Fixture::new();
    assert_eq!(restore(&mut fixture, &sealed("TDIS-TYPE", 0, &parts)), "OK");
    assert_eq!(fixture.run("TDIGEST.QUANTILE copy 0.5"), "*1\r\n$2\r\n-4\r\n");
}
