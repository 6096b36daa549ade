//! A cursor that cannot be continued is an error.

use std::path::Path;

use super::*;

fn error_of(store: &mut Store, cursor: &str) -> String {
    let reply = store.say(&format!("FERRICSTORE.CHANGES {cursor}"));
    assert!(reply.starts_with("NOCURSOR"), "{reply:.200}");
    reply
}

#[test]
fn a_cursor_of_another_store_or_an_altered_one_is_refused() {
    let (mut store, mut other) = (open(SimIo::new()), open(SimIo::new()));
    assert!(error_of(&mut store, &other.cursor()).contains("another store"));
    store.write("SET a 1");
    let cursor = store.cursor();
    for at in 0..cursor.len() {
        let mut altered = cursor.clone();
        altered.replace_range(at..=at, if &cursor[at..=at] == "1" { "2" } else { "1" });
        assert!(matches!(store.ask(&format!("FERRICSTORE.CHANGES {altered}")), Value::Error(_)));
    }
}

#[test]
fn a_cursor_does_not_continue_in_a_disk_that_was_rolled_back() {
    let mut store = open(SimIo::new());
    store.write("SET a 1");
    let mut copy = open(store.disk.snapshot());
    store.write("SET a 2");
    let cursor = store.cursor();
    assert!(error_of(&mut copy, &cursor).contains("another history"));
    // Frames of the same sizes, at the same addresses.
    copy.write("SET a 3; SET a 4");
    assert!(error_of(&mut copy, &cursor).contains("another history"));
}

#[test]
fn a_restored_backup_refuses_even_a_cursor_from_before_it() {
    let mut store = open(SimIo::new());
    store.write("SET a 1; FERRICSTORE.CONSUMER SET c $");
    let cursor = store.cursor();
    store.write("FERRICSTORE.BACKUP /backup");
    let mut restored = open_with(store.disk.clone(), |options| options.dir = "/backup".into());
    assert_eq!(restored.say("GET a"), "1");
    assert!(error_of(&mut restored, &cursor).contains("another history"));
    let listed = fields(&items(&restored.ask("FERRICSTORE.CONSUMER LIST"))[0]);
    assert_eq!([&listed["pinned"], &listed["lag_bytes"]], ["0", "nil"]);
}

#[test]
fn a_corrupt_record_is_neither_returned_nor_skipped() {
    let mut store = open(SimIo::new());
    let mut cursor = store.cursor();
    store.write("SET a 1; SET a 2; SET a 3");
    store.fill(3);
    store.server.engine().close().expect("it closes");
    // The value in the second frame.
    let segment = Path::new("store/segment-000000000000");
    store.disk.corrupt(segment, 2 * 4096 + 64 + 33, 1).expect("it exists");
    let mut store = open(store.disk.clone());
    assert_eq!(show(&store.page(&mut cursor, "")), "set 0 a string nil 1, |");
    assert!(error_of(&mut store, &cursor).contains("corrupt"));
}

#[test]
fn a_cursor_continues_after_a_graceful_restart_with_more_databases() {
    let mut store = open(SimIo::new());
    store.write("SET a 1; FLUSHALL");
    let mut cursor = store.cursor();
    let mut store = Store(store.0.reopened(ServerOptions { databases: 32, ..Default::default() }));
    store.write("SELECT 20; SET b 1; FLUSHDB");
    assert_eq!(store.events(&mut cursor, ""), "set 20 b string nil 1, |, flush 20, |");
}
