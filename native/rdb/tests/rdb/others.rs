//! Format extensions of Redis since 8.4, Valkey, Redis Enterprise, KeyDB and Dragonfly. The tests
//! follow their sources, because no such servers are available.

use crate::common::value::{Collect, Value};
use ferric_rdb::file::{ForeignKind, Item, Reader};
use ferric_rdb::packed::listpack;
use ferric_rdb::{Error, ValueType, payload};

fn text(bytes: &[u8]) -> Vec<u8> {
    match u8::try_from(bytes.len()) {
        Ok(len @ 0..64) => [&[len], bytes].concat(),
        _ => [&[0x80], &(bytes.len() as u32).to_be_bytes()[..], bytes].concat(),
    }
}

fn pack(elements: &[&str]) -> Vec<u8> {
    let mut builder = listpack::Builder::default();
    elements.iter().for_each(|element| builder.push(element.as_bytes()));
    text(&builder.finish())
}

/// A file of these parts, followed by a key that shows that their end was found.
fn file(head: &[u8], parts: &[&[u8]]) -> Vec<u8> {
    [head, &parts.concat(), b"\0\x05after\x011\xff\0\0\0\0\0\0\0\0"].concat()
}

/// The items of a file, with the values of keys.
fn read(file: &[u8]) -> Vec<(Item, Option<Value>)> {
    let mut reader = Reader::new(file).expect("a known version");
    let mut items = Vec::new();
    while let Some(item) = reader.next_item().expect("intact") {
        let value = if let Item::Key(key) = &item {
            let bytes = reader.whole_value(1 << 20).expect("intact").expect("short");
            let sealed = payload::seal_as(bytes, key.value_type.version());
            let mut sink = Collect(None);
            payload::open(&sealed).expect("sealed").read(&mut sink).expect("intact");
            sink.0
        } else {
            None
        };
        items.push((item, value));
    }
    let (last, value) = items.pop().expect("the last key");
    assert!(matches!(last, Item::Key(key) if key.name == b"after"));
    assert_eq!(value, Some(Value::String(b"1".to_vec())));
    items
}

fn hash(fields: &[(&str, &str, u64)]) -> Option<Value> {
    let bytes = |text: &str| text.as_bytes().to_vec();
    let fields = fields.iter().map(|(name, value, time)| (bytes(name), bytes(value), *time));
    Some(Value::Hash(fields.collect()))
}

#[test]
fn valkey_gives_type_22_its_own_meaning() {
    let never = u64::MAX.to_le_bytes();
    let fields = [&b"\x16\x01h\x02\x01a\x011"[..], &never, b"\x01b\x012", &5000u64.to_le_bytes()];
    let slots = b"\xf3\x03job\x02\x01\x02\x08\x09";
    let items = read(&file(b"VALKEY080", &[slots, &fields.concat()]));
    assert_eq!(items.len(), 1);
    assert_eq!(items[0].1, hash(&[("a", "1", 0), ("b", "2", 5000)]));

    // The same holds in payloads.
    let value = [&[22][..], &fields.concat()[3..]].concat();
    let sealed = payload::seal_as(value.clone(), 80);
    let mut sink = Collect(None);
    payload::open(&sealed).expect("known").read(&mut sink).expect("intact");
    assert_eq!(sink.0, hash(&[("a", "1", 0), ("b", "2", 5000)]));
    assert!(payload::read(&value, &mut Collect(None)).is_err());

    // No other program has these versions.
    for head in [b"REDIS0080", b"VALKEY012"] {
        assert!(matches!(Reader::new(&file(head, &[])[..]), Err(Error::Version { .. })));
    }
}

#[test]
fn the_error_for_a_newer_file_names_its_writer() {
    let remarks = [&b"\xfa"[..], &text(b"redis-ver"), &text(b"9.9.1"), b"\xfa\x01a\x01b"].concat();
    let error = Reader::new(&file(b"REDIS0099", &[&remarks])[..]).expect_err("unknown");
    let text = "RDB version 99, written by Redis 9.9.1, is not supported";
    assert_eq!(error.to_string(), text);
    let error = Reader::new(&b"REDIS0099"[..]).expect_err("unknown");
    assert_eq!(error.to_string(), "RDB version 99 is not supported");
}

