//! `verify` between two redis-servers, and against servers that change or fail meanwhile.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::support::common::redis::Redis;
use crate::support::{Target, source};
use ferric_resp::Value;

/// Exit status, and standard output followed by standard error.
fn verify(line: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ferricstore-tool"));
    command.args(["verify", "--recheck-ms", "0"]).args(line.split(' '));
    let output = command.output().expect("the tool runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    (output.status.code().expect("an exit status"), text)
}

fn run(redis: &Redis, lines: &str) {
    for line in lines.split("; ") {
        let reply = redis.run(line);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    }
}

/// Values of several pages each.
fn fill(redis: &Redis) {
    let script = "for i = 1, 1500 do
        redis.call('RPUSH', 'list', i) redis.call('SADD', 'set', 'm' .. i)
        redis.call('HSET', 'hash', 'f' .. i, i) redis.call('ZADD', 'zset', i / 7, i)
        redis.call('XADD', 'stream', i .. '-0', 'f', i) redis.call('SET', 'key' .. i, i) end";
    redis.call(&["EVAL", script, "0"]);
    run(redis, "SETRANGE long 2000000 x; SET due v PXAT 4102444800000; XGROUP CREATE stream g 0");
    run(redis, "XREADGROUP GROUP g c COUNT 1400 STREAMS stream >; SELECT 9; SET nine v; SELECT 0");
}

#[test]
#[ignore = "slow"]
fn every_kind_of_difference_is_found() {
    let (a, b) = (Target::start(), Target::start());
    // A different encoding, and so a different order, does not count as a difference.
    run(&b.redis, "CONFIG SET hash-max-listpack-entries 9999 zset-max-listpack-entries 9999");
    fill(&a.redis);
    fill(&b.redis);
    let both = format!("{} {}", a.port, b.port);
    assert_eq!(verify(&both), (0, "equal: 1508 keys compared, 0 differ, 0 kept changing\n".into()));

    run(&b.redis, "LSET list 1499 x; SREM set m9; SADD set other; HSET hash f1499 x; DEL key7");
    run(&b.redis, "ZINCRBY zset 0.001 1500; SETRANGE long 1999999 y; DEL key8; SADD key8 8");
    run(&b.redis, "PEXPIREAT due 4102444800001; XCLAIM stream g other 0 1399-0 JUSTID");
    b.redis.call(&[&b"SET"[..], b"\x1b[2J\xff\n", b"v"]);
    let library = "#!lua name=lib\nredis.register_function('f', function() end)";
    b.redis.call(&["FUNCTION", "LOAD", library]);
    run(&b.redis, "SELECT 9; PEXPIREAT nine 4102444800000; SELECT 11; SET eleven v");
    let expected = r#"db 0 "\x1b[2J\xff\n": missing in A
db 0 "due": expiry times differ (A: 4102444800000, B: 4102444800001)
db 0 "hash": contents differ
db 0 "key7": missing in B
db 0 "key8": types differ (A: string, B: set)
db 0 "list": contents differ
db 0 "long": contents differ
db 0 "set": contents differ
db 0 "stream": pending entries differ
db 0 "zset": contents differ
db 9 "nine": expiry times differ (A: never, B: 4102444800000)
db 11 "eleven": missing in A
function library "lib": missing in A
different: 1510 keys compared, 13 differ, 0 kept changing
"#;
    assert_eq!(verify(&both), (1, expected.into()));
    let (_, json) = verify(&format!("{both} --json --show 1 --expiry-tolerance 1 --db 0"));
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(json["differences"], 9);
    assert_eq!(json["findings"].as_array().map(Vec::len), Some(1));
}

#[test]
fn state_that_redis_does_not_replicate_is_ignored() {
    let (a, b) = (Target::start(), Target::start());
    run(&b.redis, "CONFIG SET hll-sparse-max-bytes 0");
    for redis in [&a.redis, &b.redis] {
        run(redis, "PFADD visitors x y; XADD jobs 1-0 f v; XGROUP CREATE jobs g 0");
        run(redis, "XREADGROUP GROUP g c STREAMS jobs >");
    }
    run(&a.redis, "PFCOUNT visitors; XREADGROUP GROUP g c STREAMS jobs 0");
    let both = format!("{} {}", a.port, b.port);
    assert_eq!(verify(&both).0, 0);
    run(&a.redis, "PFADD visitors z");
    assert!(verify(&both).1.starts_with("db 0 \"visitors\": contents differ"));
}

#[test]
fn a_server_without_absolute_expiry_times_is_compared_by_its_clock() {
    let options = ["--rename-command", "PEXPIRETIME", "", "--databases", "1"];
    let (a, b) = (source(&options), Target::start());
    let port = a.port();
    run(&a, "SET k v PXAT 4102444800000; CONFIG SET requirepass p@ss");
    run(&b.redis, "SET k v PXAT 4102444800000");
    let (status, text) = verify(&format!("{port} {}", b.port));
    assert!(status == 2 && text.contains("NOAUTH"), "{text}");
    let both = format!("redis://:p%40ss@127.0.0.1:{port} {} --expiry-tolerance 600000", b.port);
    assert_eq!(verify(&both).0, 0);
    run(&b.redis, "PEXPIREAT k 4102448400000; SELECT 5; SET five v");
    let (status, text) = verify(&both);
    assert!(status == 1 && text.contains("2 differ"), "{text}");
}

/// A mock server with the string `k`, unless `answer` overrides a reply. `answer` gets each command
/// and the number of earlier commands of that name. A reply without a line end closes the
/// connection.
fn scripted(answer: impl Fn(&[String], u32) -> Option<String> + Send + Sync + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (port, counts) = (listener.local_addr().expect("bound").port(), Mutex::new(HashMap::new()));
    let answer = Arc::new(move |words: &[String]| {
        let mut counts = counts.lock().expect("no panic");
        let count = counts.entry(words[0].clone()).and_modify(|it| *it += 1).or_insert(0);
        answer(words, *count)
    });
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let answer = Arc::clone(&answer);
            std::thread::spawn(move || serve(socket, &*answer));
        }
    });
    port
}

