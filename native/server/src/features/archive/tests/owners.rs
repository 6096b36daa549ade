//! Tests of archive ownership through a server: copies, replacements and operator commands.

use ferric_engine::replica::Identity;

use super::*;
use crate::commands::administration::maintenance::tests::run;
use crate::features::archive::{archive_of, finish_archive, flush_archive};

fn job(fixture: &mut Fixture, command: &str) -> String {
    run(fixture, &command.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

fn await_info(fixture: &mut Fixture, field: &str) {
    eventually(field, || fixture.run("INFO").contains(field));
}

#[test]
fn a_copy_names_the_command_that_makes_it_the_owner() {
    let dir = ArchiveDir::new();
    let mut original = start(SimIo::new(), dir.options(false));
    original.run("SET a original");
    finish_archive(&original.server);
    original.server.engine().close().expect("closed");
    let mut copy = start(original.disk.copy_of_files(), dir.options(false));
    copy.run("SET a copy");
    await_info(&mut copy, "archive_take_over_with:FERRICSTORE.TAKEOVER");
    assert_eq!(restored(&copy, Target::Latest).run("GET a"), "$8\r\noriginal\r\n");
    assert_eq!(job(&mut copy, "FERRICSTORE.TAKEOVER"), "+OK\r\n");
    assert!(copy.run("INFO").contains("archive_role:owner"));
    assert_eq!(restored(&copy, Target::Latest).run("GET a"), "$4\r\ncopy\r\n");
}

#[test]
fn replacements_restore_deltas_across_their_timelines_without_a_snapshot() {
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(true));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    fixture.run(&format!("SET long {}", "x".repeat(20_000)));
    for round in 0..3 {
        fixture.run(&format!("APPEND long {round}"));
        (0..8).for_each(|_| drop(fixture.run(&format!("SET garbage {}", "y".repeat(20_000)))));
        assert!(flush_archive(&fixture.server, TIMEOUT));
        assert_eq!(job(&mut fixture, "FERRICSTORE.MERGE NOW"), "+OK\r\n");
        fixture.run("APPEND long z");
        assert!(flush_archive(&fixture.server, TIMEOUT));
        finish_archive(&fixture.server);
        fixture = start(SimIo::new(), dir.options(true));
    }
    assert_eq!(fixture.run("GETRANGE long -7 -1"), "$7\r\nx0z1z2z\r\n");
    await_info(&mut fixture, "archive_role:owner");
    let all = ferric_archive::restore::histories(&archive_of(&fixture.server).expect("an archive"));
    assert!(all.expect("listed").iter().all(|history| history.snapshot_count() == 1));
}

#[test]
fn snapshots_and_verifications_run_on_request() {
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    let archive = archive_of(&fixture.server).expect("an archive");
    let count =
        || ferric_archive::restore::histories(&archive).expect("listed")[0].snapshot_count();
    assert_eq!((job(&mut fixture, "FERRICSTORE.ARCHIVE SNAPSHOT"), count()), ("+OK\r\n".into(), 2));
    fixture.run("BGSAVE");
    eventually("BGSAVE has taken a snapshot", || count() == 3);
    assert_eq!(job(&mut fixture, "FERRICSTORE.ARCHIVE VERIFY"), "+OK\r\n");
    assert!(!fixture.run("INFO").contains("archive_verified_time:0"));

    let mut plain = start(SimIo::new(), ServerOptions::default());
    assert!(plain.run("FERRICSTORE.ARCHIVE SNAPSHOT").starts_with("-ERR no archive"));
    assert!(plain.run("FERRICSTORE.TAKEOVER").contains("neither an archive nor a cloud tier"));
}

#[test]
fn an_empty_node_starts_only_on_an_archive_of_its_own_cluster() {
    struct Unconnected;
    impl ferric_engine::replica::Replication for Unconnected {
        fn sealed(&self, _: ferric_engine::replica::FrameInfo) {}
        fn written(&self, _: u64, _: u32) {}
    }
    let dir = ArchiveDir::new();
    let fixture = start(SimIo::new(), dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    let open = |identity| {
        let mut engine = Options::new(DIR, Arc::new(SimIo::new()));
        (engine.identity, engine.replication) = (Some(identity), Some(Arc::new(Unconnected) as _));
        let options = ServerOptions { node: Some("a".into()), ..dir.options(false) };
        crate::open(engine, options).map(drop).map_err(|error| error.to_string())
    };
    assert!(open(Identity::new(1, 2, 16)).is_err_and(|why| why.contains("holds another store")));
    assert_eq!(open(fixture.server.engine().identity()), Ok(()));
}
