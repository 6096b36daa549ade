//! The commands that a replica receives. `scripts/check replicas` runs them on real servers.

use std::sync::Arc;

use ferric_commands::slot::shard_of;
use ferric_engine::account::Purpose;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{PageError, PageId, PageSource, PinnedObject};
use ferric_resp::Value;
use ferric_test_support::eventually;

use super::history::History;
use super::link::End;
use super::offsets;
use super::pipe::Pipe;
use super::translate::Translator;
use crate::base::progress::Next;
use crate::features::replication::Replication;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::testing::store::{SEGMENT, command, compact, items, open, text};
use crate::testing::{Fixture, local_peer, outlive_ttl};

/// Unlike a fixture, it shares its server, which a link's thread calls.
struct Store {
    session: Session,
    server: Arc<Server>,
    disk: SimIo,
}

impl Store {
    /// Runs a command, and waits until it is committed.
    fn ask(&mut self, line: &str) -> Value {
        let engine = self.server.engine();
        let mut input = command(line);
        let mut out = Vec::new();
        eventually("the command has run", || {
            let input = std::mem::take(&mut input);
            let progress = self.server.execute(&mut self.session, &input, &mut out, true);
            if progress.next == Next::Cold {
                engine.fetch(progress.missing, Box::new(|| ()));
            }
            progress.next == Next::Read
        });
        let written = engine.written();
        engine.sync_soon();
        eventually("it is committed", || engine.is_durable(written));
        Value::parse(&out).expect("RESP").expect("a reply").0
    }

    fn say(&mut self, line: &str) -> String {
        text(&self.ask(line))
    }

    fn write(&mut self, lines: &str) {
        let failed = lines.split("; ").find(|line| matches!(self.ask(line), Value::Error(_)));
        assert_eq!(failed, None);
    }

    fn fill(&mut self, segments: usize) {
        let line = format!("SET filler {}", "x".repeat(SEGMENT / 4 - 5000));
        (0..segments * 4).for_each(|_| self.write(&line));
    }
}

struct Replica {
    session: Session,
    input: Vec<u8>,
    id: String,
    offset: usize,
}

fn source() -> Store {
    source_on(SimIo::new())
}

fn reopen(disk: SimIo) -> Store {
    let Fixture { session, server, disk } = open(disk).0;
    let store = Store { session, server: Arc::new(server), disk };
    store.server.current();
    store
}

fn source_on(disk: SimIo) -> Store {
    let mut store = reopen(disk);
    store.write("CONFIG SET serve-replicas yes stream-node-max-entries 2");
    store
}

/// Distinct elements of 100 bytes, with spaces between them.
fn elements(count: usize) -> String {
    (0..count).map(|n| format!("e{n:099}")).collect::<Vec<_>>().join(" ")
}

impl Replica {
    /// Also returns the reply to PSYNC.
    fn ask(store: &Store, id: &str, offset: usize) -> (Replica, String) {
        Replica::ask_as(store, "host", id, offset)
    }

    fn ask_as(store: &Store, host: &str, id: &str, offset: usize) -> (Replica, String) {
        let mut session = store.server.connect(local_peer(7)).expect("accepted");
        session.set_own_thread(true);
        let mut replica = Replica { session, input: Vec::new(), id: id.into(), offset };
        replica.send(store, &command(&format!("REPLCONF ip-address {host}")));
        assert_eq!(replica.line(store), "+OK");
        replica.send(store, &command(&format!("PSYNC {id} {}", offset + 1)));
        let reply = replica.line(store);
        (replica, reply)
    }

    /// A replica that has its snapshot. It gets nothing more before it calls `changes`.
    fn synced(store: &Store) -> Replica {
        let (mut replica, reply) = Replica::ask(store, "?", 0);
        replica.id = reply.strip_prefix("+FULLRESYNC ").expect(&reply)[..40].into();
        let len: usize = replica.line(store)[1..].parse().expect("a length");
        replica.receive(store, |input| input.len() == len);
        replica.input.clear();
        replica
    }

    fn send(&mut self, store: &Store, bytes: &[u8]) {
        let progress = store.server.execute(&mut self.session, bytes, &mut self.input, true);
        store.server.engine().fetch(progress.missing, Box::new(|| ()));
    }

