//! MULTI, EXEC and WATCH, beyond what the comparison with redis-server covers.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_runtime::sync::Mutex;

use crate::base::options::ServerOptions;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::testing::{Fixture, encode, local_peer};

/// Runs a command of another client.
fn run_as(server: &Server, session: &mut Session, command: &str) -> String {
    let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    let mut out = Vec::new();
    server.execute(session, &encode(&args), &mut out, true);
    String::from_utf8_lossy(&out).into_owned()
}

fn all(fixture: &mut Fixture, commands: &[&str]) -> String {
    commands.iter().map(|command| fixture.run(command)).collect()
}

#[test]
fn commands_see_what_those_before_them_did() {
    let mut fixture = Fixture::new();
    let queued = [
        "MULTI",
        "SET a 1",
        "INCR a",
        "RPUSH l x y z",
        "LPOP l",
        "LLEN l",
        "DEL a",
        "EXISTS a",
        "DBSIZE",
    ];
    let expected = format!("+OK\r\n{}", "+QUEUED\r\n".repeat(8));
    assert_eq!(all(&mut fixture, &queued), expected);
    let replies = "*8\r\n+OK\r\n:2\r\n:3\r\n$1\r\nx\r\n:2\r\n:1\r\n:0\r\n:1\r\n";
    assert_eq!(fixture.run("EXEC"), replies);
    assert_eq!(fixture.run("LRANGE l 0 -1"), "*2\r\n$1\r\ny\r\n$1\r\nz\r\n");
    assert_eq!(fixture.run("EXEC"), "-ERR EXEC without MULTI\r\n");
}

/// Collecting statistics takes the locks that EXEC holds.
#[test]
fn statistics_work_within_a_transaction() {
    let mut fixture = Fixture::new();
    all(
        &mut fixture,
        &["SET a 1", "MULTI", "SET a 2", "INFO", "LASTSAVE", "MEMORY STATS", "MEMORY DOCTOR"],
    );
    let replies = fixture.run("EXEC");
    assert!(replies.starts_with("*5\r\n+OK\r\n") && !replies.contains("\nindex_bytes:0\r\n"));
}

#[test]
fn a_command_that_fails_does_not_stop_the_others() {
    let mut fixture = Fixture::new();
    all(&mut fixture, &["MULTI", "SET a x", "INCR a", "SET b 1"]);
    let replies = "*3\r\n+OK\r\n-ERR value is not an integer or out of range\r\n+OK\r\n";
    assert_eq!(fixture.run("EXEC"), replies);
    all(&mut fixture, &["MULTI", "SET a y", "NOSUCH"]);
    let aborted = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    assert_eq!(fixture.run("EXEC"), aborted);
    assert_eq!(fixture.run("GET a"), "$1\r\nx\r\n");
}

#[test]
fn an_exec_that_is_refused_ends_the_transaction() {
    let mut fixture = Fixture::new();
    all(&mut fixture, &["MULTI", "SET a x"]);
    let aborted = "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command\r\n";
    assert_eq!(fixture.run("EXEC now"), aborted);
    assert_eq!(fixture.run("EXEC"), "-ERR EXEC without MULTI\r\n");
}

#[test]
fn a_watched_key_that_changes_breaks_the_transaction() {
    let mut fixture = Fixture::new();
    let mut other = fixture.server.connect(local_peer(7)).expect("accepted");
    let changes = ["SET k 2", "DEL k", "EXPIRE k 100", "FLUSHALL", "SWAPDB 0 1", "APPEND k x"];
    for change in changes {
        all(&mut fixture, &["SET k 1", "WATCH k", "MULTI", "SET seen 1"]);
        run_as(&fixture.server, &mut other, change);
        assert_eq!(fixture.run("EXEC"), "*-1\r\n", "{change}");
    }
    for change in ["SET other 2", "GET k", "EXPIRE nosuch 10", "SWAPDB 3 4"] {
        all(&mut fixture, &["SET k 1", "WATCH k", "MULTI", "SET seen 1"]);
        run_as(&fixture.server, &mut other, change);
        assert_eq!(fixture.run("EXEC"), "*1\r\n+OK\r\n", "{change}");
    }
}

#[test]
fn whole_key_spaces_change_in_one_batch_with_keys() {
    let mut fixture = Fixture::new();
    all(&mut fixture, &["SET a 1", "SELECT 1", "SET b 2", "SELECT 0", "MULTI"]);
    all(&mut fixture, &["FLUSHDB", "SET c 3", "SWAPDB 0 1", "KEYS *", "SET d 4"]);
    let replies = fixture.run("EXEC");
    assert_eq!(replies, "*5\r\n+OK\r\n+OK\r\n+OK\r\n*1\r\n$1\r\nb\r\n+OK\r\n");
    assert_eq!(fixture.run("DBSIZE"), ":2\r\n");
    all(&mut fixture, &["SELECT 1"]);
    assert_eq!(fixture.run("KEYS *"), "*1\r\n$1\r\nc\r\n");
}

