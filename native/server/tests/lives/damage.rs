//! Damages files: checkpoints, which a store can do without, and the log, which it cannot.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use fastrand::Rng;
use ferric_engine::Durability;
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::tools::Impact;
use ferric_runtime::sim::probe::mark;
use ferric_runtime::thread;
use ferric_test_support::eventually;

use crate::files::{self, BLOCK};
use crate::machine::Machine;
use crate::model::{Contents, Key};
use crate::plan::{Settings, one_in, pick};
use crate::process::Process;

/// Checkpoints that are unreadable for a while, with the offsets of their flipped bits.
#[derive(Debug, Default)]
pub struct Unreadable(Vec<(PathBuf, u64)>);

impl Unreadable {
    /// Deletes the newest `count` checkpoints, or corrupts their headers or their footers.
    pub fn checkpoints(rng: &mut Rng, disk: &SimIo, count: usize) -> Unreadable {
        let mut flipped = Vec::new();
        for path in files::checkpoints(disk).into_iter().take(count) {
            // A backup that lacks a file is refused as an incomplete copy.
            if one_in(rng, 3) && !files::requires_checkpoints(disk) {
                disk.remove(&path).expect("removed");
            } else {
                let offset = pick(rng, &[0, files::read(disk, &path).len() as u64 - 1]);
                disk.corrupt(&path, offset, 1).expect("corrupted");
                flipped.push((path, offset));
            }
        }
        Unreadable(flipped)
    }

    /// Makes those readable again that the store has not deleted.
    pub fn heal(&self, disk: &SimIo) {
        for (path, offset) in self.0.iter().filter(|(path, _)| files::exists(disk, path)) {
            disk.corrupt(path, *offset, 1).expect("restored");
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    FlipInFrame,
    FlipInFrameHeader,
    WipeFrame,
    /// An intact frame with another number, as from a diverged copy of the store.
    ForeignFrame,
    /// An intact record with other contents, as an earlier torn frame can leave it.
    ForeignRecord,
    FlipInSegmentHeader,
    CutPadding,
    CutFrames,
    RemoveSegment,
    RemoveManifest,
}

const DAMAGES: [Damage; 10] = {
    use Damage::*;
    [
        FlipInFrame,
        FlipInFrameHeader,
        WipeFrame,
        ForeignFrame,
        ForeignRecord,
        FlipInSegmentHeader,
        CutPadding,
        CutFrames,
        RemoveSegment,
        RemoveManifest,
    ]
};

/// What a start owes after some damage.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Duty {
    /// Damage to the very end of the log looks like an earlier crash.
    Nothing,
    NoWrongAnswer,
    Refusal,
}

fn renumber(frame: &mut [u8]) {
    frame[42] ^= 1;
    let checksum = crc32c::crc32c(&frame[8..64]);
    frame[4..8].copy_from_slice(&checksum.to_le_bytes());
}

/// Changes the last byte of the frame's first record, if it has a whole one.
fn replace_record(frame: &mut [u8]) -> Option<()> {
    let address = files::word(frame, 16) + 64;
    let lens = files::word(frame, 68);
    let record = frame.get_mut(64..96 + lens as u32 as usize + (lens >> 32) as usize)?;
    *record.last_mut()? ^= 1;
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&address.to_le_bytes()), &record[4..]);
    record[..4].copy_from_slice(&checksum.to_le_bytes());
    Some(())
}

/// `None` if the log has no suitable place.
fn damage_log(rng: &mut Rng, disk: &SimIo, is_closed: bool) -> Option<Duty> {
    use Damage::*;
    let mut near_end = |count: usize| {
        let most = pick(rng, &[1, 2, usize::MAX]);
        rng.choice(0..count.min(most))
    };
    let segments = files::log_segments(disk);
    let later_segments = near_end(segments.len())?;
    let path = files::segment_path(segments[segments.len() - 1 - later_segments]);
    let mut bytes = files::read(disk, &path);
    let frames = files::frames(&bytes);
    let later_frames = near_end(frames.len())?;
    let frame = &frames[frames.len() - 1 - later_frames];
    let is_confirmed = files::is_confirmed(&bytes, frame.start);
    let frame = frame.start as usize..bytes.len().min(frame.end as usize);
    // A rebuild reads all frames of the last segment.
    let is_read = later_segments == 0 && is_confirmed && files::checkpoints(disk).is_empty();
    let damage = pick(rng, &DAMAGES);
    log::info!("{damage:?} in {path:?} at {frame:?}, before {later_frames} frames");
    match damage {
        FlipInFrame => bytes[rng.usize(frame)] ^= 1,
        FlipInFrameHeader => bytes[frame.start + rng.usize(..64)] ^= 1,
        WipeFrame => bytes[frame].iter_mut().take(BLOCK as usize).for_each(|byte| *byte = 0),
        ForeignFrame | ForeignRecord if !is_read => return None,
        // The first frame may have no predecessor to compare its number with.
        ForeignFrame if frame.start == BLOCK as usize => return None,
        ForeignFrame => renumber(&mut bytes[frame]),
        ForeignRecord => replace_record(&mut bytes[frame])?,
        FlipInSegmentHeader => bytes[rng.usize(..64)] ^= 1,
        CutPadding => bytes.truncate(frame.end),
        CutFrames => bytes.truncate(frame.start),
        RemoveSegment | RemoveManifest => {}
    }
    match damage {
        RemoveSegment => disk.remove(&path).expect("removed"),
        RemoveManifest => disk.remove(&files::path("STORE")).expect("removed"),
        _ => files::replace(disk, &path, &bytes),
    }
    Some(match damage {
        FlipInSegmentHeader | RemoveManifest => Duty::Refusal,
        _ if later_segments > 0 => Duty::NoWrongAnswer,
        CutPadding | CutFrames | RemoveSegment => Duty::Nothing,
        _ if is_read => Duty::Refusal,
        _ if is_confirmed || is_closed => Duty::NoWrongAnswer,
        _ => Duty::Nothing,
    })
}

