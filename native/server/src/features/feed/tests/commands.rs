//! Events, options, permissions and blocking.

use ferric_runtime::thread;

use super::*;
use crate::testing::{local_peer, outlive_ttl};

#[test]
fn each_kind_of_write_has_its_event() {
    let mut store = open(SimIo::new());
    let mut cursor = store.cursor();
    let (long, huge) = ("x".repeat(100_000), "y".repeat((1 << 20) + 1));
    for (commands, expected) in [
        ("SET a 1", "set 0 a string nil 1, |"),
        ("INCR a", "set 0 a string nil 2, |"),
        ("PEXPIREAT a 4102444800000", "set 0 a string 4102444800000 2, |"),
        ("RENAME a b", "delete 0 a, set 0 b string 4102444800000 2, |"),
        ("MOVE b 3", "delete 0 b, set 3 b string 4102444800000 2, |"),
        ("DEL nothing; GET b", ""),
        ("HSET h f v", "changed 0 h hash nil, |"),
        ("HPEXPIREAT h 4102444800000 FIELDS 1 f", "changed 0 h hash 4102444800000, |"),
        ("HDEL h f", "delete 0 h, |"),
        (&format!("RPUSH l {long}; RPUSH l x"), "changed 0 l list nil, |, changed 0 l list nil, |"),
        ("RENAME l m", "changed 0 m list nil, delete 0 l, |"),
        ("PEXPIREAT m 4102444800000", "changed 0 m list 4102444800000, |"),
        (&format!("SET huge {huge}"), "changed 0 huge string nil, |"),
        ("SETRANGE sparse 100000 x", "changed 0 sparse string nil, |"),
        ("SWAPDB 0 3", "swap 0 3, |"),
        ("SET c 1", "set 0 c string nil 1, |"),
        ("FLUSHALL", "flush 0, flush 3, |"),
        ("SELECT 3; SET d 1", "set 3 d string nil 1, |"),
        ("MULTI; SET e 1; SWAPDB 3 1; FLUSHDB; EXEC", "flush 1, swap 1 3, set 1 e string nil 1, |"),
    ] {
        store.write(commands);
        let sorted = |events: &str| {
            let mut events: Vec<_> = events.split(", ").map(str::to_owned).collect();
            // A rename's two records may be in either order.
            if commands.starts_with("RENAME") || commands.starts_with("MOVE") {
                events.sort();
            }
            events
        };
        let events = store.events(&mut cursor, "COUNT 1");
        assert_eq!(sorted(&events), sorted(expected), "{commands:.40}");
    }
}

#[test]
fn a_short_string_has_its_value_in_each_event_however_often_it_changes() {
    let mut store = open(SimIo::new());
    let mut value = "x".repeat(900);
    store.write(&format!("SET k {value}"));
    let mut cursor = store.cursor();
    for change in ["APPEND k y", "SETRANGE k @ y", "BITFIELD k SET u8 #@ 121"].repeat(10) {
        store.write(&change.replace('@', &value.len().to_string()));
        value.push('y');
        assert_eq!(store.events(&mut cursor, ""), format!("set 0 k string nil {value}, |"));
    }
}

#[test]
fn old_frames_name_the_databases_of_their_time() {
    let mut store = open(SimIo::new());
    store.write("SET a 0; FLUSHDB; SWAPDB 0 5");
    let mut cursor = store.cursor();
    store.write("SET a 1; SWAPDB 0 1; SET b 2; FLUSHALL; SET c 3");
    let mut store = open(crash_image(&store, 1));
    assert_eq!(
        store.events(&mut cursor, ""),
        "set 0 a string nil 1, |, swap 0 1, |, set 0 b string nil 2, |, flush 0, flush 1, |, \
         set 0 c string nil 3, |"
    );
}

#[test]
fn expiry_has_no_event_but_eviction_has() {
    let mut store = open(SimIo::new());
    store.write("SET brief 1 PX 1; SET kept 1");
    let mut cursor = store.cursor();
    outlive_ttl(1);
    store.server.engine().sweep_now();
    store.write("GET brief");
    assert_eq!(store.events(&mut cursor, ""), "");
    store.write("CONFIG SET maxmemory-policy allkeys-random maxmemory 1; DBSIZE");
    store.server.engine().sweep_now();
    store.write("PING");
    assert_eq!(store.events(&mut cursor, ""), "delete 0 kept, |");
}

