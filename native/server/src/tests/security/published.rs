//! The calls behind published vulnerabilities of Redis, by CVE. Each must get a reply, possibly an
//! error, without affecting other clients. [`super::hostile`] requires the same of every command
//! with every number, and `docs/operations/security.md` lists the tests for vulnerabilities in
//! scripts, connections and files.

use super::hostile::run;
use crate::testing::{Fixture, encode};

/// The name, the setup commands, and the calls.
type Weakness = (&'static str, &'static [&'static str], &'static [&'static str]);

const WEAKNESSES: &[Weakness] = &[
    (
        "CVE-2018-12453: XGROUP of what is no stream",
        &["SET key a"],
        &["XGROUP CREATE key g 0", "XGROUP SETID key g 0", "XGROUP DESTROY key g"],
    ),
    (
        "CVE-2021-29477, CVE-2021-32625: lengths that overflow in LCS",
        &["SET key a"],
        &[
            "LCS key key IDX MINMATCHLEN -9223372036854775808 WITHMATCHLEN",
            "LCS key key IDX MINMATCHLEN 9223372036854775807 LEN",
        ],
    ),
    (
        "CVE-2021-29478, CVE-2021-32627, CVE-2021-32628, CVE-2021-32687, CVE-2021-41099: limits that are too high",
        &["SADD key 1 2 3"],
        &[
            "CONFIG SET set-max-intset-entries 4294967295",
            "CONFIG SET hash-max-listpack-entries 9223372036854775807",
            "CONFIG SET proto-max-bulk-len 9223372036854775807",
            "CONFIG SET client-query-buffer-limit 9223372036854775807",
            "SADD key 4 5 a",
            "CONFIG SET proto-max-bulk-len 1mb",
            "CONFIG SET set-max-intset-entries 512",
        ],
    ),
    (
        "CVE-2021-32761: offsets that overflow in BITFIELD",
        &["SET key a"],
        &[
            "BITFIELD key SET u63 #9223372036854775807 1",
            "BITFIELD key GET u63 #146402730743726600",
            "BITFIELD key GET u1 4294967295",
            "BITFIELD key INCRBY i64 9223372036854775800 9223372036854775807",
            "SETBIT key 4294967296 1",
            "GETBIT key 18446744073709551615",
        ],
    ),
    (
        "CVE-2022-31144, CVE-2022-35951: XAUTOCLAIM of deleted entries, and with too large a count",
        &[
            "XADD key 1-1 a b",
            "XADD key 2-1 a b",
            "XADD key 3-1 a b",
            "XGROUP CREATE key g 0",
            "XREADGROUP GROUP g c STREAMS key >",
            "XDEL key 1-1 2-1",
        ],
        &[
            "XAUTOCLAIM key g d 0 0 COUNT 1",
            "XAUTOCLAIM key g d 0 0 COUNT 1152921504606846976",
            "XAUTOCLAIM key g d 0 0 COUNT 9223372036854775807",
            "XADD key MAXLEN ~ 9223372036854775807 LIMIT -1 * a b",
        ],
    ),
    (
        "CVE-2022-35977: lengths that overflow in SETRANGE and SORT",
        &["SET key a", "RPUSH list a b"],
        &[
            "SETRANGE key 9223372036854775807 x",
            "SETRANGE key 4294967295 x",
            "GETRANGE key -9223372036854775808 -9223372036854775807",
            "GETRANGE key 0 9223372036854775807",
            "SORT list LIMIT 9223372036854775807 9223372036854775807 ALPHA",
            "SORT list LIMIT -9223372036854775808 9223372036854775807 ALPHA",
            "LPOS list a RANK -9223372036854775808",
        ],
    ),
    (
        "CVE-2023-22458, CVE-2023-25155: counts that have no opposite",
        &[
            "HSET hash a 1",
            "ZADD zset 1 a",
            "SADD set a-long-member-makes-the-reply-reach-its-size-limit-in-a-tenth-of-the-draws",
        ],
        &[
            "HRANDFIELD hash -9223372036854775808",
            "HRANDFIELD hash -9223372036854775808 WITHVALUES",
            "HRANDFIELD hash -4611686018427387905 WITHVALUES",
            "ZRANDMEMBER zset -9223372036854775808",
            "ZRANDMEMBER zset -4611686018427387905 WITHSCORES",
            "SRANDMEMBER set -9223372036854775808",
            "SRANDMEMBER set -9223372036854775807",
            "SRANDMEMBER set 9223372036854775807",
            "SPOP set -9223372036854775808",
        ],
    ),
    ("CVE-2023-28425: a key twice in MSETNX", &[], &["MSETNX key a key b", "GET key"]),
    (
        "CVE-2023-28856: fields that become no number",
        &["HSET key a 1", "SET n 1"],
        &["HINCRBYFLOAT key a inf", "HINCRBYFLOAT key b nan", "INCRBYFLOAT n nan", "HGETALL key"],
    ),
    (
        "CVE-2023-36824, CVE-2023-41053: keys that are looked for where there are none",
        &[],
        &[
            "COMMAND GETKEYS EVAL x 4294967297 a",
            "COMMAND GETKEYS ZUNIONSTORE a 2147483647 b",
            "COMMAND GETKEYS SORT_RO a BY",
            "ACL DRYRUN default XREADGROUP GROUP g c STREAMS",
            "ACL DRYRUN default MIGRATE a 1 key 0 0 KEYS",
        ],
    ),
    (
        "CVE-2024-31227, CVE-2024-51741: rules that are cut off",
        &["ACL SETUSER u on nopass +@all (~key +get) (%R~a &b)"],
        &[
            "ACL SETUSER u %",
            "ACL SETUSER u %~",
            "ACL SETUSER u %R",
            "ACL SETUSER u %RW",
            "ACL SETUSER u %RR~key",
            "ACL SETUSER u %X~key",
            "ACL SETUSER u (",
            "ACL SETUSER u ()",
            "ACL SETUSER u (%",
            "ACL SETUSER u (%R~",
            "ACL SETUSER u (%R~ )",
            "ACL SETUSER u (~a (~b))",
            "ACL SETUSER u )",
            "ACL SETUSER u +|",
            "ACL SETUSER u +get|",
            "ACL SETUSER u clearselectors (",
            "ACL DRYRUN u GET",
            "ACL DRYRUN u GET key",
            "ACL DRYRUN u SUBSCRIBE b",
            "ACL GETUSER u",
        ],
    ),
];

#[test]
fn published_calls_do_no_harm() {
    let mut fixture = Fixture::asynchronous();
    for (name, before, calls) in WEAKNESSES {
        fixture.run("CONFIG SET proto-max-bulk-len 1mb");
        fixture.run("FLUSHALL");
        before.iter().for_each(|line| drop(fixture.run(line)));
        for call in *calls {
            let args: Vec<_> = call.split(' ').map(|arg| arg.as_bytes().to_vec()).collect();
            run(&fixture, &args);
            assert_eq!(fixture.run("PING"), "+PONG\r\n", "{name}: {call}");
        }
    }
    assert!(fixture.run("ACL LIST").starts_with('*'));
}

/// Runs of registers in a sparse HyperLogLog: 16,384 that are 0, and one that is 1.
const ALL_ZERO: [u8; 2] = [0x7f, 0xff];
const ONE: u8 = 0x80;

/// CVE-2019-10192, CVE-2019-10193, CVE-2025-32023: a HyperLogLog is a string, which clients can
/// change arbitrarily.
#[test]
#[ignore = "slow"]
fn a_corrupted_hyperloglog_does_no_harm() {
    let mut fixture = Fixture::asynchronous();
    let of_runs = |runs: &[u8]| [&b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80"[..], runs].concat();
    let mut images = vec![
        of_runs(&[]),
        of_runs(&ALL_ZERO),
        of_runs(&ALL_ZERO[..1]),
        of_runs(&ALL_ZERO.repeat(131_073)),
        of_runs(&[ONE; 20_000]),
        of_runs(&[&[ONE; 3][..], &ALL_ZERO, &[0xff; 40]].concat()),
    ];
    // Two real HyperLogLogs, one of each encoding, with some bytes changed.
    for elements in [30, 20_000] {
        fixture.run("DEL real");
        for part in 0..elements / 10 {
            let names: Vec<String> = (0..10).map(|n| format!("{part}-{n}")).collect();
            fixture.run(&format!("PFADD real {}", names.join(" ")));
        }
        let reply = fixture.feed(&encode(&[b"GET", b"real"])).0;
        let start = reply.iter().position(|&byte| byte == b'\n').expect("a length") + 1;
        let real = &reply[start..reply.len() - 2];
        let mut rng_state = 7u64;
        for _ in 0..50 {
            let mut image = real.to_vec();
            for _ in 0..4 {
                rng_state = rng_state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                // Keep the four magic bytes, which are checked first.
                let at = 4 + (rng_state >> 33) as usize % (image.len() - 4);
                image[at] = (rng_state >> 20) as u8;
            }
            images.push(image);
        }
    }
    for image in &images {
        for call in [
            &["PFCOUNT", "key"][..],
            &["PFADD", "key", "a", "b", "c"],
            &["PFCOUNT", "key", "real"],
            &["PFMERGE", "other", "key", "real"],
            &["PFDEBUG", "DECODE", "key"],
            &["PFDEBUG", "TODENSE", "key"],
            &["PFDEBUG", "GETREG", "key"],
        ] {
            run(&fixture, &[b"SET".to_vec(), b"key".to_vec(), image.clone()]);
            run(&fixture, &call.iter().map(|arg| arg.as_bytes().to_vec()).collect::<Vec<_>>());
        }
    }
}
