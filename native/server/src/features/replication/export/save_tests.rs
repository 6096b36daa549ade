//! SAVE and BGSAVE as a backup job sees them. The store is on a simulated disk, the file is real.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use ferric_engine::io::Io;
use ferric_runtime::time;
use ferric_test_support::{TempDir, wait_until};

use super::save_if_due;
use super::tests::load;
use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::features::replication::Replication;
use crate::state::groups::routes::Routes;
use crate::state::redis_files::RedisFiles;
use crate::testing::Fixture;

struct Scene {
    store: Fixture,
    dump: PathBuf,
    dir: TempDir,
}

impl Scene {
    fn new(save_rdb: &str) -> Scene {
        Scene::saving_to(save_rdb, "")
    }

    fn saving_to(save_rdb: &str, rdb_dir: &str) -> Scene {
        let dir = TempDir::new();
        let options = ServerOptions {
            data_dir: dir.path().display().to_string(),
            parameters: vec![
                ("save-rdb".into(), save_rdb.into()),
                ("rdb-dir".into(), rdb_dir.into()),
            ],
            ..ServerOptions::default()
        };
        let mut store = Fixture::with(options, |_| {});
        store.disk.create_dir(dir.path()).expect("created");
        store.run("SET k 1");
        Scene { store, dump: dir.path().join("dump.rdb"), dir }
    }

    /// Runs a command, and waits for the save that it has started.
    fn run(&mut self, command: &str) -> (String, Next) {
        let (mut reply, mut progress) = self.store.feed(format!("{command}\r\n").as_bytes());
        wait_until!(!self.store.server.node.saves.runs().is_running());
        if progress.next == Next::Waiting {
            wait_until!(self.store.session.job().is_some_and(|job| job.outcome().is_some()));
            (reply, progress) = self.store.feed(b"");
        }
        (String::from_utf8_lossy(&reply).into_owned(), progress.next)
    }

    fn shows(&mut self, line: &str) -> bool {
        self.store.run("INFO persistence").lines().any(|it| it == line)
    }

    fn saved_value(&self) -> String {
        load(&fs::read(&self.dump).expect("a file")).run("GET k")[4..5].to_owned()
    }

    fn file_count(&self) -> usize {
        fs::read_dir(self.dir.path()).expect("listed").count()
    }
}

#[test]
fn every_kind_of_save_writes_the_current_data() {
    let mut scene = Scene::new("yes");
    for (value, command) in [("2", "SAVE"), ("3", "BGSAVE"), ("4", "SHUTDOWN SAVE")] {
        scene.store.run(&format!("SET k {value}"));
        assert!(!scene.shows("rdb_changes_since_last_save:0"));
        assert!(!scene.run(command).0.starts_with('-'));
        assert_eq!((&*scene.saved_value(), scene.file_count()), (value, 1));
    }
}

#[test]
fn the_schedule_saves_after_its_time_and_its_changes() {
    let mut scene = Scene::new("yes");
    scene.run("SAVE");
    assert!(scene.shows("rdb_changes_since_last_save:0"));
    Replication::of(&scene.store.server).saving.history.lock().ended =
        Some(time::now() - Duration::from_secs(1));
    scene.store.run("SET k 2");
    for (points, expected) in [("", "1"), ("9999 1", "1"), ("1 99", "1"), ("9999 1 1 1", "2")] {
        scene.store.server.config().set(&[(b"save", points.as_bytes())]).expect("set");
        save_if_due(&scene.store.server);
        wait_until!(!scene.store.server.node.saves.runs().is_running());
        assert_eq!(scene.saved_value(), expected, "{points}");
    }
}

