//! The first group is the authority for function libraries.

use super::behaviour::SECOND_IS_DOWN;
use super::two_groups;
use crate::features::groups::tend_groups;
use crate::services::forward::tests::client::Client;
use crate::services::forward::tests::world::{TIMEOUT_MS, World};

const CALL_BOTH: &str = "FCALL f 1 b; FCALL f 1 a";

fn library(version: u32) -> String {
    format!("#!lua\tname=l\nredis.register_function('f',function()return({version})end)")
}

fn tend(world: &mut World) {
    world.pass(200);
    tend_groups(&world.servers[3]).expect("it succeeds");
}

#[test]
fn concurrent_loads_end_with_the_version_of_the_first_group() {
    let (mut world, [mut first, mut second]) = two_groups([1, 2]);
    // Each load reaches one group before the other does.
    for (client, link, version) in [(&mut first, (1, 3), 1), (&mut second, (2, 0), 2)] {
        world.pipe(link.0, link.1).is_stalled = true;
        assert_eq!(
            client.run(&mut world, &format!("FUNCTION LOAD REPLACE {}", library(version))),
            "(waiting)"
        );
    }
    world.pipes.iter_mut().for_each(|pipe| pipe.is_stalled = false);
    assert_eq!([first.receive(&mut world, 1), second.receive(&mut world, 1)], ["l", "l"]);
    tend(&mut world);
    assert_eq!(first.run(&mut world, CALL_BOTH), "2; 1", "a command may still be on its way");
    tend(&mut world);
    assert_eq!(first.run(&mut world, CALL_BOTH), "2; 2");
}

#[test]
fn a_group_that_returns_has_the_current_libraries_before_it_serves() {
    let (mut world, [mut client]) = two_groups([0]);
    assert_eq!(client.run(&mut world, &format!("FUNCTION LOAD {}", library(1))), "l");
    let load = format!("FUNCTION LOAD REPLACE {}", library(2));
    for (change, reply) in [(&*load, "2"), ("FUNCTION DELETE l", "ERR Function not found")] {
        world.set_group_lease(3, false);
        world.pass(2 * TIMEOUT_MS);
        assert!(client.run(&mut world, change).starts_with(SECOND_IS_DOWN));
        world.pass(300);
        crate::begin_leading(&world.servers[3]).expect("it can lead");
        world.set_group_lease(3, true);
        world.pass(200);
        assert_eq!(client.run(&mut world, CALL_BOTH), format!("{reply}; {reply}"));
    }
}

#[test]
fn a_first_group_that_has_never_had_a_library_deletes_none() {
    let (mut world, [mut client]) = two_groups([3]);
    world.set_lease(false);
    world.pass(2 * TIMEOUT_MS);
    assert!(
        client.run(&mut world, &format!("FUNCTION LOAD {}", library(1))).starts_with("CLUSTERDOWN")
    );
    world.set_lease(true);
    (0..3).for_each(|_| tend(&mut world));
    assert_eq!(client.run(&mut world, CALL_BOTH), "ERR Function not found; 1");
}

#[test]
fn a_redis_cluster_client_may_send_a_change_to_one_group_or_to_each() {
    let (mut world, [mut ordinary]) = two_groups([1]);
    let mut masters = [3, 0].map(|node| Client::in_cluster_mode(&world, node));
    let load = format!("FUNCTION LOAD {}", library(1));
    for master in &mut masters {
        assert_eq!(master.run(&mut world, &load), "l");
        assert_eq!(ordinary.run(&mut world, CALL_BOTH), "1; 1");
    }
    let exists = "ERR Library 'l' already exists";
    assert_eq!(ordinary.run(&mut world, &load), exists);
    assert_eq!(masters[0].run(&mut world, &format!("FUNCTION LOAD {}", library(2))), exists);
    for master in &mut masters {
        assert_eq!(master.run(&mut world, "FUNCTION DELETE l"), "OK");
    }
    assert_eq!(ordinary.run(&mut world, "FUNCTION DELETE l"), "ERR Library not found");
}
