//! A string of many kilobytes that is changed in small ways, in and outside transactions.

use super::words;
use crate::rng::Rng;

/// Upper bounds for offsets, around the lengths at which a string's storage changes.
const MAX_OFFSETS: [u64; 4] = [6_000, 20_000, 100_000, 1_200_000];
/// An expiry in the far future, in Unix seconds.
const LATER: u64 = 4_000_000_000;
const KEY: &str = "long-string";

/// Commands on a dedicated key, which they delete at the end.
pub(super) fn commands(rng: &mut Rng) -> Vec<Vec<Vec<u8>>> {
    let reach = *rng.pick(&MAX_OFFSETS);
    let mut lines = Vec::new();
    if rng.chance(50) {
        lines.push(format!("SET {KEY} {}", "v".repeat(rng.between(1, reach.min(40_000)) as usize)));
    }
    for _ in 0..rng.between(1, 4) {
        let is_transaction = rng.chance(60);
        lines.extend(is_transaction.then(|| "MULTI".to_owned()));
        lines.extend((0..rng.between(1, 8)).map(|_| one(rng, reach)));
        lines.extend(is_transaction.then(|| "EXEC".to_owned()));
    }
    lines.extend(["GET", "EXPIRETIME", "DEL"].map(|name| format!("{name} {KEY}")));
    lines.iter().map(|line| words::command(&line.split(' ').collect::<Vec<_>>())).collect()
}

fn one(rng: &mut Rng, reach: u64) -> String {
    let (at, bit) = (rng.below(reach), rng.below(8 * reach));
    match rng.below(13) {
        0 | 1 => format!("SETBIT {KEY} {bit} {}", rng.below(2)),
        2 => format!("SETRANGE {KEY} {at} {bit}"),
        3 => format!("APPEND {KEY} {bit}"),
        4 => format!("BITFIELD {KEY} SET u13 {bit} {at} GET i9 {} INCRBY u8 #{at} 3", bit + 7),
        5 => format!("BITFIELD {KEY} GET u8 {} SET i33 {at} -{bit} GET u63 #{at}", bit + 1),
        6 => format!("GETBIT {KEY} {bit}"),
        7 => format!("GETRANGE {KEY} {at} {}", at + 40),
        8 => format!("STRLEN {KEY}"),
        9 => format!("BITCOUNT {KEY}"),
        10 => format!("EXPIREAT {KEY} {}", LATER + at),
        11 => format!("GETEX {KEY} EXAT {}", LATER + at),
        _ => format!("PERSIST {KEY}"),
    }
}
