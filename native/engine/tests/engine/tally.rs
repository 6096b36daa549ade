//! The keys and bytes of each class, and what the store can still take.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Amount, Census, Engine, ManualClock, Meta, Options, WriteError};
use ferric_runtime::sim::Simulation;
use ferric_test_support::{first_seed, seeds, wait_until};

use crate::common::rng::Rng;
use crate::common::tally::{assert_near, counted, kept, read, step};
use crate::common::watch::{checkpoint, merge};
use crate::common::{
    NOW, key, model, one_processor, options, quiet, run, simulated, wait, wait_for_space, write,
};

fn store(engine: &Engine, name: &str, value: &[u8], expiry_ms: u64) {
    while let Err(error) = run(engine, NOW, |access| {
        let key = key(engine, access, 0, name.as_bytes());
        access.lock(&key).put(&key, Meta { expiry_ms, ..Meta::default() }, value)
    }) {
        assert_eq!(error, WriteError::Busy);
        wait_for_space(engine);
    }
}

/// Its budget keeps hardly anything in memory.
fn open_cold(io: &SimIo, clock: &Arc<ManualClock>) -> Arc<Engine> {
    let options = Options { max_memory: 1 << 20, merge_rate: 0, ..quiet(Arc::new(io.clone())) };
    Engine::open(Options { clock: clock.clone(), ..options }).expect("open")
}

fn cool(engine: &Engine) {
    assert!(wait(engine, engine.written()));
    checkpoint(engine).expect("done");
    engine.sweep_now();
}

#[test]
#[ignore = "slow"]
fn writes_during_and_after_the_census_keep_the_tallies_exact() {
    let _simulation = simulated();
    for seed in seeds(4) {
        let engine = Engine::open(quiet(Arc::new(SimIo::new()))).expect("open");
        engine.set_sweeping(false);
        let mut rng = Rng(seed);
        let mut change = |count| {
            for _ in 0..count {
                let name = rng.below(20_000).to_string();
                match rng.below(4) {
                    0 => drop(write(&engine, 0, &[(name.as_bytes(), None)])),
                    // The second write may replace the first in place.
                    n => (0..n).for_each(|more| {
                        store(&engine, &name, &vec![0; 9 * more as usize], n / 3 * 2 * NOW)
                    }),
                }
            }
        };
        change(12_000);
        while let Census::Partial(_) = step(&engine) {
            change(300);
        }
        assert_eq!(kept(&engine), read(&engine), "seed {seed}");
        for number in 0..200 {
            let lsn = model::execute(&engine, &model::random_step(&mut rng, number));
            assert!(wait(&engine, lsn.expect("written")));
            if number % 50 == 49 {
                assert_eq!(kept(&engine), read(&engine), "seed {seed}");
            }
        }
    }
}

#[test]
fn cold_keys_are_counted_without_their_values_and_subtracted_when_they_expire() {
    let _simulation = simulated();
    let clock = Arc::new(ManualClock::new(NOW));
    let engine = open_cold(&SimIo::new(), &clock);
    (0..300).for_each(|n| store(&engine, &n.to_string(), &[1; 9000], n % 3 * 2 * NOW));
    cool(&engine);
    counted(&engine);
    assert!(engine.stats().fetched == 0 && engine.stats().names_fetched > 200);
    clock.set(3 * NOW);
    wait_until!(engine.stats().keys == 200);
    assert_eq!(kept(&engine), read(&engine));

    clock.set(10 * NOW);
    engine.sweep_now();
    assert!(matches!(step(&engine), Census::Partial(_)), "idle tallies are dropped");
}

#[test]
fn compressed_values_count_by_their_original_length_also_after_a_restart() {
    let _simulation = simulated();
    let io = SimIo::new();
    let clock = Arc::new(ManualClock::new(NOW));
    let mut engine = open_cold(&io, &clock);
    counted(&engine);
    let mut rng = fastrand::Rng::with_seed(1);
    for n in 0..400 {
        // The classes have about the same stored length, and very different original ones.
        let mut value = vec![0; [600, 2000, 6000, 20_000][n % 4]];
        rng.fill(&mut value[..600]);
        store(&engine, &format!("{n}-{}", n % 4), &value, 0);
        store(&engine, "garbage", &vec![0; 9000 + n], 0);
    }
    cool(&engine);
    merge(&engine).expect("done");
    assert!(engine.stats().merged_segments > 0);
    for deleted in [0..150, 150..300] {
        for n in deleted {
            write(&engine, 0, &[(format!("{n}-{}", n % 4).as_bytes(), None)]).expect("deleted");
        }
        let found = kept(&engine);
        let expected = read(&engine);
        assert_near(&found, &expected);
        engine.close().expect("closed");
        engine = open_cold(&io, &clock);
        assert_near(&counted(&engine), &expected);
        assert_eq!(engine.stats().fetched, 0);
    }
}

#[test]
fn a_store_that_takes_only_what_fits_keeps_taking_other_writes() {
    // Never on real threads, whose timing decides how much of the disk the frames' padding takes.
    let _simulation = (one_processor(), Simulation::start(first_seed()));
    for (disk_bytes, max_index, name_len) in [(4 << 20, 1 << 30, 400), (1 << 30, 600_000, 8)] {
        let io = SimIo::new();
        io.disk_full_after(disk_bytes);
        let options = Options { max_index_memory: Some(max_index), ..options(Arc::new(io)) };
        let engine = Engine::open(options).expect("open");
        let fits = |keys| {
            let key = Amount::of_key(&vec![0; name_len], 1, false);
            let capacity = engine.capacity_for(std::iter::repeat_n(key, keys).sum());
            !capacity.disk.is_short() && !capacity.index.is_short()
        };
        let planned = (1..).map(|n| n * 100).take_while(|keys| fits(*keys)).last().expect("some");
        let mut stored = 0;
        while fits(100) {
            (stored..stored + 100)
                .for_each(|n| store(&engine, &format!("{n:0name_len$}"), b"1", 0));
            stored += 100;
            engine.sweep_now();
        }
        assert!(planned.abs_diff(stored) < planned / 5, "{planned} planned, {stored} stored");
        (0..100).for_each(|n| store(&engine, &format!("own{n}"), b"1", 0));
    }
}
