//! Rounds that are divided among threads.

use super::*;

/// Four segments of which half is garbage, in a store for 16 threads.
fn half_dead(change: impl FnOnce(&mut Options)) -> Store {
    let mut store = Store::with(|options| {
        options.threads = 16;
        change(options);
    });
    store.core.residency.memory().all_fits.store(true, Ordering::Relaxed);
    for n in 0..26 {
        store.put(&[b'k', n], &[n; 8_000]);
        store.wait_synced();
    }
    (0..26).step_by(2).for_each(|n| store.delete(0, &[b'k', n]));
    store.seal();
    store
}

fn planned_lanes(mut store: Store) -> usize {
    let copy = CopyLimits::NONE;
    let goal = Goal { effort: Effort::Everything, copy, only: None, costly: &Default::default() };
    let Planned::Round(plan) = store.compactor.plan(&goal) else { panic!("no round") };
    plan.lanes.len()
}

#[test]
fn lanes_are_limited_by_threads_memory_and_rate() {
    sim::run(1, || {
        assert!(planned_lanes(half_dead(|_| {})) >= 4);
        assert_eq!(planned_lanes(half_dead(|it| it.threads = 2)), 1);
        assert_eq!(planned_lanes(half_dead(|it| it.max_memory = 1 << 20)), 2);
        assert_eq!(planned_lanes(half_dead(|it| it.merge_rate = 128 << 20)), 1);
    });
}

#[test]
#[ignore = "slow"]
fn a_failure_of_any_lane_retires_no_input_and_leaves_no_unfinished_file() {
    for call in 1.. {
        let has_failed = sim::run(call, || {
            let mut store = half_dead(|_| {});
            store.io.fail_at(store.io.calls() + call, Fault::Eio);
            let outcome = store.round(Effort::Everything);
            if store.io.faults_fired() == 0 {
                assert!(store.regions().1 >= 4, "an output for each lane");
                return false;
            }
            assert_eq!(store.compactor.all_retired().is_empty(), outcome.is_err());
            let names = store.io.file_names();
            assert!(!names.iter().any(|it| it.to_string_lossy().contains("merged.")), "{names:?}");
            assert_eq!(store.truth(true), store.model);
            store.check_accounts();
            true
        });
        if !has_failed {
            break;
        }
    }
}

#[test]
fn lanes_do_not_turn_fragments_into_fragments_for_ever() {
    sim::run(1, || {
        let mut store = half_dead(|_| {});
        for n in 0..16 {
            store.put(&[b'f', n], &[n; 100]);
            store.seal();
        }
        assert!((0..10).any(|_| !store.round(Effort::Everything).expect("a round")));
        store.publish();
        store.check();
        assert!(store.regions().1 < 12, "{:?}", store.regions());
    });
}
