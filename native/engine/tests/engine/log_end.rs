//! A log whose newest segment has no write, and perhaps no frame or no file. Such a store opens with
//! or without its checkpoint, and keeps what is written afterwards.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_engine::io::Io;
use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::replica::{FrameInfo, Replication};
use ferric_engine::{Durability, Engine, Options, tools};
use ferric_runtime::sim::{Simulation, probe};
use ferric_test_support::Receive;

use crate::common::watch::{checkpoint, merge};
use crate::common::{await_state, disk, first_seed, get, one_processor, put, quiet, wait};

const SEGMENT: u64 = 64 << 10;
const BLOCK: u64 = disk::BLOCK as u64;
/// The shards of the stores that are made here. With the other number, no checkpoint can be loaded.
const SHARDS: u16 = 3;
const OTHER_SHARDS: u16 = 5;
/// Words of a checkpoint's footer; see FORMAT.md.
const BEGIN: usize = 2;
const PREVIOUS_END: usize = 5;
const END: usize = 6;

/// Never on real threads, because only a simulation can write as an older release did.
fn simulated() -> impl Sized {
    (one_processor(), Simulation::start(first_seed()))
}

/// The store that `write` leaves under release 0.3.0.
fn as_older_release(write: impl FnOnce() -> SimIo) -> SimIo {
    probe::set_broken("no opening frame", true);
    let image = write();
    probe::set_broken("no opening frame", false);
    image
}

fn settings(io: &SimIo) -> Options {
    let durability = Durability::Async { interval: Duration::from_secs(3600) };
    Options { durability, shards: SHARDS, ..quiet(Arc::new(io.clone())) }
}

fn open(io: &SimIo, shards: u16) -> Arc<Engine> {
    Engine::open(Options { shards, ..settings(io) }).expect("it opens")
}

fn put_durably(engine: &Engine, key: &[u8], value: &[u8]) {
    assert!(wait(engine, put(engine, key, value).expect("put")));
}

fn checkpoints(io: &SimIo) -> Vec<PathBuf> {
    let is_checkpoint = |path: &PathBuf| path.to_string_lossy().contains("/checkpoint-");
    io.file_names().into_iter().filter(is_checkpoint).collect()
}

fn edit_footer(io: &SimIo, edit: impl FnOnce(&mut [u64])) {
    let path = checkpoints(io).pop().expect("a checkpoint");
    let mut bytes = disk::bytes(io, &path);
    let (rest, trailer) = bytes.split_last_chunk_mut::<32>().expect("a trailer");
    let word = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().expect("eight bytes"));
    let start = rest.len() - word(&trailer[8..16]) as usize;
    let footer = &mut rest[start..];
    let mut words: Vec<u64> = footer.chunks(8).take(END + 1).map(word).collect();
    edit(&mut words);
    for (place, word) in footer.chunks_mut(8).zip(words) {
        place.copy_from_slice(&word.to_le_bytes());
    }
    trailer[16..20].copy_from_slice(&crc32c::crc32c(footer).to_le_bytes());
    let crc = crc32c::crc32c(&trailer[..28]);
    trailer[28..].copy_from_slice(&crc.to_le_bytes());
    disk::replace(io, &path, &bytes);
}

/// A store as release 0.2.0 could leave it: the checkpoint ends in a segment that has no file, and
/// the segment before that has free space.
fn ending_without_file() -> SimIo {
    let io = SimIo::new();
    let engine = open(&io, SHARDS);
    put_durably(&engine, b"first", b"frame");
    put_durably(&engine, b"key", b"small");
    checkpoint(&engine).expect("checkpoint");
    let image = io.snapshot();
    edit_footer(&image, |words| words[END] = SEGMENT + BLOCK);
    image
}

/// The same, but the checkpoint also begins there.
fn beginning_without_file() -> SimIo {
    let image = ending_without_file();
    edit_footer(&image, |words| (words[PREVIOUS_END], words[BEGIN]) = (words[BEGIN], words[END]));
    image
}

/// Compaction has removed all frames, so only the checkpoint knows the next frame's number.
fn with_only_an_empty_segment() -> SimIo {
    let image = as_older_release(left_and_compacted);
    assert!(disk::frames(&image).is_empty());
    image
}

/// The server has left a segment of garbage without a write, and compacted it.
fn left_and_compacted() -> SimIo {
    let io = SimIo::new();
    let engine = Engine::open(Options { maintenance: true, ..settings(&io) }).expect("open");
    put_durably(&engine, b"key", &[1; 100_000]);
    put_durably(&engine, b"key", b"small");
    await_state(&engine, |_| disk::segments(&io).iter().any(|it| it.ends_with(segment(2))));
    await_state(&engine, |_| merge(&engine).is_ok() && disk::segments(&io).len() == 1);
    io.snapshot()
}

