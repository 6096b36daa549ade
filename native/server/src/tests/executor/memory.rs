//! Work that does not fit in memory is refused whole, and work that fits is not.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_engine::Access;
use ferric_engine::account::{Charge, Purpose};
use ferric_engine::io::sim::SimIo;
use ferric_runtime::{sim, thread};

use crate::base::clock::steady_ms;
use crate::base::progress::Next;
use crate::node::overhead::{Overhead, Overheads};
use crate::node::session::Session;
use crate::testing::store::{Store, command, open_with, proceed, text};
use crate::testing::{encode, local_peer};

const MIB: usize = 1 << 20;
const CROWDED: &str = "OOM other requests";
const REFUSED: &str = "OOM the request needs more than the memory budget";

/// Its requests may take 32 MiB, and `value` has one.
fn store() -> Store {
    let mut store = open_with(SimIo::new(), |options| {
        options.max_memory = 8 << 20;
        options.available_memory = Some(64 << 20);
    });
    assert_eq!(send(&store, &[b"SET", b"value", &vec![b'v'; MIB]]), "OK");
    store.write("SET n 0");
    store
}

fn send(store: &Store, args: &[&[u8]]) -> String {
    let mut session = store.server.connect(local_peer(2)).expect("accepted");
    let reply = text(&proceed(store, &mut session, &encode(args)).expect("a reply"));
    reply.chars().take(200).collect()
}

fn eval(store: &Store, script: &str) -> String {
    send(store, &[b"EVAL", format!("redis.call('INCR', 'n') {script}").as_bytes(), b"0"])
}

#[test]
fn a_transaction_with_too_many_replies_or_writes_has_no_effect() {
    let mut store = store();
    for command in ["GET value", "COPY value copy:#"] {
        store.write("MULTI; INCR n");
        (0..40).for_each(|n| _ = store.ask(&command.replace('#', &n.to_string())));
        assert!(store.say("EXEC").starts_with(REFUSED), "{command}");
        assert_eq!(store.say("GET n"), "0");
    }
    assert_eq!(store.server.engine().account().work_bytes(), 0);
}

#[test]
fn copies_that_share_records_count_although_the_commit_may_not_write_them() {
    let mut store = store();
    store.write("APPEND value x");
    let copies = "for i = 1, 40 do redis.call('COPY', 'value', 'copy:' .. i) end";
    for script in [copies, &format!("{copies} redis.call('SWAPDB', 2, 3)")] {
        assert!(eval(&store, script).starts_with(REFUSED), "{script}");
        assert_eq!(store.say("GET n"), "0");
    }
    let renames = "for i = 1, 40 do redis.call('RENAME', 'value', 'other') \
                   redis.call('RENAME', 'other', 'value') end return 1";
    assert_eq!(eval(&store, renames), "1");
}

#[test]
fn a_script_cannot_catch_its_refusal() {
    let mut store = store();
    for script in [
        "local v, t = redis.call('GET', 'value'), {} \
         pcall(function() for i = 1, 40 do t[i] = v .. ('x'):rep(i) end end)",
        "for i = 1, 40 do redis.pcall('COPY', 'value', i) end",
        "local v, t = redis.call('GET', 'value'), {} for i = 1, 20 do t[i] = v end return t",
    ] {
        assert!(eval(&store, script).starts_with(REFUSED), "{script}");
        assert_eq!(store.say("GET n"), "0");
    }
}

#[test]
fn a_script_that_waits_for_the_caches_takes_effect_once() {
    let store = store();
    let script =
        "for i = 1, 12 do redis.call('COPY', 'value', i) end return redis.call('GET', 'n')";
    assert_eq!(eval(&store, script), "1");
    assert!(store.server.engine().account().waits() > 0);
}

/// A rival that has the shards stops a transaction in the same way as a sleep does.
#[test]
fn a_transaction_that_stops_keeps_the_memory_that_it_has_waited_for() {
    let waits_with = |sleeps| {
        let mut store = store();
        store.write("MULTI");
        (0..12).for_each(|n| _ = store.ask(&format!("COPY value {n}")));
        (0..sleeps).for_each(|_| store.write("DEBUG SLEEP 0.001"));
        assert_eq!(store.say("EXEC"), format!("1{}{}", " 1".repeat(11), " OK".repeat(sleeps)));
        store.server.engine().account().waits()
    };
    let undisturbed = waits_with(0);
    assert!(undisturbed > 0);
    assert_eq!(waits_with(5), undisturbed);
}

