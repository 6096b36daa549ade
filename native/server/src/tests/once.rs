//! The guarantees of ONCE. `nested::tests` compares its replies with those of every command.

use std::sync::Arc;

use ferric_runtime::thread;
use ferric_test_support::{Receive, wait_until};

use crate::base::clock::wall_clock_us;
use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::node::gate::Gate;
use crate::node::session::Session;
use crate::testing::{Fixture, encode, local_peer};

const OTHER: &str = "-ERR the id has been used for another command\r\n";

fn expect(fixture: &mut Fixture, cases: &[(&str, &str)]) {
    for (command, reply) in cases {
        assert_eq!(fixture.run(command), *reply, "{command}");
    }
}

fn expect_error(fixture: &mut Fixture, command: &str, part: &str) {
    let reply = fixture.run(command);
    assert!(reply.starts_with('-') && reply.contains(part), "{command}: {reply}");
}

/// The reply to EXEC.
fn transaction(fixture: &mut Fixture, commands: &[&str]) -> String {
    fixture.run("MULTI");
    commands.iter().for_each(|command| _ = fixture.run(command));
    fixture.run("EXEC")
}

/// Runs an inline command in another session, `later_s` seconds from now.
fn typed(fixture: &Fixture, session: &mut Session, line: &str, later_s: u64) -> (String, Next) {
    let (mut out, now_us) = (Vec::new(), wall_clock_us() + later_s * 1_000_000);
    let input = format!("{line}\r\n");
    let progress = fixture.server.execute_at(session, input.as_bytes(), &mut out, true, now_us);
    (String::from_utf8_lossy(&out).into_owned(), progress.next)
}

fn connect(fixture: &Fixture) -> Session {
    fixture.server.connect(local_peer(9)).expect("accepted")
}

#[test]
fn a_retry_gets_the_first_reply_until_the_id_expires() {
    let mut fixture = Fixture::new();
    expect(
        &mut fixture,
        &[
            ("ONCE a 60 INCR n", ":1\r\n"),
            ("INCR n", ":2\r\n"),
            ("once a 9999 incr n", ":1\r\n"),
            ("ONCE a 60 INCR m", OTHER),
            ("ONCE a 60 DECR n", OTHER),
            ("SELECT 1", "+OK\r\n"),
            ("ONCE a 60 INCR n", OTHER),
        ],
    );
    let mut other = connect(&fixture);
    assert_eq!(typed(&fixture, &mut other, "ONCE a 60 INCR n", 0).0, ":1\r\n");
    assert_eq!(typed(&fixture, &mut other, "ONCE a 60 INCR n", 61).0, ":3\r\n");
}

#[test]
fn a_crash_keeps_the_effect_and_the_reply_or_neither() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("ONCE a 600 INCR n");
    let mut images = vec![fixture.disk.snapshot()];
    fixture.server.engine().sync_soon();
    fixture.wait_until_durable(fixture.server.engine().written());
    images.push(fixture.disk.snapshot());
    fixture.run("ONCE b 600 INCR n");
    images.extend(fixture.disk.crash_images(1, 8));
    for image in images {
        let mut fixture = Fixture::over(image, ServerOptions::default());
        let cases = [("ONCE a 600 INCR n", ":1\r\n"), ("ONCE b 600 INCR n", ":2\r\n")];
        expect(&mut fixture, &cases);
        assert_eq!(fixture.run("GET n"), "$1\r\n2\r\n");
    }
}

#[test]
fn a_retry_is_not_answered_before_the_first_attempt_is_durable() {
    let mut fixture = Fixture::new();
    let stopped = fixture.stop_disk();
    let command = b"ONCE a 60 INCR n\r\n";
    let first = fixture.feed(command).1.wait;
    let (reply, retry) = fixture.feed(command);
    drop(stopped);
    assert_eq!(reply, b":1\r\n");
    assert!(first > 0 && retry.wait > 0, "{first} {retry:?}");
}

