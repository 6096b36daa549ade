//! Changes that clients make during a round.

use super::*;

/// Compaction searches for such values shard by shard, and would miss one that moves between keys
/// meanwhile.
#[test]
fn value_is_not_shared_while_its_segments_are_compacted() {
    let mut store = Store::new();
    store.put(b"from", &vec![7; 3 << 20]);
    let share = || {
        let mut access = store.enter();
        let [from, to] = [&b"from"[..], b"to"].map(|key| access.key(0, route(key, 3), key));
        let mut locked = access.lock_all([&from, &to]);
        locked.share(&from, &to, Meta::default(), Source::Deleted).expect("no error")
    };
    let everything = SegmentInfo {
        number: 0,
        region: Region::Log,
        start: 0,
        summary: Summary { end: u64::MAX, ..Summary::default() },
        live: Share::default(),
    };
    let leaving = base_rewrite::SharingBlock::announce(&store.core, &[everything]);
    assert!(!share());
    drop(leaving);
    assert!(share());
}

/// Another thread can change the records being copied at any write to an output.
#[test]
fn changes_during_compaction_are_preserved() {
    for change in 0..6 {
        let mut store = Store::new();
        for n in 0..40u8 {
            let expiry = if n % 4 == 3 { NOW + 50 } else { 0 };
            store.put_expiring(u16::from(n % 2), &[b'k', n], &[n; 1_000], expiry);
        }
        store.seal();
        store.delete(0, b"k\x00");
        // The hook runs in the middle of the round, on the compaction thread, without a lock held.
        let (core, clock) = (Arc::clone(&store.core), Arc::clone(&store.clock));
        let fired = Arc::new(std::sync::atomic::AtomicBool::new(false));
        let once = Arc::clone(&fired);
        let merging = thread::current().id();
        store.io.on_call(Box::new(move |_, _| {
            let ours = thread::current().id() == merging;
            if !ours || once.swap(true, std::sync::atomic::Ordering::SeqCst) {
                return;
            }
            let mut access = Access::new(&core, NOW);
            let key = |n: u8| [b'k', n];
            match change {
                0 => {
                    for n in 0..20u8 {
                        let bytes = key(n);
                        let key = access.key(u16::from(n % 2), route(&bytes, 3), &bytes);
                        access.lock(&key).put(&key, Meta::default(), b"changed").unwrap();
                    }
                }
                1 => {
                    for n in 0..20u8 {
                        let bytes = key(n);
                        let key = access.key(u16::from(n % 2), route(&bytes, 3), &bytes);
                        access.lock(&key).delete(&key).unwrap();
                    }
                }
                2 => access.flush(&[0]).unwrap(),
                3 => access.swap(0, 1).unwrap(),
                4 => {
                    access.flush(&[0]).unwrap();
                    access.swap(0, 1).unwrap();
                    let bytes = key(2);
                    let key = access.key(1, route(&bytes, 3), &bytes);
                    access.lock(&key).put(&key, Meta::default(), b"changed").unwrap();
                }
                _ => clock.set(NOW + 5_000),
            }
        }));
        assert!(store.round(Effort::Everything).expect("merge"));
        assert!(fired.load(std::sync::atomic::Ordering::SeqCst));
        store.io.on_call(Box::new(|_, _| {}));
        match change {
            0 | 1 => {
                for n in 0..20u8 {
                    let at = (u16::from(n % 2), vec![b'k', n]);
                    store.model.remove(&at);
                    if change == 0 {
                        store.model.insert(at, (b"changed".to_vec(), 0));
                    }
                }
            }
            2 => store.model.retain(|(space, _), _| *space != 0),
            3 | 4 => {
                if change == 4 {
                    store.model.retain(|(space, _), _| *space != 0);
                }
                store.model = std::mem::take(&mut store.model)
                    .into_iter()
                    .map(|((s, k), v)| ((1 - s, k), v))
                    .collect();
                if change == 4 {
                    store.model.insert((1, vec![b'k', 2]), (b"changed".to_vec(), 0));
                }
            }
            _ => store.pass(5_000),
        }
        store.sweep();
        store.check();
        store.publish();
        store.check();
        store.seal();
        store.merge();
    }
}
