//! The feed of a leader with a follower.

use std::sync::Arc;

use super::*;
pub(super) use crate::testing::group::Group;
use crate::testing::group::{Outbox, replica};

#[test]
fn a_frame_that_only_the_leader_has_is_not_fed() {
    let mut group = Group::replicated();
    let mut cursor = group.leader.cursor();
    group.leader.say("SET a committed");
    group.commit();
    group.leader.say("SET a lost");
    let outbox = Arc::clone(&group.follower.as_ref().expect("replicated").outboxes[1]);
    while outbox.frames.lock().is_empty() {
        group.leader.server.engine().sync();
    }
    assert_eq!(group.leader.events(&mut cursor, ""), "set 0 a string nil committed, |");
    assert_eq!(group.leader.cursor(), cursor);
    group.crash(1);
    group.leader.say("SET b next");
    group.commit();
    assert_eq!(group.leader.events(&mut cursor, ""), "set 0 b string nil next, |");
}

#[test]
fn the_next_leader_honours_a_lease() {
    let mut group = Group::replicated();
    let mut cursor = group.leader.cursor();
    group.leader.say("SET a 1");
    for _ in 0..12 {
        group.leader.say(&format!("SET filler {}", "x".repeat(SEGMENT / 4)));
        group.commit();
    }
    group.compact();
    group.crash(1);
    group.compact();
    assert_eq!(group.leader.events(&mut cursor, "MATCH a"), "set 0 a string nil 1, |");
}

#[test]
fn a_cluster_that_is_not_finalized_has_no_feed() {
    let outbox = Arc::new(Outbox { is_upgraded: true, ..Outbox::default() });
    let mut store = replica(Default::default(), &outbox, (None, None));
    store.server.engine().lead(1).expect("an empty log");
    for call in ["FERRICSTORE.CHANGES $", "FERRICSTORE.CONSUMER SET c $"] {
        assert!(store.say(call).contains("finalize"));
    }
}
