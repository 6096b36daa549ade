//! The archives of a parent and a new group that have the same settings.

use ferric_archive::Role;
use ferric_archive::restore::histories;
use ferric_sharding::Phase;

use super::*;
use crate::features::archive::{archive_of, archive_status, flush_archive, owns_archive};
use crate::features::groups::moving::{MoveStep, Moves};
use crate::features::groups::record::{lead_group, stored_group_record};
use crate::testing::splits::{new_group_disk, plan_split, store_earlier_split};

/// A server with the keys `a` and `b`, which is giving the slot of `a` to a new group.
fn splitting(dir: &ArchiveDir) -> Fixture {
    let mut parent = start(SimIo::new(), dir.options(false));
    parent.run("MSET a 1 b 1");
    plan_split(&parent.server, 7, "8192-16383");
    assert!(flush_archive(&parent.server, TIMEOUT));
    parent
}

/// Returns the new group.
fn finish_split(dir: &ArchiveDir, parent: &Fixture) -> Fixture {
    let disk = new_group_disk(&parent.server, 7, DIR);
    let mut child = start(disk, ServerOptions { node: Some("new".into()), ..dir.options(false) });
    assert!(child.run("FERRICSTORE.TAKEOVER").starts_with("-TRYAGAIN"));
    lead_group(&child.server).expect("readable");
    let [source, target]: [Moves; 2] = Default::default();
    let mut reply = Vec::new();
    eventually("the slots have moved", || {
        if let MoveStep::Send { request, .. } = source.step(&parent.server, Ok(&reply)) {
            reply = target.answer(&child.server, &request);
        }
        stored_group_record(&parent.server).expect("readable").outgoing.is_none()
    });
    child
}

#[test]
fn a_new_group_takes_over_the_folder_of_one_that_a_restore_has_undone() {
    let dir = ArchiveDir::new();
    for value in [2, 3] {
        let mut child = finish_split(&dir, &splitting(&ArchiveDir::new()));
        eventually("it is the owner", || owns_archive(&child.server));
        child.run(&format!("SET a {value}"));
        eventually("the new group has archived", || flush_archive(&child.server, TIMEOUT));
        assert_eq!(restored(&child, Target::Latest).run("GET a"), format!("$1\r\n{value}\r\n"));
    }
}

#[test]
fn a_new_group_archives_only_to_its_own_folder_and_only_once_it_has_its_data() {
    let dir = ArchiveDir::new();
    let parent = splitting(&dir);
    let mut child = finish_split(&dir, &parent);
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
    for is_of_earlier_release in [false, true] {
        let dir = ArchiveDir::new();
        let parent = splitting(&dir);
        if is_of_earlier_release {
            store_earlier_split(&parent.server, Phase::Frozen);
            assert!(flush_archive(&parent.server, TIMEOUT));
        }
        let mut copy = restored(&parent, Target::Latest);
        assert_eq!(stored_group_record(&copy.server).expect("readable").check_is_idle(), Ok(()));
        assert_eq!(copy.run("DBSIZE"), ":2\r\n");
    }
}
