//! Backups, snapshots, tools, and copies of the data directory.

use ferric_engine::account::Purpose;
use ferric_engine::history::{Appender, Snapshot};
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::origin::TIER_MARKER;
use ferric_engine::{BackupDone, BackupSummary, ReadOnlyStore, Verifier, tools};
use ferric_test_support::{Receive, eventually};

use super::*;
use crate::common::simulated;

fn backup(start: impl FnOnce(BackupDone)) -> Result<BackupSummary, String> {
    let (sender, receiver) = channel();
    start(Box::new(move |outcome| sender.send(outcome).expect("sent")));
    receiver.receive("the outcome")
}

fn open_plain(node: &Node, dir: &str) -> Arc<Engine> {
    Engine::open(Options { dir: dir.into(), cloud: None, ..node.options(0) }).expect("open")
}

/// Writes a snapshot to a disk without a tier.
fn open_snapshot(snapshot: &Snapshot) -> Arc<Engine> {
    let other = Node::new(0);
    let write_file = |name: &str, bytes: &[u8]| {
        let path = Path::new("/store").join(name);
        let file = other.io.open(&path, OpenMode::Create);
        file.expect("created").write_all_at(bytes, 0).expect("written");
    };
    other.io.create_dir(Path::new("/store")).expect("created");
    for file in &snapshot.files {
        let len = file.verify().ok().or_else(|| file.corrupt_len());
        let mut bytes = vec![0; len.expect("usable") as usize];
        file.read_corrupt(&mut bytes, 0).expect("read");
        write_file(file.name(), &bytes);
    }
    let Snapshot { manifest, position, previous_end, .. } = snapshot;
    let io = Arc::new(other.io.clone());
    let log = Appender::open(io, Path::new("/store"), manifest, *position, *previous_end);
    write_file("STORE", &log.expect("a log").manifest());
    open_plain(&other, "/store")
}

#[test]
fn a_backup_is_complete_or_fails() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(20, 60);
    let engine = node.open(TINY);
    backup(|done| engine.backup(Path::new("/backup"), Vec::new(), done)).expect("a backup");
    node.bucket.set_outage(true);
    let error = backup(|done| engine.backup(Path::new("/other"), Vec::new(), done));
    assert!(error.is_err_and(|error| error.contains("outage")));
    assert!(node.io.list(Path::new("/other")).is_err());
    verify(&open_plain(&node, "/backup"), &model);
}

#[test]
fn a_segment_that_is_downloaded_whole_counts_toward_the_budget() {
    let _simulation = simulated();
    let (node, _) = Node::with_remote(21, 60);
    let engine = node.open(TINY);
    let from = Path::new("/snapshot");
    let summary = backup(|done| engine.backup_committed(from, done)).expect("a snapshot");
    let charged = || engine.account().bytes(Purpose::Transfers);
    eventually("nothing is being transferred", || charged() == 0);

    let view = summary.remote.view(Arc::new(node.io.clone()));
    for path in view.list(from).expect("listed") {
        let file = view.open(&path, OpenMode::Read).expect("opened");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("read");
    }
    assert!(charged() > 0);
    drop(view);
    eventually("the downloads are freed", || charged() == 0);
}

#[test]
fn a_snapshot_keeps_its_objects_and_can_be_received_into_another_tier() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(21, 60);
    let engine = node.open(TINY);
    let (from, objects) = (Path::new("/snapshot"), node.objects());
    let summary = backup(|done| engine.backup_committed(from, done)).expect("a snapshot");
    flush(&engine);
    eventually("the segments are gone", || {
        node.clock.set(node.clock.now_ms() + LONG_MS);
        cloud(&engine).remote_segments == 0
    });
    assert_eq!(node.objects(), objects);

    let view = summary.remote.view(Arc::new(node.io.clone()));
    let verifier = Verifier::open(Arc::clone(&view), from, summary.position).expect("open");
    let receiver = Node::new(22);
    let options = receiver.options(TINY);
    let (tier, mut leases) = (CloudTier::of(&options.cloud).expect("a tier"), Vec::new());
    receiver.io.create_dir(&options.dir).expect("created");
    let mut paths = view.list(from).expect("listed");
    paths.sort();
    for path in paths {
        let mut bytes = vec![0; verifier.verify(&path).expect("intact") as usize];
        let file = view.open(&path, OpenMode::Read).expect("open");
        file.read_exact_at(&mut bytes, 0).expect("read");
        let to = options.dir.join(path.file_name().expect("a name"));
        let copy = receiver.io.open(&to, OpenMode::Create).expect("created");
        copy.write_durable(&bytes, 0).expect("written");
        leases.extend(tier.offload(&to).expect("offloaded"));
    }
    assert_eq!(leases.len(), objects.len());
    verify(&Engine::open(options).expect("open"), &model);
    drop((summary, view, verifier));
    node.await_objects(|| 0);
}

