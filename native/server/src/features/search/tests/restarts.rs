//! Saved indexes, and followers.

use std::path::PathBuf;

use ferric_engine::io::{Io, OpenMode};
use ferric_test_support::wait_until;

use super::*;
use crate::features::search::Search;

/// Long enough for the first save of an index.
const SAVE_DELAY: Duration = Duration::from_secs(6);

fn files(disk: &SimIo) -> Vec<PathBuf> {
    disk.file_names().into_iter().filter(|path| path.starts_with("store/search")).collect()
}

fn read_file(disk: &SimIo) -> (PathBuf, Vec<u8>) {
    let path = files(disk).pop().expect("a saved index");
    let file = disk.open(&path, OpenMode::Read).expect("it exists");
    let mut bytes = vec![0; file.len().expect("a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("readable");
    (path, bytes)
}

fn write_file(disk: &SimIo, (path, bytes): &(PathBuf, Vec<u8>)) {
    disk.create_dir(path.parent().expect("a directory")).expect("created");
    let _ = disk.remove(path);
    disk.open(path, OpenMode::Create).and_then(|it| it.write_durable(bytes, 0)).expect("written");
}

#[test]
fn a_restart_does_not_scan() {
    let mut store = with_index();
    for round in 3..6 {
        store = store.restarted();
        store.write(&format!("HSET d:{round} n {round}"));
        assert_eq!((store.info("num_docs"), store.scans()), (round.to_string(), 0));
    }
}

#[test]
fn a_crash_replays_the_log_after_the_last_save() {
    let _simulation = simulated();
    let mut store = with_index();
    thread::sleep(SAVE_DELAY);
    store.write("DEL d:1; HSET d:2 tag a; HSET d:3 tag a");
    let mut store = open(crash_image(&store, 1));
    assert_eq!((store.found("@tag:{a}"), store.scans()), ("d:2 d:3".into(), 0));
}

#[test]
fn a_saved_index_is_repaired_when_the_log_after_it_is_gone() {
    let store = with_index().restarted();
    let old = read_file(&store.disk);
    let mut store = store;
    store.write("DEL d:1; HSET d:2 tag a; HSET d:3 tag a");
    store.fill(4);
    store.compact();
    store.server.engine().close().expect("it closes");
    write_file(&store.disk, &old);
    let mut store = open(store.disk.clone());
    assert_eq!((store.found("@tag:{a}"), store.scans()), ("d:2 d:3".into(), 1));
}

#[test]
fn a_saved_index_from_beyond_the_end_of_the_log_is_repaired() {
    let mut store = with_index();
    let earlier = store.disk.snapshot();
    store.write("DEL d:1; HSET d:3 tag a");
    assert_eq!(store.found("*"), "d:2 d:3");
    let later = read_file(&store.restarted().disk);
    // Also when other writes have taken the place of the lost ones.
    for other_writes in [0, 9] {
        let mut store = open(earlier.snapshot());
        (0..other_writes).for_each(|number| store.write(&format!("SET x {number}")));
        store.server.engine().close().expect("it closes");
        write_file(&store.disk, &later);
        let mut store = open(store.disk.clone());
        assert_eq!((store.found("*"), store.scans()), ("d:1 d:2".into(), 1));
    }
}

#[test]
fn a_corrupt_or_truncated_file_is_not_used() {
    let store = with_index();
    store.server.engine().close().expect("it closes");
    let (path, bytes) = read_file(&store.disk);
    for at in [0, 20, 60, 4095].into_iter().chain((4096..bytes.len()).step_by(37)) {
        let mut flipped = bytes.clone();
        flipped[at] ^= 1;
        for bytes in [flipped, bytes[..at].to_vec()] {
            let disk = store.disk.snapshot();
            write_file(&disk, &(path.clone(), bytes));
            let mut store = open(disk);
            assert_eq!((store.found("@tag:{a}"), store.scans()), ("d:1".into(), 1), "{at}");
        }
    }
}

#[test]
fn a_restored_backup_has_the_indexes() {
    let mut store = with_index();
    assert!(!store.say("FERRICSTORE.BACKUP /backup").starts_with("ERR"));
    store.write("DEL d:1");
    let mut restored = open_with(store.disk.snapshot(), |options| options.dir = "/backup".into());
    assert_eq!(restored.found("*"), "d:1 d:2");
}

#[test]
fn the_file_of_a_dropped_index_is_removed() {
    let mut store = with_index().restarted();
    assert_eq!(files(&store.disk).len(), 1);
    store.write("FT.DROPINDEX i");
    wait_until!(files(&store.disk).is_empty());
}

#[test]
fn a_follower_keeps_its_index_current_and_takes_over_without_a_scan() {
    let mut group = Group::replicated();
    group.leader.say(CREATE);
    group.commit();
    let follower = &group.follower.as_ref().expect("replicated").store;
    let search = Search::of(&follower.server).clone();
    wait_until!(search.index_count() == 1 && search.building_count() == 0);
    for write in ["HSET d:1 tag a", "HSET d:2 tag b", "HSET d:2 tag a", "DEL d:1"] {
        group.leader.say(write);
        group.commit();
    }
    assert!(group.follower.as_mut().expect("replicated").store.found("*").starts_with("TRYAGAIN"));
    group.leader.say("HSET d:lost tag a");
    assert_eq!(group.leader.found("@tag:{a}"), "d:2 d:lost");
    group.crash(1);
    assert_eq!((group.leader.found("@tag:{a}"), group.leader.scans()), ("d:2".into(), 1));
    // The old leader had the lost write in its index when it was closed.
    group.crash(2);
    assert_eq!(group.leader.found("@tag:{a}"), "d:2");
}

#[test]
fn a_restarted_node_uses_its_file_once_it_knows_that_its_log_is_committed() {
    let _simulation = simulated();
    let mut group = Group::replicated();
    group.leader.say(CREATE);
    group.commit();
    group.leader.say("HSET d:1 tag a");
    group.commit();
    assert_eq!(group.leader.found("*"), "d:1");
    // As when another node takes over: no checkpoint records how far the log is committed.
    group.leader.server.engine().abandon("another node leads");
    assert!(group.leader.server.engine().close().is_err());
    let (disk, outbox) = (group.leader.disk.clone(), Default::default());
    let node = crate::testing::group::replica((disk, Default::default()), &outbox, (None, None));
    thread::sleep(Duration::from_secs(1));
    let (engine, search) = (node.server.engine(), Search::of(&node.server));
    assert_eq!(search.building_count(), 1);
    engine.commit(engine.log_end().frames.last().expect("an uncommitted frame").number);
    wait_until!(search.building_count() == 0);
    assert_eq!(node.scans(), 0);
}
