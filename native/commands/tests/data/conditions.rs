//! Compare-and-set and the other additions of Redis 8 and Valkey 9, with their replies.

use crate::store::Store;

fn expect(cases: &[(&str, &str)]) {
    let mut store = Store::new();
    for (command, expected) in cases {
        assert_eq!(store.run(command), *expected, "{command}");
    }
}

#[test]
fn writes_depend_on_the_value_or_its_digest() {
    expect(&[
        ("SET k v IFEQ v", "$-1"),
        ("SET k v IFNE v", "+OK"),
        ("DIGEST k", "$16 f7042be43fb80714"),
        ("SET k w IFDNE f7042be43fb80714 GET", "$1 v"),
        ("SET k w IFDEQ F7042BE43FB80714", "+OK"),
        ("DELEX k IFDEQ 00", "-ERR must be exactly 16 hexadecimal characters"),
        ("DELEX k IFNE w", ":0"),
        ("DELIFEQ k v", ":0"),
        ("DELIFEQ k w", ":1"),
        ("MSETEX 2 a 1 b 2 NX PXAT 9000000000000", ":1"),
        ("MSETEX 2 a 3 c 4 XX", ":0"),
        ("MSETEX 2 a 5 c 6 KEEPTTL", ":1"),
        ("PEXPIRETIME a", ":9000000000000"),
        ("PEXPIRETIME c", ":-1"),
    ]);
}

#[test]
fn a_bounded_counter_rejects_or_saturates() {
    expect(&[
        ("INCREX n UBOUND 0", "*2 :0 :0"),
        ("EXISTS n", ":0"),
        ("INCREX n BYINT 5 PXAT 9000000000000 ENX", "*2 :5 :5"),
        ("INCREX n BYINT 5 UBOUND 7 SATURATE EX 1 ENX", "*2 :7 :2"),
        ("PEXPIRETIME n", ":9000000000000"),
        ("INCREX n BYFLOAT -9.5 LBOUND -0.25 SATURATE", "*2 $5 -0.25 $5 -7.25"),
        ("INCREX n BYFLOAT 1 PXAT 1", "*2 $4 0.75 $1 1"),
        ("EXISTS n", ":0"),
    ]);
}

#[test]
fn move_replaces_a_key_only_when_asked_to() {
    expect(&[
        ("RPUSH k old", ":1"),
        ("MOVE k 1", ":1"),
        ("SET k new", "+OK"),
        ("MOVE k 1", ":0"),
        ("MOVE k 1 REPLACE", ":1"),
        ("SELECT 1", "+OK"),
        ("GET k", "$3 new"),
    ]);
}

#[test]
fn a_polygon_as_large_as_the_map_finds_each_member_once() {
    expect(&[
        ("GEOADD g -170 -80 a 170 80 b 1 1 c", ":3"),
        ("GEOSEARCHSTORE d g BYPOLYGON 4 -180 -85 180 -85 180 85 -180 85", ":3"),
        ("GEOSEARCH g BYPOLYGON 3 0 0 3 0 0 3", "*1 $1 c"),
        ("GEOSEARCH g BYPOLYGON 3 3 3 3 0 0 3", "*0"),
    ]);
}