#[test]
fn a_transaction_that_keeps_waiting_for_a_lock_gives_its_reservation_up() {
    sim::run(1, || {
        let mut store = store();
        store.write("MULTI");
        (0..12).for_each(|n| _ = store.ask(&format!("COPY value {n}")));
        store.write("DEBUG SLEEP 10");
        let spare = store.server.connect(local_peer(2)).expect("accepted");
        let mut session = std::mem::replace(&mut store.session, spare);
        let server = &store.server;
        let rival = |access: &mut Access<'_>| {
            access.begin(None)?;
            let reserved_each_second = [(); 20].map(|()| {
                thread::sleep(Duration::from_secs(1));
                server.engine().account().bytes(Purpose::Reserved)
            });
            access.roll_back();
            Ok(reserved_each_second)
        };
        let reserved = thread::scope(|scope| {
            let rival = scope.spawn(|| {
                thread::sleep(Duration::from_secs(9));
                server.with_access(rival).expect("it gets the shards")
            });
            let reply = proceed(&store, &mut session, &command("EXEC")).expect("a reply");
            assert_eq!(text(&reply), format!("1{} OK", " 1".repeat(11)));
            rival.join().expect("no panic")
        });
        let seconds = reserved.iter().filter(|bytes| **bytes > 0).count();
        assert!((1..=4).contains(&seconds), "{reserved:?}");
    });
}

#[test]
fn the_garbage_of_a_long_script_is_freed_when_its_charge_ends() {
    let store = store();
    let script = "local v, t = redis.call('GET', 'value'), {} \
                  for i = 1, 10 do t[i] = v .. ('x'):rep(i) end return #t";
    assert_eq!(eval(&store, script), "10");
    let (_, _, idle_bytes) = store.server.node.scripts.statistics();
    assert!(idle_bytes < 8 * MIB, "{idle_bytes}");
}

#[test]
fn overwritten_writes_do_not_count() {
    let script = "for i = 1, 60 do redis.call('COPY', 'value', 'copy', 'REPLACE') end return 7";
    assert_eq!(eval(&store(), script), "7");
}

#[test]
fn a_reply_of_many_values_is_limited_but_one_value_is_not() {
    let mut store = store();
    assert!(store.say(&format!("MGET{}", " value".repeat(40))).starts_with(REFUSED));
    assert_eq!(send(&store, &[b"SET", b"large", &vec![b'v'; 36 * MIB]]), "OK");
    assert!(send(&store, &[b"GET", b"large"]).starts_with("vvv"));
}

#[test]
#[ignore = "slow"]
fn the_reply_of_a_search_is_charged_with_its_copies_for_http() {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 40 << 20);
    store.write("FT.CREATE docs SCHEMA n NUMERIC");
    let body = "x".repeat(100_000);
    (0..220).for_each(|n| _ = store.say(&format!("HSET {n} n 1 body {body}")));
    let search = "FT.SEARCH docs * LIMIT 0 220 TIMEOUT 60000";
    assert!(store.say(search).starts_with("220 "));
    store.session.set_http(256 * MIB);
    assert!(store.say(search).starts_with(REFUSED));
}

#[test]
#[ignore = "slow"]
fn a_large_query_does_not_take_the_memory_that_other_commands_hold() {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 64 << 20);
    store.write("FT.CREATE docs SCHEMA n NUMERIC");
    (0..200).for_each(|n| _ = store.say(&format!("HSET {n} n 1 body {n:060000}")));
    let groups = "FT.AGGREGATE docs * LOAD 1 body GROUPBY 1 @body LIMIT 0 1 TIMEOUT 60000";
    let mut held = Charge::new(Purpose::Copies);
    held.set(store.server.engine().account(), 85 << 20);
    assert!(store.say("FT.SEARCH docs * LIMIT 0 5 TIMEOUT 60000").starts_with("200 "));
    assert!(store.say(groups).starts_with("OOM the query needs more memory"));
    drop(held);
    assert!(store.say(groups).contains(" body 000"));
}