#[test]
fn concurrent_attempts_run_once() {
    let mut fixture = Fixture::asynchronous();
    let attempts = || {
        let mut session = connect(&fixture);
        let mut run = |id| {
            let (mut reply, mut next) =
                typed(&fixture, &mut session, &format!("ONCE {id} 600 INCR n"), 0);
            while next != Next::Read {
                (reply, next) = typed(&fixture, &mut session, "", 0);
            }
            reply
        };
        (0..200).map(&mut run).collect::<Vec<_>>()
    };
    let replies: Vec<_> = thread::scope(|scope| {
        let threads = [(); 4].map(|()| scope.spawn(attempts));
        threads.map(|thread| thread.join().expect("no panic")).into()
    });
    assert!(replies.iter().all(|it| *it == replies[0]));
    assert_eq!(fixture.run("GET n"), "$3\r\n200\r\n");
}

#[test]
fn records_are_invisible_and_outlast_flushall_compaction_and_a_restart() {
    let mut fixture = Fixture::new();
    expect(
        &mut fixture,
        &[
            ("ONCE a 600 INCR n", ":1\r\n"),
            ("KEYS *", "*1\r\n$1\r\nn\r\n"),
            ("ONCE wipe 600 FLUSHALL", "+OK\r\n"),
            ("DBSIZE", ":0\r\n"),
            ("SET kept 1", "+OK\r\n"),
        ],
    );
    let (sender, merged) = std::sync::mpsc::channel();
    assert_eq!(fixture.feed(b"FERRICSTORE.MERGE NOW\r\n").1.next, Next::Waiting);
    if fixture.session.wait_for_job(Box::new(move || _ = sender.send(()))).is_none() {
        merged.receive("the job");
    }
    assert!(!fixture.feed(b"").0.starts_with(b"-"));
    let mut fixture = fixture.reopened(ServerOptions::default());
    expect(
        &mut fixture,
        &[
            ("ONCE a 600 INCR n", ":1\r\n"),
            ("ONCE wipe 600 FLUSHALL", "+OK\r\n"),
            ("KEYS *", "*1\r\n$4\r\nkept\r\n"),
        ],
    );
}

#[test]
fn ids_belong_to_users_who_need_the_rights_for_the_command() {
    let mut fixture = Fixture::new();
    fixture.run("ONCE a 60 INCR n");
    let rules: &[&[u8]] = &[b"on", b"nopass", b"+once", b"+multi", b"+exec", b"(+incr ~n)"];
    fixture.server.acl().change(b"bob", rules, |_| Ok(())).expect("rules");
    fixture.run("AUTH bob x");
    assert_eq!(fixture.run("ONCE a 60 INCR n"), ":2\r\n");
    expect_error(&mut fixture, "ONCE b 60 DECR n", "NOPERM");
    expect_error(&mut fixture, "ONCE b 60 INCR m", "NOPERM");
    assert!(transaction(&mut fixture, &["ONCE b 60 INCR m"]).starts_with("-EXECABORT"));
    fixture.server.acl().change(b"bob", &[b"clearselectors"], |_| Ok(())).expect("rules");
    expect_error(&mut fixture, "ONCE a 60 INCR n", "NOPERM");
}

#[test]
fn invalid_calls_report_the_cause_and_use_no_id() {
    let mut fixture = Fixture::new();
    for (command, why) in [
        ("ONCE  60 INCR n", "1 to 256 bytes"),
        (&format!("ONCE {} 60 INCR n", "x".repeat(257)), "1 to 256 bytes"),
        ("ONCE a 0 INCR n", "from 1 to 604800"),
        ("ONCE a 604801 INCR n", "from 1 to 604800"),
        ("ONCE a INCR n", "from 1 to 604800"),
        ("ONCE a 60", "needs a command"),
        ("ONCE a 60 NOSUCH", "unknown command 'NOSUCH'"),
        ("ONCE a 60 XGROUP NOSUCH", "unknown subcommand"),
        ("ONCE a 60 INCR", "wrong number of arguments for 'incr'"),
        ("ONCE a 60 EXEC", "right after MULTI"),
        ("ONCE a 60 SELECT 1", "'select' cannot be run"),
        ("ONCE a 60 CONFIG SET timeout 1", "'config|set' cannot be run"),
        ("ONCE a 60 ONCE b 60 INCR n", "'once' cannot be run"),
        ("ONCE a 60 XREAD BLOCK 0 STREAMS s $", "without ONCE"),
    ] {
        expect_error(&mut fixture, command, why);
    }
    expect(
        &mut fixture,
        &[
            ("ONCE a 60 INCR n", ":1\r\n"),
            ("COMMAND GETKEYS ONCE a 60 MSET x 1 y 2", "*2\r\n$1\r\nx\r\n$1\r\ny\r\n"),
            ("COMMAND GETKEYS ONCE a 60 EVAL return 0", "*0\r\n"),
            ("COMMAND GETKEYS ONCE a 60 PING", "-ERR The command has no key arguments\r\n"),
        ],
    );
}

