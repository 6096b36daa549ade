mod groups;
mod owners;
mod tiered;

use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use ferric_archive::Archive;
use ferric_archive::restore::Target;
use ferric_bucket::{Bucket, DirectoryBucket, SimulatedBucket};
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::{Options, ReadOnlyStore, tools};
use ferric_test_support::{Receive, TIMEOUT, eventually};

use super::restore::{MARKER, at_start};
use super::{archive_of, archive_status, finish_archive, flush_archive};
use crate::base::options::ServerOptions;
use crate::testing::Fixture;

const DIR: &str = "/store";

/// A directory for an archive, which is removed when this is dropped.
struct ArchiveDir(PathBuf);

impl ArchiveDir {
    fn new() -> ArchiveDir {
        ArchiveDir(std::env::temp_dir().join(format!("ferric-archive-{:x}", fastrand::u64(..))))
    }

    fn options(&self, restores: bool) -> ServerOptions {
        let pairs =
            [("archive", self.0.display().to_string()), ("archive-restore", restores.to_string())];
        let parameters = pairs.map(|(name, value)| (name.to_owned(), value)).into();
        ServerOptions { parameters, ..ServerOptions::default() }
    }
}

impl Drop for ArchiveDir {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.0));
    }
}

fn start(disk: SimIo, options: ServerOptions) -> Fixture {
    Fixture::over_with(disk, options, |engine| {
        (engine.dir, engine.segment_size) = (DIR.into(), 1 << 16)
    })
}

fn restored(fixture: &Fixture, target: Target) -> Fixture {
    assert!(flush_archive(&fixture.server, TIMEOUT), "{:?}", archive_status(&fixture.server));
    let (disk, archive) = (SimIo::new(), archive_of(&fixture.server).expect("an archive"));
    at_start(&archive, target, &Options::new(DIR, Arc::new(disk.clone())), 0, |_| false)
        .expect("restored");
    start(disk, ServerOptions::default())
}

fn refusal(disk: SimIo, options: ServerOptions) -> String {
    crate::open(Options::new(DIR, Arc::new(disk)), options).err().expect("refused").to_string()
}

fn create(disk: &SimIo, name: &str) {
    let file = disk.open(&Path::new(DIR).join(name), OpenMode::Create).expect("a file");
    file.write_durable(b"contents", 0).expect("written");
}

#[test]
fn a_restore_keeps_files_created_just_before_its_lock() {
    let dir = ArchiveDir::new();
    let fixture = start(SimIo::new(), dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    let archive = archive_of(&fixture.server).expect("an archive");
    for (name, is_locked, why) in [
        ("STORE", false, "already holds a store"),
        ("LOCK", true, "a running server uses it"),
        (MARKER, true, "another restore is writing"),
    ] {
        let (disk, path) = (SimIo::new(), Path::new(DIR).join(name));
        let (mut calls, mut locks, locked) = (0, Vec::new(), path.clone());
        disk.on_call(Box::new(move |disk, _| {
            calls += 1;
            // The first call creates the directory, and the second takes the lock.
            if calls == 2 {
                create(disk, name);
                locks.extend(is_locked.then(|| disk.lock(&locked).expect("free")));
            }
        }));
        let options = Options::new(DIR, Arc::new(disk.clone()));
        let error =
            at_start(&archive, Target::Latest, &options, 0, |_| false).expect_err(name).to_string();
        assert!(error.contains(why), "{error}");
        let files = disk.list(Path::new(DIR)).expect("listed");
        assert!(files.contains(&path), "{files:?}");
        assert_eq!(files.contains(&Path::new(DIR).join(MARKER)), name == MARKER);
    }
}

#[test]
fn a_restore_at_the_start_outlasts_a_brief_outage() {
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(false));
    fixture.run("SET key kept");
    assert!(flush_archive(&fixture.server, TIMEOUT));
    finish_archive(&fixture.server);
    let (files, service) = (DirectoryBucket::new(dir.0.clone()), Arc::new(SimulatedBucket::new(0)));
    for object in files.list("", None, usize::MAX).expect("listed") {
        let contents = files.get(&object.name).expect("read");
        service.create(&object.name, Arc::new(contents)).expect("copied");
    }
    let recovering = Arc::clone(&service);
    service.set_outage(true);
    service.interrupt_after(4, move || recovering.set_outage(false));

    let disk = SimIo::new();
    let options = Options::new(DIR, Arc::new(disk.clone()));
    at_start(&Archive::new(service), Target::Latest, &options, 0, |_| false).expect("restored");
    assert_eq!(start(disk, ServerOptions::default()).run("GET key"), "$4\r\nkept\r\n");
}

