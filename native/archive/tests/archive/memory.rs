//! The workers' buffers follow the memory budget, and count toward it.

use std::collections::BTreeMap;

use ferric_archive::restore::Target;
use ferric_engine::account::Purpose;
use ferric_engine::io::sim::SimIo;

use crate::world::{World, archived};

/// Buffers take 1 MiB of it.
const BUDGET: u64 = 32 << 20;

fn small() -> World {
    let mut world = World::without_servers(1);
    world.max_memory = BUDGET;
    world.settings.chunk_bytes = 16 << 20;
    world.settings.max_backlog = u64::MAX;
    world.add(SimIo::new(), BTreeMap::new());
    archived(world)
}

fn count(world: &World, kind: &str) -> usize {
    world.bucket.names().iter().filter(|name| name.contains(kind)).count()
}

#[test]
fn chunks_and_parts_are_sized_by_the_budget() {
    let mut world = small();
    let chunks = count(&world, "/log/");
    (0..3).for_each(|key| world.write(0, key, Some((key, 1_100_000))));
    world.run(2);
    assert!(count(&world, "/log/") >= chunks + 3);

    let parts = count(&world, "/files/");
    world.write(0, 3, Some((3, 12 << 20)));
    assert_eq!(world.request(0, |archiver, done| archiver.snapshot(Some(done))), Ok(()));
    assert!(count(&world, "/files/") >= parts + 18);
    assert_eq!(world.verify(0), Ok(()));
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_chunk_is_charged_until_it_has_arrived() {
    let mut world = small();
    let charged = |world: &World| world.servers[0].engine.account().bytes(Purpose::Transfers);
    world.servers[0].bucket.set_outage(true);
    world.write(0, 1, Some((1, 30_000)));
    world.run(2);
    assert!(charged(&world) > 0);
    world.servers[0].bucket.set_outage(false);
    world.run_until_archived(0);
    assert_eq!(charged(&world), 0);
}
