//! Followers get the same values, and a cluster that is not finalized writes only format 4.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferric_engine::replica::{Agreement, FrameAt, Identity};
use parking_lot::Mutex;

use crate::store::Store;
use crate::{bulk, meter, noise};

#[derive(Default)]
struct Cluster {
    is_finalized: bool,
    sealed: Mutex<Vec<FrameAt>>,
    written: AtomicU64,
}

impl Agreement for Cluster {
    fn sealed(&self, frame: FrameAt) {
        self.sealed.lock().push(frame);
    }

    fn written(&self, number: u64, _: u32) {
        self.written.fetch_max(number, Ordering::SeqCst);
    }

    fn is_finalized(&self) -> bool {
        self.is_finalized
    }
}

fn node(is_finalized: bool) -> (Store, Arc<Cluster>) {
    let cluster = Arc::new(Cluster { is_finalized, ..Cluster::default() });
    let agreement = Arc::clone(&cluster);
    let store = Store::with(move |options| {
        options.agreement = Some(Arc::clone(&agreement) as _);
        options.identity = Some(Identity::new(1, 2, 22));
    });
    (store, cluster)
}

/// Commits all that the leader has written; returns the bytes of its frames.
fn replicate(leader: &Store, cluster: &Cluster, follower: &Store) -> usize {
    let (leader, follower, mut bytes) = (leader.engine(), follower.engine(), 0);
    while !leader.is_durable(leader.written()) {
        leader.commit();
        let written = cluster.written.load(Ordering::SeqCst);
        for frame in std::mem::take(&mut *cluster.sealed.lock()) {
            let frame = leader.read_frame(&frame).expect("it was just sealed");
            follower.receive(&frame).expect("the next frame");
            bytes += frame.len();
        }
        [leader, follower].iter().for_each(|engine| engine.agree(written));
    }
    bytes
}

#[test]
fn a_follower_gets_changes_of_large_strings_in_both_formats() {
    let _shared = meter::shared();
    for is_finalized in [false, true] {
        let ((mut leader, cluster), (mut follower, _)) = (node(is_finalized), node(is_finalized));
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
        assert_eq!(has_zeros, !is_finalized, "format 4 has no gaps");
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
