//! Corrupt stores: replaced from a healthy leader, and left alone without one.

use ferric_engine::io::{Io, OpenMode};
use ferric_test_support::{TIMEOUT, wait_for};

use super::faults::Cluster;
use super::*;

/// It fills a segment, so that compaction does not move it.
static VALUE: [u8; 60_000] = [0x5a; 60_000];

/// A cluster in which all nodes have `VALUE` in a segment that recovery does not read.
fn filled() -> Cluster {
    let cluster = Cluster::new();
    put(&cluster.members, b"value", &VALUE);
    put(&cluster.members, b"filled", &[1; 10_000]);
    for n in 0..3 {
        cluster.await_ready_with(n, b"filled");
        wait_for("a checkpoint covers it", || {
            let engine = cluster.member(n).engine().filter(|it| it.is_durable(it.written()))?;
            get(&engine, b"filled")?;
            let (sender, done) = channel();
            engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
            done.recv_timeout(TIMEOUT).ok()?.ok()
        });
    }
    cluster
}

/// Flips a bit of `VALUE` in the files of the store in `dir`, or flips it back.
fn corrupt(disk: &SimIo, dir: &Path) {
    let mut hits = 0;
    for path in disk.list(dir).expect("a store") {
        let Ok(file) = disk.open(&path, OpenMode::Read) else { continue };
        let mut bytes = vec![0; file.len().expect("open") as usize];
        file.read_exact_at(&mut bytes, 0).expect("open");
        if let Some(at) = bytes.windows(8).position(|it| it == &VALUE[..8]) {
            hits += usize::from(disk.corrupt(&path, at as u64 + 100, 1).is_ok());
        }
    }
    assert!(hits > 0, "the value is in no file");
}

impl Cluster {
    /// Evicts a node's sealed segments. Otherwise its store could rewrite a corrupt block from
    /// memory, and would need no repair.
    fn evict(&self, n: usize) {
        wait_for("only the open segment is in memory", || {
            let engine = self.member(n).engine()?;
            engine.set_max_memory(4 << 20);
            let stats = engine.stats();
            (stats.cold_segments > 0 && stats.warm_segments() <= 1).then_some(())
        });
    }

    /// Corrupts `VALUE` on a node's disk, and has a scrub find it.
    fn corrupt(&self, n: usize) {
        self.evict(n);
        corrupt(&self.disks[n], &self.member(n).place());
        wait_for("the scrub finds it", || {
            let engine = self.member(n).engine()?;
            let (status, scrub) = (self.member(n).node.status(), engine.scrub_status());
            if scrub.pass_done == scrub.pass_total {
                engine.scrub_now();
            }
            (status.corruption.is_some() || status.repairs > 0).then_some(())
        });
    }

    fn await_repair(&self, n: usize) {
        wait_for("the store is replaced", || {
            (self.member(n).node.status().repairs > 0).then_some(())
        });
        wait_for("the new store is intact", || {
            let engine = self.member(n).engine()?;
            let ticket = engine.scrub_now();
            wait_for("the scrub ends", || {
                let is_closed = self.member(n).engine().is_none_or(|it| !Arc::ptr_eq(&it, &engine));
                (engine.scrub_status().finished >= ticket || is_closed).then_some(())
            });
            assert_eq!(engine.corruption(), []);
            (engine.scrub_status().finished >= ticket).then_some(())
        });
        self.await_ready_with(n, b"value");
    }

    /// The directories of a node that hold segments.
    fn stores(&self, n: usize) -> Vec<PathBuf> {
        let files = self.disks[n].file_names().into_iter();
        let segments = files.filter(|path| path.to_string_lossy().contains("/segment-"));
        let mut dirs: Vec<PathBuf> = segments.filter_map(|it| Some(it.parent()?.into())).collect();
        dirs.sort();
        dirs.dedup();
        dirs
    }

    /// Stops a node, and makes its store refuse to open.
    fn break_store(&mut self, n: usize) -> PathBuf {
        let manifest = self.member(n).place().join("STORE");
        self.kill(n);
        self.disks[n].corrupt(&manifest, 20, 1).expect("it is there");
        manifest
    }
}

#[test]
#[ignore = "slow"]
fn a_corrupt_leader_and_follower_are_repaired_during_writes() {
    let cluster = filled();
    let [leader, follower, _] = cluster.roles();
    cluster.corrupt(follower);
    cluster.corrupt(leader);
    let mut writes = 0u32;
    wait_for("both are repaired", || {
        put(&cluster.members, &writes.to_le_bytes(), b"1");
        writes += 1;
        [leader, follower]
            .iter()
            .all(|n| cluster.member(*n).node.status().repairs > 0)
            .then_some(())
    });
    for n in [leader, follower] {
        cluster.await_repair(n);
        (0..writes).for_each(|write| cluster.await_ready_with(n, &write.to_le_bytes()));
        wait_for("the old store is removed", || (cluster.stores(n).len() == 1).then_some(()));
    }
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn a_store_that_does_not_open_is_untouched_until_there_is_a_leader() {
    let mut cluster = filled();
    let manifest = cluster.break_store(0);
    cluster.kill(1);
    cluster.kill(2);
    cluster.start(0);
    cluster.start(1);
    cluster.await_problem(0, "corrupt and does not open");
    cluster.await_problem(1, "no node is known to lead");
    assert_eq!(cluster.stores(0), [manifest.parent().expect("a directory")]);

    cluster.start(2);
    cluster.await_repair(0);
    wait_for("the corrupt store is removed", || (cluster.stores(0).len() == 1).then_some(()));
    cluster.stop();
}

#[test]
#[ignore = "slow"]
fn corruption_on_every_node_changes_nothing_until_one_is_healthy() {
    let mut cluster = filled();
    (0..3).for_each(|n| cluster.evict(n));
    let places: Vec<PathBuf> = (0..3).map(|n| cluster.member(n).place()).collect();
    // Corrupt all disks before any node detects it, so that none is ever a repair source.
    (0..3).for_each(|n| corrupt(&cluster.disks[n], &places[n]));
    wait_for("all know", || {
        let unaware = |n: &usize| cluster.member(*n).node.status().corruption.is_none();
        let engine = cluster.member((0..3).find(unaware).unwrap_or(0)).engine()?;
        let scrub = engine.scrub_status();
        if scrub.pass_done == scrub.pass_total {
            engine.scrub_now();
        }
        (0..3).all(|n| cluster.member(n).node.status().corruption.is_some()).then_some(())
    });
    put(&cluster.members, b"served", b"1");
    assert!((0..3).all(|n| cluster.member(n).node.status().repairs == 0));

    // As if its disk had been repaired.
    cluster.kill(0);
    corrupt(&cluster.disks[0], &places[0]);
    cluster.start(0);
    (1..3).for_each(|n| cluster.await_repair(n));
    cluster.stop();
}
