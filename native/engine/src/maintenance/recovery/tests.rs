//! Recovery of stores with hand-made merged segments: the state is the union of all segments.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_io::sim::SimIo;
use ferric_io::{File, Io, OpenMode};
use ferric_test_support::{Receive, wait_until};

use crate::format::address::{MERGED, Region};
use crate::format::meta::Meta;
use crate::format::record::frame::{BLOCK, Body, Frame, HEADER as FRAME_HEADER};
use crate::format::record::hint::{Frames, HintWriter};
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::{Header, Kind, align_up, checksum};
use crate::log::{Files, Memory};
use crate::{Access, Engine, Entry, Options, ReadError, WriteError};

const SHIFT: u32 = 16;
const DIR: &str = "/store";

fn options(io: &SimIo) -> Options {
    let mut options = Options::new(DIR, Arc::new(io.clone()));
    (options.segment_size, options.spaces) = (1 << SHIFT, 1);
    (options.writes_zeros, options.maintenance) = (false, false);
    options
}

fn open(io: &SimIo) -> Arc<Engine> {
    Engine::open(options(io)).expect("open")
}

fn put(engine: &Engine, name: &str, value: Option<&str>) {
    loop {
        let mut access = engine.enter(1);
        let key = access.key(0, 0, name.as_bytes());
        let mut locked = access.lock(&key);
        let written = match value {
            Some(value) => locked.put(&key, Meta::default(), value.as_bytes()),
            None => locked.delete(&key),
        };
        match written {
            Ok(()) => break,
            Err(error) => assert_eq!(error, WriteError::Cold),
        }
        drop(locked);
        fetch(engine, access);
    }
    wait_until!(engine.durable() >= engine.written());
}

fn get(engine: &Engine, name: &str) -> Option<String> {
    loop {
        let mut access = engine.enter(1);
        let key = access.key(0, 0, name.as_bytes());
        let text = |entry: Entry<'_>| String::from_utf8(entry.value.to_vec()).expect("text");
        match access.read(&key, true, |entry| entry.map(text)) {
            Ok(value) => return value,
            Err(error) => assert_eq!(error, ReadError::Cold),
        }
        fetch(engine, access);
    }
}

/// Waits until the records that an access missed are in memory.
fn fetch(engine: &Engine, mut access: Access<'_>) {
    let (missing, (sender, receiver)) = (access.take_missing(), std::sync::mpsc::channel());
    drop(access);
    let notify = move || sender.send(()).expect("the receiver exists");
    engine.fetch(missing, Box::new(notify));
    receiver.receive("the fetch");
}

/// A record of a merged segment.
struct Record<'a> {
    sequence: u64,
    kind: Kind,
    key: &'a str,
    value: &'a str,
}

