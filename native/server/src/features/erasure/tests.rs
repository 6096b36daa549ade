//! Everything that a test deletes has the word "secret" in it, and nothing else does.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_runtime::sync::Mutex;
use ferric_test_support::{TempDir, eventually};

use super::Eraser;
use super::copies::{MAX_COPIES, may_have_data};
use crate::base::options::ServerOptions;
use crate::testing::store::{Store, manual, open_with};
use crate::testing::{Fixture, outlive_ttl};

/// With another number of shards, a store rebuilds its index from the segments.
fn open_with_shards(disk: SimIo, shards: u16) -> Store {
    open_with(disk, |engine| {
        manual(engine);
        engine.shards = shards;
    })
}

fn open() -> Store {
    open_with_shards(SimIo::new(), 3)
}

fn files_with(disk: &SimIo, text: &str) -> Vec<String> {
    let disk = disk.snapshot();
    let has_text = |path: &&std::path::PathBuf| {
        let file = disk.open(path, OpenMode::Read).expect("opened");
        let mut bytes = vec![0; file.len().expect("its length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("read");
        String::from_utf8_lossy(&bytes).contains(text)
    };
    disk.file_names().iter().filter(has_text).map(|path| path.display().to_string()).collect()
}

#[track_caller]
fn assert_erased(store: &Store) {
    assert_eq!(files_with(&store.disk, "secret"), [""; 0]);
}

/// Runs the eraser, and `between` its steps, until the status has this text.
fn run_until(store: &mut Store, text: &str, mut between: impl FnMut(&mut Store)) {
    let mut eraser = Eraser::default();
    eventually(text, || {
        between(store);
        eraser.step(&store.server);
        store.say("FERRICSTORE.ERASE STATUS").contains(text)
    });
}

/// Erases, and checks that the secrets are gone and the data is not, also after a rebuild.
#[track_caller]
fn erase_and_check(store: &mut Store) {
    let digest = store.say("DEBUG DIGEST");
    assert_eq!(digest.len(), 40, "{digest}");
    assert!(!files_with(&store.disk, "secret").is_empty());
    store.write("FERRICSTORE.ERASE START");
    run_until(store, "state erased", |_| {});
    assert_erased(store);
    assert_eq!(store.say("DEBUG DIGEST"), digest);
    assert_eq!(open_with_shards(store.disk.after_kill(), 2).say("DEBUG DIGEST"), digest);
}

/// The words that `word` makes of the numbers, separated by spaces.
fn words(numbers: impl Iterator<Item = usize>, word: impl Fn(usize) -> String) -> String {
    numbers.map(word).collect::<Vec<_>>().join(" ")
}

/// Makes collections of `len` elements, and then removes secrets from their ends and their middle.
fn remove_elements(store: &mut Store, len: usize) {
    let plain = |prefix: &str| words(0..len / 2, |n| format!("{n} {prefix}{n}"));
    let (first, second) = (plain("a"), plain("b"));
    store.write(&format!("HSET hash {first} secret1 x changed secret2 expiring secret3"));
    store.write(&format!("SADD set {first} secret4; ZADD sorted {first} 3 secret5 {second}"));
    store.write(&format!("RPUSH list secret6 {first} secret7 {second} secret8"));
    let numbers = words(0..len, |n| format!("{n},")).replace(' ', "");
    store.write(&format!(r#"JSON.SET json $ {{"secret9":1,"a":[{numbers}"secret10"]}}"#));
    store.write(&format!("SET string secret11{numbers}"));
    for n in 1..=len {
        let is_secret = n == 1 || n == len / 2;
        store.ask(&format!(
            "XADD stream {n} {}",
            if is_secret { "secret12 secret13" } else { "a b" }
        ));
    }
    store.write("XGROUP CREATE stream secret14 0; XGROUP CREATE stream group 0");
    store.write("XREADGROUP GROUP group secret15 COUNT 2 STREAMS stream >");
    store.write("XREADGROUP GROUP group reader COUNT 2 STREAMS stream >");
    store.server.engine().tidy_pages();
    store.fill(1);
    store.compact();

    store.write("HDEL hash secret1; HSET hash changed x; HPEXPIRE hash 1 FIELDS 1 expiring");
    store.write("SREM set secret4; ZREM sorted secret5; LPOP list; RPOP list; LREM list 0 secret7");
    store.write("JSON.DEL json $.secret9; JSON.ARRPOP json $.a; SETRANGE string 0 replaced");
    store.write(&format!("XTRIM stream MINID 2; XDEL stream {}", len / 2));
    store.write("XGROUP DESTROY stream secret14; XGROUP DELCONSUMER stream group secret15");
    outlive_ttl(1);
}

#[test]
fn deleted_overwritten_and_flushed_keys_leave_neither_names_nor_values() {
    let mut store = open();
    assert!(store.say("FERRICSTORE.ERASE STATUS").contains("all files of this group state kept"));
    store.write("MSET secret1 a key secret2 kept 1; SELECT 1; SET secret3 secret4; SELECT 0");
    store.write(&format!("SET secret5 {}", "x".repeat(100_000)));
    store.fill(2);
    store.compact();
    store.write("DEL secret1; SET key new; RENAME secret5 renamed; SELECT 1; FLUSHDB");
    erase_and_check(&mut store);
}

#[test]
#[ignore = "slow"]
fn expired_keys_are_erased() {
    let mut store = open();
    store.write("SET secret1 secret2; SET kept 1 EX 100000");
    store.fill(2);
    store.compact();
    store.write("PEXPIRE secret1 1; SET secret3 secret4 PX 1");
    outlive_ttl(1);
    erase_and_check(&mut store);
}

#[test]
#[ignore = "slow"]
fn removed_elements_are_erased_from_values_of_every_size() {
    for (len, page_size) in [(6, 0), (1200, 0), (1200, 256)] {
        let mut store = open();
        store.write(&format!("CONFIG SET page-size {page_size}"));
        remove_elements(&mut store, len);
        store.write("COPY list copy DB 2; RENAME sorted secret16; RENAME secret16 renamed");
        erase_and_check(&mut store);
    }
}

#[test]
#[ignore = "slow"]
fn the_first_keys_of_leaves_and_blocks_keep_no_part_of_a_removed_member() {
    let mut store = open();
    store.write("CONFIG SET page-size 128");
    // Each block keeps some members, and most of its leaves begin with a secret one.
    let secret = |n| format!("{:03}:secret:{n}", n / 40);
    store.write(&format!("ZADD sorted {}", words(0..2000, |n| format!("0 {}", secret(n)))));
    store.write(&format!("ZADD sorted {}", words(0..50, |n| format!("0 {n:03}:x"))));
    store.server.engine().tidy_pages();
    store.write(&format!("ZREM sorted {}", words(0..2000, secret)));
    store.server.engine().tidy_pages();
    erase_and_check(&mut store);
    assert_eq!(store.say("ZRANGE sorted [025 + BYLEX LIMIT 0 2"), "025:x 026:x");
}

#[test]
#[ignore = "slow"]
fn tombstones_are_erased_while_every_segment_keeps_getting_garbage() {
    let mut store = open();
    for batch in 0..40 {
        let pairs = words(0..100, |n| format!("key{} {n:0200}", n * 40 + batch));
        store.write(&format!("MSET {pairs} secret{batch} x"));
    }
    store.compact();
    store.write(&format!("DEL {}", words(0..40, |n| format!("secret{n}"))));
    store.write("FERRICSTORE.ERASE START");
    let mut round = 0;
    run_until(&mut store, "state erased", |store| {
        round = (round + 1) % 100;
        store.write(&format!("MSET {}", words(0..40, |n| format!("key{} new", round * 40 + n))));
    });
    assert_erased(&store);
    assert_eq!(open_with_shards(store.disk.after_kill(), 2).say("DBSIZE"), "4000");
}

#[test]
#[ignore = "slow"]
fn an_erasure_continues_after_a_power_cut_and_nothing_deleted_returns() {
    let mut store = open();
    store.write("CONFIG SET page-size 256; SET secret0 x");
    remove_elements(&mut store, 300);
    store.write("DEL secret0; FERRICSTORE.ERASE START");
    let digest = store.say("DEBUG DIGEST");
    let images = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&images);
    store
        .disk
        .on_call(Box::new(move |disk, call| taken.lock().extend(disk.crash_images(call, 3).pop())));
    run_until(&mut store, "state erased", |_| {});
    let images = std::mem::take(&mut *images.lock());
    assert!(images.len() >= 40);
    for (image, shards) in images.iter().step_by(images.len() / 40).zip([2, 3].iter().cycle()) {
        let mut store = open_with_shards(image.clone(), *shards);
        assert_eq!(store.say("DEBUG DIGEST"), digest);
        run_until(&mut store, "state erased", |_| {});
        assert_erased(&store);
        assert_eq!(store.say("DEBUG DIGEST"), digest);
    }
}

#[test]
#[ignore = "slow"]
fn a_saved_index_loses_the_words_vectors_and_errors_of_deleted_documents() {
    let mut store = open();
    let vector = "VECTOR HNSW 10 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 8";
    store.write(&format!("FT.CREATE index SCHEMA text TEXT number NUMERIC vector {vector}"));
    store.write("HSET secret1 text secret2 vector ssecretA; HSET secret3 number secret4");
    (0..1100).for_each(|n| _ = store.ask(&format!("HSET {n} vector {:03}A{:03}A", n / 40, n % 40)));
    let await_graph = |store: &mut Store| {
        eventually("the graph is complete", || {
            store.say("FT.SEARCH index * LIMIT 0 0").starts_with("110")
                && store.say("FT.INFO index").contains("graph_backlog 0")
        });
    };
    await_graph(&mut store);
    store.write("DEL secret1 secret3");
    await_graph(&mut store);
    store.server.engine().close().expect("closed");
    assert!(files_with(&store.disk, "ssecretA").iter().any(|path| path.contains("index-")));

    let mut store = open_with_shards(store.disk.clone(), 3);
    await_graph(&mut store);
    erase_and_check(&mut store);
    eventually("the index is saved again", || !files_with(&store.disk, "FERRICFT").is_empty());
    assert_erased(&store);
    await_graph(&mut store);
    store.server.engine().close().expect("closed");
    assert_erased(&store);
}

#[test]
#[ignore = "slow"]
fn a_consumer_keeps_its_events_and_is_named_until_it_has_read_them() {
    let mut store = open();
    store.write("FERRICSTORE.CONSUMER SET slow $; SET secret x; DEL secret");
    store.write("FERRICSTORE.ERASE START");
    run_until(&mut store, "waiting for consumers", |_| {});
    let status = store.say("FERRICSTORE.ERASE STATUS");
    assert!(status.contains("consumer slow") && status.contains("CONSUMER DEL slow"), "{status}");
    assert!(!files_with(&store.disk, "secret").is_empty());
    store.write("FERRICSTORE.CONSUMER SET slow $");
    run_until(&mut store, "state erased", |_| {});
    assert_erased(&store);
    assert!(!store.say("FERRICSTORE.ERASE STATUS").contains("holds the older log"));
}

#[test]
fn a_rewrite_fails_while_compaction_is_paused_and_its_erasure_resumes() {
    let mut store = open();
    store.write("SET secret x; DEL secret; FERRICSTORE.MERGE PAUSE; BGREWRITEAOF");
    finish_rewrites(&store);
    assert!(store.say("INFO persistence").contains("aof_last_bgrewrite_status:err"));
    assert!(store.say("FERRICSTORE.ERASE STATUS").contains("blocked detail compaction is paused"));
    store.write("FERRICSTORE.MERGE RESUME");
    run_until(&mut store, "state erased", |_| {});
    assert_erased(&store);
}

#[test]
fn a_stored_reply_is_listed_until_it_is_flushed() {
    let mut store = open();
    store.write("SET key secret; ONCE id 1000 GETDEL key; BGREWRITEAOF");
    finish_rewrites(&store);
    assert!(store.say("FERRICSTORE.ERASE STATUS").contains("stored by ONCE"));
    store.write("FERRICSTORE.ONCE FLUSH");
    erase_and_check(&mut store);
    assert!(!store.say("FERRICSTORE.ERASE STATUS").contains("stored by ONCE"));
}

#[test]
fn the_status_does_not_claim_expired_data_that_could_not_be_removed() {
    let mut store = open();
    store.write("DEBUG SET-ACTIVE-EXPIRE 0; SET secret x PX 1; HSET hash secret x kept y");
    store.write("HPEXPIRE hash 1 FIELDS 1 secret");
    outlive_ttl(1);
    store.write("FERRICSTORE.ERASE START");
    run_until(&mut store, "state erased detail all that was deleted or overwritten here", |_| {});
    assert!(store.say("FERRICSTORE.ERASE STATUS").contains("expired data state kept"));
    store.write("DEBUG SET-ACTIVE-EXPIRE 1; FERRICSTORE.ERASE START");
    run_until(&mut store, "state erased", |_| {});
    assert_erased(&store);
    assert!(!store.say("FERRICSTORE.ERASE STATUS").contains("expired data"));
}

#[test]
fn a_copy_that_cannot_be_examined_is_not_taken_for_deleted() {
    let dir = TempDir::new();
    for (name, is_listed) in [("dump.rdb", true), ("lost+found", false)] {
        let path = dir.path().join(name);
        assert!(!may_have_data(&path));
        // Unlike a lack of permission, a loop of links is an error for root too.
        std::os::unix::fs::symlink(&path, &path).expect("a link");
        assert_eq!(may_have_data(&path), is_listed, "{name}");
    }
}

/// Its store is simulated, but it looks for copies in this real directory.
fn open_beside(directory: &std::path::Path) -> Store {
    let data_dir = directory.display().to_string();
    let options = ServerOptions { data_dir, ..ServerOptions::default() };
    Store(Fixture::over_with(SimIo::new(), options, manual))
}

#[test]
fn an_erasure_is_blocked_while_the_data_directory_cannot_be_listed() {
    let dir = TempDir::new();
    let path = dir.path().join("data");
    let mut store = open_beside(&path);
    std::os::unix::fs::symlink(&path, &path).expect("a link");
    store.write("FERRICSTORE.ERASE START");
    run_until(&mut store, "state blocked detail cannot list the data directory", |_| {});
    std::fs::remove_file(&path).expect("removed");
    run_until(&mut store, "state erased", |_| {});
}

#[test]
fn copies_that_did_not_fit_in_the_report_are_listed_once_others_are_deleted() {
    let dir = TempDir::new();
    let copy = |number: usize| dir.path().join(format!("copy{number:03}"));
    for path in (0..=MAX_COPIES).map(copy) {
        std::fs::create_dir(&path).expect("a directory");
        std::fs::write(path.join("file"), "secret").expect("written");
    }
    let mut store = open_beside(dir.path());
    store.write("FERRICSTORE.ERASE START");
    run_until(&mut store, "copy000", |_| {});
    std::fs::remove_dir_all(copy(0)).expect("removed");
    run_until(&mut store, &format!("copy{MAX_COPIES}"), |_| {});
}

#[test]
fn every_foreign_file_is_listed_however_new_it_is_and_after_a_rename() {
    let dir = TempDir::new();
    let mut store = open_beside(dir.path());
    for name in ["notes.txt", "users.acl", "segment-000000000001"] {
        std::fs::write(dir.path().join(name), "secret").expect("written");
    }
    store.write("FERRICSTORE.ERASE START");
    run_until(&mut store, "notes.txt", |_| {});
    let status = store.say("FERRICSTORE.ERASE STATUS");
    assert!(!status.contains("users.acl") && !status.contains("segment-"), "{status}");
    std::fs::rename(dir.path().join("notes.txt"), dir.path().join("old.txt")).expect("renamed");
    run_until(&mut store, "old.txt", |_| {});
}

#[test]
fn a_client_cannot_report_for_a_node() {
    assert!(open().say("FERRICSTORE.ERASE NODE x").contains("only for a cluster's nodes"));
}

/// Takes the place of the thread that erases, until no `BGREWRITEAOF` is in progress.
pub(crate) fn finish_rewrites(fixture: &Fixture) {
    let mut eraser = Eraser::default();
    eventually("BGREWRITEAOF has ended", || {
        eraser.step(&fixture.server);
        !fixture.server.node.rewrites.runs().is_running()
    });
}

/// The first value of a block is stored as it is.
#[test]
fn deleted_and_expired_samples_are_erased() {
    let secret = f64::from_le_bytes(*b"secret!@");
    let mut store = open();
    store.write("CONFIG SET page-size 128");
    for key in ["deleted", "expired"] {
        store.write(&format!("TS.ADD {key} 0 {secret}"));
        store
            .write(&format!("TS.MADD {}", words(1..900, |n| format!("{key} {n} {}", n * n % 997))));
    }
    store.write(&format!("TS.ADD short 0 {secret} RETENTION 5; TS.MADD short 4 1 short 6 1"));
    store.write("TS.DEL deleted 0 0; TS.ALTER expired RETENTION 890");
    erase_and_check(&mut store);
}

#[test]
fn the_other_end_of_a_rule_forgets_the_name_of_a_deleted_key() {
    let mut store = open();
    store.write("TS.CREATE source; TS.CREATE secret!@; TS.CREATE secret!@2; TS.CREATE sums");
    store.write("TS.CREATERULE source secret!@ AGGREGATION sum 10");
    store.write("TS.CREATERULE secret!@2 sums AGGREGATION sum 10; DEL secret!@ secret!@2");
    erase_and_check(&mut store);
}
