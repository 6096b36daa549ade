//! A standby of a real source. `scripts/check standby` has the clusters.

mod copies;
mod followers;
mod operator;
mod reads;
mod scripted;
mod switchover;
mod values;

use std::sync::Weak;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;

use super::*;
use crate::base::control::Control;
use crate::base::progress::Progress;
use crate::features::replication::Replication;
use crate::features::replication::source::records::{Consent, Data};

const RESUME: &str = "FERRICSTORE.FOLLOW RESUME";
const RESYNC: &str = "FERRICSTORE.FOLLOW RESUME RESYNC";
const PROMOTE: &str = "REPLICAOF NO ONE";
const ROLLBACK: &str = "FERRICSTORE.FOLLOW ROLLBACK";
const FORCE: &str = "FERRICSTORE.FOLLOW STOP FORCE";
/// A stalled connection passes the first batch of a snapshot after [`fill`], but not the second.
const STALL_BYTES: usize = 80_000;
const FILLED_KEYS: usize = 900;

/// The server that answers at the address of a rig's source, and whether its connections stall.
#[derive(Clone, Default)]
struct Address(Arc<Mutex<Weak<Server>>>, Arc<AtomicBool>);

impl Address {
    fn of(standby: &Rig, source: &Rig) -> Address {
        let address = Address::default();
        address.lead_to(source);
        let listener = standby.listener.try_clone().expect("a socket");
        let shared = address.clone();
        let serve = move || listener.incoming().flatten().for_each(|it| _ = shared.serve(it));
        thread::Builder::named("source").spawn(serve).expect("a thread");
        address
    }

    fn lead_to(&self, source: &Rig) {
        assert_eq!(source.run("AUTH word, CONFIG SET serve-replicas yes"), OK);
        *self.0.lock() = Arc::downgrade(&source.server);
    }

    fn cut(&self, standby: &Rig) {
        *self.0.lock() = Weak::new();
        standby.until(|it| it.link != Link::Streaming);
    }

    /// Applies to the next connections.
    fn set_stalling(&self, stalls: bool) {
        self.1.store(stalls, Relaxed);
    }

    fn serve(&self, mut socket: TcpStream) -> Option<()> {
        let target = self.0.lock().clone();
        let mut session = target.upgrade()?.connect(local_peer(9)).ok()?;
        session.set_own_thread(true);
        socket.set_read_timeout(Some(std::time::Duration::from_millis(2))).ok()?;
        let mut input = [0; 4096];
        let mut allowance = if self.1.load(Relaxed) { STALL_BYTES } else { usize::MAX };
        while self.0.lock().ptr_eq(&target) {
            let len = socket.read(&mut input).map_or(Some(0), |it| (it > 0).then_some(it))?;
            let mut out = Vec::new();
            let server = target.upgrade()?;
            let Progress { next, missing, .. } =
                server.execute(&mut session, &input[..len], &mut out, true);
            server.engine().fetch(missing, Box::new(|| ()));
            out.truncate(allowance);
            allowance -= out.len();
            socket.write_all(&out).ok().filter(|()| next != Next::Control(Control::Close))?;
        }
        None
    }
}

fn on(disk: SimIo) -> Rig {
    Rig::open(disk, TcpListener::bind("127.0.0.1:0").expect("a port"))
}

/// The status shows a batch before a crash would leave it.
fn commit(rig: &Rig) {
    rig.server.wait_for_commit(rig.server.engine().written()).expect("it is committed");
}

/// A command that gives many keys values of 100 bytes, which do not compress.
fn fill(prefix: &str) -> String {
    let mut random = fastrand::Rng::with_seed(1);
    let mut value = || String::from_iter((0..100).map(|_| random.alphanumeric()));
    (0..FILLED_KEYS).fold("MSET".into(), |line, n| line + &format!(" {prefix}{n} {}", value()))
}

/// A source and its standby, which have first run these commands.
fn pair(of_source: &str, of_standby: &str) -> (Rig, Rig, Address) {
    let source = Rig::new();
    let standby = Rig::new();
    succeed(&source, of_source);
    succeed(&standby, of_standby);
    let address = Address::of(&standby, &source);
    assert_eq!(standby.follow("REPLICAOF", ""), OK);
    standby.until(|it| matches!(it.link, Link::Streaming | Link::Stopped));
    pass(&source, &standby, "PING");
    (source, standby, address)
}

