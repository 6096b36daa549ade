//! Followers get the same values, and a cluster that is not finalized keeps its format.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferric_commands::slot;
use ferric_engine::replica::{FrameInfo, Identity, Replication};
use ferric_engine::{Format, Keep, PageError};
use ferric_values::StoredValue;
use ferric_values::list::{End, List};
use ferric_values::page::PageFault;
use parking_lot::Mutex;

use crate::store::{SHARDS, Store};
use crate::{bulk, meter, noise};

#[derive(Default)]
struct Cluster {
    format: Format,
    sealed: Mutex<Vec<FrameInfo>>,
    written: AtomicU64,
}

impl Replication for Cluster {
    fn sealed(&self, frame: FrameInfo) {
        self.sealed.lock().push(frame);
    }

    fn written(&self, number: u64, _: u32) {
        self.written.fetch_max(number, Ordering::SeqCst);
    }

    fn format(&self) -> Format {
        self.format
    }
}

fn node(format: Format) -> (Store, Arc<Cluster>) {
    let cluster = Arc::new(Cluster { format, ..Cluster::default() });
    let replication = Arc::clone(&cluster);
    let store = Store::with(move |options| {
        options.replication = Some(Arc::clone(&replication) as _);
        options.identity = Some(Identity::new(1, 2, 22));
    });
    (store, cluster)
}

/// Commits all that the leader has written; returns the bytes of its frames.
fn replicate(leader: &Store, cluster: &Cluster, follower: &Store) -> usize {
    let (leader, follower, mut bytes) = (leader.engine(), follower.engine(), 0);
    while !leader.is_durable(leader.written()) {
        leader.sync();
        let written = cluster.written.load(Ordering::SeqCst);
        for frame in std::mem::take(&mut *cluster.sealed.lock()) {
            let frame = leader.read_frame(&frame).expect("it was just sealed");
            follower.receive(&frame).expect("the next frame");
            bytes += frame.len();
        }
        [leader, follower].iter().for_each(|engine| engine.commit(written));
    }
    bytes
}

#[test]
fn a_follower_gets_changes_of_large_strings_in_every_format() {
    let _shared = meter::shared();
    for format in [Format::V4, Format::V5, Format::V6] {
        let (mut leader, cluster) = node(format);
        let (mut follower, _) = node(format);
        leader.engine().lead(1).expect("an empty log");
        let mut value = noise(200_000);
        leader.call(&[b"SET", b"key", &value]);
        replicate(&leader, &cluster, &follower);
        for n in 0..70u64 {
            leader.run(&format!("EXPIREAT key {}", 4_000_000_000 + n));
            assert!(replicate(&leader, &cluster, &follower) < 200);
            if n == 30 {
                assert!(follower.call(&[b"GET", b"key"]) == bulk(&value));
            }
        }
        leader.run("SETRANGE key 300000 end");
        leader.run("SETRANGE new 100000 end");
        let has_zeros = replicate(&leader, &cluster, &follower) > 200_000;
        assert_eq!(has_zeros, format == Format::V4, "format 4 has no gaps");
        value.resize(300_000, 0);
        value.extend(b"end");
        assert_eq!(follower.engine().stats().objects_loaded, 1);
        for mut store in [follower.crashed(), follower, leader] {
            assert_eq!(store.run("EXPIRETIME key"), ":4000000069");
            assert!(store.call(&[b"GET", b"key"]) == bulk(&value));
            assert!(store.call(&[b"GET", b"new"]) == bulk(&value[200_000..]));
        }
    }
}

#[test]
fn a_follower_gets_the_deltas_of_small_collections_in_every_format() {
    let _shared = meter::shared();
    for format in [Format::V4, Format::V5, Format::V6] {
        let (mut leader, cluster) = node(format);
        let (mut follower, _) = node(format);
        leader.engine().lead(1).expect("an empty log");
        leader.run(&format!("HSET hash long {:0600}", 0));
        leader.run(&format!("RPUSH list {:0600}", 0));
        let contents =
            |store: &mut Store| [store.run("HGETALL hash"), store.run("LRANGE list 0 -1")];
        for n in 0..100 {
            leader.run(&format!("HSET hash short {n}"));
            leader.run(&format!("LPUSH list {n}"));
            let bytes = replicate(&leader, &cluster, &follower);
            if n == 30 {
                assert!(bytes < 400, "{bytes}");
                assert_eq!(contents(&mut follower), contents(&mut leader));
            }
        }
        for mut store in [follower.crashed(), follower] {
            assert_eq!(contents(&mut store), contents(&mut leader));
        }
    }
}