/// Every crash leaves all of a transaction or nothing.
#[test]
fn a_crash_leaves_all_or_nothing() {
    let mut fixture = Fixture::new();
    all(&mut fixture, &["MSET a 0 b 0 c 0", "MULTI"]);
    all(&mut fixture, &["SET a 1", "HSET h f v", "INCR b", "RPUSH l x", "DEL c"]);
    // Take images at each disk call: the log's thread may finish before this thread continues.
    let images: Arc<Mutex<Vec<SimIo>>> = Arc::default();
    let hook = Arc::clone(&images);
    fixture.disk.on_call(Box::new(move |disk, call| {
        hook.lock().extend(disk.crash_images(call, 20));
    }));
    let (out, progress) = fixture.feed(&encode(&[b"EXEC"]));
    assert!(out.starts_with(b"*5\r\n"));
    fixture.wait_until_durable(progress.wait);
    fixture.disk.on_call(Box::new(|_, _| {}));
    let mut images = std::mem::take(&mut *images.lock());
    images.extend(fixture.disk.crash_images(0, 20));
    let mut seen = [false; 2];
    for image in images {
        let mut fixture = Fixture::over(image, ServerOptions::default());
        let mut ask = |command: &str| fixture.run(command);
        let found = [ask("GET a"), ask("GET b"), ask("EXISTS h l"), ask("EXISTS c")];
        let done = found == ["$1\r\n1\r\n", "$1\r\n1\r\n", ":2\r\n", ":0\r\n"];
        let untouched = found == ["$1\r\n0\r\n", "$1\r\n0\r\n", ":0\r\n", ":1\r\n"];
        assert!(done || untouched, "{found:?}");
        seen[usize::from(done)] = true;
    }
    assert_eq!(seen, [true; 2]);
}

/// Objects of every kind are changed several times in one transaction. The result equals that of
/// the same commands run one by one, also after the store is reopened.
#[test]
fn objects_of_every_kind_change_several_times() {
    let fill = |command: &str, each: &dyn Fn(usize) -> String| -> String {
        (0..400).fold(command.to_owned(), |line, n| format!("{line} {}", each(n)))
    };
    let filled = [
        fill("RPUSH list", &|n| format!("element:{n}")),
        fill("HSET hash", &|n| format!("field:{n} value")),
        fill("SADD set", &|n| format!("member:{n}")),
        fill("ZADD sorted", &|n| format!("{n} member:{n}")),
        fill("PFADD hll", &|n| format!("{n}")),
        fill("BF.MADD bloom", &|n| format!("{n}")),
        fill("TDIGEST.ADD digest", &|n| format!("{n}")),
        format!("JSON.SET json . [{}1]", "\"a_longer_text\",".repeat(200)),
        "CF.RESERVE cuckoo 4000".to_owned(),
        "CMS.INITBYDIM sketch 200 5".to_owned(),
        "TOPK.RESERVE top 50 200 5 0.9".to_owned(),
    ];
    let streamed = (1..200).map(|n| format!("XADD stream {n}-1 field value:{n}"));
    let set_up: Vec<String> =
        std::iter::once("TDIGEST.CREATE digest".to_owned()).chain(filled).chain(streamed).collect();
    let changes = [
        "LPOP list 2",
        "RPUSH list x y",
        "LSET list 5 z",
        "HDEL hash field:3",
        "HSET hash field:4 other",
        "HINCRBY hash n 4",
        "HINCRBY hash n 5",
        "SREM set member:1",
        "SADD set new",
        "ZINCRBY sorted 7 member:9",
        "ZREMRANGEBYRANK sorted 0 3",
        "ZADD sorted 1 again",
        "XADD stream 500-1 a b",
        "XTRIM stream MAXLEN 20",
        "XGROUP CREATE stream g 0",
        "XADD stream 501-1 a b",
        "JSON.ARRAPPEND json . 2 3",
        "JSON.ARRPOP json . 0",
        "BF.ADD bloom other",
        "BF.ADD bloom another",
        "CF.ADD cuckoo a",
        "CF.ADD cuckoo b",
        "CF.DEL cuckoo a",
        "CMS.INCRBY sketch a 3",
        "CMS.INCRBY sketch a 4 b 1",
        "TOPK.ADD top a b a",
        "TOPK.ADD top c a",
        "TDIGEST.ADD digest 1 2 3",
        "TDIGEST.ADD digest 4",
        "EXPIREAT list 9999999999",
        "PERSIST list",
    ];
    let (mut one, mut whole) = (Fixture::new(), Fixture::new());
    for command in &set_up {
        one.run(command);
        whole.run(command);
    }
    let singly: String = changes.iter().map(|command| one.run(command)).collect();
    whole.run("MULTI");
    changes.iter().for_each(|command| drop(whole.run(command)));
    assert_eq!(whole.run("EXEC"), format!("*{}\r\n{singly}", changes.len()));
    let digest = one.run("DEBUG DIGEST");
    assert_eq!(whole.run("DEBUG DIGEST"), digest);
    assert_eq!(whole.reopened(ServerOptions::default()).run("DEBUG DIGEST"), digest);
}

