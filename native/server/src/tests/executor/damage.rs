//! Commands on a store in which some values are corrupt on disk.

use std::ops::Range;
use std::path::{Path, PathBuf};

use ferric_engine::io::{Io, OpenMode};
use ferric_test_support::wait_until;

use crate::base::options::ServerOptions;
use crate::testing::{Fixture, encode};

const KEYS: usize = 300;
/// Memory for the open segment, and little more.
const LITTLE_MEMORY: u64 = (4 << 20) + (64 << 10) + (256 << 10);

fn value(n: usize) -> String {
    format!("{n:01000}")
}

fn settings(engine: &mut ferric_engine::Options) {
    (engine.segment_size, engine.max_memory) = (64 << 10, LITTLE_MEMORY);
}

/// A server with the keys `k0`, `k1` …, two large hashes and a list. The keys in `damaged` are
/// corrupted.
fn with_corruption(damaged: &[&str]) -> Fixture {
    let mut fixture = Fixture::with(ServerOptions::default(), settings);
    for at in 0..100 {
        let (field, text) = (format!("f{at}"), format!("{at}:{}", "x".repeat(100)));
        fixture.run(&format!("HSET h {field} {text}"));
        fixture.run(&format!("RPUSH l {text}"));
        fixture.run(&format!("HSET whole {field} {text}"));
    }
    let set_and_close = |fixture: &mut Fixture, numbers: Range<usize>| {
        numbers.for_each(|n| _ = fixture.run(&format!("SET k{n} {}", value(n))));
        fixture.server.engine().close().expect("it closes");
    };
    set_and_close(&mut fixture, 0..KEYS / 2);
    // Corruption in the newest segment prevents a start. Eviction and compaction write new bases at
    // any time, so the last segments are filled with ample memory and without compaction.
    let mut fixture = Fixture::over_with(fixture.disk, ServerOptions::default(), |engine| {
        settings(engine);
        (engine.maintenance, engine.max_memory) = (false, u64::MAX);
    });
    set_and_close(&mut fixture, KEYS / 2..KEYS);
    damaged.iter().for_each(|key| corrupt_key(&fixture, key.as_bytes()));
    Fixture::over_with(fixture.disk, ServerOptions::default(), settings)
}

/// Flips a bit in the value of each record of this key, which is found by the key length in its
/// header.
fn corrupt_key(fixture: &Fixture, key: &[u8]) {
    let is_segment = |path: &PathBuf| {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
        name.is_some_and(|name| name.starts_with("segment-") || name.starts_with("merged-"))
    };
    for path in fixture.disk.file_names().into_iter().filter(is_segment) {
        let bytes = read(fixture, &path);
        for at in 4096..(64 << 10).min(bytes.len()) - 32 - key.len() - 8 {
            let has_len = bytes[at + 4..at + 8] == (key.len() as u32).to_le_bytes();
            if at % 8 == 0 && has_len && bytes[at + 32..].starts_with(key) {
                let within = (at + 32 + key.len() + 4) as u64;
                fixture.disk.corrupt(&path, within, 1).expect("the file is there");
            }
        }
    }
}

