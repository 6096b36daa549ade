//! One test for each fault in the order of events. [`super::histories`] searches for more.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_runtime::sim::{self, probe};
use ferric_runtime::thread;

use crate::base::clock::steady_ms;
use crate::base::control::{Control, POLL_AGAIN};
use crate::base::progress::Next;
use crate::node::session::Session;
use crate::state::clients::orphans::{MAX_EXAMINED_BYTES, Orphan};
use crate::testing::store::{Store, command, open, open_with, proceed, text};
use crate::testing::{encode, local_peer};

/// What each command of a script or transaction takes.
const STEP: Duration = Duration::from_millis(100);

fn simulate(setup: &str, test: impl FnOnce(&Store) + Send) {
    sim::run(1, || {
        let mut store = open(SimIo::new());
        store.write(setup);
        probe::set_delays(Some(Box::new(|place| {
            (place == "within a transaction").then_some(STEP)
        })));
        test(&store);
    });
}

fn connect(store: &Store) -> Session {
    store.server.connect(local_peer(2)).expect("accepted")
}

fn finish(store: &Store, session: &mut Session, input: &[u8]) -> String {
    proceed(store, session, input).map_or("(blocked)".into(), |reply| text(&reply))
}

fn say(store: &Store, line: &str) -> String {
    finish(store, &mut connect(store), &command(line))
}

/// A script with these commands and keys, which returns the last reply.
fn script(commands: &str, keys: &str) -> Vec<u8> {
    let call = |line: &str| format!("r=redis.call('{}')", line.replace(' ', "','"));
    let source: String = commands.split("; ").map(call).collect();
    let count = keys.split_whitespace().count();
    command(format!("EVAL local\tr;{source}return(r) {count} {keys}").trim_end())
}

/// Calls `meanwhile` during the script's first command. Returns the output of its first call.
fn beside(store: &Store, session: &mut Session, script: &[u8], meanwhile: impl FnOnce()) -> String {
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let mut out = Vec::new();
            store.server.execute(session, script, &mut out, true);
            String::from_utf8_lossy(&out).into_owned()
        });
        thread::sleep(STEP / 2);
        meanwhile();
        worker.join().expect("no panic")
    })
}

#[test]
fn a_ttl_counts_from_the_end_of_the_wait_for_a_script() {
    simulate("PING", |store| {
        beside(store, &mut connect(store), &script("GET lock", "lock"), || {
            assert_eq!(say(store, "SET lock first NX PX 20"), "OK");
            assert_eq!(say(store, "PTTL lock"), "20");
        });
    });
}

#[test]
fn a_script_does_not_take_a_lock_at_a_time_before_its_release() {
    simulate("SET lock first", |store| {
        let mut client = connect(store);
        let take = script("GET a; SET lock second NX PX 1000", "a b c d e f");
        assert_eq!(beside(store, &mut client, &take, || drop(say(store, "DEL lock"))), "");
        assert_eq!(finish(store, &mut client, b""), "OK");
        assert_eq!(say(store, "PTTL lock"), "800");
    });
}

#[test]
fn what_a_script_is_renewing_is_never_seen_expired() {
    for (renewal, read, reply) in [
        ("HPERSIST h FIELDS 1 f", "HGET h f", "1"),
        ("PERSIST k", "KEYS k", "k"),
        ("PERSIST k", "SCAN 0 MATCH k COUNT 1000", "0 k"),
    ] {
        simulate("HSET h f 1 g 1; HPEXPIRE h 20 FIELDS 1 f; SET k 1 PX 20", |store| {
            beside(store, &mut connect(store), &script(renewal, "h k a b c d"), || {
                assert_eq!(say(store, read), reply);
            });
        });
    }
}