/// The log's last file is a sealed segment, because compaction has removed the one after it. The
/// older checkpoint begins in that sealed segment.
fn with_compacted_end() -> SimIo {
    let image = as_older_release(restarted_and_compacted);
    assert!(matches!(&disk::segments(&image)[..], [only] if only.ends_with(segment(0))));
    image
}

fn restarted_and_compacted() -> SimIo {
    let io = SimIo::new();
    let engine = open(&io, SHARDS);
    put_durably(&engine, b"first", &[1; 50_000]);
    checkpoint(&engine).expect("checkpoint");
    put_durably(&engine, b"key", &[1; 100_000]);
    put_durably(&engine, b"key", b"small");
    // The log does not continue in a large segment after a restart.
    let io = io.snapshot();
    let engine = open(&io, SHARDS);
    merge(&engine).expect("merge");
    io.snapshot()
}

fn segment(number: u64) -> String {
    format!("segment-{number:012x}")
}

fn back_up(engine: &Engine) {
    let (sender, done) = channel();
    let callback = Box::new(move |outcome| drop(sender.send(outcome)));
    engine.backup(Path::new("/backup"), Vec::new(), callback);
    assert_eq!(done.receive("the backup").expect("a backup").refusal, None);
}

fn without_checkpoints(io: &SimIo) -> SimIo {
    let image = io.snapshot();
    checkpoints(&image).iter().for_each(|path| image.remove(path).expect("removed"));
    image
}

fn assert_intact(io: &SimIo) {
    let mut tool = tools::Settings::new(Arc::new(io.clone()));
    let report = tools::check(&settings(io).dir, &mut tool).expect("checked");
    assert!(report.is_intact(), "{:?}", report.corruptions);
}

/// Opens the store, writes, crashes and opens it again, each time with and without its checkpoint.
fn assert_continues(image: &SimIo) {
    assert_intact(image);
    for first in [SHARDS, OTHER_SHARDS] {
        let io = image.snapshot();
        let engine = open(&io, first);
        // The second value does not fit in the segment of the first.
        for len in [10, 60_000] {
            put_durably(&engine, b"later", &vec![2; len]);
            assert_intact(&io.snapshot());
            for second in [SHARDS, OTHER_SHARDS] {
                let again = open(&io.snapshot(), second);
                let when = format!("{first} shards, {len} bytes, {second} shards");
                assert_eq!(get(&again, b"key"), Some(b"small".to_vec()), "{when}");
                assert_eq!(get(&again, b"later").map(|it| it.len()), Some(len), "{when}");
            }
        }
    }
}

#[test]
fn a_checkpoint_that_ends_in_a_segment_without_a_file_is_used() {
    let _simulation = simulated();
    let image = ending_without_file();
    assert_eq!(open(&image.snapshot(), SHARDS).stats().recovery, "checkpoint");
    assert_continues(&image);
}

#[test]
fn a_lost_last_frame_is_noticed_by_a_checkpoint_that_ends_without_a_file() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io, SHARDS);
    put_durably(&engine, b"first", b"frame");
    checkpoint(&engine).expect("checkpoint");
    let mut begin = Vec::new();
    edit_footer(&io.snapshot(), |words| begin = words[BEGIN..END].to_vec());
    put_durably(&engine, b"key", b"small");
    checkpoint(&engine).expect("checkpoint");
    // The last write came while the checkpoint was taken.
    let image = io.snapshot();
    edit_footer(&image, |words| {
        words[BEGIN..END].copy_from_slice(&begin);
        words[END] = SEGMENT + BLOCK;
    });
    assert_continues(&image);

    let last = disk::frames(&image).pop().expect("a frame");
    disk::overwrite(&image, &last.file, last.offset, &[0; disk::BLOCK]);
    let refusal = Engine::open(settings(&image)).err().expect("refused").to_string();
    assert!(refusal.contains("before the end of the checkpoint"), "{refusal}");
    let mut tool = tools::Settings::new(Arc::new(image.clone()));
    assert!(!tools::check(&settings(&image).dir, &mut tool).expect("checked").is_intact());

    let dir = PathBuf::from("/saved");
    let report = tools::salvage(&settings(&image).dir, &dir, &mut tool).expect("salvaged");
    assert!(!report.found.is_intact(), "the loss is reported");
    let saved = Engine::open(Options { dir, ..settings(&image) }).expect("the copy opens");
    assert_eq!(get(&saved, b"first").as_deref(), Some(&b"frame"[..]));
    assert_eq!(get(&saved, b"key"), None);
}

