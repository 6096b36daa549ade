//! An archive whose snapshot is of an older disk format than its last frames.

use ferric_archive::restore::Target;
use ferric_bucket::Bucket;
use ferric_engine::Format;
use ferric_engine::io::{Io, OpenMode};

use crate::world::{World, archived};

/// The version in `STORE` of a restored state, before a server has opened it.
fn restored_format(world: &mut World, target: Target) -> u8 {
    let (_, _, io) = world.restore_while(target, None, |_| {}).expect("restored");
    let (file, mut version) = (io.open("/store/STORE".as_ref(), OpenMode::Read), [0]);
    file.expect("a store").read_exact_at(&mut version, 12).expect("readable");
    version[0]
}

/// The version in the envelope of the newest chunk. Release 8adf7f8a reads only 1.
fn last_chunk_version(world: &World) -> u8 {
    let names = world.names_of_owner();
    let name = names.iter().rfind(|name| name.contains("/log/")).expect("a chunk");
    world.bucket.get(name).expect("stored")[8]
}

#[test]
fn frames_of_format_6_raise_the_version_of_their_chunk_and_of_a_restored_store() {
    let mut world = archived(World::without_servers(1).into_cluster_of_format(Format::V5));
    world.write(0, 1, Some((2, 10)));
    world.run(3);
    let before = Target::Frame(world.servers[0].engine.committed().frame - 1);
    assert_eq!((last_chunk_version(&world), restored_format(&mut world, Target::Latest)), (1, 5));

    world.finalize();
    world.write(0, 2, Some((3, 10)));
    world.run(3);
    assert_eq!((last_chunk_version(&world), restored_format(&mut world, Target::Latest)), (2, 6));
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    assert_eq!(restored_format(&mut world, before), 5);
}