#[test]
fn the_error_of_a_command_is_its_reply() {
    let mut fixture = Fixture::new();
    fixture.run("SET n text");
    expect_error(&mut fixture, "ONCE a 60 INCR n", "not an integer");
    fixture.run("DEL n");
    expect_error(&mut fixture, "ONCE a 60 INCR n", "not an integer");
}

#[test]
fn a_script_is_the_same_command_by_its_text_and_by_its_digest() {
    let mut fixture = Fixture::new();
    // It names none of its keys, which are in several shards.
    let script = "return{redis.call('INCR','a'),redis.call('INCR','b'),redis.call('INCR','c')}";
    let by_digest = format!("ONCE a 60 EVALSHA {} 0", ferric_lua::Digest::of(script.as_bytes()));
    expect_error(&mut fixture, &by_digest, "NOSCRIPT");
    let reply = "*3\r\n:1\r\n:1\r\n:1\r\n";
    let by_text = format!("ONCE a 60 EVAL {script} 0");
    let flush = ("SCRIPT FLUSH", "+OK\r\n");
    expect(&mut fixture, &[(&by_text, reply), flush, (&by_digest, reply), (&by_text, reply)]);
}

#[test]
fn a_script_that_fails_after_writing_is_not_run_again() {
    let mut fixture = Fixture::new();
    let mut session = connect(&fixture);
    let call = "ONCE a 60 EVAL \"redis.call('INCR','n') return {err='OOM as it says'}\" 0";
    for _ in 0..2 {
        assert_eq!(typed(&fixture, &mut session, call, 0).0, "-OOM as it says\r\n");
    }
    assert_eq!(fixture.run("GET n"), "$1\r\n1\r\n");
}

#[test]
fn a_marked_transaction_runs_once_although_its_watch_is_broken() {
    let mut fixture = Fixture::new();
    let commands = ["ONCE t 60", "INCR a", "ZADD z 1 m", "ONCE inner 60 ZPOPMIN z 1"];
    let reply = "*4\r\n+OK\r\n:1\r\n:1\r\n*2\r\n$1\r\nm\r\n$1\r\n1\r\n";
    let break_watch = |fixture: &mut Fixture| {
        fixture.run("WATCH w");
        fixture.run("INCR w");
    };
    break_watch(&mut fixture);
    assert_eq!(transaction(&mut fixture, &commands), "*-1\r\n");
    assert_eq!(transaction(&mut fixture, &commands), reply);
    break_watch(&mut fixture);
    assert_eq!(transaction(&mut fixture, &commands), reply);
    assert_eq!(transaction(&mut fixture, &commands[..2]), OTHER);
    fixture.run("HELLO 3");
    let resp3 = "*4\r\n+OK\r\n:1\r\n:1\r\n*1\r\n*2\r\n$1\r\nm\r\n,1\r\n";
    assert_eq!(transaction(&mut fixture, &commands), resp3);
    for wrong in [&["INCR a", "ONCE u 60"][..], &["ONCE u 60", "INCR a", "SELECT 1"]] {
        assert!(transaction(&mut fixture, wrong).starts_with("-EXECABORT"), "{wrong:?}");
    }
    assert_eq!(fixture.run("GET a"), "$1\r\n1\r\n");
}

#[test]
fn a_request_stands_for_commands_that_differ_between_attempts() {
    let mut fixture = Fixture::new();
    let reply = "*2\r\n+OK\r\n:5\r\n";
    assert_eq!(fixture.run("FERRICSTORE.ONCE GET t pay"), "*-1\r\n");
    assert_eq!(transaction(&mut fixture, &["ONCE t 60 FOR pay", "INCRBY n 5"]), reply);
    assert_eq!(transaction(&mut fixture, &["ONCE t 60 FOR pay", "INCRBY n 7"]), reply);
    let cases = [("FERRICSTORE.ONCE GET t pay", reply), ("FERRICSTORE.ONCE GET t refund", OTHER)];
    expect(&mut fixture, &cases);
}