#[test]
fn hidden_keys_never_appear() {
    let mut store = open(SimIo::new());
    let mut cursor = store.cursor();
    store.write("CONFIG SET page-size 1024; ACL SETUSER u on >p; FERRICSTORE.TOKEN CREATE u");
    store.write("FERRICSTORE.CONSUMER SET c $; ONCE id 60 PING");
    let library = b"#!lua name=l\nredis.register_function('f', function() return 1 end)";
    store.feed(&encode(&[b"FUNCTION", b"LOAD", library]));
    for _ in 0..30 {
        store.write(&format!("RPUSH paged {}", "x".repeat(900)));
    }
    store.server.engine().tidy_pages();
    store.write("DEL paged");
    store.server.engine().tidy_pages();
    store.write("PING");
    let events = store.events(&mut cursor, "");
    let others: Vec<_> = events.split(", ").filter(|it| !it.contains(" 0 paged")).collect();
    assert!(others.len() > 30 && others.iter().all(|it| *it == "|"), "{others:?}");
}

#[test]
fn replies_are_bounded_and_continue_within_a_frame() {
    let mut store = open(SimIo::new());
    let mut cursor = store.cursor();
    let pairs: Vec<_> = (0..5).map(|n| format!("k{n} {}", "x".repeat(600_000))).collect();
    store.write(&format!("MSET {}", pairs.join(" ")));
    let pages = [(); 4].map(|()| store.page(&mut cursor, "COUNT 1000"));
    assert_eq!(pages.each_ref().map(Vec::len), [2, 2, 2, 0]);
    assert_eq!((pages[2][0]["value"].len(), &pages[2][1]["cursor"]), (600_000, &cursor));
}

#[test]
fn match_and_key_permissions_filter_events_but_not_flushes() {
    let mut store = open(SimIo::new());
    let start = store.cursor();
    store.write("MSET app:1 a other b; SET in:1 c; SET else:1 d; SET sel:1 e; FLUSHALL");
    let events = store.events(&mut start.clone(), "MATCH app:*");
    assert_eq!(events, "set 0 app:1 string nil a, |, flush 0, |");
    store.write("ACL SETUSER u on >p +@read ~app:* %W~in:*");
    store.write("ACL SETUSER u (+get ~else:*) (+ferricstore.changes ~sel:*); AUTH u p");
    let events = store.events(&mut start.clone(), "");
    assert_eq!(events, "set 0 app:1 string nil a, |, set 0 sel:1 string nil e, |, flush 0, |");
}

#[test]
fn resp3_events_are_maps() {
    let mut store = open(SimIo::new());
    let cursor = store.cursor();
    store.write("SET k v");
    store.run("HELLO 3");
    let event = "%6\r\n$5\r\nevent\r\n$3\r\nset\r\n$2\r\ndb\r\n:0\r\n$3\r\nkey\r\n$1\r\nk\r\n\
                 $4\r\ntype\r\n$6\r\nstring\r\n$10\r\nexpires_at\r\n_\r\n\
                 $5\r\nvalue\r\n$1\r\nv\r\n%2";
    assert!(store.run(&format!("FERRICSTORE.CHANGES {cursor}")).contains(event));
}

#[test]
fn wrong_calls_are_refused() {
    let mut store = open(SimIo::new());
    for (call, error) in [
        ("FERRICSTORE.CHANGES 0", "ERR invalid cursor"),
        ("FERRICSTORE.CHANGES $ COUNT", "ERR syntax"),
        ("FERRICSTORE.CHANGES $ TYPE hash", "ERR syntax"),
        ("FERRICSTORE.CHANGES $ COUNT 0", "ERR COUNT must"),
        ("FERRICSTORE.CHANGES $ BLOCK -1", "ERR timeout is negative"),
        ("FERRICSTORE.CONSUMER SET c 00", "ERR invalid cursor"),
        ("EVAL return(redis.call('ferricstore.changes','$')) 0", "ERR This Redis command is not"),
        ("ONCE id 60 FERRICSTORE.CHANGES $", "ERR 'ferricstore.changes' cannot"),
        ("MULTI", "OK"),
        ("FERRICSTORE.CHANGES $", "ERR Command not allowed inside a transaction"),
    ] {
        let reply = store.say(call);
        assert!(reply.starts_with(error), "{call}: {reply}");
    }
}