#[test]
fn a_checkpoint_that_begins_in_a_segment_without_a_file_hides_no_later_write() {
    let _simulation = simulated();
    assert_continues(&beginning_without_file());
}

#[test]
fn a_rebuild_refuses_a_truncated_segment_before_one_without_a_file() {
    let _simulation = simulated();
    let image = beginning_without_file();
    let last = disk::frames(&image).pop().expect("a frame");
    disk::overwrite(&image, &last.file, last.offset, &[0; disk::BLOCK]);
    let refusal = Engine::open(Options { shards: OTHER_SHARDS, ..settings(&image) }).err();
    let refusal = refusal.expect("refused").to_string();
    assert!(refusal.contains("before the end of the checkpoint"), "{refusal}");
}

#[test]
fn a_rebuilt_log_without_frames_continues_with_the_checkpoints_frame_number() {
    let _simulation = simulated();
    let image = with_only_an_empty_segment();
    let next_frame = |shards| open(&image.snapshot(), shards).committed().frame;
    assert_eq!(next_frame(OTHER_SHARDS), next_frame(SHARDS));
    assert_continues(&image);
}

#[test]
fn a_checkpoint_that_becomes_readable_again_hides_no_write() {
    let _simulation = simulated();
    for is_disk_full in [false, true] {
        let io = with_only_an_empty_segment();
        let flip_trailers = |io: &SimIo| {
            for path in checkpoints(io) {
                io.corrupt(&path, disk::bytes(io, &path).len() as u64 - 1, 1).expect("there");
            }
        };
        flip_trailers(&io);
        io.on_call(Box::new(move |io, number| {
            let is_listing = io.file_names().iter().any(|it| it.ends_with("SEGMENTS.new"));
            if is_disk_full && is_listing && io.faults_fired() == 0 {
                io.fail_at(number, Fault::Enospc);
            }
        }));
        let engine = open(&io, SHARDS);
        assert_eq!((engine.stats().recovery, io.faults_fired() > 0), ("rebuild", is_disk_full));
        put_durably(&engine, b"later", b"value");
        let image = io.snapshot();
        flip_trailers(&image);
        assert_eq!(get(&open(&image, SHARDS), b"later"), Some(b"value".to_vec()));
    }
}

#[test]
fn a_rebuilt_log_continues_after_the_segments_that_were_compacted() {
    let _simulation = simulated();
    assert_continues(&with_compacted_end());
}

#[test]
fn a_log_without_checkpoints_continues_after_the_segments_that_were_compacted() {
    let _simulation = simulated();
    let image = without_checkpoints(&with_compacted_end());
    let engine = open(&image, SHARDS);
    put_durably(&engine, b"later", &[2; 60_000]);
    let again = open(&image.snapshot(), SHARDS);
    assert_eq!(get(&again, b"key"), Some(b"small".to_vec()));
    assert_eq!(get(&again, b"later").map(|it| it.len()), Some(60_000));
}

#[test]
fn a_backup_of_a_log_whose_end_is_compacted_opens_without_its_checkpoint() {
    let _simulation = simulated();
    let io = with_compacted_end();
    let io = as_older_release(|| {
        back_up(&open(&io, SHARDS));
        io.snapshot()
    });
    let options = Options { dir: "/backup".into(), shards: OTHER_SHARDS, ..settings(&io) };
    let restored = Engine::open(options).expect("it opens");
    assert_eq!(get(&restored, b"key"), Some(b"small".to_vec()));
}

#[test]
fn the_older_checkpoint_is_not_used_once_the_end_of_the_log_is_compacted() {
    let _simulation = simulated();
    let image = with_compacted_end();
    let [_, newest] = &checkpoints(&image)[..] else { panic!("{:?}", image.file_names()) };
    image.remove(newest).expect("removed");
    assert_eq!(get(&open(&image, SHARDS), b"key"), Some(b"small".to_vec()));
}

/// An engine that has left a large segment, and fails to create the next one's file.
fn failing_to_create_a_file(io: &SimIo, has_pending_frame: bool) -> Arc<Engine> {
    // Less than the unused end of the large segment.
    let options = Options { maintenance: true, max_undurable: 8 << 10, ..settings(io) };
    let engine = Engine::open(options).expect("open");
    put(&engine, b"key", &[1; 100_000]).expect("put");
    checkpoint(&engine).expect("checkpoint");
    refuse_new_segments(io);
    put(&engine, b"key", b"small").expect("put");
    if !has_pending_frame {
        engine.sync_soon();
    }
    await_state(&engine, |_| io.faults_fired() > 0);
    engine
}

