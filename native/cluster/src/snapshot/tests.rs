mod offload;

use std::sync::mpsc::channel;

use ferric_engine::io::OpenMode;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Meta, Options};
use ferric_test_support::Receive;

use super::protocol::{CHUNK, digest};
use super::*;
use crate::ownership::FIRST_STORE;
use crate::stream::tests::sockets;

const MIB: u64 = CHUNK as u64;
const RECEIVED: &str = "/node/store-2";
const FIRST_SEGMENT: &str = "segment-000000000000";
/// Values of 100 KiB that fill two segments and begin a third.
const KEYS: u64 = 45;
const LAST: FrameId = FrameId { number: 7, term: 3 };

fn dynamic(io: &SimIo) -> Arc<dyn Io> {
    Arc::new(io.clone())
}

fn open(io: &SimIo, dir: &str) -> Arc<Engine> {
    let mut options = Options::new(dir, dynamic(io));
    (options.segment_size, options.writes_zeros, options.maintenance) = (2 * MIB, false, false);
    Engine::open(options).expect("the store opens")
}

struct Leader {
    io: SimIo,
    engine: Arc<Engine>,
}

impl Leader {
    fn new() -> Leader {
        let io = SimIo::new();
        let leader = Leader { engine: open(&io, "/node/store"), io };
        leader.write(0..KEYS);
        let (sender, done) = channel();
        leader.engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
        done.receive("the checkpoint").expect("a checkpoint");
        leader
    }

    fn write(&self, keys: std::ops::Range<u64>) {
        for n in keys {
            let (mut access, name) = (self.engine.enter(1), n.to_le_bytes());
            let key = access.key(0, 0, &name);
            let value = vec![n as u8 + 1; 100 << 10];
            access.lock(&key).put(&key, Meta::default(), &value).expect("written");
            drop(access);
            let (sender, durable) = channel();
            let waiter = Box::new(move |outcome| drop(sender.send(outcome)));
            if self.engine.wait_durable(self.engine.written(), waiter).is_none() {
                durable.receive("the sync").expect("durable");
            }
        }
    }

    /// Sends a snapshot as a newly started node would, and cuts the connection after `limit` bytes.
    fn send(&self, stream: &mut Stream, limit: u64) -> Result<Sent> {
        let socket = stream.socket().try_clone()?;
        let mut progress = |done, _| {
            if done >= limit {
                let _ = socket.shutdown(Shutdown::Write);
            }
        };
        let (engine, header) = (Arc::clone(&self.engine), || b"header".to_vec());
        snapshots(&self.io).send(stream, engine, LAST, header, &mut progress)
    }
}

fn snapshots(io: &SimIo) -> Snapshots {
    io.create_dir(Path::new("/node")).expect("created");
    Snapshots::new(&dynamic(io), Path::new("/node"))
}

fn node_with(store: &str) -> PublishedState {
    let published = PublishedState::default();
    *published.store.write() = store.into();
    published
}

fn store() -> PublishedState {
    node_with(FIRST_STORE)
}

/// Runs `send` against a receiver with the disk `io`.
fn exchange<T>(io: &SimIo, send: impl FnOnce(&mut Stream) -> T) -> (T, Result<()>) {
    let (near, far) = sockets();
    let mut near = Stream::Plain(near);
    std::thread::scope(|scope| {
        let receiver = scope.spawn(|| {
            let install = |Snapshot { last, store, header }| {
                (last, store, &header[..]) == (LAST, "store-2", b"header")
            };
            snapshots(io).receive(&mut Stream::Plain(far), &store(), install)
        });
        let sent = send(&mut near);
        let _ = near.socket().shutdown(Shutdown::Write);
        (sent, receiver.join().expect("no panic"))
    })
}

fn transfer(leader: &Leader, io: &SimIo) -> Sent {
    let (sent, received) = exchange(io, |stream| leader.send(stream, u64::MAX));
    received.expect("installed");
    sent.expect("sent")
}

/// Leaves the first 3 MiB of the segments on the receiver's disk.
fn interrupt(leader: &Leader, io: &SimIo) {
    let (sent, received) = exchange(io, |stream| leader.send(stream, 3 * MIB));
    assert!(matches!((sent, received), (Err(Error::Connection(_)), Err(Error::Connection(_)))));
}