    fn receive(&mut self, store: &Store, is_enough: impl Fn(&[u8]) -> bool) {
        eventually("the replica has its input", || {
            self.send(store, b"");
            is_enough(&self.input)
        });
    }

    fn line(&mut self, store: &Store) -> String {
        self.receive(store, |input| input.contains(&b'\r'));
        let end = memchr::memchr(b'\r', &self.input).expect("a line") + 2;
        String::from_utf8_lossy(self.input.drain(..end).as_slice()).trim().into()
    }

    fn acknowledge(&mut self, store: &Store) {
        self.send(store, &command(&format!("REPLCONF ACK {}", self.offset)));
    }

    /// The commands that change data, up to the end of the log. RESTORE has only its key.
    fn changes(&mut self, store: &mut Store) -> String {
        let mut lines = Vec::new();
        eventually("the replica has caught up", || {
            while let Some((value, len)) = Value::parse(&self.input).expect("RESP") {
                self.input.drain(..len);
                self.offset += len;
                match &*text(&items(&value)[0]) {
                    "MULTI" | "EXEC" | "PING" | "REPLCONF" | "SELECT" | "PERSIST" => {}
                    "RESTORE" => lines.push(format!("RESTORE {}", text(&items(&value)[1]))),
                    _ => lines.push(text(&value)),
                }
            }
            self.acknowledge(store);
            let info = store.say("INFO replication");
            assert!(info.contains("state=online"), "{info}");
            info.contains("lag_bytes=0")
        });
        lines.join("; ")
    }
}

#[test]
fn new_bases_and_pages_send_nothing() {
    for page_size in [0, 256] {
        let mut store = source();
        store.write(&format!("CONFIG SET page-size {page_size}; RPUSH l {}", elements(20)));
        let mut replica = Replica::synced(&store);
        (0..100).for_each(|_| store.write("RPUSH l x"));
        assert_eq!(replica.changes(&mut store), ["RPUSH l x"; 100].join("; "));
        assert!(!store.say("INFO ferricstore").contains("base_bytes:0"));
    }
}

#[test]
fn expired_keys_are_deleted_on_replicas_but_not_in_the_feed() {
    let mut store = source();
    let mut replica = Replica::synced(&store);
    let cursor = text(&items(&store.ask("FERRICSTORE.CHANGES $"))[0]);
    store.write("SET swept v PX 1; SET read v PX 1");
    outlive_ttl(1);
    store.write("GET read");
    store.server.engine().sweep_now();
    let changes = replica.changes(&mut store);
    assert!(changes.contains("UNLINK swept") && changes.contains("UNLINK read"), "{changes}");
    assert!(!store.say(&format!("FERRICSTORE.CHANGES {cursor}")).contains("delete"));
}

#[test]
fn a_push_to_an_expired_list_replaces_it() {
    let mut store = source();
    store.write(&format!("RPUSH l {}", elements(20)));
    let mut replica = Replica::synced(&store);
    store.write("PEXPIRE l 1");
    outlive_ttl(1);
    store.write("RPUSH l x");
    assert!(replica.changes(&mut store).ends_with("RESTORE l"));
}

#[test]
fn lmovem_is_sent_as_pushes_and_trims_that_never_empty_a_rotated_list() {
    let mut store = source();
    store.write(&format!("RPUSH a 1 2 {0}; RPUSH b {0}; RPUSH a x; RPUSH b x", elements(20)));
    let mut replica = Replica::synced(&store);
    store.write("LMOVEM a b LEFT RIGHT COUNT 2 OBO");
    assert_eq!(replica.changes(&mut store), "LTRIM a 2 -1; RPUSH b 1 2");
    store.write("LMOVEM a a LEFT LEFT COUNT 99 OBO");
    let changes = replica.changes(&mut store);
    assert!(
        changes.starts_with("LPUSH a e") && changes.ends_with(" x; LTRIM a 0 -22"),
        "{changes}"
    );
}