#[test]
fn a_read_waits_for_a_script_that_may_outlast_a_ttl() {
    for (expiring, keys, reply) in
        [("x", "x z a b c d", "new"), ("z", "z", "new"), ("y", "z", "old")]
    {
        simulate(&format!("MSET x 1 y 1 z old; PEXPIRE {expiring} 80"), |store| {
            // The loop makes it a long command.
            let source = "for i=1,2e7 do end redis.call('SET','z','new')".replace(' ', "\t");
            let script = command(&format!("EVAL {source} {} {keys}", keys.split(' ').count()));
            beside(store, &mut connect(store), &script, || {
                assert_eq!(say(store, "GET z"), reply, "{expiring}");
            });
        });
    }
}

#[test]
fn a_script_does_not_list_a_key_together_with_one_from_after_its_expiry() {
    simulate("SET k1 1 PX 20", |store| {
        let mut client = connect(store);
        // The loop makes it a long command, and it lists the keys with its second call.
        let source = "for i=1,2e7 do end redis.call('GET','a') return redis.call('KEYS','k*')";
        let list = command(&format!("EVAL {} 6 a b c d e f", source.replace(' ', "\t")));
        assert_eq!(beside(store, &mut client, &list, || drop(say(store, "SET k2 1"))), "");
        assert_eq!(finish(store, &mut client, b""), "k2");
    });
}

#[test]
fn a_new_password_does_not_restart_a_script() {
    simulate("ACL SETUSER ann on nopass ~* +@all", |store| {
        let mut client = connect(store);
        finish(store, &mut client, &command("AUTH ann any"));
        let change = || assert_eq!(say(store, "ACL SETUSER ann >secret +@all"), "OK");
        assert_eq!(beside(store, &mut client, &script("INCR k", "k a b c d"), change), ":1\r\n");
    });
}

#[test]
fn a_running_script_has_no_effect_until_a_pause_is_over() {
    simulate("SET k 0", |store| {
        let mut client = connect(store);
        let pause = || assert_eq!(say(store, "CLIENT PAUSE 60000 WRITE"), "OK");
        assert_eq!(beside(store, &mut client, &script("INCR k", "k"), pause), "");
        assert_eq!(finish(store, &mut client, b""), "(blocked)");
        assert_eq!(say(store, "GET k"), "0");
        say(store, "CLIENT UNPAUSE");
        assert_eq!(finish(store, &mut client, b""), "1");
    });
}

#[test]
fn a_running_script_has_no_effect_once_its_client_is_killed_or_restricted() {
    for change in ["CLIENT KILL USER ann", "ACL DELUSER ann", "ACL SETUSER ann -incr"] {
        for commands in ["INCR k", "INCR k; INCR k"] {
            simulate("SET k 0; ACL SETUSER ann on nopass ~* +@all", |store| {
                let mut client = connect(store);
                finish(store, &mut client, &command("AUTH ann any"));
                beside(store, &mut client, &script(commands, "k"), || drop(say(store, change)));
                store.server.execute(&mut client, b"", &mut Vec::new(), true);
                assert_eq!(say(store, "GET k"), "0", "{change}: {commands}");
            });
        }
    }
}

#[test]
fn a_waiting_read_does_not_show_what_was_written_after_its_right_was_removed() {
    simulate("ACL SETUSER ann on nopass ~* +@all", |store| {
        let mut reader = connect(store);
        finish(store, &mut reader, &command("AUTH ann any"));
        beside(store, &mut connect(store), &script("PING; SET k secret", "k"), || {
            let revoke = || drop(say(store, "ACL SETUSER ann -mget"));
            assert_eq!(beside(store, &mut reader, &command("MGET k other"), revoke), "");
        });
        assert!(finish(store, &mut reader, b"").starts_with("NOPERM"));
    });
}

#[test]
fn a_client_that_had_to_wait_before_it_could_block_keeps_its_place() {
    simulate("PING", |store| {
        let [mut first, mut second] = [(); 2].map(|()| connect(store));
        let pop = command("BLPOP jobs 0");
        beside(store, &mut connect(store), &script("LLEN jobs", "jobs"), || {
            store.server.execute(&mut first, &pop, &mut Vec::new(), false);
        });
        assert_eq!(finish(store, &mut second, &pop), "(blocked)");
        assert_eq!(finish(store, &mut first, b""), "(blocked)");
        say(store, "RPUSH jobs one");
        assert_eq!(finish(store, &mut first, b""), "jobs one");
    });
}