#[track_caller]
fn succeed(rig: &Rig, commands: &str) {
    for command in commands.split("; ") {
        let reply = rig.run(command);
        assert!(!reply.starts_with('-'), "{command}: {reply}");
    }
}

/// Runs commands on the source, and waits until the standby has their effects.
#[track_caller]
fn pass(source: &Rig, standby: &Rig, commands: &str) {
    succeed(source, commands);
    let count = source.run("SELECT 9, INCR passed, GET passed");
    let position = standby.until(|it| {
        it.link == Link::Stopped
            || it.link == Link::Streaming && standby.run("SELECT 9, GET passed") == count
    });
    assert_eq!(position.error, "");
}

#[track_caller]
fn assert_stops(rig: &Rig, cause: &str) {
    let error = rig.until_stopped().error;
    assert!(error.contains(cause), "{error}");
}

#[test]
fn ids_indexes_and_tokens_arrive_by_snapshot_and_by_stream() {
    let writes = |n| {
        format!(
            "ONCE id{n} 3600 INCR n; FT.CREATE i{n} SCHEMA t TAG; FT.ALIASADD a{n} i{n}; \
             HSET h{n} t x"
        )
    };
    let (source, standby, _) = pair(&writes(1), "FT.CREATE own SCHEMA t TAG");
    let token = source.run("ACL SETUSER shop on >word +@all, FERRICSTORE.TOKEN CREATE shop");
    pass(&source, &standby, &writes(2));
    assert_eq!(standby.run("FT._LIST"), source.run("FT._LIST"));
    assert_eq!(standby.run("INCR n"), READ_ONLY);
    assert_eq!(standby.run(PROMOTE), OK);
    let promoted = standby.restarted();
    for n in 1..=2 {
        assert_eq!(promoted.run(&format!("ONCE id{n} 3600 INCR n")), format!(":{n}\r\n"));
        assert_eq!(promoted.run(&format!("FT.SEARCH a{n} @t:{{x}} LIMIT 0 0")), "*1\r\n:2\r\n");
    }
    assert_eq!(promoted.run(&format!("AUTH {}", token.lines().nth(1).expect("a token"))), OK);
    assert_eq!(promoted.run("INCR n"), ":3\r\n");
}

#[test]
fn a_flush_drops_only_the_indexes_that_it_drops_on_the_source() {
    let (source, standby, _) = pair("FT.CREATE old SCHEMA t TAG; HSET h t x", "PING");
    pass(&source, &standby, "MULTI, FLUSHDB, FT.CREATE new SCHEMA t TAG, HSET g t x, EXEC");
    assert_eq!(standby.run("FT.SEARCH new * NOCONTENT"), "*2\r\n:1\r\n$1\r\ng\r\n");
    pass(&source, &standby, "MULTI, SWAPDB 0 1, SELECT 1, FLUSHDB, EXEC");
    assert_eq!(standby.run("FT._LIST"), "*1\r\n$3\r\nnew\r\n");
}

#[test]
fn a_change_to_a_document_or_a_filter_costs_what_the_change_costs() {
    let text = "x".repeat(100_000);
    let large = format!(
        r#"JSON.SET j $ {{"a":[],"t":"{text}"}}; BF.RESERVE b 0.001 100000; CF.RESERVE c 100000; CMS.INITBYDIM m 10000 4"#
    );
    let changes =
        |n| format!("JSON.ARRAPPEND j $.a {n}; BF.ADD b {n}; CF.ADD c {n}; CMS.INCRBY m {n} 2");
    let (source, standby, address) = pair(&format!("{large}; {}", changes(0)), "PING");
    let assert_equal = |keys: &str| {
        for key in keys.split(' ') {
            for read in [format!("DUMP {key}"), format!("PEXPIRETIME {key}")] {
                assert!(standby.reply(&read) == source.reply(&read), "{read}");
            }
        }
    };
    (1..5).for_each(|n| pass(&source, &standby, &changes(n)));
    pass(&source, &standby, "EXPIRE b 3600; CF.DEL c 1; JSON.DEL j $.t; JSON.ARRPOP j $.a");
    assert_equal("j b c m");
    let resent = &Replication::of(&source.server).replicas.resent_values;
    assert_eq!(resent.load(Relaxed), 0);

    // New values and their deltas in one transaction of the standby.
    address.cut(&standby);
    succeed(&source, &format!("FLUSHDB; {large}; {}; {}", changes(5), changes(6)));
    address.lead_to(&source);
    pass(&source, &standby, "TOPK.RESERVE k 3 2000 7 0.9; TOPK.ADD k a b a; TOPK.ADD k c");
    pass(&source, &standby, "TDIGEST.CREATE d; TDIGEST.ADD d 1 2 3");
    assert_equal("j b c m k");
    assert_eq!(standby.run("TDIGEST.MAX d"), source.run("TDIGEST.MAX d"));
}