/// Runs `commands` while the key `a` has a large value.
fn assert_changes_of_large_value(commands: &str, expected: &str) {
    for (page_size, add) in [(0, "SADD"), (1024, "SADD"), (1024, "RPUSH")] {
        let mut store = source();
        store.write(&format!("CONFIG SET page-size {page_size}; {add} a {}", elements(700)));
        store.write(&format!("{add} a x"));
        store.server.engine().tidy_pages();
        let mut replica = Replica::synced(&store);
        store.write(commands);
        assert_eq!(replica.changes(&mut store), expected, "{add} {page_size}");
    }
}

#[test]
fn a_large_value_is_renamed_and_moved_without_being_sent() {
    let expected = "UNLINK b; RENAME a b; UNLINK b; MOVE b 1";
    assert_changes_of_large_value("RENAME a b; MOVE b 1", expected);
}

#[test]
fn a_large_value_that_a_transaction_renames_is_not_sent() {
    assert_changes_of_large_value(
        "MULTI; RENAME a b; PEXPIREAT b 99999999999999; SET a new; EXEC",
        "UNLINK b; RENAME a b; PEXPIREAT b 99999999999999; SET a new",
    );
}

#[test]
fn entries_are_deleted_by_id_after_their_page_is_gone() {
    let mut store = source();
    store.write("CONFIG SET page-size 64");
    (1..=12).for_each(|id| store.write(&format!("XADD x {id} f {}", elements(1))));
    store.server.engine().tidy_pages();
    let mut replica = Replica::synced(&store);
    store.write("XDEL x 5 6 7; XTRIM x MINID 4");
    store.server.engine().tidy_pages();
    assert_eq!(replica.changes(&mut store), "XDEL x 5-0 6-0 7-0; XTRIM x MAXLEN 6");
}

#[test]
fn a_value_whose_earlier_state_is_compacted_is_sent_whole() {
    let mut store = source();
    store.write(&format!("RPUSH l pivot {}", elements(20)));
    store.fill(3);
    let mut replica = Replica::synced(&store);
    store.write("LINSERT l BEFORE pivot x; SWAPDB 0 1");
    compact(store.server.engine());
    assert_eq!(replica.changes(&mut store), "SWAPDB 0 1; RESTORE l");
}

/// The pages of a follower whose leader may delete each one as soon as it has been read.
struct FollowerPages<S> {
    pages: S,
    are_deleted: bool,
    read: Vec<PageId>,
}

impl<S: PageSource> PageSource for FollowerPages<S> {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        if self.are_deleted && self.read.contains(&id) {
            return Err(PageError::Deleted);
        }
        self.read.push(id);
        self.pages.read(id)
    }

    fn read_ahead(&mut self, _: &mut dyn Iterator<Item = PageId>) {}
}

/// A list with pages, a replica that has it, and a translator for that replica's link.
fn paged_list(store: &mut Store, len: usize) -> (PinnedObject, Replica, Translator) {
    store.write(&format!("CONFIG SET page-size 1024; RPUSH l {}; RPUSH l x", elements(len)));
    let engine = store.server.engine();
    engine.tidy_pages();
    let list = store.server.with_access(|access| {
        let key = access.key(0, shard_of(b"l", engine.shards() as u16), b"l");
        Ok(engine.pin_object(&mut access.acquire(&key)?, &key)?)
    });
    let list = list.ok().flatten().expect("an object");
    // The link's own thread sends nothing to a replica that has not acknowledged its snapshot.
    let replica = Replica::synced(store);
    let link = Replication::of(&store.server).replicas.links().remove(0);
    let pipe = Pipe::new(&store.server, link, engine.hold_log(engine.durable()));
    let mut translator = Translator::new(pipe, 0, History::default());
    translator.begin_round(engine);
    (list, replica, translator)
}

/// Sends a list with pages whole, and returns the transaction that the replica has got.
fn send_paged_list(max_kept_bytes: Option<u64>, are_deleted: bool) -> Result<Vec<u8>, End> {
    let mut store = source();
    let (list, mut replica, mut translator) = paged_list(&mut store, 700);
    let out = &mut translator.out;
    out.max_kept_bytes = max_kept_bytes.unwrap_or(out.max_kept_bytes);

    let past = store.server.engine().past();
    let mut pages = FollowerPages { pages: past.pages(), are_deleted, read: Vec::new() };
    assert!(out.value(b"l", list.entry(), &mut pages).is_ok());
    assert!(pages.read.len() > 1);
    out.commit();
    out.flush();
    out.pipe.link.ended().map_or(Ok(()), Err)?;
    replica.receive(&store, |input| input.ends_with(&command("EXEC")));
    Ok(replica.input)
}