#[test]
fn a_wait_for_the_memory_of_its_reply_does_not_time_a_search_out() {
    sim::run(1, || {
        let mut store = open_with(SimIo::new(), |options| {
            options.max_memory = 64 << 20;
            options.available_memory = Some(1 << 30);
        });
        store.write("FT.CREATE docs SCHEMA n NUMERIC");
        let body = "x".repeat(100_000);
        (0..60).for_each(|n| _ = store.say(&format!("HSET {n} n 1 body {body}")));
        assert!(store.say("FT.SEARCH docs * LIMIT 0 0 TIMEOUT 60000").starts_with("60"));
        // A command waits a second for clients to read their replies.
        let mut unread = Charge::new(Purpose::Clients);
        unread.set(store.server.engine().account(), 100 << 20);
        let reply = store.say("FT.SEARCH docs * LIMIT 0 60 TIMEOUT 900");
        assert!(reply.starts_with("60 "), "{reply:.200}");
        assert!(store.server.engine().account().waits() > 0);
    });
}

#[test]
#[ignore = "slow"]
fn the_reply_of_a_sort_without_store_is_limited() {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 40 << 20);
    let push = format!("RPUSH list{}", format!(" {}", "v".repeat(8192)).repeat(128));
    (0..34).for_each(|_| store.write(&push));
    assert!(store.say("SORT list ALPHA").starts_with(REFUSED));
    assert!(store.say("SORT list ALPHA LIMIT 0 2").starts_with("vvv"));
}

#[test]
fn a_queue_beyond_the_limit_is_freed_and_its_transaction_aborts() {
    let mut store = store();
    store.write("MULTI; INCR n");
    let set = encode(&[b"SET", b"key", &vec![b'v'; MIB]]);
    assert_eq!((0..40).filter(|_| store.feed(&set).0.starts_with(b"-OOM")).count(), 1);
    assert!(store.server.engine().account().bytes(Purpose::Clients) < MIB as u64);
    assert!(store.say("EXEC").starts_with("EXECABORT"));
    assert_eq!(store.say("GET n"), "0");
}

#[test]
fn a_command_that_cannot_fit_is_dropped_as_it_arrives_and_aborts_its_transaction() {
    let mut store = store();
    let long = b"INCR n\r\n".repeat(5 * MIB);
    let mut many = vec![&long[..MIB]; 41];
    many[0] = b"MSET";
    for command in [encode(&[b"SET", b"k", &long, b"NX"]), encode(&many)] {
        store.write("MULTI; INCR n");
        let (start, end) = command.split_at(command.len() - 1);
        assert!(start.chunks(MIB).all(|part| store.feed(part).0.is_empty()));
        assert!(store.server.engine().account().bytes(Purpose::Clients) < MIB as u64);
        assert!(store.feed(&[end, b"EXEC\r\n"].concat()).0[1..].starts_with(REFUSED.as_bytes()));
        assert!(store.feed(b"").0.starts_with(b"-EXECABORT"));
        assert_eq!(store.say("GET n"), "0");
    }
}

#[test]
fn unread_replies_end_their_connections_before_the_process_runs_out_of_memory() {
    static FREE: AtomicU64 = AtomicU64::new(11 << 20);
    let store = open_with(SimIo::new(), |options| {
        options.free_memory = Some(Arc::new(|| FREE.load(Relaxed)));
    });
    let sessions = [(); 4].map(|()| store.server.connect(local_peer(3)).expect("accepted"));
    let must_close =
        |at: usize, unsent| store.server.note_buffers(sessions[at].client(), 0, unsent);
    let killed = || sessions.each_ref().map(|session| session.client().is_killed());
    assert!(!must_close(0, 3 * MIB) && !must_close(1, 2 * MIB));
    FREE.store(9 << 20, Relaxed);
    assert!(!must_close(2, 1000));
    assert_eq!(killed(), [false; 4]);
    assert!(must_close(3, MIB));
    assert_eq!(killed(), [true, false, false, true]);
}

