//! A follower that indexes on several threads.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Meta, Op};
use ferric_runtime::{sim, thread};

use super::{Node, Pair, SHARDS};
use crate::common::{NOW, first_seed, get, key, route};

/// Applies one frame with the keys `a` to `d` while the shard of `a` is locked. Returns whether `b`
/// and `d`, which are in the other shard, are indexed meanwhile.
fn indexed_beside_a_locked_shard(is_c_reserved: bool) -> [bool; 2] {
    assert_ne!(route(b"a", SHARDS), route(b"b", SHARDS));
    let mut pair = Pair::new();
    pair.follower = Node::with(SimIo::new(), |options| {
        options.identity = Some(pair.leader.engine.identity());
        options.threads = 4;
        options.tuning.min_records_per_thread = 1;
    });
    pair.ship(1);
    let leader = Arc::clone(&pair.leader.engine);
    let follower = Arc::clone(&pair.follower.engine);

    let mut access = leader.enter(NOW);
    let space_of_c = if is_c_reserved { leader.reserved_space() } else { 0 };
    let names = [(0, b"a"), (0, b"b"), (space_of_c, b"c"), (0, b"d")];
    let keys = names.map(|(space, name)| key(&leader, &access, space, name));
    let puts = keys.map(|key| Op::Put { key, meta: Meta::default(), value: b"new" });
    access.lock_all(&keys).write(&puts).expect("written");
    drop(access);

    let lsn = leader.written();
    let indexed = thread::scope(|scope| {
        let mut access = follower.enter(NOW);
        let _locked = access.lock(&key(&follower, &access, 0, b"a"));
        scope.spawn(|| pair.replicate(lsn, 1));
        thread::sleep(std::time::Duration::from_secs(1));
        follower.commit(u64::MAX);
        assert!(!follower.is_durable(lsn), "the frame is not whole");
        [b"b", b"d"].map(|name| get(&follower, name).is_some())
    });
    assert!([b"a", b"b", b"d"].iter().all(|name| get(&follower, *name).is_some()));
    indexed
}

#[test]
fn records_of_different_shards_are_indexed_side_by_side() {
    assert_eq!(sim::run(first_seed(), || indexed_beside_a_locked_shard(false)), [true, true]);
}

#[test]
fn no_record_overtakes_one_of_the_reserved_key_space() {
    assert_eq!(sim::run(first_seed(), || indexed_beside_a_locked_shard(true)), [true, false]);
}