#[test]
fn a_newer_version_is_read_until_a_type_or_opcode_is_unknown() {
    for head in [b"REDIS0017", b"VALKEY083"] {
        for (unknown, text) in [
            (&b"\x3c\x03new"[..], "the key \"new\" of RDB version"),
            (b"\xe0\x03new", "the opcode 224 of RDB version"),
        ] {
            let bytes = file(head, &[b"\0\x01k\x01v", unknown]);
            let mut reader = Reader::new(&bytes[..]).expect("a version");
            assert!(matches!(reader.next_item(), Ok(Some(Item::Key(_)))));
            reader.value(&mut Collect(None)).expect("a string");
            let error = reader.next_item().expect_err("unknown").to_string();
            assert!(error.starts_with(text), "{error}");
        }
    }
    assert!(payload::open(&payload::seal_as(b"\0\x01v".to_vec(), 17)).is_some());
}

#[test]
fn redis_enterprise_key_metadata_is_skipped() {
    let items = read(&file(b"REDIS0012", &[b"\x79\x40\xff\x6b\x80\0\0\x01\x02\0\x01k\x01v"]));
    assert_eq!(items.len(), 1);
    assert_eq!(items[0].1, Some(Value::String(b"v".to_vec())));
}

#[test]
fn keys_of_redis_8() {
    let pid = 0u64.to_le_bytes();
    let meta = b"\xf3\x01kmet\x02\x05\x05\x02xy\x00\0\x01m\x01v";
    let arrays = [
        &b"\x1c\x01a\x04\x01\x09"[..],
        b"\0\0\x01x",
        b"\x01\x01",
        &pid,
        b"\x02\x02",
        &pid,
        b"\x09\x03\x01y",
    ];
    let template = b"\xf2\x07\x02\x01a\x01b";
    let small = [b"\x1e\x02lp", &pack(&["7", "1", "text"])[..]].concat();
    let large = b"\x20\x02ar\x07\x012\x013";
    let items = read(&file(b"REDIS0015", &[meta, &arrays.concat(), template, &small, large]));
    assert_eq!(items[0].1, Some(Value::String(b"v".to_vec())));
    let Item::Foreign(array) = &items[1].0 else { panic!("not an array: {:?}", items[1]) };
    assert_eq!((&array.name[..], &array.kind), (&b"a"[..], &ForeignKind::Other("arrays")));
    assert_eq!(items[2].1, hash(&[("a", "1", 0), ("b", "text", 0)]));
    assert_eq!(items[3].1, hash(&[("a", "2", 0), ("b", "3", 0)]));

    // In payloads the names come with the hash.
    let names = pack(&["a", "b"]);
    for value in [
        [&[29, 0][..], &names, &pack(&["7", "1", "text"])].concat(),
        [&[29, 1, 2][..], b"\x01a\x01b", &pack(&["7", "1", "text"])].concat(),
        [&[31, 0][..], &names, b"\x011\x04text"].concat(),
    ] {
        let sealed = payload::seal_bytes(value);
        assert_eq!(Value::of_payload(&sealed).ok(), items[2].1);
    }
}

/// A stream with one entry, which is pending in a group without a consumer, and with idempotence
/// state.
#[test]
fn streams_of_redis_8() {
    let id = [0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 1];
    let node = pack(&["1", "0", "1", "f", "0", "2", "0", "0", "v", "4"]);
    let stream = [
        &b"\x01s\x01\x10"[..],
        &id,
        &node,
        b"\x01\x05\x01\x05\x01\0\0\x01\x01\x01g\x05\x01\x01\x01",
        &id,
        &[9, 0, 0, 0, 0, 0, 0, 0, 3],
        // One consumer without pending entries.
        b"\x01\x06nobody",
        &[7; 16],
        b"\0",
    ]
    .concat();
    let idempotence = b"\x0a\x0b\x01\x01p\x01\x01i\x05\x01\x01\0";
    let fourth = [&[26][..], &stream, idempotence].concat();
    let fifth = [&[27][..], &stream, &[1], &id, idempotence].concat();
    let items = read(&file(b"REDIS0014", &[&fourth, &fifth]));
    assert_eq!(items.len(), 2);
    for (_, value) in items {
        let Some(Value::Stream(stream)) = value else { panic!("not a stream: {value:?}") };
        assert_eq!((stream.state.len, stream.groups.len()), (1, 1));
        let owners: Vec<_> =
            stream.groups[0].1.iter().map(|(one, all)| (&one.name[..], all.len())).collect();
        assert_eq!(owners, [(&b"nobody"[..], 0), (b"nobody_", 1)]);
    }
}

