//! Scripts and libraries take their memory from the budget.

use ferric_engine::account::Purpose;
use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;

use crate::base::clock::steady_ms;
use crate::state::scripts::{Libraries, LibraryChange, stored};
use crate::testing::store::{Store, items, open_with, proceed, text};
use crate::testing::{encode, local_peer};

/// Scripts get 4 MiB of it, and so do libraries. Requests may take about 32 MiB.
const SMALL_BUDGET: u64 = 8 << 20;
const TEXT_BYTES: usize = 1_000_000;
const LIBRARIES_FULL: &str = "OOM function libraries exceed";

fn open(disk: SimIo, budget: u64) -> Store {
    open_with(disk, |options| options.max_memory = budget)
}

fn ask(store: &Store, args: &[&[u8]]) -> Value {
    let mut session = store.server.connect(local_peer(2)).expect("accepted");
    proceed(store, &mut session, &encode(args)).expect("a reply")
}

fn send(store: &Store, args: &[&[u8]]) -> String {
    text(&ask(store, args))
}

fn script(number: usize) -> Vec<u8> {
    format!("return {number} --{}", "x".repeat(TEXT_BYTES)).into_bytes()
}

/// The library `l{number}`, whose function `f{number}` returns that number.
fn library(number: usize) -> Vec<u8> {
    let function = format!("redis.register_function('f{number}', function() return {number} end)");
    format!("#!lua name=l{number}\n{function} --{}", "x".repeat(TEXT_BYTES)).into_bytes()
}

fn load(store: &Store, number: usize) -> String {
    send(store, &[b"FUNCTION", b"LOAD", b"REPLACE", &library(number)])
}

/// A store with the small budget, which has got its libraries with a larger one.
fn with_libraries(count: usize) -> Store {
    let store = open(SimIo::new(), 1 << 30);
    (0..count).for_each(|number| assert_eq!(load(&store, number), format!("l{number}")));
    store.server.engine().close().expect("it closes");
    open(store.disk.clone(), SMALL_BUDGET)
}

#[test]
fn libraries_are_charged_and_refused_beyond_their_share() {
    let mut store = open(SimIo::new(), SMALL_BUDGET);
    (0..4).for_each(|number| assert_eq!(load(&store, number), format!("l{number}")));
    assert!(load(&store, 4).starts_with(LIBRARIES_FULL));
    store.server.dismiss(steady_ms());
    assert!(store.server.engine().account().bytes(Purpose::Idle) > 4 * TEXT_BYTES as u64);
    store.write("FUNCTION DELETE l0");
    assert_eq!(load(&store, 4), "l4");
}

#[test]
fn libraries_beyond_their_share_stay_on_disk_and_keep_working() {
    let mut store = with_libraries(6);
    assert!(store.server.node.scripts.current_libraries().memory_bytes() < 5 * TEXT_BYTES);
    assert_eq!(store.say("FCALL f5 0"), "5");
    store.write("MULTI; FCALL f4 0; FCALL f5 1 key");
    assert_eq!(store.say("EXEC"), "4 5");
    let listed = store.ask("FUNCTION LIST LIBRARYNAME l5 WITHCODE");
    assert!(text(&listed).as_bytes().ends_with(&library(5)));
    assert!(load(&store, 6).starts_with(LIBRARIES_FULL));
    assert_eq!(load(&store, 5), "l5");
    assert_eq!(store.say("FCALL f5 0"), "5");

    let Value::Bulk(dump) = store.ask("FUNCTION DUMP") else { panic!("no payload") };
    store.write("FUNCTION DELETE l5");
    assert_eq!(items(&store.ask("FUNCTION LIST")).len(), 5);
    store.write("FUNCTION FLUSH");
    assert!(send(&store, &[b"FUNCTION", b"RESTORE", &dump]).starts_with(LIBRARIES_FULL));
    let mut larger = open(SimIo::new(), 1 << 30);
    assert_eq!(send(&larger, &[b"FUNCTION", b"RESTORE", &dump]), "OK");
    assert_eq!(larger.say("FCALL f5 0"), "5");
}