#[test]
fn short_unread_replies_of_many_clients_count_at_once() {
    const UNSENT: usize = 100_000;
    static FREE: AtomicU64 = AtomicU64::new(11 << 20);
    let store = open_with(SimIo::new(), |options| {
        options.free_memory = Some(Arc::new(|| FREE.load(Relaxed)));
    });
    let [last, sessions @ ..] =
        [(); 60].map(|()| store.server.connect(local_peer(3)).expect("accepted"));
    let must_close = |it: &Session, unsent| store.server.note_buffers(it.client(), 0, unsent);
    let charged = || store.server.engine().account().bytes(Purpose::Clients) as usize;
    assert!(!sessions.iter().any(|it| must_close(it, UNSENT)));
    assert!(charged() >= sessions.len() * UNSENT);
    FREE.store(9 << 20, Relaxed);
    assert!(must_close(&last, UNSENT));
    sessions.iter().for_each(|it| _ = must_close(it, 0));
    assert!(charged() < 5 * UNSENT);
}

#[test]
fn a_subscriber_with_a_backlog_is_disconnected_before_the_process_runs_out_of_memory() {
    static FREE: AtomicU64 = AtomicU64::new(12 << 20);
    let store = open_with(SimIo::new(), |options| {
        options.free_memory = Some(Arc::new(|| FREE.load(Relaxed)));
    });
    let sessions = ["behind", "current"].map(|channel| {
        let mut session = store.server.connect(local_peer(3)).expect("accepted");
        feed(&store, &mut session, &command(&format!("SUBSCRIBE {channel}")));
        session
    });
    let publish = |channel: &[u8], len| send(&store, &[b"PUBLISH", channel, &vec![b'm'; len]]);
    let killed = || sessions.each_ref().map(|session| session.client().is_killed());
    assert_eq!([publish(b"behind", MIB / 2), publish(b"behind", MIB / 2 - 1000)], ["1", "1"]);
    assert_eq!(killed(), [false, false]);
    FREE.store(9 << 20, Relaxed);
    (0..16).for_each(|_| _ = publish(b"behind", 1000));
    publish(b"current", 1000);
    assert_eq!(killed(), [true, false]);
    assert_eq!(sessions[0].client().mailbox().bytes(), 0);
    FREE.store(12 << 20, Relaxed);
    publish(b"current", 2 * MIB);
    assert_eq!(killed(), [true, true]);
}

#[test]
fn http_clients_are_admitted_while_their_processes_fit_in_the_container() {
    static FREE: AtomicU64 = AtomicU64::new(30 << 20);
    let store = open_with(SimIo::new(), |options| {
        options.max_memory = 8 << 20;
        options.available_memory = Some(64 << 20);
        options.free_memory = Some(Arc::new(|| FREE.load(Relaxed)));
    });
    let (account, overheads) = (store.server.engine().account(), Overheads::default());
    // The first measurement of the store's own memory lowers the limits.
    super::cold::wait_until(&store, |_| account.ceiling() < 88 << 20);
    let admit = |is_subscriber| overheads.reserve(account, 128 << 10, is_subscriber);
    let mut subscribers: Vec<Overhead> = std::iter::from_fn(|| admit(true)).collect();
    assert!((350..=448).contains(&subscribers.len()), "{}", subscribers.len());
    let others: Vec<Overhead> = std::iter::from_fn(|| admit(false)).collect();
    assert!((250..=257).contains(&others.len()), "{}", others.len());
    assert_eq!(account.refusals(), 2);
    drop(others);
    subscribers.truncate(100);
    assert!(admit(true).is_some());
    FREE.store(15 << 20, Relaxed);
    assert!(admit(true).is_none() && admit(false).is_some());
    let others: Vec<Overhead> = std::iter::from_fn(|| admit(false)).collect();
    assert_eq!(subscribers.len() + others.len(), 256);
    drop(others);
    subscribers.truncate(10);
    assert!(admit(true).is_some());
}

#[test]
fn http_payloads_have_room_while_they_are_few_or_all_can_be_copied() {
    const M: u64 = 1 << 20;
    let store = open_with(SimIo::new(), |options| options.free_memory = Some(Arc::new(|| 30 * M)));
    let (account, overheads) = (store.server.engine().account(), Overheads::default());
    let [first, second] = [(); 2].map(|()| overheads.reserve(account, 1, false).expect("room"));
    assert!(first.hold(20 * M, 0) && first.hold(M, 20 * M));
    assert!(!second.hold(M, 0));
    first.release(15 * M);
    assert!(second.hold(3 * M, M) && !second.hold(M, 4 * M));
    drop(first);
    assert!(second.hold(20 * M, 5 * M));
}