#[test]
fn the_reply_to_a_pause_waits_for_the_commit_of_earlier_writes() {
    simulate("PING", |store| {
        let _stopped = store.stop_disk();
        let wait = |line| {
            store.server.execute(&mut connect(store), &command(line), &mut Vec::new(), false).wait
        };
        let written = wait("SET k 1");
        assert!(written > 0 && wait("CLIENT PAUSE 60000 WRITE") >= written);
    });
}

#[test]
fn only_commands_on_its_keys_wait_for_the_write_of_a_closed_connection() {
    simulate("PING", |store| {
        let mut closed = connect(store);
        let next = |session: &mut Session, line| {
            store.server.execute(session, &command(line), &mut Vec::new(), false).next
        };
        beside(store, &mut connect(store), &script("GET k", "k"), || {
            assert_eq!(next(&mut closed, "SET k old"), Next::Long);
        });
        let keys = closed.footprint().expect("logged in");
        let orphan = Orphan::new(store.server.clients(), closed.client(), &keys);
        let mut later = connect(store);
        assert_eq!(next(&mut later, "SET other 1"), Next::Read);
        assert_ne!(next(&mut later, "SET k new GET"), Next::Read);
        assert_eq!(finish(store, &mut closed, b""), "OK");
        drop(orphan);
        assert_eq!(finish(store, &mut later, b""), "old");
    });
}

/// Pushes a job for a worker whose destination is locked, so that it has to run its command itself.
fn hand_over_job(store: &Store) -> [Session; 2] {
    let workers = ["BLMOVE jobs active LEFT RIGHT 0", "BLPOP jobs 0"].map(|line| {
        let mut worker = connect(store);
        assert_eq!(finish(store, &mut worker, &command(line)), "(blocked)");
        worker
    });
    beside(store, &mut connect(store), &script("LLEN active", "active a b c d e"), || {
        assert_eq!(say(store, "RPUSH jobs one"), "1");
    });
    workers
}

#[test]
fn later_commands_wait_for_a_blocked_client_that_has_to_run_its_command_itself() {
    for (line, reply) in [("LPOP jobs", "nil"), ("LLEN active", "1"), ("CLIENT PAUSE 9000", "OK")] {
        simulate("PING", |store| {
            let [mut first, _second] = hand_over_job(store);
            let mut later = connect(store);
            let mut out = Vec::new();
            store.server.execute(&mut later, &command(line), &mut out, false);
            assert_eq!(out, b"", "{line}");
            assert_eq!(finish(store, &mut first, b""), "one");
            assert_eq!(finish(store, &mut later, b""), reply);
        });
    }
}

#[test]
fn a_job_goes_to_the_next_worker_if_the_woken_one_disconnects() {
    simulate("PING", |store| {
        let [first, mut second] = hand_over_job(store);
        drop(first);
        assert_eq!(finish(store, &mut second, b""), "jobs one");
    });
}

#[test]
fn a_woken_worker_that_never_runs_does_not_keep_its_key_for_ever() {
    simulate("PING", |store| {
        let _workers = hand_over_job(store);
        assert_eq!(say(store, "LPOP jobs"), "one");
    });
}

#[test]
fn a_script_counts_only_the_subscribers_that_get_its_message() {
    simulate("PING", |store| {
        let [mut subscriber, mut client] = [(); 2].map(|()| connect(store));
        finish(store, &mut subscriber, &command("SUBSCRIBE c"));
        let leave = || drop(finish(store, &mut subscriber, &command("UNSUBSCRIBE")));
        assert_eq!(beside(store, &mut client, &script("PUBLISH c m", "k"), leave), "");
        assert_eq!(finish(store, &mut client, b""), "0");
    });
}