fn refuse_new_segments(io: &SimIo) {
    io.on_call(Box::new(|io, number| {
        let is_committer = std::thread::current().name() == Some("ferric-commit");
        if is_committer && io.file_names().iter().any(|it| it.ends_with("segment.new")) {
            io.fail_at(number, Fault::Enospc);
        }
    }));
}

#[test]
fn the_durable_position_stays_in_the_last_segment_that_has_a_file() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = failing_to_create_a_file(&io, true);
    checkpoint(&engine).expect("checkpoint");
    assert_eq!(disk::segments(&io).len(), 1);
    assert!(engine.durable() <= 2 * SEGMENT, "{}", engine.durable());
    assert_continues(&io.snapshot());
}

#[test]
fn nothing_waits_for_the_file_of_an_empty_segment() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = failing_to_create_a_file(&io, false);
    assert_eq!((engine.undurable(), engine.written()), (0, engine.durable()));
    checkpoint(&engine).expect("checkpoint");
    io.on_call(Box::new(|_, _| {}));
    engine.sweep_now();
    put_durably(&engine, b"later", b"value");
    assert_eq!(get(&open(&io.snapshot(), SHARDS), b"later"), Some(b"value".to_vec()));
}

/// The process was killed after it had created the file for a large value, and before it wrote that.
fn ending_in_a_large_empty_segment() -> SimIo {
    let io = SimIo::new();
    let engine = open(&io, SHARDS);
    put_durably(&engine, b"key", b"small");
    let (sender, images) = channel();
    io.on_call(Box::new(move |io, _| {
        if disk::segments(io).len() == 2 {
            drop(sender.send(io.snapshot()));
        }
    }));
    put_durably(&engine, b"large", &[1; 100_000]);
    images.receive("an image")
}

#[test]
fn nothing_waits_for_an_opening_frame_after_a_recovered_empty_segment() {
    let _simulation = simulated();
    let io = ending_in_a_large_empty_segment();
    // Only the first call for each new file fails, so that it can be removed.
    let had_file = AtomicBool::new(false);
    io.on_call(Box::new(move |io, number| {
        let has_file = io.file_names().iter().any(|it| it.ends_with("segment.new"));
        if !had_file.swap(has_file, Relaxed) && has_file {
            io.fail_at(number, Fault::Enospc);
        }
    }));
    let engine = open(&io, SHARDS);
    assert_eq!((get(&engine, b"large"), engine.written()), (None, engine.durable()));
    checkpoint(&engine).expect("checkpoint");
    engine.close().expect("close");
    assert!(io.faults_fired() > 0 && disk::segments(&io).len() == 2);
    assert_continues(&io.snapshot());
}

#[test]
fn a_store_closes_although_its_closing_frame_gets_no_file() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io, SHARDS);
    let value = vec![1; (SEGMENT - BLOCK - BLOCK / 2) as usize];
    put_durably(&engine, b"key", &value);
    assert_eq!(engine.durable(), SEGMENT);
    refuse_new_segments(&io);
    engine.close().expect("close");
    assert!(io.faults_fired() > 0);
    assert_eq!(get(&open(&io.snapshot(), SHARDS), b"key"), Some(value));
}

#[test]
fn the_segment_of_the_last_frame_is_compacted_only_after_a_later_frame() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = failing_to_create_a_file(&io, false);
    merge(&engine).expect("merge");
    let has_first = || disk::segments(&io)[0].ends_with(segment(0));
    assert!(has_first());
    io.on_call(Box::new(|_, _| {}));
    await_state(&engine, |_| merge(&engine).is_ok() && !has_first());
    assert_eq!(disk::frames(&io).len(), 1);
}

#[test]
fn frame_numbers_and_addresses_do_not_depend_on_a_checkpoint() {
    let _simulation = simulated();
    for image in [left_and_compacted(), restarted_and_compacted()] {
        let expected = open(&image.snapshot(), SHARDS).committed();
        assert!(expected.frame > 3);
        assert_eq!(open(&without_checkpoints(&image), SHARDS).committed(), expected);
        assert_continues(&image);
    }
}

#[test]
fn frame_numbers_of_an_older_store_do_not_go_back_without_its_checkpoints() {
    let _simulation = simulated();
    for image in [with_only_an_empty_segment(), with_compacted_end()] {
        let rebuilt = open(&without_checkpoints(&image), SHARDS).committed();
        let engine = open(&image, SHARDS);
        assert!(rebuilt.frame >= engine.committed().frame);
        // One start is enough for the log to state its end.
        assert_eq!(open(&without_checkpoints(&image), SHARDS).committed(), engine.committed());
    }
}