/// Old versions miscounted the entries of streams, and Redis still loads them.
#[test]
fn the_entries_of_a_stream_are_counted() {
    let id = [0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 1];
    let node = pack(&["7", "3", "1", "f", "0", "2", "0", "0", "v", "4"]);
    let stream = [&b"\x0f\x01s\x01\x10"[..], &id, &node, b"\x02\x05\x01\0"].concat();
    let items = read(&file(b"REDIS0009", &[&stream]));
    let Some(Value::Stream(stream)) = &items[0].1 else { panic!("not a stream") };
    assert_eq!((stream.state.len, stream.state.added, stream.state.last.ms), (1, 1, 5));
}

#[test]
fn dragonfly_compresses_parts() {
    let hash_of = |time: &[u8]| [b"\x1f\x01h\x01\x01a\x011", &text(time)[..]].concat();
    let inside = [&b"\xdc\x02\0\0\0\x09\0\0\0\0\x01k\x01v"[..], &hash_of(b"10"), b"\xcb"].concat();
    let packed = zstd::encode_all(&inside[..], 0).expect("compressed");
    let mut frame = lz4_flex::frame::FrameEncoder::new(Vec::new());
    std::io::Write::write_all(&mut frame, &inside).expect("compressed");
    let frame = frame.finish().expect("compressed");
    let json = b"\x1e\x01j\x02{}";
    let set = b"\x20\x01s\x01\x01m\x0210";
    let parts = [&b"\xc9"[..], &text(&packed), b"\xca", &text(&frame), json, set, &hash_of(b"-1")];
    let items = read(&file(b"REDIS0009", &parts));
    assert_eq!(items.len(), 7);
    for at in [0, 2] {
        assert_eq!(items[at].1, Some(Value::String(b"v".to_vec())));
        assert_eq!(items[at + 1].1, hash(&[("a", "1", 1_675_209_610_000)]));
    }
    let Item::Foreign(json) = &items[4].0 else { panic!("not a module's: {:?}", items[4]) };
    assert!(matches!(&json.kind, ForeignKind::Module(kind, _) if kind.name == "ReJSON-RL"));
    assert!(matches!(&items[5].0, Item::Key(key) if key.lost.is_some()));
    assert_eq!(items[5].1, Some(Value::Set(vec![b"m".to_vec()])));
    assert_eq!(items[6].1, hash(&[("a", "1", 0)]));
}

#[test]
fn functions_of_the_first_candidates_of_redis_7() {
    let function = [&b"\xf6\x03lib\x03LUA\x01\x05about"[..], &text(b"return 1")].concat();
    let cron = b"\x40\x01c\x01x0000000011111111\x01\x01k\0";
    let items = read(&file(b"REDIS0010", &[&function, cron]));
    assert_eq!(items[0].0, Item::Function(b"#!lua name=lib\nreturn 1".to_vec()));
    assert!(matches!(items[1].0, Item::Foreign(_)));
}

/// The end of a value is found even if a part of it is malformed.
#[test]
fn a_malformed_value_does_not_end_a_file() {
    let wrong = [&b"\x10\x01h"[..], &text(b"no listpack"), b"\x0e\x01l\x02\x01x\x01y"].concat();
    let file = file(b"REDIS0010", &[&wrong]);
    let mut reader = Reader::new(&file[..]).expect("a file");
    let mut intact = Vec::new();
    while let Some(item) = reader.next_item().expect("the end is known") {
        let Item::Key(key) = item else { panic!("not a key: {item:?}") };
        let bytes = reader.whole_value(100).expect("the end is known").expect("short");
        intact.push((key.value_type, payload::read(&bytes, &mut ferric_rdb::Discard).is_ok()));
    }
    use ValueType as T;
    let expected = [(T::HashListpack, false), (T::ListQuicklist, false), (T::String, true)];
    assert_eq!(intact, expected);
}
