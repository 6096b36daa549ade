//! Restores to a disk that is smaller than the data.

use ferric_bucket::{Faults, SimulatedBucket};
use ferric_engine::{CloudOptions, CloudTier};
use ferric_test_support::{TIMEOUT, wait_until};

use super::*;
use crate::features::archive::{archive_of, archive_status, flush_archive};

const LIMIT: u64 = 2 << 20;
const DISK: u64 = 5 << 20;

struct Node {
    disk: SimIo,
    bucket: Arc<SimulatedBucket>,
}

impl Node {
    fn new() -> Node {
        Node { disk: SimIo::new(), bucket: Arc::new(SimulatedBucket::new(1)) }
    }

    fn small() -> Node {
        let node = Node::new();
        node.disk.disk_full_after(DISK);
        node
    }

    fn tier(&self) -> Option<Arc<CloudTier>> {
        let options = CloudOptions::new(self.bucket.clone(), Arc::new(self.disk.clone()), DIR);
        Some(CloudTier::new(CloudOptions { local_limit: LIMIT, timeout: TIMEOUT, ..options }))
    }

    fn start(&self, options: ServerOptions) -> Fixture {
        Fixture::over_with(self.disk.clone(), options, |engine| {
            (engine.dir, engine.segment_size, engine.cloud) =
                (DIR.into(), 1 << 16, self.tier().map(|it| it as _));
        })
    }

    fn restore(&self, from: &Fixture, tier: Option<Arc<CloudTier>>) -> Result<u64, String> {
        assert!(flush_archive(&from.server, TIMEOUT), "{:?}", archive_status(&from.server));
        let archive = archive_of(&from.server).expect("an archive");
        let options = Options {
            cloud: tier.map(|it| it as _),
            ..Options::new(DIR, Arc::new(self.disk.clone()))
        };
        let summary = at_start(&archive, Target::Latest, &options, 0, |_| false);
        summary.map(|it| it.remote_bytes).map_err(|error| error.to_string())
    }
}

/// Writes new strings, mixed with updates that are logged as deltas on older records. A hundred
/// commands write about a megabyte.
fn write(fixture: &mut Fixture, seed: u64, commands: u32) {
    let mut random = fastrand::Rng::with_seed(seed);
    for number in 0..commands {
        let mut text = |len| (0..len).map(|_| random.alphanumeric()).collect::<String>();
        let (long, short, key) = (text(12_000), text(600), random.u32(..6));
        let command = match random.u32(..100) {
            0..60 => format!("SET {seed}:{number} {long}"),
            60..68 => format!("HSET hash:{key} {} {short}", number % 50),
            68..76 => format!("RPUSH list:{key} {short}"),
            76..84 => format!("APPEND string:{key} {short}"),
            84..90 => format!("XADD stream:{key} * field {short}"),
            90..98 => format!("DEL {seed}:{}", random.u32(..=number)),
            _ => format!("SET large:{key} {}", long.repeat(7)),
        };
        let reply = fixture.run(&command);
        assert!(!reply.starts_with('-'), "{reply}");
        if number % 100 == 99 {
            await_limit(fixture);
        }
    }
}

/// A restore needs as much disk space as the server's log used, so that size must not depend on how
/// far the archive and compaction lag.
fn await_limit(Fixture { server, .. }: &Fixture) {
    assert!(archive_of(server).is_none() || flush_archive(server, TIMEOUT));
    wait_until!(
        server.engine().stats().cloud.is_some_and(|cloud| cloud.local_bytes <= LIMIT),
        server.engine().stats()
    );
}

fn assert_restores_to_a_small_disk(mut original: Fixture) {
    let node = Node::small();
    let refusal = node.restore(&original, None).expect_err("it does not fit");
    assert!(refusal.contains("local limit"), "{refusal}");
    node.bucket.set_faults(Faults { lost_request: 0.02, ..Faults::default() });
    assert!(node.restore(&original, node.tier()).expect("restored") > LIMIT);
    node.bucket.set_faults(Faults::default());
    let digest = node.start(ServerOptions::default()).run("DEBUG DIGEST");
    assert!(digest.starts_with('+') && digest == original.run("DEBUG DIGEST"), "{digest}");
}

#[test]
#[ignore = "slow"]
fn a_log_that_is_longer_than_the_disk_is_restored_into_the_cloud_tier() {
    let (dir, node) = (ArchiveDir::new(), Node::new());
    let mut fixture = node.start(dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    write(&mut fixture, 1, 800);
    assert_restores_to_a_small_disk(fixture);
}

#[test]
#[ignore = "slow"]
fn a_snapshot_that_is_larger_than_the_disk_is_restored_into_the_cloud_tier() {
    let (dir, node) = (ArchiveDir::new(), Node::new());
    let mut fixture = node.start(ServerOptions::default());
    write(&mut fixture, 2, 700);
    fixture.server.engine().close().expect("closed");
    let mut fixture = node.start(dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    write(&mut fixture, 3, 200);
    assert_restores_to_a_small_disk(fixture);
}

/// The new bases exceed the local limit, so the uploads would take away the first ones again.
#[test]
fn a_transaction_that_changes_more_than_the_local_limit_ends() {
    const KEYS: u64 = 80;
    let (dir, node) = (ArchiveDir::new(), Node::new());
    let mut fixture = node.start(dir.options(false));
    let mut random = fastrand::Rng::with_seed(1);
    let value: String = (0..70_000).map(|_| random.alphanumeric()).collect();
    (0..KEYS).for_each(|key| _ = fixture.run(&format!("SET {key} {value}")));
    await_limit(&fixture);
    let before = fixture.server.engine().stats().base_rewrites;

    fixture.run("MULTI");
    fixture.run("SET new value");
    (0..KEYS).for_each(|key| _ = fixture.run(&format!("EXPIRE {key} 9000")));
    let reply = fixture.run("EXEC");
    assert_eq!(reply.matches(":1").count() as u64, KEYS, "{reply}");
    // The bound allows for the further bases that compaction gives to values with deltas.
    let written = fixture.server.engine().stats().base_rewrites - before;
    assert!((KEYS / 2..=3 * KEYS).contains(&written), "{written}");
    await_limit(&fixture);
}
