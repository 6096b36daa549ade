//! Tallies by the last byte of a key.

use ferric_engine::{Amount, Census, Engine};
use ferric_runtime::time;

use super::{NOW, run, scan};

const CLASSES: usize = 4;

fn classify(key: &[u8]) -> u16 {
    key.last().map_or(0, |byte| u16::from(*byte) % CLASSES as u16)
}

/// Takes one step of the census, if it is not complete.
pub fn step(engine: &Engine) -> Census {
    run(engine, NOW, |access| access.tally(classify, CLASSES, &|_| true, time::now()))
        .expect("readable")
        .0
}

pub fn counted(engine: &Engine) -> Vec<Amount> {
    loop {
        if let Census::Complete(amounts) = step(engine) {
            return amounts;
        }
    }
}

/// The tallies, which must not need another census.
#[track_caller]
pub fn kept(engine: &Engine) -> Vec<Amount> {
    let Census::Complete(amounts) = step(engine) else { panic!("the keys are counted again") };
    amounts
}

/// What reading all plain values gives, with those that have expired.
pub fn read(engine: &Engine) -> Vec<Amount> {
    let mut all = std::collections::BTreeMap::new();
    for space in 0..engine.reserved_space() {
        scan(engine, space, 0, 100, |key, entry| {
            let amount = Amount::of_key(key, entry.value.len(), entry.meta.expiry_ms != 0);
            all.insert((space, key.to_vec()), amount);
        });
    }
    let of = |class| all.iter().filter(move |((_, key), _)| classify(key) == class);
    (0..CLASSES as u16).map(|class| of(class).map(|(_, amount)| *amount).sum()).collect()
}

#[track_caller]
pub fn assert_near(found: &[Amount], expected: &[Amount]) {
    let is_near =
        |(a, b): (&Amount, &Amount)| a.keys == b.keys && a.bytes.abs_diff(b.bytes) <= b.bytes / 20;
    assert!(found.iter().zip(expected).all(is_near), "{found:?}, not {expected:?}");
}