fn serve(mut socket: TcpStream, answer: &dyn Fn(&[String]) -> Option<String>) {
    let (mut input, mut part) = (Vec::new(), [0; 1024]);
    while let Ok(count @ 1..) = socket.read(&mut part) {
        input.extend_from_slice(&part[..count]);
        while let Ok(Some((Value::Array(words), used))) = Value::parse(&input) {
            input.drain(..used);
            let text =
                |word| if let Value::Bulk(it) = word { String::from_utf8(it).ok() } else { None };
            let words: Vec<_> = words.into_iter().filter_map(text).collect();
            let reply = answer(&words).unwrap_or_else(|| match &*words[0] {
                "SCAN" => page(0, "k"),
                "TYPE" => "+string\r\n".into(),
                "EXISTS" => ":1\r\n".into(),
                "PEXPIRETIME" => ":-1\r\n".into(),
                "GETRANGE" => bulk("value"),
                _ => "*0\r\n".into(),
            });
            if socket.write_all(reply.as_bytes()).is_err() || !reply.ends_with('\n') {
                return;
            }
        }
    }
}

fn bulk(text: impl ToString) -> String {
    let text = text.to_string();
    format!("${}\r\n{text}\r\n", text.len())
}

/// A reply to SCAN.
fn page(cursor: u32, key: &str) -> String {
    format!("*2\r\n{}*1\r\n{}", bulk(cursor), bulk(key))
}

/// The value of `k` is `value(n)` when it is read for the n-th time.
fn changing_server(value: fn(u32) -> u32) -> u16 {
    scripted(move |words, count| (words[0] == "GETRANGE").then(|| bulk(value(count))))
}

#[test]
fn a_lost_or_unavailable_server_is_asked_again() {
    let unsteady = || {
        scripted(|words, count| match (&*words[0], count) {
            ("GETRANGE", 0) => Some("$5\r\nva".into()),
            ("GETRANGE", 1) => Some("-CLUSTERDOWN no leader\r\n".into()),
            ("SCAN", 0) => Some("*2".into()),
            _ => None,
        })
    };
    let steady = scripted(|_, _| None);
    let (status, text) = verify(&format!("{steady} {}", unsteady()));
    assert!(status == 0 && text.starts_with("equal: 1 keys compared"), "{text}");
    let (status, text) = verify(&format!("{steady} {} --retry-seconds 0", unsteady()));
    assert!(status == 2 && text.contains("closed the connection"), "{text}");
}

#[test]
fn a_scan_starts_over_if_redis_has_restarted() {
    let has_restarted = AtomicBool::new(false);
    let restarting = scripted(move |words, count| match (&*words[0], count) {
        ("INFO", _) => Some(bulk(format!("run_id:{}", has_restarted.load(Ordering::SeqCst)))),
        ("SCAN", 0) => Some(page(7, "k")),
        ("SCAN", 1) => {
            has_restarted.store(true, Ordering::SeqCst);
            Some(String::new())
        }
        ("SCAN", _) => Some(page(0, if words[1] == "0" { "moved" } else { "k" })),
        ("GETRANGE", _) if words[1] == "moved" => Some(bulk("other")),
        _ => None,
    });
    let (status, text) = verify(&format!("{restarting} {}", scripted(|_, _| None)));
    assert!(status == 1 && text.starts_with("db 0 \"moved\": contents differ"), "{text}");
}

#[test]
fn a_store_is_not_compared_with_itself() {
    let node =
        |info: &'static str| scripted(move |words, _| (words[0] == "INFO").then(|| bulk(info)));
    for (a, b) in [
        ("run_id:1", "run_id:1"),
        ("run_id:1\r\nferricstore_cluster_id:9", "run_id:2\r\nferricstore_cluster_id:9"),
    ] {
        let both = format!("{} {}", node(a), node(b));
        let (status, text) = verify(&both);
        assert!(status == 2 && text.contains("the same server or cluster"), "{text}");
        assert_eq!(verify(&format!("{both} --db 0:1")).0, 0);
        assert_eq!(verify(&format!("{both} --allow-same")).0, 0);
    }
}

#[test]
fn a_key_that_changes_is_read_again() {
    let against = |value| verify(&format!("{} {}", changing_server(|_| 5), changing_server(value)));
    assert_eq!(against(|read| read.min(5)).0, 0, "a replica that catches up");
    assert_eq!(against(|read| read.min(3)).0, 1, "one that stops short");
    let (status, text) = against(|read| 100 + read);
    assert!(status == 3 && text.starts_with("db 0 \"k\": kept changing"), "{text}");
}