#[test]
fn the_caches_leave_room_for_the_growth_of_http_connections() {
    let store = open_with(SimIo::new(), |options| {
        options.max_memory = 64 << 20;
        options.available_memory = Some(80 << 20);
        options.affordable_memory = Some(Arc::new(|_| u64::MAX));
    });
    let (account, overheads) = (store.server.engine().account(), Overheads::default());
    for (connections_mib, budget_mib) in [(60, 44), (30, 64), (90, 16), (0, 64)] {
        let _connections = overheads.reserve(account, connections_mib << 20, false).expect("room");
        super::cold::wait_until(&store, |_| account.budget() == budget_mib << 20);
    }
}

#[test]
fn http_connections_that_lower_the_budget_do_not_stop_writes() {
    let mut store = open_with(SimIo::new(), |options| {
        options.max_memory = 64 << 20;
        options.available_memory = Some(80 << 20);
        options.affordable_memory = Some(Arc::new(|_| u64::MAX));
        options.free_memory = Some(Arc::new(|| 12 << 20));
    });
    let account = store.server.engine().account();
    account.promise(90 << 20);
    store.server.engine().sweep_now();
    assert_eq!(account.budget(), 16 << 20);
    assert_eq!(store.say("SET key value"), "OK");
}

#[test]
fn the_subscribers_of_one_channel_take_turns_in_checking_the_free_memory() {
    static FREE: AtomicU64 = AtomicU64::new(12 << 20);
    let store = open_with(SimIo::new(), |options| {
        options.free_memory = Some(Arc::new(|| FREE.load(Relaxed)));
    });
    let mut sessions = [(); 40].map(|()| store.server.connect(local_peer(3)).expect("accepted"));
    sessions.iter_mut().for_each(|it| _ = feed(&store, it, &command("SUBSCRIBE news")));
    let publish = |len| send(&store, &[b"PUBLISH", b"news", &vec![b'm'; len]]);
    assert_eq!(publish(16 << 10), "40");
    FREE.store(9 << 20, Relaxed);
    publish(4 << 10);
    let killed = sessions.iter().filter(|it| it.client().is_killed()).count();
    assert!((8..=12).contains(&killed), "{killed}");
}

#[test]
fn a_command_leaves_its_worker_while_unread_replies_hold_its_memory() {
    sim::run(1, || {
        let store = store();
        let account = store.server.engine().account();
        let mut unread = Charge::new(Purpose::Clients);
        unread.set(account, account.ceiling());
        let mut session = store.server.connect(local_peer(3)).expect("accepted");
        let mut input = command(&format!("MGET{}", " value".repeat(8)));
        for _ in 0..3 {
            let input = std::mem::take(&mut input);
            let progress = store.server.execute(&mut session, &input, &mut Vec::new(), true);
            assert_eq!((progress.next, account.waits()), (Next::Long, 1));
        }
        drop(unread);
        assert!(proceed(&store, &mut session, b"").is_some_and(|it| text(&it).len() > 8 * MIB));
        assert_eq!(account.refusals(), 0);
    });
}

#[test]
fn subscribers_can_share_a_long_message_between_short_ones() {
    let store = store();
    let mut sessions = [(); 2].map(|()| store.server.connect(local_peer(3)).expect("accepted"));
    sessions.iter_mut().for_each(|it| _ = feed(&store, it, &command("SUBSCRIBE news")));
    let texts = [&b"before"[..], &vec![b'm'; MIB], b"after"];
    texts.iter().for_each(|text| _ = send(&store, &[b"PUBLISH", b"news", text]));
    let [before, long, after] = texts.map(|text| encode(&[b"message", b"news", text]));
    let [one, other] = sessions.each_mut().map(|session| {
        let mut out = Vec::new();
        let shared = store.server.share_messages(session, &mut out).expect("the long message");
        assert!(std::mem::take(&mut out) == before && *shared == *long);
        assert!(store.server.share_messages(session, &mut out).is_none() && out == after);
        shared
    });
    assert!(Arc::ptr_eq(&one, &other));
}