#[test]
#[ignore = "slow"]
fn expired_ids_do_not_pile_up_on_a_standby() {
    let (source, standby, _) = pair("ONCE lasting 3600 INCR n", "PING");
    let engine = standby.server.engine();
    let count = || engine.enter(0).len(engine.reserved_space());
    let before = count();
    pass(&source, &standby, "ONCE brief 1 INCR n");
    wait_until!(count() == before);
    assert_eq!(standby.run("REPLICAOF NO ONE, ONCE lasting 3600 INCR n"), ":1\r\n");
}

/// Fills some segments with garbage, and compacts them.
fn churn(source: &Rig) {
    let command = format!("SET garbage {}", "x".repeat(200_000));
    (0..20).for_each(|_| succeed(source, &command));
    succeed(source, "INCR n; FERRICSTORE.MERGE NOW");
}

#[test]
fn the_log_is_kept_for_an_absent_standby_through_restarts_up_to_the_retention() {
    let (source, standby, address) = pair("INCR n; ONCE id 3600 INCR m", "PING");
    wait_until!(source.run("FERRICSTORE.CONSUMER LIST").contains("standby:"));
    address.cut(&standby);
    let source = source.restarted();
    churn(&source);
    address.lead_to(&source);
    let standby = standby.restarted();
    pass(&source, &standby, "INCR n");
    assert_eq!(standby.until(|_| true).full_syncs, 1);

    address.cut(&standby);
    let source = source.restarted();
    succeed(&source, "CONFIG SET feed-retention 1mb; FERRICSTORE.ONCE FLUSH");
    churn(&source);
    address.lead_to(&source);
    assert_stops(&standby, "no longer has the log that this standby needs; ");
    assert_eq!(standby.run("GET n"), "$1\r\n3\r\n");
    standby.run(RESYNC);
    pass(&source, &standby, "PING");
    assert_eq!(standby.run("REPLICAOF NO ONE, ONCE id 3600 INCR n"), ":5\r\n");
}

fn restored_from(rig: &Rig, listener: TcpListener) -> Rig {
    let (sender, done) = mpsc::channel();
    let notify = Box::new(move |outcome: Result<_, _>| _ = sender.send(outcome.is_ok()));
    rig.server.engine().backup("/backup".as_ref(), Vec::new(), notify);
    assert_eq!(recv_timeout(&done, TIMEOUT), Ok(true));
    Rig::open_at("/backup", rig.disk.snapshot(), listener)
}

#[test]
fn a_restored_or_salvaged_standby_does_not_continue_at_its_cursor() {
    let (source, standby, _) = pair("SET k 1", "PING");
    let restored = restored_from(&standby, standby.listener.try_clone().expect("a socket"));
    standby.run(PROMOTE);
    restored.run(RESUME);
    assert_stops(&restored, "may lack writes");
    restored.run(RESYNC);
    pass(&source, &restored, "PING");
}

#[test]
fn a_resync_during_an_outage_does_not_copy_another_store() {
    let (_source, standby, address) = pair("SET k 1", "PING");
    address.cut(&standby);
    standby.run(RESYNC);
    let empty = Rig::new();
    address.lead_to(&empty);
    assert_stops(&standby, "another store");
    assert_eq!(standby.run("REPLICAOF NO ONE, INCR k"), ":2\r\n");
}

