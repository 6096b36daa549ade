//! Work that does not fit in memory is refused whole, and work that fits is not.

use ferric_engine::account::Purpose;
use ferric_engine::io::sim::SimIo;

use crate::base::clock::steady_ms;
use crate::base::progress::Next;
use crate::testing::store::{Store, open_with, proceed, text};
use crate::testing::{encode, local_peer};

const MIB: usize = 1 << 20;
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
fn input_is_charged_until_it_would_exhaust_the_container() {
    let mut store = store();
    store.feed(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$400000000\r\n");
    let part = vec![0; MIB];
    let taken = (0..200).take_while(|_| store.feed(&part).1.next == Next::Read).count();
    assert!((32..90).contains(&taken), "{taken}");
    assert!(store.server.engine().account().bytes(Purpose::Clients) > 32 << 20);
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