fn read(fixture: &Fixture, path: &Path) -> Vec<u8> {
    let file = fixture.disk.open(path, OpenMode::Read).expect("it is there");
    let mut bytes = vec![0; file.len().expect("length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("read");
    bytes
}

fn eventually(fixture: &mut Fixture, done: impl Fn(&mut Fixture) -> bool) {
    wait_until!(done(fixture), fixture.run("FERRICSTORE.DAMAGED"));
}

const DAMAGED: &str = "-ERR the key's record on disk is damaged; see FERRICSTORE.DAMAGED\r\n";

#[test]
#[ignore = "slow"]
fn only_commands_that_read_a_damaged_key_fail() {
    let mut fixture = with_corruption(&["k7", "h", "l"]);
    for command in ["GET k7", "STRLEN k7", "HGET h f1", "LLEN l", "APPEND k7 x", "HSET h f1 x"] {
        assert_eq!(fixture.run(command), DAMAGED, "{command}");
    }
    assert_eq!(fixture.run("MGET k7 k8"), DAMAGED);
    eventually(&mut fixture, |fixture| {
        let listed = fixture.run("FERRICSTORE.DAMAGED");
        ["k7", "h", "l"]
            .iter()
            .all(|key| listed.contains(&format!("\r\nkey\r\n${}\r\n{key}\r\n", key.len())))
    });
    // Only the hint, which is read in the background, vouches for the types.
    eventually(&mut fixture, |fixture| {
        ["k7", "h", "l"].iter().all(|key| fixture.run(&format!("TYPE {key}")) != DAMAGED)
    });
    assert!(fixture.run("FERRICSTORE.DAMAGED").starts_with("*3\r\n"));
    assert!(
        fixture.run("FERRICSTORE.DAMAGED COUNT 1").starts_with("*1\r\n*12\r\n$2\r\ndb\r\n:0\r\n")
    );
    for wrong in ["COUNT 0", "COUNT x", "COUNT", "x"] {
        assert!(fixture.run(&format!("FERRICSTORE.DAMAGED {wrong}")).starts_with("-ERR "));
    }
    assert!(fixture.run("INFO ferricstore").contains("\r\ndamaged_keys:3\r\n"));

    let all = KEYS + 3;
    assert_eq!(fixture.run("DBSIZE"), format!(":{all}\r\n"));
    assert!(fixture.run("KEYS *").starts_with(&format!("*{all}\r\n")));
    assert!(fixture.run("SCAN 0 COUNT 1000").contains("\r\n$2\r\nk7\r\n"));
    assert_eq!(fixture.run("SCAN 0 COUNT 1000 TYPE hash").matches("\r\n$").count(), 1 + 2);
    assert_eq!(fixture.run("HSCAN whole 0 COUNT 1000").matches("x\r\n").count(), 100);
    assert_eq!(fixture.run("EXISTS k7 h"), ":2\r\n");
    assert_eq!(fixture.run("TYPE h"), "+hash\r\n");
    for _ in 0..50 {
        assert_ne!(fixture.run("RANDOMKEY"), "$2\r\nk7\r\n");
    }
    // Transactions and scripts that do not read a damaged key still work.
    fixture.run("MULTI");
    fixture.run("GET k8");
    fixture.run("DBSIZE");
    let out = fixture.run("EXEC");
    assert_eq!(out, format!("*2\r\n$1000\r\n{}\r\n:{all}\r\n", value(8)));
    let args: [&[u8]; 4] =
        [b"EVAL", b"return #redis.call('keys','*')+redis.call('strlen',KEYS[1])", b"1", b"k8"];
    assert_eq!(run_words(&mut fixture, &args), format!(":{}\r\n", all + 1000));
    assert_eq!(fixture.run("BGSAVE"), "+Background saving started\r\n");

    // Overwriting or deleting a damaged key repairs it.
    assert_eq!(fixture.run("RENAME k8 k7"), "+OK\r\n");
    assert_eq!(fixture.run("STRLEN k7"), ":1000\r\n");
    assert_eq!(fixture.run("DEL h nosuch"), ":1\r\n");
    assert_eq!(fixture.run("HGET h f1"), "$-1\r\n");
    assert_eq!(fixture.run("SET l text"), "+OK\r\n");
    assert_eq!(fixture.run("FERRICSTORE.DAMAGED"), "*0\r\n");
    assert_eq!(fixture.run("DBSIZE"), format!(":{}\r\n", all - 2));
}

fn run_words(fixture: &mut Fixture, args: &[&[u8]]) -> String {
    let (mut out, mut progress) = fixture.feed(&encode(args));
    while progress.next != crate::base::progress::Next::Read {
        if progress.next == crate::base::progress::Next::Cold {
            fixture.fetch(progress.missing);
        }
        let (more, next) = fixture.feed(b"");
        out.extend(more);
        progress = next;
    }
    String::from_utf8_lossy(&out).into_owned()
}

#[test]
#[ignore = "slow"]
fn damaged_keys_can_be_evicted_and_flushed() {
    let mut fixture = with_corruption(&["k7", "k8", "h"]);
    for key in ["k7", "k8"] {
        assert_eq!(fixture.run(&format!("GET {key}")), DAMAGED);
    }
    fixture.run("CONFIG SET maxmemory-policy allkeys-lru");
    fixture.run("CONFIG SET maxmemory 1");
    // Damaged keys are evicted like others, and do not block eviction.
    eventually(&mut fixture, |fixture| fixture.run("DBSIZE") == ":0\r\n");
    assert_eq!(fixture.run("FERRICSTORE.DAMAGED"), "*0\r\n");
    fixture.run("CONFIG SET maxmemory 0");

    let mut fixture = with_corruption(&["k7"]);
    assert_eq!(fixture.run("GET k7"), DAMAGED);
    assert_eq!(fixture.run("FLUSHDB"), "+OK\r\n");
    assert_eq!(fixture.run("GET k7"), "$-1\r\n");
    assert_eq!(fixture.run("FERRICSTORE.DAMAGED"), "*0\r\n");
    eventually(&mut fixture, |it| it.run("INFO ferricstore").contains("\r\ndamaged_keys:0\r\n"));
    fixture.server.engine().close().expect("it closes");
}