/// Flips a bit in a frame of a local merged segment, if there is one.
fn damage_merged(rng: &mut Rng, disk: &SimIo) -> Option<Duty> {
    let mut paths = disk.file_names();
    paths.retain(|path| path.to_string_lossy().contains("/merged-"));
    let path = rng.choice(paths)?;
    let frame = rng.choice(files::frames(&files::read(disk, &path)))?;
    let offset = rng.u64(frame);
    log::info!("a bit flips in {path:?} at {offset}");
    disk.corrupt(&path, offset, 1).expect("corrupted");
    Some(Duty::NoWrongAnswer)
}

/// On a damaged copy, `check` predicts the start, a refused start changes no file, and no answer is
/// wrong.
pub fn check(
    rng: &mut Rng,
    copy: &Machine,
    settings: Settings,
    expected: &Contents,
    is_closed: bool,
) {
    if rng.bool() && !files::requires_checkpoints(&copy.disk) {
        files::checkpoints(&copy.disk).iter().for_each(|it| copy.disk.remove(it).expect("removed"));
    }
    let merged = if one_in(rng, 8) { damage_merged(rng, &copy.disk) } else { None };
    let Some(duty) = merged.or_else(|| damage_log(rng, &copy.disk, is_closed)) else { return };
    let report = copy.check().expect("`check` reads a damaged store");
    let passes = report.corruptions.iter().all(|it| it.impact == Impact::Harmless);
    // `check` assumes that the number of shards does not change.
    let shards = files::checkpoint_shards(&copy.disk).unwrap_or(settings.shards);
    let before = copy.disk.snapshot();
    let mut process = match Process::start(copy, Settings { shards, ..settings }) {
        Ok(process) => process,
        Err(error) => {
            assert!(!passes && report.refusal.is_some(), "`check` does not predict: {error}");
            assert_eq!(copy.disk.file_names(), before.file_names(), "after refusing: {error}");
            assert!(copy.disk.fingerprint() == before.fingerprint(), "changed a file: {error}");
            return mark("a damaged store is refused");
        }
    };
    mark("a damaged store starts");
    assert!(duty != Duty::Refusal, "the start overlooks damage");
    assert_eq!(report.refusal, None, "`check` is wrong, since the store starts");
    let has_end = files::checkpoint_has_end(&before, copy.plan.segment_bytes);
    // KEYS omits a damaged key whose name is unreadable.
    let mut keys: BTreeSet<Key> = expected.keys().copied().collect();
    keys.extend(process.keys().unwrap_or_default());
    for key in keys {
        match process.read(key) {
            Ok(found) => {
                let is_right = found.as_ref() == expected.get(&key);
                assert!(is_right || duty == Duty::Nothing, "{key:?} is wrong, without an error");
            }
            // Only a checkpoint shows that the last frame was durable, and so that compaction may
            // have removed the pages which it deleted.
            Err(_) if duty == Duty::Nothing && !has_end => {}
            Err(error) => assert!(!passes, "`check` passes a damaged value: {error}"),
        }
    }
    process.discard();
}

/// Once the scrub has found a bad block in the open segment, the next start does not depend on it.
pub fn check_open_segment(copy: &Machine, settings: Settings) {
    log::info!("corruption in the open segment");
    // The log leaves the segment only when its background writes are synced too.
    let settings = Settings { has_maintenance: true, durability: Durability::Quorum, ..settings };
    let mut process = Process::start(copy, settings).expect("a copy starts");
    for value in ["old", "new"] {
        process.ask(&format!("SET rotting {value}")).expect("a write");
        assert!(process.sync());
    }
    let path = files::segment_path(files::log_segments(&copy.disk).pop().expect("a segment"));
    let bytes = files::read(&copy.disk, &path);
    let Some(offset) = memchr::memmem::find(&bytes, b"rottingold") else {
        return process.discard();
    };
    copy.disk.corrupt(&path, offset as u64, 1).expect("corrupted");
    let ticket = process.engine().scrub_now();
    eventually("the scrub ends", || process.engine().scrub_status().finished >= ticket);
    // Not skipped, because work that comes first may pause several times.
    thread::sleep(Duration::from_secs(4));
    let image = copy.copy();
    // A later pass may have found the rewritten block intact.
    let findings = process.engine().corruption();
    let is_suspect = findings.iter().any(|finding| finding.file == path);
    process.discard();
    // The failing disk does not keep the block that the store has rewritten from memory.
    if is_suspect && files::read(&image.disk, &path).get(offset) == Some(&bytes[offset]) {
        image.disk.corrupt(&path, offset as u64, 1).expect("corrupted");
    }
    let mut process = Process::start(&image, settings).expect("it starts despite the bad block");
    assert_eq!(process.ask("GET rotting"), Ok(vec!["new".into()]));
    mark("a bad block is left behind");
    process.discard();
}