#[test]
fn a_reply_that_shows_an_uncommitted_write_follows_its_invalidation() {
    for read in [command("GET b"), script("GET b", "")] {
        simulate("MSET a 0 b 0", |store| {
            let mut reader = connect(store);
            let mut out = Vec::new();
            let setup = b"HELLO 3\r\nCLIENT TRACKING ON\r\nGET a\r\n";
            store.server.execute(&mut reader, setup, &mut out, true);
            let _stopped = store.stop_disk();
            say(store, "MSET a 1 b 1");
            out.clear();
            store.server.execute(&mut reader, &read, &mut out, true);
            let expected = ">2 $10 invalidate *1 $1 a $1 1 ";
            assert_eq!(String::from_utf8_lossy(&out).replace("\r\n", " "), expected);
        });
    }
}

#[test]
fn keys_shows_one_moment_whenever_a_rename_or_a_swap_happens() {
    for change in ["RENAME a b", "RENAME b a", "SWAPDB 0 1"] {
        for ms in 0..15 {
            let setup = if change == "RENAME b a" { "SET b 1" } else { "SET a 1" };
            simulate(&format!("{setup}; SELECT 1; SET b 1"), |store| {
                let lister = std::thread::current().id();
                let delay = move |_| {
                    (std::thread::current().id() == lister).then_some(Duration::from_millis(1))
                };
                probe::set_delays(Some(Box::new(delay)));
                thread::scope(|scope| {
                    scope.spawn(|| {
                        thread::sleep(Duration::from_millis(ms));
                        assert_eq!(say(store, change), "OK");
                    });
                    assert_eq!(say(store, "KEYS *").len(), 1, "{change} after {ms} ms");
                });
            });
        }
    }
}

/// One call of the executor, as on an event loop. Returns its output and what has to follow.
fn step(store: &Store, session: &mut Session, input: &[u8]) -> (String, Next) {
    let mut out = Vec::new();
    let next = store.server.execute(session, input, &mut out, false).next;
    (String::from_utf8_lossy(&out).into_owned(), next)
}

/// A script whose loop makes it a long command.
fn long_script(source: &str, keys: &str) -> Vec<u8> {
    let source = format!("for i=1,2e7 do end {source}").replace(' ', "\t");
    command(&format!("EVAL {source} {} {keys}", keys.split(' ').count()))
}

#[test]
fn a_later_job_skips_a_woken_worker_that_has_not_run_in_time() {
    simulate("PING", |store| {
        let [_first, mut second] = hand_over_job(store);
        assert_eq!(say(store, "RPUSH jobs two"), "2");
        assert_eq!(finish(store, &mut second, b""), "jobs one");
        assert_eq!(step(store, &mut connect(store), b"LLEN jobs\r\n").0, ":1\r\n");
    });
}

#[test]
fn housekeeping_passes_on_the_job_of_a_worker_that_has_not_run_in_time() {
    for has_tried in [false, true] {
        simulate("PING", |store| {
            let [mut first, mut second] = hand_over_job(store);
            if has_tried {
                let mut holder = store.server.engine().enter(store.server.engine().clock_ms());
                holder.begin_with_keys(&[b"active"]).expect("there is no timeout");
                assert_eq!(step(store, &mut first, b"").1, Next::Long);
            }
            for reply in ["(blocked)", "jobs one"] {
                thread::sleep(Duration::from_secs(2));
                store.server.dismiss(steady_ms());
                assert_eq!(finish(store, &mut second, b""), reply, "{has_tried}");
            }
            assert_eq!(finish(store, &mut first, b""), "(blocked)");
        });
    }
}

