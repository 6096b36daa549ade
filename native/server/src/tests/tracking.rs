//! Invalidation messages, with several clients. The replies are those of redis-server 7.0.15.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use ferric_resp::Value;
use ferric_runtime::thread;

use crate::node::server::Server;
use crate::node::session::Session;
use crate::testing::{Fixture, encode, local_peer};

/// Runs lines of a client, with its messages among the replies.
fn run(server: &Server, session: &mut Session, lines: &str) -> String {
    let mut out = Vec::new();
    let input: Vec<u8> = lines
        .lines()
        .flat_map(|line| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()))
        .collect();
    server.execute(session, &input, &mut out, true);
    String::from_utf8(out).expect("text")
}

/// The keys that a client must invalidate, grouped by message.
fn forgotten(server: &Server, session: &mut Session) -> Vec<Vec<String>> {
    let text = run(server, session, "");
    let messages = text.split(">2\r\n$10\r\ninvalidate\r\n").skip(1);
    messages
        .map(|message| message.lines().skip(2).step_by(2).map(str::to_owned).collect())
        .collect()
}

/// A client that speaks RESP3 and tracks.
fn tracker(fixture: &Fixture, options: &str) -> Session {
    let mut session = fixture.server.connect(local_peer(7)).expect("accepted");
    let reply =
        run(&fixture.server, &mut session, &format!("HELLO 3\nCLIENT TRACKING on{options}"));
    assert!(reply.ends_with("+OK\r\n"), "{reply}");
    session
}

#[test]
fn a_reader_is_notified_once_of_a_changed_key() {
    let mut fixture = Fixture::asynchronous();
    let mut reader = tracker(&fixture, "");
    run(&fixture.server, &mut reader, "GET a\nMGET b c\nSET d 1");
    for command in ["SET a 1", "SET a 2", "MSET b 1 d 1", "DEL c", "SET c 1", "SET other 1"] {
        fixture.run(command);
    }
    assert_eq!(forgotten(&fixture.server, &mut reader), [["a"], ["b"], ["c"]]);
    // The client's own changes invalidate its keys, too.
    assert!(run(&fixture.server, &mut reader, "GET a\nSET a 3").contains("invalidate"));
    let statistics = fixture.server.tracking().statistics();
    assert_eq!((statistics.clients, statistics.keys, statistics.items), (1, 0, 0));
    drop(reader);
    assert!(!fixture.server.tracking().is_active());
}

#[test]
fn the_message_comes_after_the_reply_with_the_old_value() {
    let mut fixture = Fixture::asynchronous();
    let mut reader = tracker(&fixture, "");
    fixture.run("SET a 1");
    let reply = run(&fixture.server, &mut reader, "GET a\nSET a 2\nGET a");
    let message = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n";
    assert_eq!(reply, format!("$1\r\n1\r\n+OK\r\n{message}$1\r\n2\r\n"));
}

#[test]
fn broadcast_clients_get_one_message_per_prefix() {
    let mut fixture = Fixture::asynchronous();
    let mut reader = tracker(&fixture, " BCAST PREFIX user: PREFIX x");
    let mut all = tracker(&fixture, " BCAST NOLOOP");
    fixture.run("MSET user:1 a user:2 b other c x d");
    assert_eq!(
        forgotten(&fixture.server, &mut reader),
        [vec!["user:1".to_owned(), "user:2".to_owned()], vec!["x".to_owned()]]
    );
    assert_eq!(forgotten(&fixture.server, &mut all), [["other", "user:1", "user:2", "x"]]);
    assert!(!run(&fixture.server, &mut all, "SET x 1\nPING").contains("invalidate"));
    assert_eq!(fixture.server.tracking().statistics().prefixes, 3);
    let overlap = "-ERR Prefix 'use' overlaps with an existing prefix 'user:'. Prefixes for a \
                   single client must not overlap.\r\n";
    forgotten(&fixture.server, &mut reader);
    assert_eq!(run(&fixture.server, &mut reader, "CLIENT TRACKING on BCAST PREFIX use"), overlap);
    drop((reader, all));
    assert_eq!(fixture.server.tracking().statistics().prefixes, 0);
}

#[test]
fn keys_are_chosen_by_caching() {
    let mut fixture = Fixture::asynchronous();
    let mut chooses = tracker(&fixture, " OPTIN");
    let commands = "GET a\nCLIENT CACHING yes\nGET b\nGET c\nCLIENT CACHING yes\nMULTI\nGET d\nGET e\nEXEC\nGET f";
    run(&fixture.server, &mut chooses, commands);
    let mut refuses = tracker(&fixture, " OPTOUT");
    run(&fixture.server, &mut refuses, "GET a\nCLIENT CACHING no\nGET b\nGET c");
    fixture.run("MSET a 1 b 1 c 1 d 1 e 1 f 1");
    assert_eq!(forgotten(&fixture.server, &mut chooses), [["b"], ["d"], ["e"]]);
    assert_eq!(forgotten(&fixture.server, &mut refuses), [["a"], ["c"]]);
}

