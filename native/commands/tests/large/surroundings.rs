//! Commands whose cost must not depend on idle clients or empty databases.

use ferric_engine::io::sim::SimIo;
use ferric_server::ServerOptions;
use ferric_server::testing::{Fixture, local_peer};

use crate::meter;

const MANY_DATABASES: u16 = 2_000;

fn with_databases(databases: u16) -> Fixture {
    let options = ServerOptions { databases, ..ServerOptions::default() };
    Fixture::over_with(SimIo::new(), options, |engine| engine.spaces = databases)
}

fn allocated(fixture: &mut Fixture, command: &str) -> usize {
    meter::allocated(|| assert!(!fixture.run(command).starts_with('-'), "{command}"))
}

#[test]
fn statistics_do_not_list_the_clients() {
    let _shared = meter::shared();
    for command in ["INFO", "MEMORY STATS"] {
        let mut fixture = Fixture::new();
        fixture.run(command);
        let alone = allocated(&mut fixture, command);
        let connect = |port| fixture.server.connect(local_peer(port)).expect("accepted");
        let _idle: Vec<_> = (1..=2_000).map(connect).collect();
        let beside_many = allocated(&mut fixture, command);
        assert!(beside_many < alone + 4_000, "{command}: {alone}, then {beside_many} bytes");
    }
}

#[test]
fn only_databases_with_keys_are_visited() {
    let _shared = meter::shared();
    let mut fixture = with_databases(MANY_DATABASES);
    let used = |fixture: &Fixture| fixture.server.engine().enter(0).used_spaces();
    for command in ["SET a 1", "SELECT 70", "SET b 1", "SELECT 1999", "SET c 1", "FLUSHDB"] {
        fixture.run(command);
    }
    fixture.run("SWAPDB 70 900");
    assert_eq!(used(&fixture), [0, 900]);
    let info = fixture.run("INFO");
    assert!(info.contains("db0:keys=1,") && info.contains("db900:keys=1,"), "{info}");
    assert_eq!(fixture.server.engine().stats().keys, 2);

    for command in ["MULTI", "SET d 1", "SWAPDB 0 5", "INFO keyspace"] {
        fixture.run(command);
    }
    let info = fixture.run("EXEC");
    let listed = info.lines().filter_map(|line| Some(line.split_once(":keys=1,")?.0));
    assert_eq!(listed.collect::<Vec<_>>(), ["db5", "db900", "db1999"]);

    let options = ServerOptions { databases: MANY_DATABASES, ..ServerOptions::default() };
    fixture.server.engine().close().expect("it closes");
    let mut fixture =
        Fixture::over_with(fixture.disk, options, |engine| engine.spaces = MANY_DATABASES);
    assert_eq!(used(&fixture), [5, 900, 1999]);
    fixture.run("FLUSHALL");
    assert!(used(&fixture).is_empty());
}

#[test]
fn flushes_and_swaps_move_no_other_database() {
    // The log record has four bytes for each database, and a few tables of that size lead to it.
    const MAX_BYTES_PER_DATABASE: usize = 48;
    let _shared = meter::shared();
    for command in ["FLUSHDB", "FLUSHALL", "SWAPDB 0 1"] {
        let [few, many] = [16, MANY_DATABASES].map(|databases| {
            let mut fixture = with_databases(databases);
            fixture.run("SET key value");
            allocated(&mut fixture, command)
        });
        let each = many.saturating_sub(few) / usize::from(MANY_DATABASES);
        assert!(each <= MAX_BYTES_PER_DATABASE, "{command}: {each} bytes for each database");
    }
}