#[test]
fn tools_download_only_when_they_are_given_the_bucket() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(23, 60);
    let (dir, out) = (Path::new("/store"), Path::new("/salvaged"));
    let settings = |with_bucket: bool| tools::Settings {
        cloud: with_bucket.then(|| CloudTier::new(node.cloud(0))),
        clock: node.clock.clone(),
        ..tools::Settings::new(Arc::new(node.io.clone()))
    };
    let before = node.bucket.stats();
    let report = tools::check(dir, &mut settings(false)).expect("checked");
    assert!(report.is_intact() && report.others.is_empty(), "{report:?}");
    assert_eq!(report.live_keys, Some(60));
    assert_eq!(report.totals.remote_segments, node.objects().len() as u64);
    assert!(tools::salvage(dir, out, &mut settings(false)).is_err());
    assert_eq!(node.bucket.stats(), before);

    node.bucket.set_outage(true);
    assert!(tools::check(dir, &mut settings(true)).is_err());
    assert!(tools::salvage(dir, out, &mut settings(true)).is_err());
    node.bucket.set_outage(false);
    tools::salvage(dir, out, &mut settings(true)).expect("salvaged");
    let options = Options { dir: out.into(), cloud: None, ..node.options(0) };
    verify(&Engine::open(options).expect("open"), &model);
    assert!(node.bucket.tamper(&node.objects()[0], |bytes| bytes[5000] ^= 1));
    assert!(!tools::check(dir, &mut settings(true)).expect("checked").is_intact());
}

#[test]
fn a_copy_of_the_directory_that_is_flushed_costs_the_original_nothing() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(24, 60);
    let original = node.open(TINY);
    eventually("it has claimed", || cloud(&original).state == "ok");
    let (prefix, count) = (cloud(&original).location, node.objects().len() as u64);
    let other = Node::of(node.io.snapshot(), node.bucket.new_client());
    // The original may place its hold, but gets no further before the copy wants to delete.
    node.bucket.set_outage(true);
    let copy = other.open(TINY);
    flush(&copy);
    eventually("the copy has garbage", || cloud(&copy).garbage_objects == count);
    node.io.disk_full_after(node.io.used() + 300);
    node.bucket.set_outage(false);
    eventually("a hold", || node.bucket.names().iter().any(|name| name.contains("/holds/")));
    eventually("the copy respects it", || {
        other.clock.set(other.clock.now_ms() + LONG_MS);
        cloud(&copy).holds == 1 || cloud(&original).foreign_segments == 0
    });
    node.io.disk_full_after(u64::MAX);
    eventually("the original has its own objects", || {
        let stats = cloud(&original);
        stats.state == "ok" && stats.location != prefix && stats.foreign_segments == 0
    });
    eventually("each deletes its garbage", || {
        [&node, &other].iter().for_each(|it| it.clock.set(it.clock.now_ms() + LONG_MS));
        node.objects().len() as u64 == count
    });
    verify(&original, &model);
}