/// Writes merged segment `id` with one frame of these records, and its hint if `hint`. Returns the
/// offsets of the records.
fn write_merged(io: &SimIo, id: u64, records: &[Record<'_>], hint: bool) -> Vec<u64> {
    let (manifest, _) =
        super::open_manifest(&options(io), crate::Format::NEWEST).expect("manifest");
    let start = MERGED | id << SHIFT;
    let (mut body, mut sums, mut writer) = (Vec::new(), Body::default(), HintWriter::default());
    let mut offsets = Vec::new();
    for Record { sequence, kind, key, value } in records {
        let offset = BLOCK + FRAME_HEADER + body.len() as u64;
        let header = Header {
            key_len: key.len() as u32,
            value_len: value.len() as u32,
            space: 0,
            sequence: *sequence,
            kind: *kind,
            tag: 0,
            expiry_ms: 0,
        };
        let mut bytes = [&header.encode()[..], key.as_bytes(), value.as_bytes()].concat();
        let sum = checksum(start + offset, &bytes);
        bytes[..4].copy_from_slice(&sum.to_le_bytes());
        bytes.resize(header.total_len() as usize, 0);
        sums.add(sum);
        writer.add(offset, &header, key.as_bytes(), value.as_bytes());
        body.extend_from_slice(&bytes);
        offsets.push(offset);
    }
    let frame = Frame {
        log_id: manifest.log_id,
        address: start + BLOCK,
        durable_before: 0,
        len: FRAME_HEADER + body.len() as u64,
        number: 1,
        records: records.len() as u32,
        body: sums.finish(),
        term: 0,
        flags: 0,
    };
    let (log_id, region) = (manifest.log_id, Region::Merged);
    let header = SegmentHeader { log_id, id, span: 1, shift: SHIFT, previous_end: 0, region };
    let mut bytes = header.encode();
    bytes.extend_from_slice(&frame.encode());
    bytes.extend_from_slice(&body);
    bytes.resize(align_up(bytes.len() as u64, BLOCK) as usize, 0);
    let file = io.open(&path(id), OpenMode::Create).expect("create");
    file.write_durable(&bytes, 0).expect("write");
    let frames = Frames { end: frame.end(), first: 1, last: 1, term: 0 };
    if hint {
        let (block, _) = writer.finish(log_id, start, frames);
        file.write_durable(&block, 1 << SHIFT).expect("write");
    }
    io.sync_dir(Path::new(DIR)).expect("sync");
    offsets
}

fn path(id: u64) -> std::path::PathBuf {
    crate::log::merged_path(Path::new(DIR), id)
}

/// Adds a merged segment to an open store, as compaction does.
fn register(engine: &Engine, io: &SimIo, id: u64) -> u64 {
    let number = MERGED >> SHIFT | id;
    let file: Arc<dyn File> = io.open(&path(id), OpenMode::Write).expect("open");
    let mapping = file.map(file.len().expect("length").min(1 << SHIFT)).expect("map");
    let core = engine.core();
    core.log.segments.add(number, 1, Some(Memory::Mapped(mapping)), Some(file));
    crate::store::seal::seal(core, log_id(io), number, |_| true).expect("sealed");
    number
}

fn log_id(io: &SimIo) -> u64 {
    super::open_manifest(&options(io), crate::Format::NEWEST).expect("manifest").0.log_id
}

fn checkpoint(engine: &Engine) {
    let (sender, receiver) = channel();
    engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the checkpoint").expect("a checkpoint");
}

fn remove_checkpoints(io: &SimIo) {
    for path in io.file_names() {
        if path.to_string_lossy().contains("/checkpoint-") {
            io.remove(&path).expect("remove");
        }
    }
}

#[test]
fn the_highest_sequence_wins_across_segments() {
    for hint in [true, false] {
        let io = SimIo::new();
        let engine = open(&io);
        // Sequences from 1 on, far below 9,000.
        ["a", "b", "c", "d"].iter().for_each(|name| put(&engine, name, Some("log")));
        let record = |sequence, kind, key, value| Record { sequence, kind, key, value };
        let records = [
            record(9_000, Kind::Put, "a", "newer"),
            record(1, Kind::Put, "b", "older"),
            record(9_001, Kind::Delete, "c", "        "),
            record(9_002, Kind::Put, "e", "only here"),
        ];
        write_merged(&io, 0, &records, hint);
        register(&engine, &io, 0);
        // A checkpoint that lists the segment. Its entries do not matter here.
        checkpoint(&engine);
        drop(engine.close());
        remove_checkpoints(&io);
        let engine = open(&io);
        assert_eq!(engine.stats().recovery, "rebuild");
        let found = ["a", "b", "c", "d", "e"].map(|name| get(&engine, name));
        let expected = [Some("newer"), Some("log"), None, Some("log"), Some("only here")];
        assert_eq!(found, expected.map(|value| value.map(str::to_owned)), "hint {hint}");
        // Sequence numbers continue after the highest.
        put(&engine, "a", Some("newest"));
        drop(engine.close());
        remove_checkpoints(&io);
        assert_eq!(get(&open(&io), "a").as_deref(), Some("newest"));
    }
}

#[test]
fn a_merged_segment_that_is_not_listed_is_a_leftover() {
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, "a", Some("1"));
    checkpoint(&engine);
    let record = Record { sequence: 900, kind: Kind::Put, key: "a", value: "2" };
    write_merged(&io, 3, &[record], true);
    drop(engine.close());
    let engine = open(&io);
    assert_eq!(get(&engine, "a").as_deref(), Some("1"));
    assert!(!io.file_names().contains(&path(3)));
}

/// Moves the live records of a sealed log segment to a merged one and drops it, with a power cut at
/// each call.
#[test]
fn a_segment_whose_records_have_moved_is_dropped_with_the_list() {
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, "a", Some("first"));
    let large = "x".repeat(60_000);
    put(&engine, "large", Some(&large));
    put(&engine, "b", Some("last"));
    checkpoint(&engine);
    let record = Record { sequence: 1, kind: Kind::Put, key: "a", value: "first" };
    let offset = write_merged(&io, 0, &[record], true)[0];
    register(&engine, &io, 0);
    let core = Arc::clone(engine.core());
    repoint(&core, "a", MERGED | offset);
    let files = Files::new(Arc::new(io.clone()), DIR.into(), log_id(&io), SHIFT);
    let files = Arc::new(files);
    let ids = (1, 0);
    let mut checkpointer = crate::maintenance::checkpoint::Checkpointer::new(core, files, ids, 2);
    let images = Arc::new(ferric_runtime::sync::Mutex::new(Vec::new()));
    let push = Arc::clone(&images);
    io.on_call(Box::new(move |io, number| push.lock().extend(io.crash_images(number, 10))));
    checkpointer.publish(&[0]).expect("published");
    io.on_call(Box::new(|_, _| {}));
    assert!(!io.file_names().contains(&crate::log::segment_path(Path::new(DIR), 0)));
    let mut images = std::mem::take(&mut *images.lock());
    images.push(io.snapshot());
    let (mut before, mut after) = (0, 0);
    for image in &images {
        // Once with the checkpoint and once without.
        for rebuild in [false, true] {
            let image = image.snapshot();
            if rebuild {
                remove_checkpoints(&image);
            }
            let engine = open(&image);
            let found = ["a", "b"].map(|name| get(&engine, name));
            assert_eq!(found, [Some("first".to_owned()), Some("last".to_owned())]);
            assert_eq!(get(&engine, "large"), Some(large.clone()));
            let merged = image.file_names().contains(&path(0));
            after += usize::from(merged);
            before += usize::from(!merged);
        }
    }
    assert!(before > 10 && after > 2, "{before} before, {after} after");
}