#[test]
fn a_restored_store_that_has_lost_its_users_is_refused() {
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(false));
    fixture.run("ACL SETUSER default resetpass >secret");
    fixture.run("ACL SAVE");
    assert!(flush_archive(&fixture.server, TIMEOUT));
    let (disk, archive) = (SimIo::new(), archive_of(&fixture.server).expect("an archive"));
    let options = Options::new(DIR, Arc::new(disk.clone()));
    at_start(&archive, Target::Latest, &options, 0, |_| false).expect("restored");
    disk.remove(&Path::new(DIR).join("users.acl")).expect("the restore has users");
    let error = refusal(disk, ServerOptions::default());
    assert!(error.contains("users.acl") && error.contains("the file is missing"), "{error}");
}

#[test]
fn a_delta_on_a_value_that_compaction_has_moved_since_the_snapshot_is_restored() {
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    fixture.run(&format!("SET long {}", "x".repeat(20_000)));
    (0..8).for_each(|_| drop(fixture.run(&format!("SET garbage {}", "y".repeat(20_000)))));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    let (sender, done) = mpsc::channel();
    fixture.server.engine().compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    assert_eq!(done.receive("the compaction"), Ok(()));
    assert!(fixture.server.engine().stats().merged_segments > 0);
    fixture.run("APPEND long z");
    assert_eq!(restored(&fixture, Target::Latest).run("GETRANGE long -2 -1"), "$2\r\nxz\r\n");
}

#[test]
fn the_state_before_a_flush_has_every_earlier_write_and_the_users_of_that_time() {
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    fixture.run("ACL SETUSER shop on >secret +@all ~*");
    fixture.run("ACL SAVE");
    let (_, progress) = fixture.feed(b"SET a 1\r\nFLUSHALL\r\nFLUSHALL\r\nSWAPDB 0 1\r\n");
    fixture.wait_until_durable(progress.wait);
    fixture.run("ACL DELUSER shop");
    fixture.run("ACL SAVE");
    let mut before = restored(&fixture, Target::BeforeFlush);
    assert_eq!(
        (before.run("GET a"), before.run("AUTH shop secret")),
        ("$1\r\n1\r\n".into(), "+OK\r\n".into())
    );
    assert_ne!(before.server.engine().timeline(), fixture.server.engine().timeline());
    assert!(restored(&fixture, Target::Latest).run("AUTH shop secret").starts_with("-WRONGPASS"));
}

#[test]
fn a_flush_of_several_databases_is_listed_as_flushall() {
    use ferric_engine::history::Flush;
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    for command in ["SET a 1", "COPY a a DB 1", "FLUSHALL", "SET a 2", "FLUSHDB"] {
        fixture.run(command);
    }
    assert!(flush_archive(&fixture.server, TIMEOUT));
    let archive = archive_of(&fixture.server).expect("an archive");
    let histories = ferric_archive::restore::histories(&archive).expect("listed");
    let kinds: Vec<_> = histories[0].flushes.iter().map(|flush| flush.kind).collect();
    assert_eq!(kinds, [Flush::All, Flush::Some]);
}