#[test]
fn a_slow_script_that_runs_again_for_its_time_leaves_other_keys_free() {
    simulate("SET lock first", |store| {
        let source = "redis.call('GET','a') return redis.call('SET','lock',2,'NX','PX',1000)";
        let reply = beside(store, &mut connect(store), &long_script(source, "a b c d e f"), || {
            say(store, "DEL lock");
            thread::sleep(2 * STEP);
            assert!(probe::take_marks().contains_key("a transaction restarted for its time"));
            assert_eq!(step(store, &mut connect(store), b"SET other 1\r\n").0, "+OK\r\n");
        });
        assert_eq!(reply, "+OK\r\n");
        assert_eq!(say(store, "PTTL lock"), "800");
    });
}

#[test]
fn a_large_value_is_built_once_although_the_clock_advances() {
    let numbers: Vec<_> = (0..9000).map(|number| number.to_string()).collect();
    let json = format!("[{}]", numbers.join(","));
    simulate(&format!("SET source {json}"), |store| {
        let dumped = proceed(store, &mut connect(store), &command("DUMP source"));
        let Some(Value::Bulk(payload)) = dumped else { panic!("{dumped:?}") };
        for (input, min_ttl) in [
            (command(&format!("JSON.SET k $ {json}")), -1),
            (encode(&[b"RESTORE", b"k", b"1000", &payload]), 950),
            (encode(&[b"RESTORE", b"k", b"1000", &payload, b"REPLACE"]), 950),
        ] {
            say(store, "DEL k");
            probe::set_delays(Some(Box::new(|place| (place == "before a lock").then_some(STEP))));
            probe::take_marks();
            let mut out = Vec::new();
            let is_done = AtomicBool::new(false);
            thread::scope(|scope| {
                scope.spawn(|| {
                    while !is_done.load(SeqCst) {
                        say(store, "PING");
                        thread::sleep(STEP / 4);
                    }
                });
                store.server.execute(&mut connect(store), &input, &mut out, true);
                is_done.store(true, SeqCst);
                probe::set_delays(None);
            });
            assert_eq!(out, b"+OK\r\n");
            assert!(!probe::take_marks().contains_key("a command restarted with its locks"));
            assert!(say(store, "PTTL k").parse::<i64>().expect("a number") >= min_ttl);
        }
    });
}

#[test]
fn a_closed_connection_keeps_no_keys_for_what_its_user_may_not_run() {
    simulate("ACL SETUSER ann on nopass ~a* +set; ACL SETUSER bob on nopass ~* +get", |store| {
        let too_long = "x".repeat(MAX_EXAMINED_BYTES + 1);
        for (user, input, is_empty) in [
            ("ann", "FLUSHALL\r\nSET b 1\r\n", true),
            ("ann", "SET a 1\r\n", false),
            ("ann", "AUTH default any\r\nSET b 1\r\n", false),
            ("ann", &too_long, false),
            ("bob", &too_long, true),
        ] {
            let mut closed = connect(store);
            finish(store, &mut closed, &command(&format!("AUTH {user} any")));
            let mut keys = closed.footprint().expect("logged in");
            keys.add_input(input.as_bytes());
            assert_eq!(keys.is_empty(), is_empty, "{user}: {input:.40}");
        }
    });
}

#[test]
fn a_closed_connection_keeps_no_keys_for_megabytes_of_reads() {
    simulate("PING", |store| {
        let mut keys = connect(store).footprint().expect("logged in");
        let reads = command(&format!("GET {}", "k".repeat(10_000))).repeat(300);
        reads.chunks(2 << 20).for_each(|part| keys.add_input(part));
        assert!(keys.is_empty());
        command("SET k 1").chunks(9).for_each(|part| keys.add_input(part));
        assert!(!keys.is_empty());
    });
}

