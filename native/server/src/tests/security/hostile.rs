//! Input that every command must withstand: lengths, counts and offsets beyond every limit, values
//! of other types, and pathological patterns.

use ferric_commands::table::{CommandEntry, Flag};

use super::calls;
use crate::base::progress::Next;
use crate::testing::{Fixture, encode, local_peer};

const NUMBERS: &[&str] = &[
    "-9223372036854775808",
    "-2147483649",
    "-1",
    "0",
    "2147483648",
    "4294967296",
    "9007199254740993",
    "9223372036854775807",
    "18446744073709551616",
    "nan",
    "-inf",
    "1e308",
    "",
];

/// A call on values of a few bytes must not produce a longer reply than this.
const MAX_REPLY_BYTES: usize = 64 << 20;

/// One small value of each type, which the calls use in turn.
const VALUES: &[&str] = &[
    "SET key 10",
    "RPUSH key a b c",
    "HSET key a 1 b 2",
    "SADD key a b c",
    "ZADD key 1 a 2 b",
    "XADD key 1-1 a b",
    "JSON.SET key $ [1,{\"a\":2}]",
    "BF.ADD key a",
    "CF.ADD key a",
    "CMS.INITBYDIM key 9 3",
    "TOPK.RESERVE key 3",
    "TDIGEST.CREATE key",
    "TS.ADD key 1 1 LABELS a b",
    "VADD key VALUES 1 1 1",
];

/// Runs a call in its own session, because the call may block or disconnect the client.
pub(super) fn run(fixture: &Fixture, args: &[Vec<u8>]) {
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let mut session = fixture.server.connect(local_peer(1)).expect("accepted");
    let (mut out, mut input) = (Vec::new(), encode(&args));
    loop {
        let progress = fixture.server.execute(&mut session, &input, &mut out, true);
        input.clear();
        assert!(out.len() <= MAX_REPLY_BYTES, "{args:?}: a reply of {} bytes", out.len());
        if progress.next != Next::Again {
            break;
        }
    }
    let reply = String::from_utf8_lossy(&out[..out.len().min(200)]);
    let call: Vec<_> = args.iter().map(|arg| arg.escape_ascii().to_string()).collect();
    assert!(!reply.contains("internal error"), "{call:?}: {reply}");
}

/// Commands that write files, stop the server or pause it.
fn affects_server(entry: &CommandEntry) -> bool {
    let of_server = entry.has(Flag::NoMulti)
        || matches!(entry.command.name, "config" | "replicaof" | "slaveof");
    entry.full_name == "client|pause" || (entry.has(Flag::Admin) && of_server)
}

#[test]
#[ignore = "slow"]
fn every_command_withstands_every_value_type() {
    let mut fixture = Fixture::asynchronous();
    for (_, args) in calls().filter(|(entry, _)| !affects_server(entry)) {
        if !args.iter().any(|arg| arg == b"key") {
            continue;
        }
        for value in VALUES {
            fixture.run("DEL key 1");
            fixture.run(value);
            run(&fixture, &args);
        }
    }
}

/// Commands that only extract another command's keys accept any arguments for it.
#[test]
#[ignore = "slow"]
fn key_extraction_withstands_extreme_numbers() {
    let mut fixture = Fixture::asynchronous();
    for (entry, args) in calls() {
        let names = 1 + usize::from(entry.full_name.contains('|'));
        for at in names..=args.len() {
            for number in NUMBERS {
                let mut args = args.clone();
                args.resize(args.len().max(at + 1), Vec::new());
                args[at] = number.as_bytes().to_vec();
                for before in ["COMMAND GETKEYSANDFLAGS", "ACL DRYRUN default"] {
                    let before = before.split(' ').map(|arg| arg.as_bytes().to_vec());
                    let call: Vec<_> = before.chain(args.iter().cloned()).collect();
                    let call: Vec<&[u8]> = call.iter().map(Vec::as_slice).collect();
                    let reply = fixture.feed(&encode(&call)).0;
                    assert!(!reply.starts_with(b"-ERR internal"), "{args:?}");
                }
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_command_withstands_extreme_numbers() {
    let mut fixture = Fixture::asynchronous();
    // Strings of 512 MB are allowed otherwise, and slow to make.
    fixture.run("CONFIG SET proto-max-bulk-len 1mb");
    let mut value = VALUES.iter().cycle();
    for (entry, args) in calls() {
        if affects_server(entry) {
            continue;
        }
        let names = 1 + usize::from(entry.full_name.contains('|'));
        // One extra argument if the command is variadic.
        let end = args.len() + usize::from(entry.command.arity < 0);
        for at in names..end {
            for number in NUMBERS {
                fixture.run("DEL key 1");
                fixture.run(value.next().expect("endless"));
                let mut args = args.clone();
                args.resize(args.len().max(at + 1), Vec::new());
                args[at] = number.as_bytes().to_vec();
                run(&fixture, &args);
            }
        }
    }
    assert_eq!(fixture.run("PING"), "+PONG\r\n");
}

/// A matcher that backtracks for each star would take exponential time.
#[test]
fn patterns_take_little_time_everywhere() {
    let mut fixture = Fixture::asynchronous();
    let name = "a".repeat(5_000);
    let pattern = "a*".repeat(900) + "b";
    fixture.run(&format!("SET {name} 1"));
    assert_eq!(fixture.run(&format!("KEYS {pattern}")), "*0\r\n");
    assert!(fixture.run(&format!("SCAN 0 MATCH {pattern}")).ends_with("*0\r\n"));
    assert_eq!(
        fixture.run(&format!("ACL SETUSER u on nopass +@all ~{pattern} &{pattern}")),
        "+OK\r\n"
    );
    for command in [format!("GET {name}"), format!("PUBLISH {name} x")] {
        let denied = fixture.run(&format!("ACL DRYRUN u {command}"));
        assert!(denied.contains("no permissions to access"), "{denied}");
    }
    let mut subscriber = fixture.server.connect(local_peer(1)).expect("accepted");
    let subscribe = encode(&[b"PSUBSCRIBE", pattern.as_bytes()]);
    fixture.server.execute(&mut subscriber, &subscribe, &mut Vec::new(), true);
    assert_eq!(fixture.run(&format!("PUBLISH {name} x")), ":0\r\n");
}