/// Runs a transfer that must fail, and returns the errors of both sides.
fn failure(leader: &Leader, io: &SimIo) -> [String; 2] {
    let (sent, received) = exchange(io, |stream| leader.send(stream, u64::MAX));
    [sent.expect_err("not sent"), received.expect_err("not installed")].map(|it| it.to_string())
}

fn assert_has_keys(io: &SimIo, count: u64) {
    let mut settings = ferric_engine::tools::Settings::new(dynamic(io));
    let report = ferric_engine::tools::check(Path::new(RECEIVED), &mut settings).expect("a store");
    assert_eq!((report.live_keys, report.others), (Some(count), Vec::new()));
    open(io, RECEIVED).close().expect("closed");
}

fn files(io: &SimIo, dir: &str) -> Vec<PathBuf> {
    io.file_names().into_iter().filter(|path| path.starts_with(dir)).collect()
}

#[test]
fn a_directory_that_member_may_name_is_not_overwritten() {
    let (io, node) = (SimIo::new(), store());
    node.is_store_uncertain.store(true, std::sync::atomic::Ordering::Release);
    let (near, far) = sockets();
    near.shutdown(Shutdown::Write).expect("shut down");
    let received = snapshots(&io).receive(&mut Stream::Plain(far), &node, |_| true);
    assert!(matches!(received, Err(Error::MemberUnwritten)));
}

#[test]
fn a_snapshot_is_durable_when_it_is_installed() {
    let (leader, io) = (Leader::new(), SimIo::new());
    let sent = transfer(&leader, &io);
    assert_eq!(sent.transferred, sent.total);
    assert!(files(&leader.io, "/node/copy").is_empty());
    io.crash_images(1, 3).iter().for_each(|image| assert_has_keys(image, KEYS));
}

#[test]
#[ignore = "slow"]
fn a_newer_snapshot_resumes_within_a_file_after_both_sides_have_restarted() {
    let (leader, io) = (Leader::new(), SimIo::new());
    interrupt(&leader, &io);
    leader.write(KEYS..KEYS + 2);
    snapshots(&io).remove_old_store(&store()).expect("nothing to remove");
    let sent = transfer(&leader, &io);
    assert!(sent.total - sent.transferred >= 3 * MIB, "{sent:?}");
    assert_has_keys(&io, KEYS + 2);
}

#[test]
#[ignore = "slow"]
fn synced_files_are_not_sent_again_after_a_power_failure() {
    let (leader, io) = (Leader::new(), SimIo::new());
    interrupt(&leader, &io);
    for image in io.crash_images(2, 3) {
        let sent = transfer(&leader, &image);
        assert!(sent.total - sent.transferred >= 2 * MIB, "{sent:?}");
        assert_has_keys(&image, KEYS);
    }
}

#[test]
#[ignore = "slow"]
fn a_chunk_that_was_corrupted_on_the_receiver_is_sent_again() {
    let (leader, io) = (Leader::new(), SimIo::new());
    interrupt(&leader, &io);
    let intact = transfer(&leader, &io.snapshot());
    io.corrupt(&Path::new(RECEIVED).join(FIRST_SEGMENT), MIB + 5, 1).expect("it is there");
    assert_eq!(transfer(&leader, &io).transferred, intact.transferred + MIB);
    assert_has_keys(&io, KEYS);
}

#[test]
fn corruption_on_the_sender_is_reported_and_not_sent() {
    // In a sealed segment, and in the last frame of the log, where it looks like a torn write.
    for last_frame in [false, true] {
        let (leader, io) = (Leader::new(), SimIo::new());
        let at = if last_frame { leader.engine.durable() - 50_000 } else { 50_000 };
        let name = format!("segment-{:012x}", at / (2 * MIB));
        let path = Path::new("/node/store").join(&name);
        leader.io.corrupt(&path, at % (2 * MIB), 1).expect("it is there");
        for error in failure(&leader, &io) {
            assert!(error.contains(&format!("the sender's store is corrupt: {name}")), "{error}");
        }
        assert!(!files(&io, RECEIVED).contains(&Path::new(RECEIVED).join(name)));
        assert_eq!(leader.engine.corruption()[0].file, path);
    }
}