#[test]
fn commands_of_an_ordinary_transaction_can_have_ids() {
    let mut fixture = Fixture::new();
    let commands = ["ONCE a 60 INCR n", "ONCE a 60 INCR n", "INCR n", "ONCE b 60 BLPOP none 0"];
    assert_eq!(transaction(&mut fixture, &commands), "*4\r\n:1\r\n:1\r\n:2\r\n*-1\r\n");
    assert_eq!(transaction(&mut fixture, &commands), "*4\r\n:1\r\n:1\r\n:3\r\n*-1\r\n");
}

#[test]
fn a_blocked_pop_and_its_retry_take_one_element() {
    let mut fixture = Fixture::new();
    let mut sessions = [(); 3].map(|()| connect(&fixture));
    for (session, id) in sessions.iter_mut().zip(["a", "a", "b"]) {
        let (reply, next) = typed(&fixture, session, &format!("ONCE {id} 60 BLPOP q 100"), 0);
        assert!(reply.is_empty() && matches!(next, Next::Control(Control::Block(_))), "{next:?}");
    }
    assert_eq!(fixture.run("RPUSH q job"), ":1\r\n");
    sessions[1..].iter().for_each(Session::end_wait);
    let replies = sessions.each_mut().map(|session| typed(&fixture, session, "", 0).0);
    let job = "*2\r\n$1\r\nq\r\n$3\r\njob\r\n";
    assert_eq!(replies, [job, job, "*-1\r\n"]);
    fixture.run("RPUSH q next");
    let cases = [("ONCE a 60 BLPOP q 100", job), ("ONCE b 60 BLPOP q 100", "*-1\r\n")];
    expect(&mut fixture, &cases);
    assert_eq!(fixture.run("LLEN q"), ":1\r\n");
}

#[test]
fn a_message_is_published_once() {
    let mut fixture = Fixture::new();
    let mut subscriber = connect(&fixture);
    typed(&fixture, &mut subscriber, "SUBSCRIBE news", 0);
    expect(&mut fixture, &[("ONCE a 60 PUBLISH news hello", ":1\r\n"); 2]);
    assert_eq!(typed(&fixture, &mut subscriber, "", 0).0.matches("hello").count(), 1);
}

#[test]
fn a_reply_that_is_too_large_changes_nothing() {
    let mut fixture = Fixture::with(ServerOptions::default(), |it| it.segment_size = 8 << 20);
    fixture.feed(&encode(&[b"SET", b"big", &vec![b'x'; 1 << 20]]));
    expect_error(&mut fixture, "ONCE a 60 GETDEL big", "more than 1 MiB");
    let reply = transaction(&mut fixture, &["INCR n", "ONCE a 60 GETDEL big"]);
    assert!(reply.contains("more than 1 MiB"), "{reply}");
    expect(&mut fixture, &[("EXISTS big n", ":1\r\n"), ("ONCE a 60 DEL big", ":1\r\n")]);
}

#[test]
fn vrandmember_stops_drawing_when_its_reply_is_refused() {
    let mut fixture = Fixture::new();
    fixture.feed(&encode(&[b"VADD", b"v", b"VALUES", b"1", b"1", &vec![b'x'; 10_000]]));
    // All of these draws would exceed the command's own limit, which has another error.
    expect_error(&mut fixture, "ONCE a 60 VRANDMEMBER v -100000", "more than 1 MiB");
}

#[test]
fn the_limit_refuses_only_new_ids_until_raised_or_flushed() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET once-max-ids 2");
    expect(&mut fixture, &[("ONCE a 60 INCR n", ":1\r\n"), ("ONCE b 60 INCR n", ":2\r\n")]);
    expect_error(&mut fixture, "ONCE c 60 INCR n", "OOM ONCE holds too many ids");
    assert!(transaction(&mut fixture, &["ONCE c 60", "INCR n"]).starts_with("-OOM ONCE"));
    expect(
        &mut fixture,
        &[
            ("ONCE a 60 INCR n", ":1\r\n"),
            ("CONFIG SET once-max-ids 3", "+OK\r\n"),
            ("ONCE c 60 INCR n", ":3\r\n"),
            ("FERRICSTORE.ONCE FLUSH", "+OK\r\n"),
            ("ONCE a 60 INCR n", ":4\r\n"),
        ],
    );
}

