//! Allowances that each shard has must not add up beyond the budget.

use ferric_engine::io::sim::SimIo;
use ferric_runtime::sim;

use crate::testing::store::open_with;

#[test]
#[ignore = "slow"]
fn not_every_shard_keeps_a_large_object_beyond_the_budget() {
    const DOCUMENTS: u64 = 40;
    sim::run(1, || {
        let mut store = open_with(SimIo::new(), |options| {
            options.shards = 128;
            options.max_memory = 4 << 20;
        });
        let document = format!(r#"{{"n":0,"text":"{}"}}"#, "x".repeat(300_000));
        for key in 0..DOCUMENTS {
            store.write(&format!("JSON.SET {key} $ {document}; JSON.NUMINCRBY {key} .n 1"));
            store.server.engine().sweep_now();
        }
        let objects = store.server.engine().stats().objects;
        assert!((1..DOCUMENTS / 2).contains(&objects), "{objects}");
    });
}