#[test]
fn a_subscriber_gets_the_messages_of_others() {
    let mut fixture = Fixture::asynchronous();
    let mut target = fixture.server.connect(local_peer(8)).expect("accepted");
    run(&fixture.server, &mut target, "SUBSCRIBE __redis__:invalidate");
    let command = format!("CLIENT TRACKING on REDIRECT {}", target.id());
    assert_eq!(fixture.run(&command), "+OK\r\n");
    assert_eq!(fixture.run("CLIENT GETREDIR"), format!(":{}\r\n", target.id()));
    fixture.run("GET a");
    fixture.run("SET a 1");
    let head = "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n";
    assert_eq!(run(&fixture.server, &mut target, ""), format!("{head}*1\r\n$1\r\na\r\n"));
    fixture.run("FLUSHALL");
    assert_eq!(run(&fixture.server, &mut target, ""), format!("{head}$-1\r\n"));
    drop(target);
    fixture.run("HELLO 3");
    fixture.run("GET a");
    let reply = fixture.run("SET a 1");
    assert!(reply.starts_with("+OK\r\n>2\r\n$21\r\ntracking-redir-broken\r\n:"), "{reply}");
    assert!(fixture.run("CLIENT INFO").contains(" flags=tR "));
}

#[test]
fn a_transaction_knows_what_it_reads_after_writing() {
    let fixture = Fixture::asynchronous();
    let mut reader = tracker(&fixture, "");
    run(&fixture.server, &mut reader, "SET old 1\nGET old");
    let lines = "MULTI\nMSET new 1 old 2 again 1\nGET new\nGET old\nGET again\nSET again 2\nEXEC";
    let reply = run(&fixture.server, &mut reader, lines);
    let (_, messages) = reply.split_once("invalidate").expect("messages");
    let notified = ["new", "old", "again"].map(|key| messages.contains(&format!("\r\n{key}\r\n")));
    assert_eq!(notified, [false, true, true]);
    run(&fixture.server, &mut fixture.server.connect(local_peer(9)).expect("accepted"), "DEL new");
    assert_eq!(forgotten(&fixture.server, &mut reader), [["new"]]);
}

#[test]
fn the_table_is_kept_to_its_size() {
    let mut fixture = Fixture::asynchronous();
    let mut reader = tracker(&fixture, "");
    fixture.run("CONFIG SET tracking-table-max-keys 10");
    for n in 0..25 {
        run(&fixture.server, &mut reader, &format!("GET key{n}"));
    }
    assert_eq!(fixture.server.tracking().statistics().keys, 10);
    fixture.run("CONFIG SET tracking-table-max-keys 3");
    assert_eq!(fixture.server.tracking().statistics().keys, 3);
    assert!(forgotten(&fixture.server, &mut reader).len() >= 7);
    fixture.run("FLUSHDB");
    assert!(run(&fixture.server, &mut reader, "").ends_with("invalidate\r\n_\r\n"));
    assert_eq!(fixture.server.tracking().statistics().items, 0);
}

#[test]
fn a_script_registers_the_keys_that_it_reads() {
    let mut fixture = Fixture::asynchronous();
    let mut reader = tracker(&fixture, "");
    run(&fixture.server, &mut reader, "EVAL return(redis.call('get','c')) 2 a b");
    fixture.run("MSET a 1 b 1 c 1");
    assert_eq!(forgotten(&fixture.server, &mut reader), vec![["c"]]);
}

#[test]
fn as_redis_7_0_a_script_that_reads_registers_its_declared_keys() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("CONFIG SET reported-redis-version 7.0.0");
    let mut reader = tracker(&fixture, "");
    let changed = |fixture: &mut Fixture, reader: &mut Session, command: &str| {
        run(&fixture.server, reader, command);
        fixture.run("MSET a 1 b 1 c 1");
        forgotten(&fixture.server, reader)
    };
    for (command, expected) in [
        ("EVAL return(redis.call('get','c')) 2 a b", vec![["a"], ["b"]]),
        ("EVAL_RO return(redis.call('get','a')) 2 a b", vec![["a"], ["b"]]),
        ("EVAL return(redis.call('set','c','1')) 2 a b", vec![]),
        ("EVAL_RO return(redis.call('ping')) 2 a b", vec![]),
    ] {
        assert_eq!(changed(&mut fixture, &mut reader, command), expected, "{command}");
    }
}

#[test]
fn changes_while_tracking_is_off_are_not_reported_later() {
    let mut fixture = Fixture::asynchronous();
    let mut reader = tracker(&fixture, "");
    run(&fixture.server, &mut reader, "GET a\nGET b\nGET c\nCLIENT TRACKING off");
    fixture.run("SET a 1");
    fixture.run("FLUSHALL");
    run(&fixture.server, &mut reader, "CLIENT TRACKING on");
    fixture.run("MSET a 1 b 1");
    assert!(forgotten(&fixture.server, &mut reader).is_empty());
    run(&fixture.server, &mut reader, "GET a\nCLIENT TRACKING off");
    fixture.server.tracking().tidy();
    assert!(!fixture.server.tracking().is_active());
}