#[test]
fn one_user_cannot_take_all_ids() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("CONFIG SET once-max-ids 100");
    fixture.run("ACL SETUSER bob on nopass +@all ~*");
    let is_run = |id: &u32| fixture.run(&format!("ONCE {id} 600 INCR n")).starts_with(':');
    assert_eq!((0..100).filter(is_run).count(), 91);
    let mut bob = connect(&fixture);
    typed(&fixture, &mut bob, "AUTH bob x", 0);
    assert_eq!(typed(&fixture, &mut bob, "ONCE a 60 INCR n", 0).0, ":92\r\n");
    assert!(typed(&fixture, &mut bob, "ONCE b 60 INCR n", 0).0.starts_with("-OOM ONCE"));
    assert_eq!(typed(&fixture, &mut bob, "ONCE b 60 INCR n", 61).0, ":93\r\n");
}

#[test]
fn a_backup_has_the_records() {
    let mut fixture = Fixture::new();
    fixture.run("ONCE a 600 INCR n");
    let (sender, done) = std::sync::mpsc::channel();
    assert_eq!(fixture.feed(b"FERRICSTORE.BACKUP /copy\r\n").1.next, Next::Waiting);
    if fixture.session.wait_for_job(Box::new(move || _ = sender.send(()))).is_none() {
        done.receive("the job");
    }
    assert_eq!(fixture.feed(b"").0, b"+OK\r\n");
    let (disk, options) = (fixture.disk.clone(), ServerOptions::default());
    let mut restored = Fixture::over_with(disk, options, |engine| engine.dir = "/copy".into());
    expect(&mut restored, &[("INCR n", ":2\r\n"), ("ONCE a 600 INCR n", ":1\r\n")]);
}

#[test]
fn above_maxmemory_retries_are_answered_and_queues_can_be_drained() {
    let mut fixture = Fixture::new();
    let marked = ["ONCE t 60", "RPUSH q job"];
    let reply = transaction(&mut fixture, &marked);
    fixture.run("ONCE a 60 INCR n");
    fixture.run("CONFIG SET maxmemory 1");
    expect_error(&mut fixture, "ONCE b 60 INCR n", "OOM command not allowed");
    assert!(transaction(&mut fixture, &["ONCE b 60", "INCR n"]).starts_with("-OOM"));
    assert_eq!(transaction(&mut fixture, &marked), reply);
    expect(&mut fixture, &[("ONCE a 60 INCR n", ":1\r\n"), ("ONCE c 60 LPOP q", "$3\r\njob\r\n")]);
    fixture.run("CONFIG SET maxmemory 0");
    assert_eq!(fixture.run("ONCE b 60 INCR n"), ":2\r\n");
}

#[test]
fn records_and_keys_are_read_from_disk() {
    let mut fixture = Fixture::with(ServerOptions::default(), |engine| {
        engine.segment_size = 64 << 10;
        engine.max_memory = (4 << 20) + (320 << 10);
    });
    fixture.run("ONCE a 600 INCR n");
    fixture.run("SET m 7");
    let filler = "x".repeat(10_000);
    (0..200).for_each(|n| _ = fixture.run(&format!("SET k{n} {filler}")));
    wait_until!(fixture.server.engine().stats().cold_segments >= 20);
    let before = fixture.server.engine().stats().fetched;
    expect(&mut fixture, &[("ONCE a 600 INCR n", ":1\r\n"), ("ONCE b 600 INCR m", ":8\r\n")]);
    assert!(fixture.server.engine().stats().fetched > before);
    assert_eq!(fixture.run("MGET n m"), "*2\r\n$1\r\n1\r\n$1\r\n8\r\n");
}

#[test]
fn a_cluster_that_is_not_finalized_refuses_it() {
    struct Upgrading;
    impl Gate for Upgrading {
        fn serves(&self) -> bool {
            true
        }

        fn leader(&self) -> Option<String> {
            None
        }
    }
    let mut fixture = Fixture::new();
    fixture.server.set_gate(Arc::new(Upgrading));
    expect_error(&mut fixture, "ONCE a 60 INCR n", "cluster finalize");
    assert!(transaction(&mut fixture, &["ONCE a 60", "INCR n"]).starts_with("-EXECABORT"));
    assert_eq!(fixture.run("EXISTS n"), ":0\r\n");
}