/// Changes of a watched key, as Redis defines them: some commands always count, and the commands of
/// stream consumers never do.
#[test]
fn a_watch_breaks_on_the_same_commands_as_in_redis() {
    let mut fixture = Fixture::new();
    let mut other = fixture.server.connect(local_peer(9)).expect("accepted");
    let stream = "XADD k 1-1 a b;XADD k 2-1 a b;XGROUP CREATE k g 0;XREADGROUP GROUP g c COUNT 1 STREAMS k >";
    let cases = [
        ("RPUSH k a b", "LTRIM k 0 -1", true),
        ("SET k v EXAT 99999999999", "GETEX k EXAT 99999999999", true),
        ("SET k v EXAT 99999999999", "GETEX k", false),
        ("SET k 0", "SETBIT k 1 0", false),
        ("SET k 0", "SETBIT k 0 1", true),
        ("SET k 0", "BITFIELD k SET u8 0 48", false),
        (stream, "XACK k g 1-1", false),
        (stream, "XREADGROUP GROUP g c STREAMS k >", false),
        (stream, "XCLAIM k g d 0 1-1", false),
        (stream, "XGROUP DESTROY k g", false),
        (stream, "XADD k 3-1 a b", true),
    ];
    for (before, command, ends) in cases {
        for in_transaction in [false, true] {
            fixture.run("FLUSHALL");
            before.split(';').for_each(|command| drop(fixture.run(command)));
            all(&mut fixture, &["WATCH k", "MULTI", "PING"]);
            if in_transaction {
                run_as(&fixture.server, &mut other, "MULTI");
            }
            run_as(&fixture.server, &mut other, command);
            if in_transaction {
                run_as(&fixture.server, &mut other, "EXEC");
            }
            let expected = if ends { "*-1\r\n" } else { "*1\r\n+PONG\r\n" };
            assert_eq!(fixture.run("EXEC"), expected, "{command}, {in_transaction}");
        }
    }
    assert_eq!(fixture.run("OBJECT ENCODING k"), "$6\r\nstream\r\n");
}

#[test]
fn queued_commands_keep_many_and_empty_arguments() {
    let mut fixture = Fixture::new();
    let mut many = vec![&b"RPUSH"[..], b"list"];
    many.extend([&b""[..], b"a", b"", b"bc"].iter().cycle().take(200));
    for args in [&[&b"MULTI"[..]][..], &[b"SET", b"", b""], &many, &[b"GET", b""], &[b"EXEC"]] {
        fixture.feed(&encode(args));
    }
    assert_eq!(fixture.run("LRANGE list -2 -1"), "*2\r\n$0\r\n\r\n$2\r\nbc\r\n");
    assert_eq!(fixture.run("LLEN list"), ":200\r\n");
    assert_eq!(fixture.run("DBSIZE"), ":2\r\n");
}

#[test]
fn a_transaction_over_the_reply_limit_is_rolled_back() {
    let mut fixture = Fixture::new();
    fixture.session.set_http(100);
    all(&mut fixture, &["SETRANGE big 59 x", "MULTI", "INCR n", "GET big", "GET big"]);
    assert!(fixture.run("EXEC").starts_with("-EXECABORT"));
    all(&mut fixture, &["MULTI", "INCR n", "GET big"]);
    assert!(fixture.run("EXEC").starts_with("*2\r\n:1\r\n"));
}

#[test]
fn a_transaction_that_sleeps_twice_ends() {
    let mut fixture = Fixture::asynchronous();
    fixture.feed(b"MULTI\r\nDEBUG SLEEP 0\r\nINCR n\r\nDEBUG SLEEP 0\r\nEXEC\r\n");
    let replies: Vec<u8> = (0..5).flat_map(|_| fixture.feed(b"").0).collect();
    assert_eq!(replies, b"*3\r\n+OK\r\n:1\r\n+OK\r\n");
}
