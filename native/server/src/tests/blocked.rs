//! Tests of blocking commands beyond the comparison with redis-server: which client is served,
//! when, and by which thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ferric_engine::Lsn;
use ferric_runtime::sync::Mutex;
use ferric_test_support::eventually;

use crate::base::control::Control;
use crate::base::progress::Next;
use crate::node::gate::{Gate, Replica, ReplicaWatcher};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::testing::{Fixture, encode, local_peer};

/// A blocked client.
struct Waiting {
    session: Session,
    woken: Arc<AtomicBool>,
}

fn execute(server: &Server, session: &mut Session, input: &[u8]) -> (String, Next, Lsn) {
    let mut out = Vec::new();
    let progress = server.execute(session, input, &mut out, true);
    (String::from_utf8_lossy(&out).into_owned(), progress.next, progress.wait)
}

fn command(args: &str) -> Vec<u8> {
    encode(&args.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

impl Waiting {
    fn with(fixture: &Fixture, args: &str) -> Waiting {
        let mut session = fixture.server.connect(local_peer(9)).expect("accepted");
        let (out, next, _) = execute(&fixture.server, &mut session, &command(args));
        assert_eq!(out, "", "{args}");
        assert!(matches!(next, Next::Control(Control::Block(_))), "{args}: {next:?}");
        let woken = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&woken);
        assert!(
            session.on_unblocked(Box::new(move || flag.store(true, Ordering::Relaxed))).is_none()
        );
        Waiting { session, woken }
    }

    fn is_woken(&self) -> bool {
        self.woken.load(Ordering::Relaxed)
    }

    /// Polls the session and returns its output.
    fn reply(&mut self, fixture: &Fixture) -> String {
        execute(&fixture.server, &mut self.session, b"").0
    }
}

#[test]
fn clients_are_served_in_the_order_in_which_they_came() {
    let mut fixture = Fixture::new();
    let mut waiting: Vec<Waiting> =
        (0..3).map(|_| Waiting::with(&fixture, "BLPOP a b 0")).collect();
    assert_eq!(fixture.server.node.blocked.len(), 3);
    assert_eq!(fixture.run("RPUSH b 1 2"), ":2\r\n");
    // The waiters were served before any other command could see the elements.
    assert_eq!(fixture.run("EXISTS a b"), ":0\r\n");
    assert_eq!(waiting.iter().map(Waiting::is_woken).collect::<Vec<_>>(), [true, true, false]);
    assert_eq!(waiting[0].reply(&fixture), "*2\r\n$1\r\nb\r\n$1\r\n1\r\n");
    assert_eq!(waiting[1].reply(&fixture), "*2\r\n$1\r\nb\r\n$1\r\n2\r\n");
    assert_eq!(waiting[2].reply(&fixture), "");
    fixture.run("LPUSH a 3");
    assert_eq!(waiting[2].reply(&fixture), "*2\r\n$1\r\na\r\n$1\r\n3\r\n");
    assert_eq!(fixture.server.node.blocked.len(), 0);
}

#[test]
fn a_waiter_is_served_from_the_key_that_changed_first() {
    let mut fixture = Fixture::new();
    let mut list = Waiting::with(&fixture, "BLPOP a b c 0");
    let mut streams = Waiting::with(&fixture, "XREAD BLOCK 0 STREAMS s t $ $");
    // The key with another type and the key that changed later are skipped, although they are
    // listed first.
    for args in ["MULTI", "SET a x", "RPUSH c 1", "RPUSH b 2", "XADD t 1-1 f v", "XADD s 1-1 f v"] {
        fixture.run(args);
    }
    fixture.run("EXEC");
    assert_eq!(list.reply(&fixture), "*2\r\n$1\r\nc\r\n$1\r\n1\r\n");
    let reply = streams.reply(&fixture);
    assert!(reply.starts_with("*1\r\n*2\r\n$1\r\nt\r\n"), "{reply}");
    // A command counts once, however long it waits.
    assert!(fixture.run("INFO commandstats").contains("cmdstat_blpop:calls=1,"));
}

#[test]
fn waiters_are_served_after_the_whole_transaction() {
    let mut fixture = Fixture::new();
    let mut waiting = Waiting::with(&fixture, "BLPOP l 0");
    for args in ["MULTI", "RPUSH l 1", "DEL l", "EXEC"] {
        fixture.run(args);
    }
    assert!(!waiting.is_woken());
    for args in ["MULTI", "RPUSH l 1", "LPUSH l 2", "EXEC"] {
        fixture.run(args);
    }
    assert_eq!(waiting.reply(&fixture), "*2\r\n$1\r\nl\r\n$1\r\n2\r\n");
}

#[test]
fn serving_a_waiter_can_unblock_others() {
    let mut fixture = Fixture::new();
    let mut last = Waiting::with(&fixture, "BLPOP c 0");
    let mut second = Waiting::with(&fixture, "BLMOVE b c LEFT LEFT 0");
    let mut first = Waiting::with(&fixture, "BLMOVE a b LEFT LEFT 0");
    fixture.run("RPUSH a x");
    assert_eq!(first.reply(&fixture), "$1\r\nx\r\n");
    assert_eq!(second.reply(&fixture), "$1\r\nx\r\n");
    assert_eq!(last.reply(&fixture), "*2\r\n$1\r\nc\r\n$1\r\nx\r\n");
    assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
}

#[test]
fn blmovem_with_exactly_waits_until_the_list_is_long_enough_and_lets_others_pass() {
    let mut fixture = Fixture::new();
    fixture.run("RPUSH a 1");
    let mut exact = Waiting::with(&fixture, "BLMOVEM a b LEFT RIGHT 0 EXACTLY 3 BULK");
    fixture.run("RPUSH a 2");
    assert!(!exact.is_woken());
    fixture.run("DEL a");
    let mut any = Waiting::with(&fixture, "BLMOVEM a c LEFT LEFT 0 COUNT 5 OBO");
    let mut next = Waiting::with(&fixture, "BLPOP b 0");
    fixture.run("RPUSH a 3 4");
    assert_eq!(any.reply(&fixture), "*2\r\n$1\r\n4\r\n$1\r\n3\r\n");
    fixture.run("RPUSH a 5 6");
    assert!(!exact.is_woken());
    fixture.run("RPUSH a 7 8");
    assert_eq!(exact.reply(&fixture), "*3\r\n$1\r\n5\r\n$1\r\n6\r\n$1\r\n7\r\n");
    assert_eq!(next.reply(&fixture), "*2\r\n$1\r\nb\r\n$1\r\n5\r\n");
    assert_eq!(fixture.run("LLEN a"), ":1\r\n");
}

/// A waiter's reply depends on the write that served it.
#[test]
fn a_reply_waits_for_the_log_as_the_change_does() {
    let fixture = Fixture::new();
    let mut waiting = Waiting::with(&fixture, "BLPOP l 0");
    let mut other = fixture.server.connect(local_peer(8)).expect("accepted");
    let stuck = fixture.stop_disk();
    let (_, _, pushed) = execute(&fixture.server, &mut other, &command("RPUSH l 1"));
    let (_, _, popped) = execute(&fixture.server, &mut waiting.session, b"");
    assert!(popped >= pushed && pushed > 0, "{popped} {pushed}");
    drop(stuck);
    fixture.wait_until_durable(popped);
}

#[test]
fn a_wait_ends_on_timeout_unblock_or_disconnect() {
    let mut fixture = Fixture::new();
    let mut timed = Waiting::with(&fixture, "BLPOP l 0.01");
    timed.session.end_wait();
    assert!(timed.is_woken());
    assert_eq!(timed.reply(&fixture), "*-1\r\n");
    let mut ended = Waiting::with(&fixture, "BZPOPMIN z 0");
    let id = ended.session.id();
    assert_eq!(fixture.run(&format!("CLIENT UNBLOCK {id} ERROR")), ":1\r\n");
    assert_eq!(ended.reply(&fixture), "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");
    assert_eq!(fixture.run(&format!("CLIENT UNBLOCK {id}")), ":0\r\n");
    drop(Waiting::with(&fixture, "BLPOP l 0"));
    assert_eq!(fixture.server.node.blocked.len(), 0);
    fixture.run("RPUSH l 1");
    assert_eq!(fixture.run("LLEN l"), ":1\r\n");
}

#[test]
fn commands_behind_a_blocked_one_are_answered_after_it() {
    let mut fixture = Fixture::new();
    let mut session = fixture.server.connect(local_peer(9)).expect("accepted");
    let input = [command("BLPOP l 0"), command("PING")].concat();
    let (out, next, _) = execute(&fixture.server, &mut session, &input);
    assert_eq!((out.as_str(), next), ("", Next::Control(Control::Block(None))));
    fixture.run("RPUSH l 1");
    let (out, next, _) = execute(&fixture.server, &mut session, b"");
    assert_eq!((out.as_str(), next), ("*2\r\n$1\r\nl\r\n$1\r\n1\r\n+PONG\r\n", Next::Read));
}

#[test]
fn an_entry_serves_all_readers_but_one_group_consumer() {
    let mut fixture = Fixture::new();
    fixture.run("XGROUP CREATE s g $ MKSTREAM");
    let mut readers: Vec<Waiting> =
        (0..2).map(|_| Waiting::with(&fixture, "XREAD BLOCK 0 STREAMS s $")).collect();
    let of_group = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";
    let mut members: Vec<Waiting> = (0..2).map(|_| Waiting::with(&fixture, of_group)).collect();
    fixture.run("XADD s 5-1 f v");
    let entry = "*1\r\n*2\r\n$1\r\ns\r\n*1\r\n*2\r\n$3\r\n5-1\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n";
    for reader in &mut readers {
        assert_eq!(reader.reply(&fixture), entry);
    }
    assert_eq!(members[0].reply(&fixture), entry);
    assert!(!members[1].is_woken());
    fixture.run("FLUSHALL");
    assert_eq!(members[1].reply(&fixture), GONE);
}

const OF_GROUP: &str = "XREADGROUP GROUP g c BLOCK 0 STREAMS s >";
const GONE: &str =
    "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n";

/// Runs commands while a client is blocked on a consumer group, and returns that client's reply.
fn reply_after(lines: &[&str]) -> String {
    let mut fixture = Fixture::new();
    fixture.run("XGROUP CREATE s g $ MKSTREAM");
    let mut waiting = Waiting::with(&fixture, OF_GROUP);
    lines.iter().for_each(|line| drop(fixture.run(line)));
    waiting.reply(&fixture)
}

#[test]
fn a_group_consumer_is_unblocked_when_its_group_is_removed() {
    let redis_7_0 = "CONFIG SET reported-redis-version 7.0.0";
    let no_stream = "-UNBLOCKED the stream key no longer exists\r\n";
    for line in ["DEL s", "RENAME s t", "MOVE s 1", "SWAPDB 0 1", "PEXPIREAT s 1"] {
        assert_eq!(reply_after(&[line]), GONE, "{line}");
    }
    assert!(reply_after(&["SET s 1"]).starts_with("-WRONGTYPE"));
    assert_eq!(reply_after(&["XGROUP DESTROY s g"]), GONE);
    assert_eq!(reply_after(&["XADD t 1-1 f v", "RENAME t s"]), GONE);
    assert_eq!(reply_after(&[redis_7_0, "DEL s"]), no_stream);
    assert_eq!(reply_after(&[redis_7_0, "SET s 1"]), no_stream);
    let no_group = "-NOGROUP the consumer group this client was blocked on no longer exists\r\n";
    assert_eq!(reply_after(&[redis_7_0, "XGROUP DESTROY s g"]), no_group);
    assert_eq!(reply_after(&["XGROUP CREATE s h $", "XGROUP DESTROY s h", "PERSIST s"]), "");
}

/// Nothing else accesses the expiring stream, so the client's process sets a timer.
#[test]
fn a_group_consumer_is_unblocked_when_its_stream_expires() {
    let mut fixture = Fixture::new();
    fixture.run("XGROUP CREATE s g $ MKSTREAM");
    let mut waiting = Waiting::with(&fixture, OF_GROUP);
    fixture.run("PEXPIRE s 60000");
    assert!(waiting.is_woken(), "it has to set another alarm");
    let (_, next, _) = execute(&fixture.server, &mut waiting.session, b"");
    assert_eq!(next, Next::Again, "it first passes the key on to later waiters");
    let (out, next, _) = execute(&fixture.server, &mut waiting.session, b"");
    let Next::Control(Control::Block(Some(left))) = next else { panic!("{out} {next:?}") };
    assert!(left <= 60_001, "{left}");
    waiting.session.end_wait();
    assert_eq!(waiting.reply(&fixture), "", "too early");
    fixture.run("PEXPIRE s 60");
    crate::testing::outlive_ttl(60);
    waiting.session.end_wait();
    assert_eq!(waiting.reply(&fixture), GONE);
}

#[test]
fn a_group_consumer_is_unblocked_when_its_stream_is_evicted() {
    let mut fixture = Fixture::new();
    fixture.run("XGROUP CREATE s g $ MKSTREAM");
    let mut waiting = Waiting::with(&fixture, OF_GROUP);
    fixture.run("CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    eventually("the blocked client is woken", || waiting.is_woken());
    assert_eq!(waiting.reply(&fixture), GONE);
}

/// SWAPDB makes the key appear.
#[test]
fn swapdb_serves_blocked_clients() {
    let mut fixture = Fixture::new();
    let mut waiting = Waiting::with(&fixture, "BLPOP l 0");
    fixture.run("SELECT 5");
    fixture.run("RPUSH l 1");
    assert!(!waiting.is_woken());
    fixture.run("SWAPDB 0 5");
    assert_eq!(waiting.reply(&fixture), "*2\r\n$1\r\nl\r\n$1\r\n1\r\n");
}

#[test]
fn wait_for_replicas_times_out_on_a_single_server() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run("WAIT 0 0"), ":0\r\n");
    assert_eq!(fixture.run("WAITAOF 1 0 0"), "*2\r\n:1\r\n:0\r\n");
    for (args, reply) in [("WAIT 1 10", ":0\r\n"), ("WAITAOF 1 1 10", "*2\r\n:1\r\n:0\r\n")] {
        let mut waiting = Waiting::with(&fixture, args);
        assert!(!waiting.is_woken());
        waiting.session.end_wait();
        assert_eq!(waiting.reply(&fixture), reply);
    }
}