#[test]
fn a_recount_delays_only_the_subscribers_of_its_channels_and_only_until_it_is_busy() {
    simulate("PING", |store| {
        let [mut subscriber, mut client] = [(); 2].map(|()| connect(store));
        let publish = long_script("return redis.call('PUBLISH','c','m')", "k");
        let join = || drop(finish(store, &mut subscriber, &command("SUBSCRIBE c")));
        assert_eq!(beside(store, &mut client, &publish, join), "");
        let reply = beside(store, &mut client, b"", || {
            let next = |line| step(store, &mut connect(store), &command(line)).1;
            assert_eq!(next("SUBSCRIBE other"), Next::Read);
            assert_eq!(next("PSUBSCRIBE o*"), Next::Read);
            assert_eq!(next("SUBSCRIBE other c"), Next::Control(POLL_AGAIN));
            assert_eq!(next("PSUBSCRIBE c*"), Next::Control(POLL_AGAIN));
            say(store, "CONFIG SET busy-reply-threshold 1");
            assert!(say(store, "SUBSCRIBE c").starts_with("BUSY"));
        });
        assert_eq!(reply, ":1\r\n");
    });
}

#[test]
fn a_client_that_also_disconnects_itself_waits_for_the_fence() {
    for (line, reply) in
        [("CLIENT KILL USER ann SKIPME no", ":2\r\n"), ("ACL DELUSER ann", ":1\r\n")]
    {
        simulate("ACL SETUSER ann on nopass ~* +@all", |store| {
            let [mut writer, mut admin] = [(); 2].map(|()| connect(store));
            finish(store, &mut writer, &command("AUTH ann any"));
            finish(store, &mut admin, &command("AUTH ann any"));
            let mut delay = Some(STEP);
            probe::set_delays(Some(Box::new(move |at| delay.take_if(|_| at == "before a write"))));
            thread::scope(|scope| {
                scope.spawn(|| step(store, &mut writer, b"SET k 1\r\n"));
                thread::sleep(STEP / 2);
                let waiting =
                    store.server.execute(&mut admin, &command(line), &mut Vec::new(), true);
                assert_eq!(waiting.next, Next::Control(POLL_AGAIN), "{line}");
            });
            assert_eq!(step(store, &mut admin, b""), (reply.into(), Next::Control(Control::Close)));
        });
    }
}

#[test]
fn a_pause_waits_for_a_background_write_that_has_passed_its_gate() {
    sim::run(1, || {
        let mut store = open_with(SimIo::new(), |options| options.maintenance = true);
        store.write("HSET h f 1 g 1; HPEXPIRE h 20 FIELDS 1 f");
        let has_passed = Arc::new(AtomicBool::new(false));
        let noted = Arc::clone(&has_passed);
        probe::set_delays(Some(Box::new(move |place| {
            (place == "after the background gate" && !noted.swap(true, SeqCst))
                .then_some(100 * STEP)
        })));
        thread::sleep(50 * STEP);
        assert!(has_passed.load(SeqCst));
        assert_eq!(say(&store, "CLIENT PAUSE 60000 WRITE"), "OK");
        let written = store.server.engine().written();
        thread::sleep(100 * STEP);
        assert_eq!(store.server.engine().written(), written);
    });
}

#[test]
fn keys_keeps_its_scan_while_a_woken_worker_takes_its_job() {
    simulate("PING", |store| {
        let [mut first, _second] = hand_over_job(store);
        let take = || assert_eq!(finish(store, &mut first, b""), "one");
        let reply = beside(store, &mut connect(store), &command("KEYS *"), take);
        assert_eq!(reply, "*1\r\n$6\r\nactive\r\n");
    });
}

#[test]
fn a_transaction_restarts_for_a_key_that_was_held_when_it_got_its_time() {
    let fixture = crate::testing::Fixture::new();
    let shard = ferric_commands::slot::shard_of(b"k", fixture.server.shards());
    let mut script = fixture.server.engine().enter(1);
    script.begin_with_keys(&[b"k"]).expect("a free key");
    let mut exec = fixture.server.engine().enter(1);
    exec.begin(Some(&mut [shard].into_iter())).expect("a free shard");
    script.roll_back();

    let [other, held] = [&b"{k}2"[..], b"k"].map(|name| exec.key(0, shard, name));
    assert!(exec.acquire(&other).is_ok());
    assert!(exec.acquire(&held).is_err() && exec.needs_more_shards());
}