#[test]
fn an_empty_directory_never_hides_an_archive() {
    let dir = ArchiveDir::new();
    let mut fixture = start(SimIo::new(), dir.options(true));
    fixture.run("SET a 1");
    assert!(flush_archive(&fixture.server, TIMEOUT));
    assert!(refusal(SimIo::new(), dir.options(false)).contains("has a store"));
    let unmounted = ArchiveDir(dir.0.join("volume/archive"));
    for restores in [true, false] {
        assert!(refusal(SimIo::new(), unmounted.options(restores)).contains("cannot be read"));
    }
    finish_archive(&fixture.server);

    let disk = SimIo::new();
    disk.create_dir(Path::new(DIR)).expect("a directory");
    for name in [MARKER, "segment-000000000000"] {
        create(&disk, name);
    }
    assert!(refusal(disk.clone(), ServerOptions::default()).contains("has not finished"));
    assert_eq!(start(disk, dir.options(true)).run("GET a"), "$1\r\n1\r\n");
}

#[test]
fn a_full_backlog_refuses_all_but_deletions_until_the_archive_is_back() {
    let (dir, refusing) =
        (ArchiveDir::new(), ("archive-refuse-writes".to_owned(), "yes".to_owned()));
    let alone = ServerOptions { parameters: vec![refusing.clone()], ..ServerOptions::default() };
    assert!(refusal(SimIo::new(), alone).contains("needs FERRICSTORE_ARCHIVE"));
    let mut options = dir.options(false);
    options.parameters.extend([refusing, ("archive-max-backlog".into(), "1mb".into())]);
    let mut fixture = start(SimIo::new(), options);
    assert!(flush_archive(&fixture.server, TIMEOUT));
    let aside = ArchiveDir::new();
    std::fs::rename(&dir.0, &aside.0).expect("it exists");
    let write = format!("SET a {}", "x".repeat(400_000));
    let reply = (0..9).map(|_| fixture.run(&write)).find(|reply| reply != "+OK\r\n");
    assert!(reply.expect("refused").starts_with("-MISCONF the archive's backlog is full"));
    assert!(fixture.run("EVAL return(redis.call('set','a',1)) 0").contains("backlog is full"));
    assert!(fixture.run("INFO").contains("archive_refusing_writes:1"));
    assert_eq!([fixture.run("STRLEN a"), fixture.run("DEL a")], [":400000\r\n", ":1\r\n"]);
    std::fs::rename(&aside.0, &dir.0).expect("it exists");
    assert!(flush_archive(&fixture.server, TIMEOUT));
    assert_eq!(fixture.run(&write), "+OK\r\n");
}

#[test]
fn tools_refuse_an_unfinished_restore() {
    let fixture = start(SimIo::new(), ServerOptions::default());
    fixture.server.engine().close().expect("closed");
    let (io, dir): (Arc<dyn Io>, _) = (Arc::new(fixture.disk.clone()), Path::new(DIR));
    io.open(&dir.join(MARKER), OpenMode::Create).expect("a file");
    let checked = tools::check(dir, &mut tools::Settings::new(Arc::clone(&io))).err();
    for error in [checked, ReadOnlyStore::open(Options::new(dir, io)).err()] {
        assert!(error.expect("refused").to_string().contains("has not finished"));
    }
}

#[test]
fn a_restart_without_the_archives_directory_is_an_outage() {
    let (dir, aside) = (ArchiveDir::new(), ArchiveDir::new());
    let fixture = start(SimIo::new(), dir.options(false));
    assert!(flush_archive(&fixture.server, TIMEOUT));
    fixture.server.engine().close().expect("closed");
    let disk = fixture.disk.snapshot();
    std::fs::rename(&dir.0, &aside.0).expect("it exists");

    let mut fixture = start(disk, dir.options(false));
    fixture.run("SET a 1");
    eventually("INFO says that the archive is not mounted", || {
        assert!(!dir.0.exists());
        fixture.run("INFO").contains("mount its file system")
    });
    std::fs::rename(&aside.0, &dir.0).expect("it exists");
    assert_eq!(restored(&fixture, Target::Latest).run("GET a"), "$1\r\n1\r\n");
}