#[test]
fn pages_that_are_deleted_once_read_do_not_cost_a_replica_its_snapshot() {
    let encoded_twice = send_paged_list(Some(0), false);
    assert!(encoded_twice.as_ref().is_ok_and(|it| it.len() > 70_000));
    assert!(send_paged_list(None, true) == encoded_twice);
}

#[test]
fn a_payload_that_is_too_long_to_keep_and_loses_a_page_ends_the_link() {
    assert!(matches!(send_paged_list(Some(70_000), true), Err(End::Restart(_))));
}

#[test]
fn a_payload_counts_as_memory_while_it_waits_for_its_replica() {
    // More than a link takes before its replica reads.
    const BYTES: u64 = 3_000_000;
    let mut store = source();
    let (list, _replica, translator) = paged_list(&mut store, BYTES as usize / 100);
    let (mut out, engine) = (translator.out, Arc::clone(store.server.engine()));
    out.max_kept_bytes = 2 * BYTES;
    let link = Arc::clone(&out.pipe.link);
    let sender = ferric_runtime::thread::spawn(move || {
        out.value(b"l", list.entry(), &mut engine.past().pages()).is_ok()
    });
    eventually("it is counted", || Replication::of(&store.server).replicas.memory_bytes() > BYTES);
    link.end(End::Closed("the test has ended".into()));
    assert!(sender.join().expect("joined"));
    assert!(link.memory_bytes() < BYTES);
}

#[test]
fn a_replica_that_does_not_read_holds_little_of_a_small_budget_and_its_value_is_charged() {
    const VALUE_BYTES: u64 = 5 << 20;
    let mut store = source();
    store.server.engine().set_max_memory(32 << 20);
    let mut replica = Replica::synced(&store);
    replica.acknowledge(&store);
    store.write(&format!("SET long {}", "x".repeat(VALUE_BYTES as usize)));
    let account = Arc::clone(store.server.engine().account());
    eventually("the value is charged", || account.bytes(Purpose::Transfers) > VALUE_BYTES);
    replica.receive(&store, |input| input.len() as u64 > VALUE_BYTES);
    assert!(Replication::of(&store.server).replicas.memory_bytes() <= 1 << 20);
    eventually("its charge has ended", || {
        replica.send(&store, b"");
        account.bytes(Purpose::Transfers) == 0
    });
}

#[test]
fn a_replica_is_told_of_expired_samples_and_gets_labels_like_options_whole() {
    let mut store = source();
    store.write("CONFIG SET serve-replicas-modules yes; TS.CREATE a RETENTION 10");
    let mut replica = Replica::synced(&store);
    store.write("TS.MADD a 1 1 a 30 1; TS.ALTER a RETENTION 0");
    assert!(replica.changes(&mut store).contains("a TS.DEL 0 19"));
    store.write("TS.ALTER a LABELS DUPLICATE_POLICY x");
    let changes = replica.changes(&mut store);
    assert!(changes.contains("RESTORE a") && !changes.contains("TS.ALTER"), "{changes}");
}

#[test]
fn a_replica_gets_a_rule_its_samples_and_its_results() {
    let mut store = source();
    store.write("CONFIG SET serve-replicas-modules yes; TS.ADD raw 1 1; TS.CREATE sum");
    let mut replica = Replica::synced(&store);
    store.write("TS.CREATERULE raw sum AGGREGATION sum 10; TS.ADD raw 2 0.5; TS.ADD raw 10 1");
    store.write("TS.DECRBY raw 3 TIMESTAMP 10");
    let changes = replica.changes(&mut store);
    for command in [
        "raw TS.CREATERULE sum AGGREGATION sum 10 0",
        "TS.ADD raw 2 5e-1 ON_DUPLICATE first",
        "end 1 sum 0 5e-1",
        "TS.ADD raw 10 -2e0 ON_DUPLICATE min",
    ] {
        assert!(changes.contains(command), "{command}: {changes}");
    }
}