#[test]
fn an_old_copy_deletes_nothing_of_an_original_that_is_stopped() {
    let _simulation = simulated();
    let (node, mut model) = Node::with_remote(27, 60);
    let original = node.open(TINY);
    eventually("it has claimed", || cloud(&original).state == "ok");
    let other = Node::of(node.io.snapshot(), node.bucket.new_client());
    fill(&original, &mut model, 60..120, 0);
    offload_all(&original);
    let prefix = cloud(&original).location;
    original.close().expect("closed");
    drop(original);
    // Ends the requests that are in flight.
    node.bucket.set_outage(true);
    let objects = node.objects();

    let copy = other.open(TINY);
    eventually("the copy has claimed", || cloud(&copy).state == "ok");
    assert_ne!(cloud(&copy).location, prefix);
    flush(&copy);
    eventually("the copy has deleted its own objects", || {
        other.clock.set(other.clock.now_ms() + LONG_MS);
        cloud(&copy).remote_segments == 0 && node.objects() == objects
    });
    node.bucket.set_outage(false);
    let original = node.open(TINY);
    eventually("the original has claimed", || cloud(&original).state == "ok");
    assert_eq!(cloud(&original).location, prefix);
    verify(&original, &model);
}

#[test]
fn the_prefix_is_reported_before_the_bucket_has_answered() {
    let _simulation = simulated();
    let (node, _) = Node::with_remote(28, 20);
    node.bucket.set_outage(true);
    let location = cloud(&node.open(TINY)).location;
    let (_, prefix) = location.split_once('/').expect("a prefix");
    assert!(node.objects()[0].starts_with(prefix));
}

/// The keys of a model that a store reports as damaged. All others must have their values.
fn lost_keys(engine: &Engine, model: &Model) -> Vec<Vec<u8>> {
    let is_lost = |(name, value): &(&Vec<u8>, &Vec<u8>)| match read(engine, name) {
        Err(ReadError::Damaged) => true,
        found => (found == Ok(Some(value.to_vec()))).then_some(false).expect("the right value"),
    };
    model.iter().filter(is_lost).map(|(name, _)| name.clone()).collect()
}

#[test]
fn a_lost_object_costs_only_its_keys_which_are_listed_without_being_read() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(29, 120);
    let holds_key = |it: &String| {
        let object = node.bucket.get(it).expect("it exists");
        object.windows(64).any(|bytes| *bytes == model[&name(30)][..64])
    };
    node.bucket
        .delete(&node.objects().into_iter().find(holds_key).expect("an object"))
        .expect("deleted");
    let engine = node.open(TINY);
    let summary = backup(|done| engine.backup(Path::new("/backup"), Vec::new(), done));
    assert!(summary.expect("a backup").unreadable_bytes > 0);
    let lost = lost_keys(&open_plain(&node, "/backup"), &model);
    assert!(lost.contains(&name(30)) && lost.len() < 60, "{}", lost.len());
    assert_eq!(lost_keys(&open_snapshot(&engine.snapshot().expect("a snapshot")), &model), lost);
    eventually("the lost keys are listed", || {
        let mut listed: Vec<_> = engine.damaged(1000).into_iter().filter_map(|it| it.key).collect();
        listed.sort();
        listed == lost
    });
}

#[test]
fn a_copy_of_a_stopped_store_deletes_its_objects_only_after_taking_over() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(31, 60);
    let (other, objects) =
        (Node::of(node.io.copy_of_files(), node.bucket.new_client()), node.objects());
    let copy = other.open(TINY);
    flush(&copy);
    eventually("the copy has deleted its own objects", || {
        other.clock.set(other.clock.now_ms() + LONG_MS);
        let stats = cloud(&copy);
        stats.state == "ok" && stats.remote_segments == 0 && node.objects() == objects
    });
    copy.close().expect("closed");
    drop(copy);
    let original = node.open(TINY);
    eventually("the original has claimed", || cloud(&original).state == "ok");
    assert_eq!((cloud(&original).unowned_prefixes, cloud(&original).foreign_segments), (0, 0));
    verify(&original, &model);
    original.close().expect("closed");

    let copy = other.open(TINY);
    eventually("the copy has claimed", || cloud(&copy).state == "ok");
    assert_eq!(cloud(&copy).unowned_prefixes, 1);
    assert_eq!(copy.cloud().expect("a tier").take_over(), Ok(()));
    assert_eq!(cloud(&copy).unowned_prefixes, 0);
    other.await_objects(|| 0);
}

