//! The size of slots is that of their values, however these are stored.

use ferric_sharding::Size;

use super::*;
use crate::features::groups::survey::Measurement;

fn size(store: &Store) -> Size {
    loop {
        if let Measurement::Complete(sizes) = measure_slots(&store.server).expect("readable") {
            return sizes.of(&SlotSet::all());
        }
    }
}

#[track_caller]
fn assert_near(found: Size, expected: Size) {
    let is_near = found.bytes.abs_diff(expected.bytes) <= expected.bytes / 10;
    assert!(found.keys == expected.keys && is_near, "{found:?}, not {expected:?}");
}

#[test]
#[ignore = "slow"]
fn values_of_all_types_have_the_same_size_after_a_move() {
    for seed in seeds(4) {
        let mut pair = Pair::of_seed(seed);
        let mut random = Rng::with_seed(seed);
        size(&pair.stores[0]);
        (0..3000).for_each(|_| drop(pair.stores[0].ask(&random_command(&mut random))));
        pair.begin(0);
        pair.finish(0, |pair| {
            drop(pair.stores[0].ask(&random_command(&mut random)));
            size(&pair.stores[1]);
        });
        assert_eq!(contents(&mut pair.stores[1]), contents(&mut pair.stores[0]));
        // A sparse bitmap does grow: the source has its single changes, and the target an image.
        pair.stores.iter_mut().for_each(|store| drop(store.ask("DEL {a}bits0 {a}bits1")));
        assert_near(size(&pair.stores[1]), size(&pair.stores[0]));
        pair.trim(0);
        assert_eq!(size(&pair.stores[0]), Size::default());
    }
}

#[test]
#[ignore = "slow"]
fn pages_count_for_their_key_also_after_a_restart() {
    let mut pair = Pair::new();
    for n in 0..500 {
        let value = format!("{n:0200}");
        pair.stores[0].write(&format!("RPUSH l {value}; SADD s {value}; XADD x * f {value}"));
    }
    assert!(pair.page_records(0) > 100);
    pair.restart(0);
    assert_near(size(&pair.stores[0]), Size { keys: 3, bytes: 3 * 500 * 220 });
    pair.stores[0].write("LTRIM l 0 249; COPY s t; DEL x");
    assert_near(size(&pair.stores[0]), Size { keys: 3, bytes: 1250 * 220 });
}
