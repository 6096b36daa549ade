//! Reading what compaction has removed, from an archive in a directory.

use std::path::{Path, PathBuf};

use ferric_test_support::TIMEOUT;

use super::replicas::Group;
use super::*;
use crate::features::archive::{finish_archive, flush_archive};

/// A temporary directory for an archive, removed on drop.
struct Directory(PathBuf);

impl Directory {
    fn new() -> Directory {
        let name = format!("ferric-feed-{}-{}", std::process::id(), fastrand::u64(..));
        let path = std::env::temp_dir().join(name);
        std::fs::create_dir(&path).expect("a temporary directory");
        Directory(path)
    }

    fn archive(&self) -> PathBuf {
        self.0.join("archive")
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Options for a store that keeps no log for its consumers.
fn settings(archive: &Path, node: Option<&str>) -> ServerOptions {
    let parameters = [
        ("archive", archive.to_str().expect("text")),
        ("archive-restore", if node.is_none() { "yes" } else { "no" }),
        ("archive-interval-ms", if node.is_none() { "1000" } else { "20" }),
        ("feed-retention", "0"),
    ];
    let parameters = parameters.map(|(name, value)| (name.into(), value.into())).into();
    ServerOptions { parameters, node: node.map(Into::into), ..ServerOptions::default() }
}

fn open_archived(disk: SimIo, archive: &Path) -> Store {
    let mut store = Store(Fixture::over_with(disk, settings(archive, None), manual));
    flush(&mut store);
    store
}

fn flush(store: &mut Store) {
    assert!(flush_archive(&store.server, TIMEOUT));
}

#[test]
#[ignore = "slow"]
fn a_consumer_converges_through_the_archive() {
    for seed in seeded::seeds() {
        let directory = Directory::new();
        let archive = directory.archive();
        seeded::run(Group::single(move |disk| open_archived(disk, &archive)), seed, false, &flush);
    }
}

#[test]
#[ignore = "slow"]
fn a_consumer_converges_through_the_archive_and_failovers() {
    let directory = Directory::new();
    let nodes = ["a", "b"].map(|node| settings(&directory.archive(), Some(node)));
    let mut group = Group::replicated_with(nodes);
    flush(&mut group.leader);
    seeded::run(group, seeded::seeds().start, false, &flush);
}

#[test]
fn a_restored_store_refuses_old_cursors_and_reads_its_own_timeline() {
    let directory = Directory::new();
    let mut store = open_archived(SimIo::new(), &directory.archive());
    let old = store.cursor();
    store.write("FERRICSTORE.CONSUMER SET c $; SET a before");
    flush(&mut store);
    finish_archive(&store.server);

    let mut restored = open_archived(SimIo::new(), &directory.archive());
    assert_eq!(restored.say("GET a"), "before");
    for cursor in [old, restored.say("FERRICSTORE.CONSUMER GET c")] {
        assert!(restored.say(&format!("FERRICSTORE.CHANGES {cursor}")).contains("another history"));
    }
    let mut cursor = restored.cursor();
    restored.write("SET a after");
    restored.fill(4);
    flush(&mut restored);
    restored.compact();
    assert!(!restored.has_first_segment());
    assert_eq!(restored.events(&mut cursor, "MATCH a"), "set 0 a string nil after, |");
}

#[test]
fn a_copy_of_a_store_is_not_fed_the_changes_of_the_original() {
    let directory = Directory::new();
    let mut store = open_archived(SimIo::new(), &directory.archive());
    // A link needs a snapshot from before the copy's last archived frame.
    store.write("SET earlier 1");
    flush(&mut store);
    let (mut cursor, disk) = (store.cursor(), store.disk.snapshot());
    store.write("SET a original");
    flush(&mut store);

    let mut copy = Store(Fixture::over_with(disk, settings(&directory.archive(), None), manual));
    flush(&mut copy);
    copy.write("SET a copy");
    copy.fill(4);
    flush(&mut copy);
    copy.compact();
    assert!(!copy.has_first_segment());
    assert_eq!(copy.events(&mut cursor, "MATCH a"), "set 0 a string nil copy, |");
}

#[test]
fn an_outage_of_the_archive_does_not_expire_a_cursor() {
    let directory = Directory::new();
    let (archive, aside) = (directory.archive(), directory.0.join("aside"));
    let mut store = open_archived(SimIo::new(), &archive);
    let mut cursor = store.cursor();
    store.write("SET a 1; SWAPDB 0 1");
    store.fill(4);
    store.write("SET a 2");
    flush(&mut store);
    store.compact();
    assert!(!store.has_first_segment());
    finish_archive(&store.server);

    std::fs::rename(&archive, &aside).expect("it exists");
    // A link to itself makes every request fail.
    std::os::unix::fs::symlink(&archive, &archive).expect("the name is free");
    let reply = store.say(&format!("FERRICSTORE.CHANGES {cursor}"));
    assert!(reply.starts_with("TRYAGAIN"), "{reply:.200}");
    std::fs::remove_file(&archive).expect("it exists");
    std::fs::rename(&aside, &archive).expect("it exists");
    let expected = "set 0 a string nil 1, |, swap 0 1, |, set 0 a string nil 2, |";
    assert_eq!(store.events(&mut cursor, "MATCH a COUNT 1"), expected);
}
