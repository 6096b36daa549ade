//! What the model tests do with the commands that they draw.

use fastrand::Rng;

use super::store::Store;
use crate::testing::encode;

/// The commands one after the other, in a transaction or in a script.
pub(super) fn combine(rng: &mut Rng, commands: &[String]) -> Vec<u8> {
    let sent = |line: &str| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    let plain = || commands.iter().flat_map(|command| sent(command)).collect();
    match rng.u32(..8) {
        0 => [sent("MULTI"), plain(), sent("EXEC")].concat(),
        1 => {
            let call = |line: &String| format!("redis.pcall('{}')", line.replace(' ', "','"));
            let calls: Vec<String> = commands.iter().map(call).collect();
            sent(&format!("EVAL return{{{}}} 0", calls.join(",")))
        }
        _ => plain(),
    }
}

/// Sends `input` to the model and to the store with pages.
pub(super) fn assert_same_reply(stores: [&mut Store; 2], input: &[u8], seed: u64, step: usize) {
    let [expected, actual] = stores.map(|store| store.send(input).escape_ascii().to_string());
    assert_eq!(actual, expected, "seed {seed}, step {step}: {}", input.escape_ascii());
}
