//! Random writes between random rounds of compaction.

use super::*;

struct Rng(u64);

impl Rng {
    /// splitmix64 (Steele, Lea, Flood, OOPSLA 2014).
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % n
    }
}

/// Some rounds fail in the middle.
#[test]
#[ignore = "slow"]
fn random_compactions_preserve_the_data_in_the_files() {
    for seed in seeds(30) {
        println!("FERRIC_TEST_SEED={seed}");
        let mut rng = Rng(seed);
        let mut store = Store::with(|options| options.threads = [1, 4, 16][seed as usize % 3]);
        store.hinted = seed % 2 == 0;
        for _ in 0..60 {
            for _ in 0..rng.below(40) {
                random_write(&mut store, &mut rng);
            }
            match rng.below(5) {
                0 => store.seal(),
                1 => store.sweep(),
                2 => store.pass(rng.below(3_000)),
                _ => random_compaction(&mut store, &mut rng),
            }
        }
        store.sweep();
        store.seal();
        store.merge();
        let tombstones = store.count(Kind::Delete);
        assert!(tombstones <= 60, "{tombstones} of the last segment at most");
    }
}

fn random_write(store: &mut Store, rng: &mut Rng) {
    let (space, key) = (rng.below(u64::from(SPACES)) as u16, [b'k', rng.below(40) as u8]);
    match rng.below(40) {
        0 => store.flush(space),
        1 => store.swap(space, (space + 1) % SPACES),
        2..=12 => store.delete(space, &key),
        choice => {
            let len = if choice == 13 { 30_000 } else { rng.below(600) as usize };
            let value = vec![rng.below(256) as u8; len];
            let expiry = if choice < 22 { store.now + 1 + rng.below(4_000) } else { 0 };
            store.put_expiring(space, &key, &value, expiry);
        }
    }
}

fn random_compaction(store: &mut Store, rng: &mut Rng) {
    let states = store.core.log.segments.states();
    // Some segments are left out, so that old and new garbage is on either side.
    let out = states.iter().filter(|_| rng.below(3) == 0).map(|state| state.number);
    store.compactor.leave_out(out);
    store.wait_synced();
    if rng.below(3) == 0 {
        store.io.fail_from(store.io.calls() + 1 + rng.below(20), Fault::Enospc);
    }
    let effort = if rng.below(2) == 0 { Effort::Everything } else { Effort::Normal };
    let _ = store.round(effort);
    store.io.fail_from(u64::MAX, Fault::Enospc);
    assert_eq!(store.core.log.failure(), None, "only merging met the fault");
    store.compactor.leave_out([]);
    store.check();
    if rng.below(2) == 0 {
        store.publish();
        store.check();
    }
}