/// A leader whose two followers sync when the test says so.
#[derive(Default)]
struct Leader {
    synced: Mutex<[Lsn; 2]>,
    watchers: Mutex<Vec<(Lsn, ReplicaWatcher)>>,
}

impl Leader {
    /// Makes the fixture a leader, with a write that no follower has; returns its position.
    fn with_a_write(fixture: &mut Fixture) -> (Arc<Leader>, Lsn) {
        let leader = Arc::new(Leader::default());
        fixture.server.set_gate(Arc::clone(&leader) as _);
        fixture.run("SET key 1");
        (leader, fixture.server.engine().written())
    }

    fn sync(&self, synced: [Lsn; 2]) {
        *self.synced.lock() = synced;
        self.watchers.lock().retain_mut(|(position, watcher)| {
            !watcher(synced.iter().filter(|synced| **synced >= *position).count())
        });
    }
}

impl Gate for Leader {
    fn serves(&self) -> bool {
        true
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn replicas(&self) -> Vec<Replica> {
        let replicas = ["10.0.0.2:6379", "[::1]:7000"].into_iter().zip(*self.synced.lock());
        replicas
            .map(|(address, synced)| Replica {
                address: address.into(),
                announced: String::new(),
                synced,
                idle_ms: 1500,
            })
            .collect()
    }

    fn watch_replicas(&self, position: Lsn, watcher: ReplicaWatcher) {
        self.watchers.lock().push((position, watcher));
    }
}

#[test]
fn wait_returns_once_enough_followers_have_the_earlier_writes() {
    for (args, reply) in [("WAIT 2 0", ":2\r\n"), ("WAITAOF 1 2 0", "*2\r\n:1\r\n:2\r\n")] {
        let mut fixture = Fixture::new();
        let (leader, position) = Leader::with_a_write(&mut fixture);
        let mut waiting = Waiting::with(&fixture, args);
        fixture.run("SET later 1");
        let end = fixture.server.engine().written();
        leader.sync([end, position - 1]);
        assert!(!waiting.is_woken());
        leader.sync([end, position]);
        assert!(waiting.is_woken());
        assert_eq!(waiting.reply(&fixture), reply);
    }
}

#[test]
fn wait_counts_followers_after_a_timeout_and_leaves_nothing_behind() {
    let mut fixture = Fixture::new();
    let (leader, position) = Leader::with_a_write(&mut fixture);
    let mut waiting = Waiting::with(&fixture, "WAIT 2 10");
    leader.sync([position, 0]);
    waiting.session.end_wait();
    assert_eq!(waiting.reply(&fixture), ":1\r\n");
    leader.sync([position, 0]);
    assert!(leader.watchers.lock().is_empty());
    leader.sync([Lsn::MAX, 0]);
    assert_eq!(fixture.run("WAIT 1 0"), ":1\r\n");
    assert_eq!(fixture.run("WAITAOF 1 1 0"), "*2\r\n:1\r\n:1\r\n");
}

#[test]
fn role_and_info_list_the_followers() {
    let mut fixture = Fixture::new();
    let (leader, _) = Leader::with_a_write(&mut fixture);
    leader.sync([8, 5]);
    let role = fixture.run("ROLE").replace("\r\n", " ");
    let followers = "*2 *3 $8 10.0.0.2 $4 6379 $1 8 *3 $3 ::1 $4 7000 $1 5 ";
    assert!(role.ends_with(followers) && !role.contains(" :0 "), "{role}");
    let info = fixture.run("INFO replication");
    let followers = "connected_slaves:2\r\n\
        slave0:ip=10.0.0.2,port=6379,state=online,offset=8,lag=1\r\n\
        slave1:ip=::1,port=7000,state=online,offset=5,lag=1\r\n";
    assert!(info.contains(followers) && !info.contains("master_repl_offset:0"), "{info}");
}

#[test]
fn a_reply_that_is_not_wanted_is_not_sent_after_a_wait() {
    let mut fixture = Fixture::new();
    let mut session = fixture.server.connect(local_peer(9)).expect("accepted");
    for served in [false, true] {
        let input = [command("CLIENT REPLY SKIP"), command("BLPOP l 1"), command("PING")].concat();
        let (out, next, _) = execute(&fixture.server, &mut session, &input);
        assert_eq!(out, "");
        assert!(matches!(next, Next::Control(Control::Block(_))));
        if served {
            fixture.run("RPUSH l 1");
        } else {
            session.end_wait();
        }
        assert_eq!(execute(&fixture.server, &mut session, b"").0, "+PONG\r\n");
    }
}

#[test]
fn a_blocked_client_gets_its_score_in_the_form_of_the_reported_version() {
    for (version, score) in [("7.4.0", "\n19.99\r\n"), ("7.0.0", "\n19.989999999999998\r\n")] {
        let mut fixture = Fixture::new();
        fixture.run(&format!("CONFIG SET reported-redis-version {version}"));
        let mut waiting = Waiting::with(&fixture, "BZPOPMIN z 0");
        fixture.run("ZADD z 19.99 a");
        assert!(waiting.reply(&fixture).ends_with(score), "{version}");
    }
}