struct FirstNode;

impl Replication for FirstNode {
    fn sealed(&self, _: FrameInfo) {}

    fn written(&self, _: u64, _: u32) {}
}

#[test]
fn an_idle_servers_backup_starts_a_cluster() {
    let _simulation = simulated();
    let idle_backup = || {
        let io = SimIo::new();
        let engine = Engine::open(Options { maintenance: true, ..settings(&io) }).expect("open");
        put_durably(&engine, b"first", &[1; 50_000]);
        put_durably(&engine, b"key", &[1; 100_000]);
        put_durably(&engine, b"key", b"small");
        await_state(&engine, |_| engine.durable() > 3 * SEGMENT);
        checkpoint(&engine).expect("checkpoint");
        back_up(&engine);
        io.snapshot()
    };
    for io in [idle_backup(), as_older_release(idle_backup)] {
        let node = |io: &SimIo| {
            let replication = Some(Arc::new(FirstNode) as _);
            Engine::open(Options { dir: "/backup".into(), replication, ..settings(io) })
        };
        let engine = node(&io).expect("it opens");
        engine.commit(u64::MAX);
        engine.lead(2).expect("it leads");
        put_durably(&engine, b"later", b"value");
        let again = node(&io.snapshot()).expect("it opens again");
        assert_eq!(get(&again, b"key"), Some(b"small".to_vec()));
        assert_eq!(get(&again, b"later"), Some(b"value".to_vec()));
    }
}

#[test]
fn sequence_numbers_do_not_go_back_when_the_newest_records_were_compacted() {
    let _simulation = simulated();
    let last_sequence = |io: &SimIo| {
        let record = disk::records(io).pop().expect("a record");
        let bytes = disk::bytes(io, &record.file);
        u64::from_le_bytes(*bytes[record.offset + 16..].first_chunk().expect("a header")) >> 16
    };
    let io = SimIo::new();
    let engine = open(&io, SHARDS);
    put_durably(&engine, b"key", &[1; 100_000]);
    crate::common::write(&engine, 0, &[(b"key", None)]).expect("delete");
    engine.close().expect("close");
    let of_deletion = last_sequence(&io);
    let engine = open(&io, SHARDS);
    merge(&engine).expect("merge");
    engine.close().expect("close");
    assert!(disk::records(&io).is_empty());
    let engine = open(&io, OTHER_SHARDS);
    put_durably(&engine, b"key", b"again");
    engine.close().expect("close");
    assert!(last_sequence(&io) > of_deletion);
    assert!(last_sequence(&io) <= engine.committed().address / 8, "the next rebuild relies on it");
}

#[test]
fn a_start_restores_the_padding_of_the_last_frame() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io, SHARDS);
    put_durably(&engine, b"key", b"value");
    let image = io.snapshot();
    let last = disk::frames(&image).pop().expect("a frame");
    disk::replace(&image, &last.file, &disk::bytes(&image, &last.file)[..last.offset + 512]);
    disk::replace(&image, Path::new("/store/EXTENT"), &[]);
    let engine = open(&image, SHARDS);
    assert_eq!(get(&engine, b"key"), Some(b"value".to_vec()));
    for file in engine.snapshot().expect("a snapshot").files {
        file.read(&mut vec![0; file.verify().expect("intact") as usize], 0).expect("readable");
    }
}

#[test]
fn check_passes_a_segment_that_has_neither_its_hint_nor_its_successor() {
    let _simulation = simulated();
    let mut reached = 0;
    for call in 0..16 {
        let io = SimIo::new();
        let engine = open(&io, SHARDS);
        [b"a", b"b", b"b", b"b"].iter().for_each(|key| put_durably(&engine, *key, &[1; 40_000]));
        io.fail_at(io.calls() + call, Fault::Eio);
        // The fault may end the compaction.
        drop(merge(&engine));
        let image = io.snapshot();
        let segments = disk::segments(&image);
        let lacks_hint = disk::bytes(&image, &segments[0]).len() as u64 == SEGMENT;
        reached += u32::from(lacks_hint && matches!(segments.len(), 2 | 3));
        let report = tools::check(Path::new("/store"), &mut tools::Settings::new(Arc::new(image)));
        let found = report.expect("a report").corruptions;
        assert!(found.iter().all(|it| it.impact == tools::Impact::Harmless), "{call}: {found:?}");
    }
    assert!(reached > 0);
}
