//! The messages about a key are sent before its next writer can run.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::slot::shard_of;
use ferric_engine::Durability;
use ferric_engine::io::sim::SimIo;
use ferric_runtime::sim;
use ferric_runtime::sync::Mutex;

use crate::base::options::ServerOptions;
use crate::testing::store::{Store, command, manual, proceed};
use crate::testing::{Fixture, local_peer};

/// Whether the key `k` is in use when the channel gets its message. Each command of `others` has a
/// client of its own, which stays connected.
fn is_sent_under_lock(others: &[&str], channel: &str, input: &str) -> bool {
    sim::run(1, || {
        // Otherwise subscribers would be woken only by the commit.
        let durability = Durability::Async { interval: Durability::INTERVAL };
        let options = ServerOptions { durability, ..ServerOptions::default() };
        let store = Store(Fixture::over_with(SimIo::new(), options, manual));
        let client = |input: &[u8]| {
            let mut session = store.server.connect(local_peer(2)).expect("accepted");
            proceed(&store, &mut session, input);
            session
        };
        let _others: Vec<_> = others.iter().map(|line| client(&command(line))).collect();
        let subscriber = client(&command(&format!("SUBSCRIBE {channel}")));
        let engine = Arc::clone(store.server.engine());
        let shard = shard_of(b"k", store.server.shards());
        let is_in_use = move || {
            let mut access = engine.enter(engine.clock_ms());
            access.set_lock_timeout(Duration::ZERO);
            access.acquire(&access.key(0, shard, b"k")).is_err()
        };
        let seen = Arc::new(Mutex::new(None));
        let noted = Arc::clone(&seen);
        subscriber.on_mail(Box::new(move |_| *noted.lock() = Some(is_in_use())));
        client(format!("{}\r\n", input.replace("; ", "\r\n")).as_bytes());
        seen.lock().expect(input)
    })
}

#[test]
fn scripts_and_transactions_publish_before_they_release_their_keys() {
    for input in [
        "MULTI; INCR k; PUBLISH c m; EXEC",
        r#"EVAL "redis.call('PUBLISH', 'c', redis.call('INCR', 'k'))" 1 k"#,
        r#"EVAL "redis.call('PUBLISH', 'c', redis.call('INCR', 'k'))" 0"#,
        r#"EVAL "redis.call('PUBLISH', 'c', redis.call('EXISTS', 'k'))" 0"#,
    ] {
        assert!(is_sent_under_lock(&[], "c", input), "{input}");
    }
    assert!(!is_sent_under_lock(&[], "c", "PUBLISH c m"));
}

#[test]
fn a_keyspace_event_is_sent_before_its_key_is_released() {
    for (other, event, input) in [
        ("PING", "set", "SET k 1"),
        ("PING", "set", "MSET a 1 b 1 k 1"),
        ("MONITOR", "incrby", "INCR k"),
        ("SET k 1", "del", "DEL k"),
        ("RPUSH k a", "lpop", "BLPOP k 0"),
        ("BLPOP k 0", "lpop", "RPUSH k a"),
    ] {
        let others = ["CONFIG SET notify-keyspace-events EA", other];
        assert!(is_sent_under_lock(&others, &format!("__keyevent@0__:{event}"), input), "{input}");
    }
}