#[test]
fn a_file_of_redis_or_of_another_store_is_kept_once() {
    let mut other = Scene::new("yes");
    other.store.run("SET k 9");
    other.run("SAVE");
    let mut scene = Scene::new("yes");
    for (number, bytes) in [(1, b"REDIS0009".to_vec()), (2, fs::read(&other.dump).expect("read"))] {
        fs::write(&scene.dump, &bytes).expect("written");
        fs::set_permissions(&scene.dump, PermissionsExt::from_mode(0o640)).expect("set");
        scene.run("SAVE");
        scene.run("SAVE");
        let kept = scene.dir.path().join(format!("dump.rdb.kept-{number}"));
        assert_eq!(fs::read(kept).expect("kept"), bytes);
        assert_eq!((&*scene.saved_value(), scene.file_count()), ("1", number + 1));
        assert_eq!(scene.dump.metadata().expect("a file").permissions().mode() & 0o777, 0o640);
    }
}

#[test]
fn a_save_without_space_fails_and_leaves_the_last_file() {
    let mut scene = Scene::new("yes");
    scene.run("SAVE");
    scene.store.run("SET k 2");
    scene.store.disk.disk_full_after(48 << 20);
    for command in ["SAVE", "SHUTDOWN SAVE"] {
        let (reply, _) = scene.run(command);
        assert!(reply.starts_with("-ERR cannot save") && reply.contains("are free"), "{reply}");
    }
    assert!(scene.shows("rdb_last_bgsave_status:err"));
    assert_eq!((&*scene.saved_value(), scene.file_count()), ("1", 1));
    assert_eq!(scene.run("SHUTDOWN SAVE FORCE").1, Next::Control(Control::Shutdown { save: true }));
}

#[test]
fn a_stale_file_fails_the_job_until_it_is_moved_away() {
    let mut scene = Scene::new("no");
    for (name, command, status) in [
        ("dump.rdb", "SAVE", "rdb_last_bgsave_status"),
        ("dump.rdb", "BGSAVE", "rdb_last_bgsave_status"),
        ("appendonly.aof", "BGREWRITEAOF", "aof_last_bgrewrite_status"),
    ] {
        let path = scene.dir.path().join(name);
        let file = fs::File::create(&path).expect("created");
        file.set_modified(UNIX_EPOCH + Duration::from_secs(7)).expect("set");
        let (reply, _) = scene.run(command);
        assert!(reply.starts_with("-ERR") && reply.contains(name), "{reply}");
        assert!(scene.shows(&format!("{status}:err")));
        assert_eq!(scene.store.run("LASTSAVE") == ":7\r\n", name == "dump.rdb");
        fs::remove_file(path).expect("removed");
        assert!(scene.shows(&format!("{status}:ok")) && scene.run(command).0.starts_with('+'));
    }
    assert_eq!(scene.file_count(), 0);
}

#[test]
fn dbfilename_cannot_name_a_file_of_the_store() {
    for name in ["STORE", "users.acl", "../dump.rdb"] {
        let parameters = [("save-rdb".into(), "yes".into()), ("dbfilename".into(), name.into())];
        assert!(RedisFiles::new("/data", &parameters).is_err(), "{name}");
    }
}

#[test]
fn a_second_server_with_the_same_settings_cannot_replace_the_file() {
    let shared = TempDir::new();
    let [mut first, mut second] =
        [(); 2].map(|()| Scene::saving_to("yes", &shared.path().display().to_string()));
    assert_eq!(first.run("SAVE").0, "+OK\r\n");
    assert!(second.run("SAVE").0.contains("another running server saves there"));
    assert_eq!(first.run("SAVE").0, "+OK\r\n");
}

#[test]
fn the_schedule_does_not_replace_a_whole_file_with_one_groups_keys() {
    let mut scene = Scene::new("yes");
    scene.run("SAVE");
    scene.store.run("SET k 2");
    let server = &scene.store.server;
    server.config().set(&[(b"save", b"1 1")]).expect("set");
    Replication::of(server).saving.history.lock().ended =
        Some(time::now() - Duration::from_secs(1));
    let mut routes = Routes::new(&Default::default(), "node");
    routes.is_sharded = true;
    server.groups().routes.store(routes.into());
    save_if_due(server);
    assert!(scene.shows("rdb_last_bgsave_status:err"));
    assert_eq!(scene.saved_value(), "1");
}