#[test]
fn a_source_that_returns_empty_or_older_overwrites_nothing() {
    let (source, standby, address) = pair("SET k old", "PING");
    let older = on(source.disk.snapshot());
    let diverged = on(source.disk.snapshot());
    let restored = restored_from(&older, TcpListener::bind("127.0.0.1:0").expect("a port"));
    pass(&source, &standby, "SET k new");
    (0..30).for_each(|_| succeed(&diverged, "SET k odd"));
    let empty = Rig::new();
    for (other, cause) in [
        (&empty, "another store"),
        (&restored, "another store"),
        (&older, "lacks writes"),
        (&diverged, "lacks writes"),
    ] {
        address.cut(&standby);
        address.lead_to(other);
        standby.follow("REPLICAOF", "");
        assert_stops(&standby, cause);
        assert_eq!(standby.run("GET k"), "$3\r\nnew\r\n");
    }
    address.lead_to(&source);
    standby.run(RESUME);
    pass(&source, &standby, "PING");

    address.cut(&standby);
    standby.follow("FERRICSTORE.FOLLOW START", "REPLACE");
    address.lead_to(&empty);
    assert_stops(&standby, "another store");
    assert_eq!(standby.until(|_| true).full_syncs, 1);
    standby.run(RESYNC);
    pass(&empty, &standby, "PING");
    assert_eq!(standby.run("DBSIZE"), ":0\r\n");
}

#[test]
fn resync_accepts_another_store_as_soon_as_the_status_shows_the_stop() {
    let (_source, standby, address) = pair("SET k old", "PING");
    address.cut(&standby);
    // An unanswered handshake keeps the migration's thread from changing the status.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("an address").port();
    succeed(&standby, &format!("REPLICAOF 127.0.0.1 {port}"));
    let _connection = silent.accept().expect("a connection");
    let view = &Replication::of(&standby.server).source.view;
    view.lock().records.as_mut().expect("a migration").position.link = Link::Stopped;
    assert_eq!(standby.run(RESYNC), OK);
    let position = standby.until(|_| true);
    assert!(position.is_standby && position.consent == Consent::Anything, "{position:?}");
}

#[test]
fn replicaof_does_not_overwrite_a_promoted_standby() {
    let (_source, standby, _) = pair("SET k old", "PING");
    standby.follow("REPLICAOF NO ONE, SET k new, REPLICAOF", "");
    assert_stops(&standby, "data of its own");
    assert_eq!(standby.run("REPLICAOF NO ONE, GETDEL k"), "$3\r\nnew\r\n");
}

#[test]
fn two_stores_that_follow_each_other_keep_their_data() {
    let (source, standby, _) = pair("SET k 1", "PING");
    Address::of(&source, &standby);
    source.follow("FERRICSTORE.FOLLOW START", "REPLACE");
    assert_stops(&source, "itself follows");
    standby.until(|it| it.error.contains("itself follows"));
    pass(&source, &standby, "REPLICAOF NO ONE; INCR k");
    assert_eq!(standby.run("GET k"), "$1\r\n2\r\n");
}

#[test]
fn the_sources_users_are_copied_and_the_standbys_own_stay() {
    let same = "ACL SETUSER same on >1";
    let (source, standby, address) = pair(
        &format!(
            "{same}; ACL SETUSER gone on >1; ACL SETUSER admin off; ACL SETUSER default -lolwut"
        ),
        &format!("{same}; ACL SETUSER own on >1; ACL SETUSER admin on >1"),
    );
    succeed(&standby, "AUTH gone 1");
    address.cut(&standby);
    succeed(&source, "ACL DELUSER gone; ACL SETUSER same <1 >2");
    let standby = standby.restarted();
    address.lead_to(&source);
    pass(&source, &standby, "PING");
    succeed(&standby, "AUTH same 2; AUTH own 1; AUTH admin 1; LOLWUT");
    assert!(standby.run("AUTH gone 1").starts_with("-WRONGPASS"));
    standby.until(|it| it.marked.warning.ends_with(": admin"));
    standby.run("ACL DELUSER admin, ACL SETUSER default -lolwut");
    standby.until(|it| it.marked.warning.is_empty());
    assert_eq!(standby.run("ACL GETUSER admin"), source.run("ACL GETUSER admin"));
}