#[test]
fn a_copy_that_lacks_its_marker_leaves_the_prefix_to_the_original() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(32, 60);
    let other = Node::of(node.io.copy_of_files(), node.bucket.new_client());
    other.io.remove(&Path::new("/store").join(TIER_MARKER)).expect("it was copied");
    let copy = other.open(TINY);
    eventually("the copy has claimed", || cloud(&copy).state == "ok");
    assert_eq!(cloud(&copy).unowned_prefixes, 1);
    let original = node.open(TINY);
    eventually("the original has claimed", || cloud(&original).state == "ok");
    assert_eq!(cloud(&original).unowned_prefixes, 0);
    verify(&original, &model);
}

#[test]
fn objects_from_before_a_start_are_kept_for_the_undo_period_which_restarts_do_not_extend() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(32, 60);
    let (twin, objects) =
        (Node::of(node.io.volume_snapshot(), node.bucket.new_client()), node.objects());
    let open = || {
        let undo_period = Duration::from_millis(3 * LONG_MS);
        let cloud = Some(CloudTier::new(CloudOptions { undo_period, ..twin.cloud(TINY) }) as _);
        Engine::open(Options { cloud, ..twin.options(TINY) }).expect("open")
    };
    let engine = open();
    flush(&engine);
    let notices = || node.bucket.names().iter().filter(|name| name.contains("/unused/")).count();
    eventually("all objects are unused", || notices() == objects.len());
    let lists = twin.bucket.stats().lists;
    twin.clock.set(twin.clock.now_ms() + LONG_MS);
    eventually("the collector has listed them again", || twin.bucket.stats().lists > lists + 2);
    engine.close().expect("closed");
    drop(engine);
    let original = Options { maintenance: false, ..node.options(TINY) };
    verify(&Engine::open(original).expect("open"), &model);

    node.bucket.set_time(3 * LONG_MS);
    let (engine, started_ms) = (open(), twin.clock.now_ms());
    eventually("they are listed", || cloud(&engine).garbage_objects == objects.len() as u64);
    twin.clock.set(started_ms + 2000);
    eventually("they are deleted", || node.objects().is_empty() && notices() == 0);
}

#[test]
fn an_archive_snapshot_releases_offloaded_segments() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(25, 60);
    let options = node.options(0);
    let tier = CloudTier::of(&options.cloud).expect("a tier");
    let engine = Engine::open(options).expect("open");
    eventually("all is back", || cloud(&engine).remote_segments == 0);
    let snapshot = engine.snapshot().expect("a snapshot");
    tier.set_local_limit(TINY);
    offload_all(&engine);
    let before = node.bucket.stats().bytes_downloaded;
    verify(&open_snapshot(&snapshot), &model);
    assert!(node.bucket.stats().bytes_downloaded > before + 10_000);
}

#[test]
fn exports_and_archive_snapshots_read_remote_segments() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(26, 60);
    let engine = node.open(TINY);
    let copy = engine.temporary_copy(Path::new("/copy")).expect("copied");
    let Options { route, spaces, .. } = node.options(0);
    let store = ReadOnlyStore::open(Options { route, spaces, ..copy.options() });
    let mut found = Model::new();
    let visited = store.expect("open").for_each(0, NOW, &mut |name, entry, _| {
        found.insert(name.to_vec(), entry.value.to_vec());
        std::ops::ControlFlow::Continue(())
    });
    assert!(visited.is_ok() && found == model);

    verify(&open_snapshot(&engine.snapshot().expect("a snapshot")), &model);
}

#[test]
fn the_objects_of_a_store_that_is_set_aside_stay_while_they_are_leased() {
    let _simulation = simulated();
    let (node, _) = Node::with_remote(41, 60);
    let (store, aside) = (Path::new("/store"), Path::new("/aside"));
    node.io.create_dir(aside).expect("created");
    for path in node.io.list(store).expect("listed") {
        node.io.hard_link(&path, &aside.join(path.file_name().expect("a name"))).expect("linked");
    }
    let options = node.options(TINY);
    let leases = CloudTier::of(&options.cloud).expect("a tier").lease_objects_of(aside);
    let leases = leases.expect("read");
    assert!(!leases.is_empty());
    let engine = Engine::open(options).expect("open");
    flush(&engine);
    eventually("the store needs no object", || cloud(&engine).remote_segments == 0);
    node.await_objects(|| leases.len() as u64);
    drop(leases);
    node.await_objects(|| 0);
}