#[test]
fn either_end_of_a_rule_is_renamed_on_a_replica_and_not_sent_again() {
    for page_size in [0, 256] {
        let mut store = source();
        store.write(&format!("CONFIG SET serve-replicas-modules yes page-size {page_size}"));
        store.write("TS.CREATE raw; TS.CREATE sum; TS.CREATERULE raw sum AGGREGATION sum 2");
        (0..301).for_each(|n| store.write(&format!("TS.ADD raw {n} {}", f64::from(n).sin())));
        store.server.engine().tidy_pages();
        let mut replica = Replica::synced(&store);
        store.write("RENAME raw a; RENAME sum b");
        assert_eq!(replica.changes(&mut store), "UNLINK a; RENAME raw a; UNLINK b; RENAME sum b");
    }
}

#[test]
fn a_document_is_sent_once_for_the_changes_of_a_round() {
    let mut store = source();
    store.write("CONFIG SET serve-replicas-modules yes");
    store.write(&format!("JSON.SET j $ [0,\"{}\"]", "x".repeat(2000)));
    let mut replica = Replica::synced(&store);
    store.write("JSON.NUMINCRBY j $[0] 1; JSON.NUMINCRBY j $[0] 1");
    assert_eq!(replica.changes(&mut store), "RESTORE j");
}

#[test]
fn a_replica_resumes_after_what_it_has_acknowledged() {
    let mut store = source();
    let mut first = Replica::synced(&store);
    store.write("SET a 1");
    assert_eq!(first.changes(&mut store), "SET a 1");
    store.write("SET b 2");
    first.receive(&store, |input| input.contains(&b'b'));
    let (mut second, reply) = Replica::ask(&store, &first.id, first.offset);
    assert_eq!((&*reply, &*second.changes(&mut store)), ("+CONTINUE", "SET b 2"));
    assert!(first.session.client().is_killed());
    assert!(Replica::ask(&store, &first.id, 0).1.starts_with("+FULLRESYNC"));
    assert!(Replica::ask(&store, &first.id, 1 << 40).1.contains("older copy"));
}

#[test]
fn a_change_that_the_replica_cannot_hold_stops_it_with_the_key() {
    let mut store = source();
    store.write(&format!("HSET h f v {}", elements(20)));
    let mut replica = Replica::synced(&store);
    store.write("HEXPIRE h 9999 FIELDS 1 f");
    replica.acknowledge(&store);
    eventually("the link has ended", || replica.session.client().is_killed());
    let reason = "redis7 cannot hold expiry times of hash fields";
    assert!(store.say("INFO replication").contains(&format!("{reason} (db 0 \"h\")")));
    let refusal = Replica::ask(&store, &replica.id, 0).1;
    assert!(refusal.starts_with(&format!("-NOMASTERLINK {reason}")), "{refusal}");
    store.write("CONFIG SET serve-replicas-target redis8");
    assert_eq!(Replica::synced(&store).changes(&mut store), "");
}

#[test]
fn a_slow_replica_is_dropped() {
    let mut store = source();
    let replica = Replica::synced(&store);
    store.write("CONFIG SET serve-replicas-max-lag 64kb");
    store.fill(2);
    eventually("it is counted", || store.say("INFO ferricstore").contains("replicas_dropped:1"));
    assert!(replica.session.client().is_killed());
}

#[test]
fn a_replica_of_another_store_is_not_overwritten() {
    let id = Replica::synced(&source()).id;
    assert!(Replica::ask(&source(), &id, 0).1.contains("another store"));
}

#[test]
fn an_older_copy_of_the_source_does_not_overwrite_its_replica_but_a_restart_does() {
    let mut store = source();
    let before_link = store.disk.snapshot();
    let mut replica = Replica::synced(&store);
    let before_write = store.disk.snapshot();
    store.write("SET k new");
    replica.changes(&mut store);
    let ask = |store: &Store| Replica::ask(store, &replica.id, replica.offset).1;
    for disk in [before_link, before_write] {
        let mut older = source_on(disk);
        older.fill(1);
        assert!(ask(&older).contains("older copy"));
        assert!(older.say("INFO replication").contains("state=stopped"));
    }
    assert!(
        ask(&source_on(store.disk.crash_images(1, 3).pop().expect("an image")))
            .starts_with("+FULLRESYNC")
    );
}