#[test]
fn a_blocked_consumer_wakes_for_a_match_and_times_out_with_its_progress() {
    let mut store = open(SimIo::new());
    let mut consumer = store.server.connect(local_peer(2)).expect("accepted");
    let start = store.cursor();
    let call = command(&format!("FERRICSTORE.CHANGES {start} MATCH a* BLOCK 3600000"));
    assert_eq!(proceed(&store, &mut consumer, &call), None);
    store.write("SET other 1");
    wait(|wake| consumer.on_unblocked(wake).is_none());
    assert_eq!(proceed(&store, &mut consumer, b""), None);
    consumer.end_wait();
    let reply = proceed(&store, &mut consumer, b"").expect("a reply");
    assert_eq!(text(&reply), format!("{} ", store.cursor()));

    assert_eq!(proceed(&store, &mut consumer, &call), None);
    store.write("SET a 1");
    wait(|wake| consumer.on_unblocked(wake).is_none());
    let reply = proceed(&store, &mut consumer, b"").expect("a reply");
    assert_eq!(fields(&items(&items(&reply)[1])[0])["key"], "a");
}

#[test]
fn with_async_durability_events_wait_for_the_sync() {
    let mut store = Store(Fixture::asynchronous());
    store.say("SET before 1");
    let mut cursor = store.cursor();
    let stopped = store.stop_disk();
    store.say("SET after 1");
    assert_eq!(store.events(&mut cursor, ""), "");
    drop(stopped);
    store.write("PING");
    assert_eq!(store.events(&mut cursor, ""), "set 0 after string nil 1, |");
}

#[test]
fn an_event_loop_never_reads_the_disk() {
    let mut store = open(SimIo::new());
    let mut cursor = store.cursor();
    store.write("SET a 1");
    store.fill(4);
    store.server.engine().close().expect("it closes");
    let mut store = open_with(store.disk.clone(), |options| {
        manual(options);
        options.max_memory = 1;
    });
    let thread = thread::current().id();
    store.disk.on_call(Box::new(move |_, _| assert_ne!(thread::current().id(), thread)));
    let call = command(&format!("FERRICSTORE.CHANGES {cursor} COUNT 1"));
    let mut session = store.server.connect(local_peer(2)).expect("accepted");
    assert_eq!(store.server.execute(&mut session, &call, &mut Vec::new(), false).next, Next::Long);
    store.disk.on_call(Box::new(|_, _| ()));
    assert_eq!(store.events(&mut cursor, "MATCH a"), "set 0 a string nil 1, |");
}

#[test]
fn a_conversion_has_no_event() {
    let mut store = open(SimIo::new());
    let text = "x".repeat(900);
    for n in 0..30 {
        store.write(&format!("HSET h {n}{text} 1; SADD s {n}{text}; ZADD z 1 {n}{text}"));
        store.write(&format!("RPUSH l {text}"));
    }
    let mut cursor = store.cursor();
    store.write("CONFIG SET page-size 1024");
    store.server.engine().tidy_pages();
    store.write("PING");
    assert!(store.server.engine().stats().page_records > 60);
    assert_eq!(store.events(&mut cursor, "COUNT 1"), "");
}

#[test]
fn a_value_with_pages_has_one_event_for_each_change() {
    let mut store = open(SimIo::new());
    let text = "x".repeat(900);
    store.write(&format!("CONFIG SET page-size 1024; SADD s a{text} b{text}"));
    store.server.engine().tidy_pages();
    store.write("PING");
    let (mut cursor, written) = (store.cursor(), store.server.engine().stats().pages_written);
    for n in 0..40 {
        // Without a sync between them, so that the second may share the frame of a write-back.
        store.ask(&format!("SADD s {n}{text} {n}y{text} {n}z{text}"));
        store.write(&format!("PEXPIREAT s {}", 4_102_444_800_000_u64 + n));
        store.server.engine().tidy_pages();
        store.write("PING");
        let events = store.events(&mut cursor, "COUNT 1");
        assert!(events.contains(&(4_102_444_800_000 + n).to_string()), "{events}");
        assert!(events.matches("changed 0 s").count() <= 2, "{events}");
    }
    assert!(store.server.engine().stats().pages_written > written + 40);
    store.write("SUNIONSTORE t s");
    assert_eq!(store.events(&mut cursor, ""), "changed 0 t set nil, |");
}

#[test]
fn a_user_sees_only_the_events_of_its_databases() {
    let mut store = open(SimIo::new());
    let mut cursor = store.cursor();
    let commands = "SET k zero,FLUSHDB,SELECT 1,SET k one,SELECT 0,SWAPDB 2 3,SWAPDB 0 1,\
        ACL SETUSER app on nopass ~* +@all db=1,AUTH app any";
    commands.split(',').for_each(|command| _ = store.run(command));
    let events = store.page(&mut cursor, "");
    let events = events.iter().filter_map(|it| Some(format!("{} {}", it["event"], it.get("db")?)));
    assert_eq!(events.collect::<Vec<_>>(), ["set 1", "swap 0"]);
}