#[test]
fn writes_are_refused_while_the_container_leaves_no_room_for_the_log() {
    static FREE: AtomicU64 = AtomicU64::new(100 << 20);
    let mut store = open_with(SimIo::new(), |options| {
        options.free_memory = Some(Arc::new(|| FREE.load(Relaxed)));
        options.affordable_memory = Some(Arc::new(|_| 16 << 20));
    });
    let leave = |store: &Store, mib: u64| {
        FREE.store(mib << 20, Relaxed);
        store.server.engine().sweep_now();
    };
    assert_eq!(store.say("MSET a 1 b 2"), "OK");
    leave(&store, 12);
    let script = [&b"EVAL"[..], b"return redis.call('INCR', 'a')", b"0"];
    for reply in [store.say("SET a 3"), store.say("ONCE id 60 INCR a"), send(&store, &script)] {
        assert!(reply.contains("OOM the container has no memory left"), "{reply}");
    }
    assert_eq!(store.say("GET a"), "1");
    store.write("MULTI; GET a; DEL b; EXEC");
    assert_eq!(store.say("EXISTS b"), "0");
    store.write("FERRICSTORE.REPLAY ON; SET b 5");
    assert_eq!(store.say("EVAL return(redis.pcall('INCR','b')) 0"), "6");
    store.write("FERRICSTORE.REPLAY OFF");
    leave(&store, 30);
    assert_eq!(store.say("SET a 3"), "OK");
}

fn feed(store: &Store, session: &mut Session, input: &[u8]) -> Next {
    store.server.execute(session, input, &mut Vec::new(), false).next
}

/// Three clients that have begun a SET, of which the last has to wait, and the rest of that SET.
fn uploads(store: &Store) -> ([Session; 3], Vec<u8>) {
    let mut start = encode(&[b"SET", b"k", &vec![b'v'; 5 * MIB]]);
    let rest = start.split_off(100);
    let sessions = [Next::Read, Next::Read, Next::Waiting].map(|expected| {
        let mut session = store.server.connect(local_peer(3)).expect("accepted");
        assert_eq!(feed(store, &mut session, &start), expected);
        session
    });
    (sessions, rest)
}

#[test]
fn a_large_command_waits_until_an_earlier_one_has_run() {
    let mut store = store();
    let ([mut first, _second, mut last], rest) = uploads(&store);
    assert!(last.wait_for_job(Box::new(|| ())).is_none());
    assert_eq!(store.say("INCR n"), "1");
    assert_eq!(proceed(&store, &mut first, &rest).as_ref().map(text).as_deref(), Some("OK"));
    assert!(last.wait_for_job(Box::new(|| ())).is_some());
    assert_eq!(feed(&store, &mut last, b""), Next::Read);
    assert_eq!(proceed(&store, &mut last, &rest).as_ref().map(text).as_deref(), Some("OK"));
}

#[test]
fn a_stalled_upload_is_disconnected_only_while_others_wait() {
    let store = store();
    let ([first, second, mut last], _) = uploads(&store);
    assert_eq!(store.server.dismiss(steady_ms() + 11_000), [first.id(), second.id()]);
    drop((first, second));
    assert_eq!(feed(&store, &mut last, b""), Next::Read);
    assert!(store.server.dismiss(steady_ms() + 11_000).is_empty());
}

#[test]
fn an_upload_that_has_waited_too_long_is_refused() {
    sim::run(1, || {
        let store = store();
        let ([_first, _second, mut last], rest) = uploads(&store);
        thread::sleep(Duration::from_secs(31));
        assert_eq!(feed(&store, &mut last, b""), Next::Read);
        assert!(text(&proceed(&store, &mut last, &rest).expect("a reply")).starts_with(CROWDED));
    });
}

#[test]
fn the_queues_of_all_transactions_share_the_limit() {
    let mut store = store();
    let set = encode(&[b"SET", b"key", &vec![b'v'; MIB]]);
    let mut other = store.server.connect(local_peer(3)).expect("accepted");
    proceed(&store, &mut other, &[b"MULTI\r\n".to_vec(), set.repeat(25)].concat());
    store.write("MULTI; INCR n; EXEC; MULTI");
    assert!(store.feed(&set).0[1..].starts_with(CROWDED.as_bytes()));
}