#[test]
fn a_protected_source_is_not_copied_into_an_open_standby() {
    let source = Rig::new();
    let standby = Rig::new();
    source.run("SET k 1, CONFIG SET requirepass word, ACL SETUSER copy on >c +psync +replconf");
    Address::of(&standby, &source);
    standby.follow("FERRICSTORE.FOLLOW START", "USER copy PASSWORD c");
    assert_eq!(standby.until_stopped().blocked_by, "password");
    assert_eq!(standby.run("DBSIZE"), ":0\r\n");
    standby.run("FERRICSTORE.FOLLOW RESUME SKIP password");
    standby.until(|it| it.data == Data::Copy && it.marked.warning.contains("needs a login"));
}

#[test]
fn an_open_standby_does_not_continue_with_a_source_whose_default_user_is_restricted() {
    let (source, standby, _) = pair("PING", "PING");
    for rules in ["-@read", "+@all resetkeys ~public:*"] {
        succeed(&source, &format!("ACL SETUSER default {rules}"));
        standby.run(RESUME);
        assert_eq!(standby.until_stopped().blocked_by, "password");
    }
}

#[test]
fn a_standby_refuses_to_forget_its_sources_ids() {
    let (_source, standby, _) = pair("ONCE id 3600 INCR n", "PING");
    assert_eq!(standby.run("FERRICSTORE.ONCE FLUSH"), READ_ONLY);
    assert_eq!(standby.run("REPLICAOF NO ONE, ONCE id 3600 INCR n"), ":1\r\n");
}

#[test]
fn a_deleted_user_that_comes_back_on_the_standby_is_deleted_again() {
    let create = "ACL SETUSER gone on >1";
    let (source, standby, _) = pair(create, "PING");
    pass(&source, &standby, "ACL DELUSER gone");
    let standby = standby.restarted();
    succeed(&standby, create);
    wait_until!(!standby.run("ACL USERS").contains("gone"));
}

#[test]
fn failing_back_brings_back_no_password_user_or_consumer() {
    let (old, new, _) = pair("ACL SETUSER app on >1; ACL SETUSER gone on >1", "PING");
    wait_until!(old.run("FERRICSTORE.CONSUMER LIST").contains("standby:"));
    succeed(&new, "REPLICAOF NO ONE; ACL SETUSER app <1 >2; ACL DELUSER gone");
    succeed(&old, "ACL SETUSER own on >1");
    Address::of(&old, &new);
    old.follow("FERRICSTORE.FOLLOW START", "REPLACE");
    pass(&new, &old, "PING");
    succeed(&old, "AUTH app 2; AUTH own 1");
    for login in ["AUTH app 1", "AUTH gone 1"] {
        assert!(old.run(login).starts_with("-WRONGPASS"), "{login}");
    }
    assert_eq!(old.run("FERRICSTORE.CONSUMER LIST"), "*0\r\n");
}

#[test]
fn a_standby_with_a_full_disk_or_a_small_maxmemory_loses_nothing() {
    let (source, standby, _) =
        pair("PING", "CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru");
    standby.disk.set_quota(standby.disk.used());
    (0..6).for_each(|n| succeed(&source, &format!("SET {n} {}", "x".repeat(1 << 20))));
    standby.until(|it| it.link == Link::Waiting);
    standby.disk.set_quota(1 << 40);
    pass(&source, &standby, "PING");
    wait_until!(standby.run("INFO replication").contains("migration_exceeds_maxmemory:1"));
    assert!(standby.run(PROMOTE).contains("would be evicted"));
    succeed(&standby, "CONFIG SET maxmemory 0; REPLICAOF NO ONE");
    assert_eq!(standby.run("SET own 1, DBSIZE"), ":7\r\n");
}

#[test]
fn filters_and_synonyms_arrive_and_a_skipped_scan_loses_no_document() {
    let writes = |n| {
        format!(
            "FT.CREATE i{n} PREFIX 1 {n}: FILTER @n>1 SKIPINITIALSCAN SCHEMA t TEXT; \
             FT.SYNUPDATE i{n} g boy kid; HSET {n}:a t kid n 2; HSET {n}:b t kid n 1"
        )
    };
    let (source, standby, _) = pair(&writes(1), "PING");
    pass(&source, &standby, &writes(2));
    for n in 1..=2 {
        let found = standby.run(&format!("FT.SEARCH i{n} boy NOCONTENT"));
        assert_eq!(found, format!("*2\r\n:1\r\n$3\r\n{n}:a\r\n"));
    }
}