#[test]
fn a_corrupt_checkpoint_or_hint_is_left_out() {
    let (leader, io) = (Leader::new(), SimIo::new());
    let is_checkpoint = |path: &PathBuf| file_name(path).starts_with("checkpoint-");
    let checkpoint = files(&leader.io, "/node/store").into_iter().find(is_checkpoint);
    let checkpoint = checkpoint.expect("a checkpoint");
    leader.io.corrupt(&checkpoint, 40, 1).expect("it is there");
    let segment = Path::new("/node/store").join(FIRST_SEGMENT);
    leader.io.corrupt(&segment, 2 * MIB + 130, 1).expect("it has a hint");
    transfer(&leader, &io);
    let len = |name| io.open(&Path::new(RECEIVED).join(name), OpenMode::Read)?.len();
    assert_eq!(len(file_name(&checkpoint)).expect("it is there"), 0);
    assert_eq!(len(FIRST_SEGMENT).expect("it is there"), 2 * MIB);
    assert_has_keys(&io, KEYS);
}

/// Sends one file of five bytes. Returns the receiver's error.
fn send_by_hand(io: &SimIo, name: &str, data: &[u8], digest_of: &[u8]) -> Error {
    let send = |stream: &mut Stream| {
        let (mut channel, file) = (Channel::new(stream)?, serde_json::json!((name, 5)));
        channel.send(Kind::Header, &encode_frame(LAST))?;
        channel.send(Kind::Files, format!("[{file}]").as_bytes())?;
        channel.send(Kind::File, file.to_string().as_bytes())?;
        channel.send(Kind::Data, data)?;
        channel.send(Kind::End, &digest(&digest(digest_of)))?;
        channel.send(Kind::Finish, &[])
    };
    exchange(io, send).1.expect_err("not installed")
}

#[test]
fn an_invalid_snapshot_is_not_installed() {
    let refusal = |data, digest_of| send_by_hand(&SimIo::new(), "STORE", data, digest_of);
    assert!(matches!(refusal(b"12345", b"12345"), Error::Unusable(_)));
    assert!(matches!(refusal(b"12345", b"12346"), Error::Checksum(_)));
    assert!(matches!(refusal(b"123456", b"123456"), Error::Malformed));
}

#[test]
fn a_snapshot_cannot_write_outside_its_directory() {
    for name in ["../MEMBER", "/MEMBER", "..", ".", "", "a/b", "a\0", "ü", ".hidden", "PARTIAL"] {
        let io = SimIo::new();
        assert!(matches!(send_by_hand(&io, name, b"12345", b"12345"), Error::InvalidName));
        assert!(io.file_names().is_empty());
    }
}

#[test]
fn a_former_store_is_not_overwritten_because_backups_share_its_files() {
    let (leader, io) = (Leader::new(), SimIo::new());
    let former = Path::new(RECEIVED).join(FIRST_SEGMENT);
    io.create_dir(Path::new(RECEIVED)).expect("created");
    let file = io.open(&former, OpenMode::Create).expect("created");
    file.write_all_at(b"old", 0).expect("written");
    transfer(&leader, &io);
    assert_eq!(file.len().expect("still open"), 3);
}

#[test]
#[ignore = "slow"]
fn a_full_receiver_reports_it_and_removes_the_partial_snapshot() {
    let (leader, io) = (Leader::new(), SimIo::new());
    interrupt(&leader, &io);
    let (with_quota, just_enough) = (io.snapshot(), io.snapshot());
    io.disk_full_after(5 * MIB);
    // A quota shows only when a write fails.
    with_quota.set_quota(4 * MIB);
    for (io, cause) in [(io, "not enough disk space"), (with_quota, "quota exceeded")] {
        assert!(failure(&leader, &io).iter().all(|error| error.contains(cause)));
        assert!(io.file_names().is_empty());
    }
    // Bytes already received count as available space.
    just_enough.disk_full_after(7 * MIB);
    transfer(&leader, &just_enough);
}

