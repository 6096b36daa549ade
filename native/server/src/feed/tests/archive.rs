//! Reading what compaction has removed, from an archive in a directory.

use std::path::{Path, PathBuf};

use super::replicas::Group;
use super::*;

/// Holds an archive, and is removed with it.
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

/// A store that keeps no log for its consumers.
fn open_archived(disk: SimIo, archive: &Path) -> Store {
    let parameters = [("archive", archive.to_str().expect("text")), ("feed-retention", "0")];
    let parameters = parameters.map(|(name, value)| (name.into(), value.into())).into();
    let options = ServerOptions { parameters, ..ServerOptions::default() };
    let mut store = Store(Fixture::over_with(disk, options, manual));
    flush(&mut store);
    store
}

fn flush(store: &mut Store) {
    assert!(store.server.flush_archive(HANG));
}

#[test]
fn a_consumer_converges_through_the_archive() {
    for seed in seeded::seeds() {
        let directory = Directory::new();
        let archive = directory.archive();
        seeded::run(Group::single(move |disk| open_archived(disk, &archive)), seed, false, &flush);
    }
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
    store.server.finish_archive();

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
