//! Work on pages beside reserved shards. The clock is simulated, so it advances only while every
//! thread waits.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::slot::shard_of;
use ferric_engine::Keep;
use ferric_runtime::{sim, thread, time};

use super::keyed::{add, member};
use super::store::{LITTLE_MEMORY, Store};
use crate::testing::encode;

/// Less than the background work waits for one reserved shard.
const NO_TIMEOUT: Duration = Duration::from_secs(1);

/// A transaction that waits for a conversion keeps its shards reserved.
#[test]
fn a_conversion_does_not_wait_for_the_collector() {
    sim::run(1, || {
        let mut store = Store::new(2000, u64::MAX);
        let shard = shard_of(b"list", 3);
        let other = (0..).map(|n| format!("s{n}")).find(|it| shard_of(it.as_bytes(), 3) != shard);
        store.run(&format!("RPUSH list {}", (0..100).map(member).collect::<Vec<_>>().join(" ")));
        let engine = Arc::clone(store.engine());
        let mut access = engine.enter(store.now_ms);
        let key = access.key(0, shard, b"list");
        let waited = access.lock(&key).suspend(&[], Keep::Keys, || {
            // The collector begins to wait for the list.
            thread::sleep(Duration::from_millis(200));
            let (began, before) = (time::now(), store.stats().page_records);
            add(&mut store, "SADD", &other.expect("a key"), 0..300);
            while store.stats().page_records == before && time::since(began) < NO_TIMEOUT {
                thread::sleep(Duration::from_millis(1));
            }
            time::since(began)
        });
        assert!(waited.is_ok_and(|it| it < NO_TIMEOUT), "{waited:?}");
    });
}

#[test]
fn a_script_that_has_waited_for_the_disk_does_not_wait_for_its_own_reservation() {
    sim::run(1, || {
        let mut store = Store::new(2000, LITTLE_MEMORY);
        (0..40).for_each(|n| _ = store.run(&format!("SET s{n} {}", "x".repeat(20_000))));
        add(&mut store, "HSET", "k", 0..600);
        assert!(store.page_records() > 0);
        let mut store = store.reopened();
        let script = b"for i=0,19 do redis.call('GET','s'..i) end \
            for i=1,150 do redis.call('HSET','k',i,string.rep('x',10000)) end return 1";
        let began = time::now();
        assert_eq!(store.send(&encode(&[b"EVAL", script, b"0"])), b":1\r\n");
        assert!(store.cold_stops > 0 && store.long_calls > 0);
        assert!(time::since(began) < NO_TIMEOUT, "{:?}", time::since(began));
    });
}