#[test]
fn a_snapshot_of_a_busy_source_that_lacks_one_write_does_not_overwrite_its_replica() {
    let mut store = source();
    let mut replica = Replica::synced(&store);
    store.fill(1);
    replica.changes(&mut store);
    let disk = store.disk.volume_snapshot();
    store.write("SET k new");
    replica.changes(&mut store);
    assert!(Replica::ask(&source_on(disk), &replica.id, replica.offset).1.contains("older copy"));
}

#[test]
fn the_limit_of_an_offset_is_stored_during_a_pause_and_has_no_room_for_later_writes() {
    let mut store = source();
    let mut replica = Replica::synced(&store);
    store.fill(4);
    store.write("CLIENT PAUSE 9999999 WRITE");
    replica.changes(&mut store);
    let covers = |offset| {
        let id = replica.id.as_bytes();
        store.server.with_access(|access| offsets::covers(access, id, offset as u64)) == Ok(true)
    };
    assert!(!covers(replica.offset + 1000));
    assert!(covers(replica.offset));
}

#[test]
fn a_protected_replica_stays_protected_when_a_restart_loses_its_id() {
    let store = source();
    for id in [&Replica::synced(&source()).id, "?"] {
        assert!(Replica::ask(&store, id, 0).1.contains("another store"));
    }
    assert!(Replica::ask(&store, &"1".repeat(40), 0).1.starts_with("+FULLRESYNC"));
}

#[test]
fn a_library_with_valkeys_names_stops_only_a_redis_replica() {
    let load = |api| {
        format!("FUNCTION LOAD #!lua\tname={api}\n{api}.register_function('{api}',function()end)")
    };
    let mut store = source();
    store.write(&load("redis"));
    let mut replica = Replica::synced(&store);
    store.write(&load("server"));
    replica.acknowledge(&store);
    eventually("it stops", || store.say("INFO replication").contains("library 'server'"));
    assert!(Replica::ask(&store, "?", 0).1.contains("library 'server'"));
    store.write("CONFIG SET serve-replicas-target valkey");
    Replica::synced(&store);
}

#[test]
fn a_replica_is_a_client_of_the_type_replica() {
    let mut store = source();
    let replica = Replica::synced(&store);
    assert!(store.say("CLIENT LIST TYPE replica").contains("flags=S"));
    store.write("CLIENT KILL TYPE normal; CLIENT KILL TYPE master");
    assert!(!replica.session.client().is_killed());
    assert_eq!(store.say("CLIENT KILL TYPE replica"), "1");
}

#[test]
fn turning_the_setting_off_ends_the_stream_and_refuses_the_replica() {
    let mut store = source();
    let replica = Replica::synced(&store);
    store.write("CONFIG SET serve-replicas no");
    eventually("the link has ended", || replica.session.client().is_killed());
    assert!(Replica::ask(&store, &replica.id, 0).1.contains("without serve-replicas"));
}

#[test]
fn only_an_operator_ends_the_protection_of_an_announced_address() {
    let mut store = source();
    store.write("CONFIG REWRITE");
    let is_served =
        |store: &Store, host, id| Replica::ask_as(store, host, id, 0).1.starts_with('+');
    let [foreign, own] = [Replica::synced(&source()).id, "1".repeat(40)];
    assert!(!is_served(&store, "one", &foreign));
    assert!(is_served(&store, "two", "?") && is_served(&store, "one", &own));
    let mut store = reopen(store.disk.snapshot());
    assert!(!is_served(&store, "one", "?"));
    store.write("CONFIG SET serve-replicas yes");
    assert!(is_served(&store, "one", "?"));
}