#[test]
#[ignore = "slow"]
fn a_write_whose_copies_do_not_fit_has_no_effect() {
    let mut store = store();
    let text = format!("\"{}\"", "x".repeat(100_000));
    let nested = format!("[{}0]", "[[[[[[[[0]]]]]]]],".repeat(100_000));
    store.write(&format!("JSON.SET doc $ [{}\"\"]", "\"\",".repeat(500)));
    store.write(&format!("RPUSH ids{}", " ue".repeat(20)));
    let commands: [&[&[u8]]; 5] = [
        &[b"HSET", b"new", b"field", &vec![b'v'; 25 * MIB]],
        &[b"JSON.SET", b"new", b"$", nested.as_bytes()],
        &[b"JSON.SET", b"doc", b"$[*]", text.as_bytes()],
        &[b"JSON.STRAPPEND", b"doc", b"$[*]", text.as_bytes()],
        &[b"SORT", b"ids", b"ALPHA", b"GET", b"val*", b"STORE", b"new"],
    ];
    for (number, command) in commands.into_iter().enumerate() {
        assert!(send(&store, command).starts_with(REFUSED), "{number}");
        assert_eq!([store.say("EXISTS new"), store.say("JSON.STRLEN doc $[0]")], ["0", "0"]);
    }
}

#[test]
fn messages_of_a_script_are_charged() {
    let script = "local v = redis.call('GET', 'value') \
        for i = 1, 40 do redis.call('PUBLISH', 'news', v) end";
    assert!(eval(&store(), script).starts_with(REFUSED));
}

#[test]
#[ignore = "slow"]
fn a_value_stops_growing_while_it_can_still_be_read() {
    let mut store = store();
    store.write("JSON.SET doc $ []");
    let part = format!("\"{}\"", "x".repeat(2 * MIB));
    for start in [&[&b"APPEND"[..], b"text"][..], &[b"JSON.ARRAPPEND", b"doc", b"$"]] {
        let command = [start, &[part.as_bytes()]].concat();
        let refusal = (0..20).map(|_| send(&store, &command)).find(|it| it.starts_with("OOM"));
        assert!(refusal.is_some_and(|it| it.contains("too large to load")));
    }
    assert!(send(&store, &[b"GET", b"text"]).starts_with("\"xx"));
    assert!(send(&store, &[b"JSON.GET", b"doc"]).starts_with("[\"xx"));
    store.write("JSON.DEL doc $[0]; DEL doc text");
}

#[test]
#[ignore = "slow"]
fn a_dump_beyond_the_container_is_refused_and_its_value_stays_readable() {
    let mut store = store();
    (0..50).for_each(|_| _ = send(&store, &[b"RPUSH", b"list", &vec![b'v'; MIB]]));
    assert!(send(&store, &[b"DUMP", b"list"]).starts_with(REFUSED));
    assert!(store.say("LINDEX list 7").starts_with("vvv"));
}

#[test]
#[ignore = "slow"]
fn a_large_result_of_sets_without_pages_is_stored_in_pages() {
    for command in ["SUNIONSTORE to s s", "ZUNIONSTORE to 2 s z", "ZRANGESTORE to z 0 -1"] {
        let mut store = open_with(SimIo::new(), |options| options.max_memory = 36 << 20);
        let fill = "for i = 1, 600 do local m = i .. ('0123456789'):rep(850) \
            redis.call('SADD', 's', m) redis.call('ZADD', 'z', i, m) end return 1";
        assert_eq!(eval(&store, fill), "1");
        assert_eq!(store.server.engine().stats().page_records, 0);
        assert_eq!(store.say(command), "600");
        assert!(store.server.engine().stats().page_records > 0, "{command}");
        assert_eq!(store.say("ZINTERCARD 2 to s"), "600");
    }
}

#[test]
fn an_idle_connection_keeps_no_large_buffer() {
    let mut store = store();
    let mut args = vec![&b"a-key-of-some-length"[..]; 900];
    args[0] = b"EXISTS";
    encode(&args).chunks(14_000).for_each(|packet| _ = store.feed(packet));
    store.server.dismiss(steady_ms());
    let charged = store.server.engine().account().bytes(Purpose::Clients);
    assert!((1..6 << 10).contains(&charged), "{charged}");
}