#[test]
fn a_follower_keeps_an_object_whose_expiry_and_contents_change_in_one_frame() {
    let _shared = meter::shared();
    let ((mut leader, cluster), (mut follower, _)) = (node(Format::NEWEST), node(Format::NEWEST));
    leader.engine().lead(1).expect("an empty log");
    leader.call(&[b"SET", b"key", &noise(200_000)]);
    for n in 1..=10 {
        leader.run("EXPIREAT key 4000000000");
        replicate(&leader, &cluster, &follower);
        leader.run("EXPIREAT key 4000000001");
        leader.run("APPEND key x");
        replicate(&leader, &cluster, &follower);
        assert_eq!(follower.run("STRLEN key"), format!(":{}", 200_000 + n));
    }
    assert_eq!(follower.engine().stats().objects_loaded, 1);
}

#[test]
fn a_long_read_of_pages_on_a_follower_does_not_block_replication() {
    let _shared = meter::shared();
    let ((mut leader, cluster), (mut follower, _)) = (node(Format::NEWEST), node(Format::NEWEST));
    leader.engine().lead(1).expect("an empty log");
    assert_eq!(leader.run("CONFIG SET page-size 100"), "+OK");
    (0..2).for_each(|_| drop(leader.run(&format!("RPUSH list{}", " element".repeat(50)))));
    replicate(&leader, &cluster, &follower);
    assert_eq!(follower.run("LLEN list"), ":100");

    let mut access = follower.engine().enter(0);
    let key = access.key(0, slot::shard_of(b"list", SHARDS), b"list");
    let read = access.lock(&key).read_pages(&key, Keep::Pages, |entry, pages| {
        let mut other = follower.engine().enter(0);
        other.set_lock_timeout(Duration::from_secs(10));
        assert!(other.acquire(&key).is_ok(), "replication would wait for the shard");
        drop(other);
        leader.run("DEL list");
        while leader.engine().stats().page_records > 0 {
            leader.engine().tidy_pages();
        }
        replicate(&leader, &cluster, &follower);
        let view = StoredValue::<List>::of(entry).expect("a list").view;
        view.visit::<PageFault>(0..100, End::Left, pages, |_| Ok(ControlFlow::Continue(())))
    });
    // An error sends a follower's read to the leader.
    assert_eq!(read.expect("a root").map_err(|fault| fault.error), Err(PageError::Deleted));
}

#[test]
fn new_stream_state_reaches_a_follower_and_needs_format_5() {
    let _shared = meter::shared();
    for format in [Format::V4, Format::V5, Format::V6] {
        let ((mut leader, cluster), (follower, _)) = (node(format), node(format));
        leader.engine().lead(1).expect("an empty log");
        (1..=3).for_each(|n| drop(leader.run(&format!("XADD s {n} f {}", "x".repeat(900)))));
        leader.run("XGROUP CREATE s g 0");
        leader.run("XREADGROUP GROUP g alice STREAMS s >");
        assert_eq!(leader.run("XACKDEL s g ACKED IDS 1 2"), "*1 :1");
        for command in [
            "XNACK s g FAIL IDS 1 1",
            "XCFGSET s IDMP-MAXSIZE 5",
            "XADD s IDMP p a * f v",
            "XIDMPRECORD s p b 1",
        ] {
            let is_refused = leader.run(command).contains("until the cluster is finalized");
            assert_eq!(is_refused, format == Format::V4, "{command}");
        }
        replicate(&leader, &cluster, &follower);
        let expected = leader.run("XINFO STREAM s FULL");
        assert_eq!(
            expected.contains("nacked-count :1") && expected.contains("iids-added :2"),
            format >= Format::V5
        );
        for mut store in [follower.crashed(), follower] {
            assert_eq!(store.run("XINFO STREAM s FULL"), expected);
        }
    }
}

#[test]
fn hashes_sets_and_sorted_sets_get_pages_only_in_format_6_and_reach_a_follower() {
    let _shared = meter::shared();
    for format in [Format::V5, Format::V6] {
        let ((mut leader, cluster), (follower, _)) = (node(format), node(format));
        leader.engine().lead(1).expect("an empty log");
        assert_eq!(leader.run("CONFIG SET page-size 500"), "+OK");
        for n in 0..120 {
            // The follower has objects to keep up to date, and gets a conversion in between.
            let (name, old) = (format!("{n:0100}"), format!("{:0100}", n / 3));
            for command in [format!("HSET h {name} {n}"), format!("SADD s {name}")] {
                assert_eq!(leader.run(&command), ":1");
            }
            leader.run(&format!("ZADD z {n} {name} -{n} {old}"));
            if n % 30 == 29 {
                leader.engine().tidy_pages();
                replicate(&leader, &cluster, &follower);
            }
        }
        assert_eq!(leader.run("ZUNIONSTORE union 2 z s"), ":120");
        replicate(&leader, &cluster, &follower);
        assert_eq!(follower.engine().stats().page_records > 0, format == Format::V6);
        let field = format!("HGET h {:0100}", 7);
        let reads = [&field, "HLEN h", "SORT s ALPHA", "ZRANGE union 0 -1 WITHSCORES"];
        for mut store in [follower.crashed(), follower] {
            reads.iter().for_each(|read| assert_eq!(store.run(read), leader.run(read), "{read}"));
        }
    }
}