#[test]
fn a_stopped_replica_does_not_hide_another_at_its_address() {
    let mut store = source();
    let mut healthy = Replica::synced(&store);
    Replica::ask(&store, &Replica::synced(&source()).id, 0);
    assert_eq!(healthy.changes(&mut store), "");
    assert!(store.say("INFO replication").contains("state=stopped"));
    drop(healthy);
    assert!(store.say("INFO replication").contains("absent_replicas:host:0"));
}

#[test]
fn a_restored_store_has_no_consent_to_overwrite_a_replica_without_an_id() {
    let mut store = source();
    store.write("CONFIG REWRITE");
    Replica::synced(&reopen(store.disk.snapshot()));
    let disk = store.disk.snapshot();
    // A backup lacks this file.
    let timeline = store.server.node.settings.path().with_file_name("TIMELINE");
    ferric_engine::io::Io::remove(&disk, &timeline).expect("a file");
    let mut restored = reopen(disk);
    assert!(Replica::ask(&restored, "?", 0).1.contains("has been restored"));
    restored.write("CONFIG SET serve-replicas yes");
    Replica::synced(&restored);
}

#[test]
fn every_change_of_a_hyperloglog_invalidates_the_replicas_count() {
    let mut store = source();
    store.write("PFADD p a; PFDEBUG TODENSE p; PFADD p b");
    let mut replica = Replica::synced(&store);
    store.write("PFADD p c");
    assert!(replica.changes(&mut store).starts_with("SETRANGE p 0 HYLL"));
}

/// Stops the store cleanly, and starts one on `copy` of its disk.
fn stop_and_start(mut store: Store, copy: fn(&SimIo) -> SimIo) -> Store {
    super::stopping::stop_after_followers(&store.server, std::time::Duration::ZERO, &|| ());
    store.write("PING");
    reopen(copy(&store.disk))
}

#[test]
fn a_volume_snapshot_does_not_overwrite_a_replica_that_has_restarted() {
    let mut store = source();
    store.write("CONFIG REWRITE");
    let id = Replica::synced(&store).id;
    let mut older = stop_and_start(reopen(store.disk.volume_snapshot()), SimIo::snapshot);
    assert!(Replica::ask_as(&older, "new", "?", 0).1.starts_with("+FULLRESYNC"));
    assert!(Replica::ask(&older, "?", 0).1.contains("may have newer data"));
    older.write("CONFIG SET serve-replicas yes");
    Replica::synced(&older);

    let crashed = reopen(store.disk.snapshot());
    assert!(Replica::ask(&crashed, &id, 0).1.starts_with("+FULLRESYNC"));
    Replica::synced(&crashed);
}

#[test]
fn after_a_clean_stop_only_the_original_files_serve_a_replica_that_has_restarted() {
    let mut store = source();
    store.write("CONFIG REWRITE");
    Replica::synced(&store);
    let store = stop_and_start(store, SimIo::snapshot);
    Replica::synced(&store);
    let copy = stop_and_start(store, SimIo::copy_of_files);
    assert!(Replica::ask(&copy, "?", 0).1.contains("may have newer data"));
}

#[test]
fn a_crash_that_could_not_be_stored_still_protects_a_replica_that_has_restarted() {
    let mut store = source();
    Replica::synced(&store);
    // The state of a start after a crash, whose write has failed.
    let is_current = &Replication::of(&store.server).replicas.is_roster_current;
    is_current.store(false, std::sync::atomic::Ordering::Relaxed);
    assert!(Replica::ask(&store, "?", 0).1.contains("may have newer data"));
    store.write("CONFIG SET serve-replicas yes");
    Replica::synced(&store);
}

#[test]
fn a_replica_gets_the_vectors_that_clients_have_sent_and_no_links() {
    let mut store = source();
    let add = |n| format!("VADD v REDUCE 2 FP32 {n:012} element-{n} BIN M 5");
    store.write("CONFIG SET serve-replicas-target redis8");
    store.write(&add(3));
    let mut replica = Replica::synced(&store);
    store.write(&format!("{} EF 9 SETATTR x; VREM v element-3", add(100)));
    let changes = replica.changes(&mut store);
    for command in [&add(100), "VSETATTR v element-100 x", "VREM v element-3"] {
        assert!(changes.contains(command), "{command}: {changes}");
    }
    assert!(!changes.contains("RESTORE"), "{changes}");
}