#[test]
fn eviction_is_reported_before_the_reply() {
    let mut fixture = Fixture::asynchronous();
    // The client's own command is to evict the key, not the background thread.
    let engine = std::sync::Arc::clone(fixture.server.engine());
    let _held = engine.hold_sweeper();
    for command in ["HELLO 3", "CLIENT TRACKING on", "SET a 1", "GET a"] {
        fixture.run(command);
    }
    fixture.run("CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    assert_eq!(fixture.run("EXISTS a"), ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n:0\r\n");
}

#[test]
fn invalid_options_are_refused() {
    let mut fixture = Fixture::asynchronous();
    for (options, reply) in [
        ("on PREFIX a", "-ERR PREFIX option requires BCAST mode to be enabled\r\n"),
        ("on BCAST OPTIN", "-ERR OPTIN and OPTOUT are not compatible with BCAST\r\n"),
        ("on OPTIN OPTOUT", "-ERR You can't specify both OPTIN mode and OPTOUT mode\r\n"),
        ("on REDIRECT 99", "-ERR The client ID you want redirect to does not exist\r\n"),
        ("on REDIRECT", "-ERR syntax error\r\n"),
        ("perhaps", "-ERR syntax error\r\n"),
    ] {
        assert_eq!(fixture.run(&format!("CLIENT TRACKING {options}")), reply, "{options}");
    }
    assert!(!fixture.server.tracking().is_active());
    let reply =
        "*6\r\n$5\r\nflags\r\n*1\r\n$3\r\noff\r\n$8\r\nredirect\r\n:-1\r\n$8\r\nprefixes\r\n*0\r\n";
    assert_eq!(fixture.run("CLIENT TRACKINGINFO"), reply);
}

/// Readers cache values until they are invalidated, while writers store increasing numbers. A
/// cached number is never less than one that was acknowledged before the reader last polled for
/// messages.
#[test]
#[ignore = "slow"]
fn no_cache_keeps_a_value_older_than_an_acknowledged_write() {
    const KEYS: usize = 3;
    const WRITES: u64 = 20_000;
    let fixture = Fixture::asynchronous();
    let server = &fixture.server;
    let written: [AtomicU64; KEYS] = Default::default();
    let (written, writing) = (&written, &AtomicUsize::new(KEYS));
    // All of them track before the first write.
    let readers = ["", " BCAST", " NOLOOP"].map(|options| tracker(&fixture, options));
    thread::scope(|scope| {
        for (key, newest) in written.iter().enumerate() {
            let mut session = server.connect(local_peer(1)).expect("accepted");
            scope.spawn(move || {
                for number in 1..=WRITES {
                    let reply = run(server, &mut session, &format!("SET k{key} {number}"));
                    assert_eq!(reply, "+OK\r\n");
                    newest.store(number, Ordering::SeqCst);
                }
                writing.fetch_sub(1, Ordering::SeqCst);
            });
        }
        for mut session in readers {
            scope.spawn(move || read_through_cache(server, &mut session, written, writing));
        }
    });
}

fn read_through_cache(
    server: &Server,
    session: &mut Session,
    written: &[AtomicU64],
    writing: &AtomicUsize,
) {
    let mut cache: Vec<Option<u64>> = vec![None; written.len()];
    let (mut uses, mut is_last) = (0, false);
    while !is_last {
        is_last = writing.load(Ordering::SeqCst) == 0;
        for (key, newest) in written.iter().enumerate() {
            let min = newest.load(Ordering::SeqCst);
            take(&mut cache, key, &run(server, session, ""));
            match cache[key] {
                Some(number) => {
                    uses += 1;
                    assert!(number >= min, "k{key}: {number} < {min}");
                }
                None => take(&mut cache, key, &run(server, session, &format!("GET k{key}"))),
            }
        }
    }
    assert!(uses > 0);
}

/// Applies a client's output to a cache, in order. A number is the value of `key`.
fn take(cache: &mut [Option<u64>], key: usize, mut output: &str) {
    while let Some((value, len)) = Value::parse(output.as_bytes()).expect("RESP") {
        output = &output[len..];
        match value {
            Value::Push(args) => {
                let Some(Value::Array(keys)) = args.last() else { panic!("{args:?}") };
                for name in keys {
                    let at =
                        (0..cache.len()).find(|at| *name == Value::Bulk(format!("k{at}").into()));
                    cache[at.expect("a key")] = None;
                }
            }
            Value::Bulk(digits) => {
                let digits = String::from_utf8(digits).expect("text");
                cache[key] = Some(digits.parse().expect("a number"));
            }
            other => assert_eq!(other, Value::Null),
        }
    }
}