#[test]
#[ignore = "slow"]
fn texts_that_exceed_the_limit_for_requests_are_not_dumped() {
    let mut store = with_libraries(20);
    for command in ["FUNCTION DUMP", "FUNCTION LIST WITHCODE"] {
        assert!(store.say(command).starts_with("OOM the request needs more"), "{command}");
    }
    assert_eq!(items(&store.ask("FUNCTION LIST")).len(), 20);
}

#[test]
fn a_library_that_can_no_longer_run_can_be_listed_and_deleted() {
    let store = open(SimIo::new(), 1 << 30);
    let code = format!(
        "#!lua name=large\nlocal s = '{}' for _ = 1, 15 do s = s .. s end \
         redis.register_function('f', function() return #s end)",
        "x".repeat(1024)
    );
    // Unlike FUNCTION LOAD, this has no time limit that a busy machine could exceed.
    let libraries = store.server.node.scripts.load_accepted(&[code.into_bytes()]).expect("it runs");
    let change = LibraryChange::Add { libraries, replace: false, clear: false };
    let space = store.server.engine().reserved_space();
    let shards = store.server.shards();
    let none = Libraries::default();
    let written = store
        .server
        .with_access(|access| stored::write(access, space, shards, &none, &change, usize::MAX));
    assert_eq!(written, Ok(()));
    store.server.engine().close().expect("it closes");
    let mut store = open_with(store.disk.clone(), |options| {
        options.max_memory = SMALL_BUDGET;
        options.available_memory = Some(SMALL_BUDGET);
    });
    assert_eq!(store.say("FCALL f 0"), "ERR Function not found");
    assert!(store.say("FUNCTION LIST").contains("large"));
    assert_eq!(store.say("FUNCTION DELETE large"), "OK");
}

#[test]
fn a_store_starts_although_two_stored_libraries_have_the_same_function() {
    let store = open(SimIo::new(), 1 << 30);
    let space = store.server.engine().reserved_space();
    let shards = store.server.shards();
    for name in ["first", "second"] {
        let code =
            format!("#!lua name={name}\nredis.register_function('f', function() return 1 end)");
        let libraries = store.server.node.scripts.load_accepted(&[code.into_bytes()]);
        let libraries = libraries.expect("it runs");
        let change = LibraryChange::Add { libraries, replace: false, clear: false };
        let none = store.server.node.scripts.current_libraries();
        let written = store
            .server
            .with_access(|access| stored::write(access, space, shards, &none, &change, usize::MAX));
        assert_eq!(written, Ok(()));
        // The next one does not see this one's function, as if it had not run.
        store.server.node.scripts.apply(LibraryChange::Clear, 0);
    }
    store.server.engine().close().expect("it closes");
    let mut store = open(store.disk.clone(), 1 << 30);
    assert_eq!(store.say("FCALL f 0"), "1");
    assert_eq!(store.say("FUNCTION DELETE first"), "OK");
    assert_eq!(store.say("FUNCTION DELETE second"), "OK");
}

#[test]
fn evaluated_scripts_give_way_and_run_although_loaded_ones_fill_the_cache() {
    let store = open(SimIo::new(), SMALL_BUDGET);
    let eval = |number: usize| {
        assert_eq!(send(&store, &[b"EVAL", &script(number), b"0"]), number.to_string())
    };
    (0..5).for_each(eval);
    assert_eq!(store.server.node.scripts.statistics().0, 4);
    let load = |number| send(&store, &[b"SCRIPT", b"LOAD", &script(number)]);
    let digests: Vec<String> = (5..9).map(load).collect();
    assert!(load(9).starts_with("OOM the script cache is full"));
    eval(9);
    assert_eq!(store.server.node.scripts.statistics().0, 4);
    assert_eq!(send(&store, &[b"EVALSHA", digests[0].as_bytes(), b"0"]), "5");
}

#[test]
#[ignore = "slow"]
fn compiling_counts_toward_the_limit_for_requests() {
    let store = open(SimIo::new(), SMALL_BUDGET);
    let group = format!("f = function() {} end ", "f=function()end ".repeat(1000));
    let script = group.repeat(200);
    let reply = send(&store, &[b"SCRIPT", b"LOAD", script.as_bytes()]);
    assert!(reply.starts_with("OOM the request needs more"), "{reply}");
    assert_eq!(store.server.engine().account().work_bytes(), 0);
}