#[test]
#[ignore = "slow"]
fn a_snapshot_that_the_node_declined_is_not_sent_again() {
    let (leader, io, (near, far)) = (Leader::new(), SimIo::new(), sockets());
    std::thread::scope(|scope| {
        scope.spawn(|| snapshots(&io).receive(&mut Stream::Plain(far), &store(), |_| false));
        leader.send(&mut Stream::Plain(near), u64::MAX).expect_err("declined");
    });
    // As after a crash between the write to MEMBER and the removal of the marker.
    let (installed, switched) = (io.snapshot(), node_with("store-2"));
    snapshots(&installed).remove_old_store(&switched).expect("nothing to remove");
    assert_has_keys(&installed, KEYS);
    assert_eq!(transfer(&leader, &io).transferred, 0);
}

#[test]
fn leftovers_are_removed_when_abandoned_or_when_the_disk_is_full() {
    let (leader, io) = (Leader::new(), SimIo::new());
    interrupt(&leader, &io);
    io.create_dir(Path::new("/node/copy")).expect("created");
    io.open(Path::new("/node/copy/STORE"), OpenMode::Create).expect("created");
    for (is_full, idle, is_kept) in
        [(false, KEEP_PARTIAL_MS - 1, true), (false, KEEP_PARTIAL_MS, false), (true, 0, false)]
    {
        let io = io.snapshot();
        let node = snapshots(&io);
        let now = *node.incoming.lock() + idle;
        node.clean_up(&store(), is_full, now).expect("cleaned up");
        assert_eq!(files(&io, RECEIVED).is_empty(), !is_kept);
        assert!(files(&io, "/node/copy").is_empty());
    }
}

#[test]
fn a_new_transfer_replaces_one_whose_sender_is_silent() {
    let (leader, io) = (Leader::new(), SimIo::new());
    let (node, store) = (snapshots(&io), store());
    let receive = |socket| node.receive(&mut Stream::Plain(socket), &store, |_| true);
    let ((silent, first), (sender, second)) = (sockets(), sockets());
    std::thread::scope(|scope| {
        let first = scope.spawn(|| receive(first));
        silent.peek(&mut [0]).expect("the receiver is ready");
        let second = scope.spawn(|| receive(second));
        leader.send(&mut Stream::Plain(sender), u64::MAX).expect("sent");
        assert!(first.join().expect("no panic").is_err());
        second.join().expect("no panic").expect("installed");
    });
}

#[test]
fn only_a_broken_connection_is_retried_at_once() {
    let node = snapshots(&SimIo::new());
    let pause_after = |error| {
        node.outgoing.lock().values_mut().for_each(|backoff| backoff.until = now_ms());
        node.sending("a", || Err(error)).expect_err("as given");
        node.outgoing.lock().get("a").map(|backoff| BACKOFF.delay(backoff.failures - 1).as_secs())
    };
    let pauses: Vec<_> = (0..7).filter_map(|_| pause_after(Error::NotInstalled)).collect();
    assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30]);
    assert!(matches!(node.sending("a", || unreachable!()), Err(Error::BackingOff)));
    assert_eq!(pause_after(Error::Connection(ErrorKind::BrokenPipe.into())), None);
}

#[test]
#[cfg(target_os = "linux")]
fn a_snapshot_connection_tolerates_long_pauses() {
    let (socket, _other) = sockets();
    let options = socket2::Socket::from(socket.try_clone().expect("cloned"));
    options.set_tcp_user_timeout(Some(Duration::from_secs(1))).expect("as for all links");
    Channel::new(&mut Stream::Plain(socket)).expect("set");
    assert_eq!(options.tcp_user_timeout().expect("read"), Some(protocol::TIMEOUT));
}

#[test]
fn the_protocol_of_the_previous_release_still_delivers_a_store() {
    let (leader, io, (near, far)) = (Leader::new(), SimIo::new(), sockets());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let install = |snapshot: Snapshot| snapshot.last == LAST;
            snapshots(&io).receive_legacy(&mut Stream::Plain(far), &store(), install)
        });
        let (engine, stream) = (Arc::clone(&leader.engine), &mut Stream::Plain(near));
        snapshots(&leader.io).send_legacy(stream, engine, LAST, &mut |_, _| {}).expect("sent");
    });
    assert_has_keys(&io, KEYS);
}
