//! The archives of a parent and a new group that have the same settings.

use ferric_archive::Role;
use ferric_archive::restore::histories;
use ferric_engine::history::Timeline;
use ferric_sharding::{Change, Node, Phase, Split};

use super::*;
use crate::features::archive::{archive_of, archive_status, flush_archive};
use crate::features::groups::record::{change_group, stored_group_record};

fn change(fixture: &Fixture, change: Change) {
    change_group(&fixture.server, change).expect("allowed");
}

/// A server with the keys `a` and `b`, which is giving the slot of `a` to the node `new`.
fn frozen(dir: &ArchiveDir) -> Fixture {
    let mut parent = start(SimIo::new(), dir.options(false));
    parent.run("MSET a 1 b 1");
    let nodes = vec![Node { name: "new".into(), address: "host:1".into() }];
    let slots = "8192-16383".parse().expect("slots");
    change(
        &parent,
        Change::Plan(Split { id: 7, slots, nodes, trim_rate: 0, phase: Phase::Copying }),
    );
    change(&parent, Change::Freeze(7));
    assert!(flush_archive(&parent.server, TIMEOUT));
    parent
}

#[test]
fn a_new_group_archives_only_to_its_own_folder_and_only_once_it_has_its_slots() {
    let dir = ArchiveDir::new();
    let parent = frozen(&dir);
    // A new node has its parent's log, and none of the files that belong to the parent's directory.
    let disk = parent.disk.snapshot();
    for name in [ferric_engine::origin::ARCHIVE_MARKER, ferric_engine::history::TIMELINE_FILE] {
        disk.remove(&Path::new(DIR).join(name)).expect("it exists");
    }
    let mut child = start(disk, ServerOptions { node: Some("new".into()), ..dir.options(false) });
    child.server.engine().begin_timeline(Timeline(9));
    child.server.forked();
    assert!(child.run("FERRICSTORE.TAKEOVER").starts_with("-TRYAGAIN"));
    change(&parent, Change::HandOver(7, 9));
    change(&child, Change::Activate(7));
    child.run("SET a 2");
    eventually("the new group has archived", || flush_archive(&child.server, TIMEOUT));
    let root = archive_of(&parent.server).expect("an archive");
    assert_eq!(root.other_groups().expect("listed"), [8192]);
    assert_eq!(histories(&root).expect("listed").len(), 1);
    for group in [&parent, &child] {
        eventually("it is an owner", || {
            archive_status(&group.server).is_some_and(|status| status.role == Role::Owner)
        });
    }
    assert_eq!(restored(&child, Target::Latest).run("MGET a b"), "*2\r\n$1\r\n2\r\n$-1\r\n");
    assert!(refusal(SimIo::new(), dir.options(true)).contains("several groups"));
}

#[test]
fn a_restore_forgets_a_split_in_progress() {
    let dir = ArchiveDir::new();
    let mut copy = restored(&frozen(&dir), Target::Latest);
    assert_eq!(stored_group_record(&copy.server).expect("readable").split, None);
    assert_eq!(copy.run("DBSIZE"), ":2\r\n");
}
