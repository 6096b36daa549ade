//! Models of the state that requests consult without a common lock.

use std::sync::Arc;

use loom::thread::{self, JoinHandle};

use crate::base::sparse::Sparse;
use crate::base::sync::Ordering::{Relaxed, SeqCst};
use crate::base::sync::{AtomicU64, Mutex};
use crate::calls::{Calls, Emptied};
use crate::explore;
use crate::keyspace::size_bound::{Ceiling, MAX_SLACK_BYTES, SizeBound};

fn spawn<S: 'static, R: 'static>(state: &Arc<S>, run: fn(&S) -> R) -> JoinHandle<R> {
    let state = Arc::clone(state);
    thread::spawn(move || run(&state))
}

fn join<R>(thread: JoinHandle<R>) -> R {
    thread.join().expect("it has not failed")
}

/// A drain that finds no call sees all writes, and none follows.
pub fn no_call_outlasts_a_drain() {
    explore(3, || {
        let state = Arc::<(Calls, AtomicU64)>::default();
        let callers = [(); 2].map(|()| {
            spawn(&state, |(calls, writes)| {
                if let Some(_counted) = calls.begin() {
                    writes.fetch_add(1, Relaxed);
                }
            })
        });
        let (calls, writes) = &*state;
        calls.begin_drain();
        let drained_at = calls.have_ended().then(|| writes.load(Relaxed));
        callers.into_iter().for_each(join);
        assert!(calls.have_ended());
        assert!(drained_at.is_none_or(|seen| seen == writes.load(Relaxed)));
    });
}

/// Once a fence has passed, it sees each write that was admitted before a pause.
pub fn no_write_outlasts_a_fence() {
    explore(3, || {
        let state = Arc::<(Calls, AtomicU64, AtomicU64)>::default();
        let writer = spawn(&state, |(calls, pauses, writes)| {
            for _ in 0..2 {
                let _counted = calls.admit();
                if pauses.load(SeqCst) == 0 {
                    writes.fetch_add(1, Relaxed);
                }
            }
        });
        let (calls, pauses, writes) = &*state;
        pauses.fetch_add(1, SeqCst);
        let mut emptied = Emptied::default();
        let passed_at =
            (0..2).any(|_| calls.has_passed(&mut emptied)).then(|| writes.load(Relaxed));
        join(writer);
        assert!(calls.has_passed(&mut emptied));
        assert!(passed_at.is_none_or(|seen| seen == writes.load(Relaxed)));
    });
}

/// A client registers and then reads its key under the shard's lock. It sees a write, or the writer
/// sees it, although another client leaves the same stripe meanwhile.
pub fn a_writer_misses_no_watcher() {
    explore(3, || {
        let state = Arc::<(Sparse<Vec<&str>>, Mutex<bool>)>::default();
        let (stripe, shard) = &*state;
        stripe.change(|keys| keys.push("other"));
        let other = spawn(&state, |(stripe, _)| stripe.change(|keys| keys.remove(0)));
        let writer = spawn(&state, |(stripe, shard)| {
            let mut is_written = shard.lock();
            *is_written = true;
            stripe.read().is_some_and(|keys| keys.contains(&"key"))
        });
        stripe.change(|keys| keys.push("key"));
        let has_seen_write = *shard.lock();
        join(other);
        assert!(join(writer) || has_seen_write);
    });
}

/// While two shards grow and shrink, the bound never leaves one out, and it loses no change.
pub fn the_size_bound_covers_every_shard() {
    const BYTES: u64 = 1 << 20;
    explore(3, || {
        let bound = Arc::<SizeBound>::default();
        let shards = [(); 2].map(|()| Ceiling::new(&bound, BYTES)).map(|mut ceiling| {
            thread::spawn(move || {
                ceiling.grow_to(3 * BYTES);
                ceiling.shrink_to(2 * BYTES);
            })
        });
        assert!((2 * BYTES..=2 * (3 * BYTES + MAX_SLACK_BYTES)).contains(&bound.bytes()));
        shards.into_iter().for_each(join);
        assert!((4 * BYTES..=2 * (2 * BYTES + MAX_SLACK_BYTES)).contains(&bound.bytes()));
    });
}