#[test]
fn a_segment_in_use_is_not_dropped() {
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, "a", Some("first"));
    put(&engine, "large", Some(&"x".repeat(60_000)));
    let files = Arc::new(Files::new(Arc::new(io.clone()), DIR.into(), log_id(&io), SHIFT));
    let core = Arc::clone(engine.core());
    let mut checkpointer =
        crate::maintenance::checkpoint::Checkpointer::new(core, files, (0, 0), 1);
    assert!(checkpointer.publish(&[0]).expect_err("refused").contains("in use"));
    assert_eq!(get(&engine, "a").as_deref(), Some("first"));
}

#[test]
fn a_loaded_segment_takes_only_the_memory_of_its_frames() {
    let io = SimIo::new();
    let engine = open(&io);
    // The hint follows the segment's address range, so the file is longer than a segment.
    write_merged(&io, 0, &[Record { sequence: 1, kind: Kind::Put, key: "a", value: "1" }], true);
    let (number, core) = (register(&engine, &io, 0), engine.core());
    let _held = engine.hold_sweeper();
    core.warm(number);
    let memory = core.log.segments.memory(number);
    let Some(Memory::Buffer(buffer)) = memory.as_deref() else { panic!("it is not loaded") };
    assert_eq!(buffer.len() as u64, 2 * BLOCK);
}

#[test]
#[ignore = "slow"]
fn replay_keeps_keys_with_the_same_hash_apart() {
    let io = SimIo::new();
    let engine = open(&io);
    let mut names = (0u32..).map(|n| n.to_string());
    let mut seen = ferric_runtime::random::HashMap::<_, _>::default();
    let with_twin = |name: String| {
        Some([seen.insert(engine.core().hash(name.as_bytes()), name.clone())?, name])
    };
    let twins = names.find_map(with_twin).expect("the hash has 31 bits");
    drop(engine.close());
    // Each step puts or deletes one of the keys. Two steps precede the checkpoint.
    for steps in 0..4u32.pow(4) {
        let (io, mut expected) = (io.snapshot(), [None, None]);
        let engine = open(&io);
        for step in 0..5 {
            let choice = steps << 2 >> (2 * step);
            let twin = choice as usize & 1;
            expected[twin] = (choice & 2 == 0).then(|| step.to_string());
            put(&engine, &twins[twin], expected[twin].as_deref());
            if step == 1 {
                checkpoint(&engine);
            }
        }
        let engine = open(&io.snapshot());
        assert_eq!(twins.each_ref().map(|name| get(&engine, name)), expected, "{steps:#b}");
        assert_eq!(engine.stats().keys as usize, expected.iter().flatten().count());
    }
}

/// Points a key's entry to a copy of its record.
fn repoint(core: &crate::store::core::Core, name: &str, address: u64) {
    let hash = core.hash(name.as_bytes());
    let mut shard = core.keyspace.shards()[0].write();
    let crate::keyspace::shard::Shard { spaces, live, .. } = &mut *shard;
    let index = &mut spaces[0].index;
    let place = index.find(hash, |_| true).expect("present");
    let slot = index.slot(place);
    live.moved((slot.address(), slot), (address, slot));
    index.set(place, slot.moved_to(address));
}

#[test]
fn a_frame_whose_number_goes_back_is_not_written() {
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, "a", Some("first"));
    checkpoint(&engine);
    put(&engine, "b", Some("second"));
    checkpoint(&engine);
    engine.with_committer(|committer| committer.number -= 1);
    let failure = engine.close().expect_err("no closing frame").to_string();
    assert!(failure.contains("an invariant is violated: frame 2 at"), "{failure}");
    assert_eq!(get(&open(&io), "a").as_deref(), Some("first"));
}
