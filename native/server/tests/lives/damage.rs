//! Damages files: checkpoints, which a store can do without, and the log, which it cannot.

use std::path::PathBuf;

use fastrand::Rng;
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::tools::Impact;
use ferric_runtime::sim::probe::mark;

use crate::files::{self, BLOCK};
use crate::machine::Machine;
use crate::model::{Contents, differences};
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
            if one_in(rng, 3) && !files::is_unopened_backup(disk) {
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
    FlipInSegmentHeader,
    WipeFrame,
    CutPadding,
    CutFrames,
    RemoveSegment,
    RemoveManifest,
}

/// Damages the log. Returns whether a loss must be noticed, or `None` if there is no frame.
fn damage_log(rng: &mut Rng, disk: &SimIo, is_closed: bool) -> Option<bool> {
    use Damage::*;
    let segments = files::log_segments(disk);
    let id = *if rng.bool() { segments.last() } else { rng.choice(&segments) }?;
    let path = files::segment_path(id);
    let mut bytes = files::read(disk, &path);
    let frames = files::frames(&bytes);
    let most = pick(rng, &[1, 2, usize::MAX]);
    let later_frames = rng.choice(0..frames.len().min(most))?;
    let frame = &frames[frames.len() - 1 - later_frames];
    let frame = frame.start as usize..bytes.len().min(frame.end as usize);
    let all = [
        FlipInFrame,
        FlipInFrameHeader,
        FlipInSegmentHeader,
        WipeFrame,
        CutPadding,
        CutFrames,
        RemoveSegment,
        RemoveManifest,
    ];
    let damage = pick(rng, &all);
    log::info!("{damage:?} in {path:?} at {frame:?}, before {later_frames} frames");
    match damage {
        FlipInFrame => bytes[rng.usize(frame)] ^= 1,
        FlipInFrameHeader => bytes[frame.start + rng.usize(..64)] ^= 1,
        FlipInSegmentHeader => bytes[rng.usize(..64)] ^= 1,
        WipeFrame => bytes[frame].iter_mut().take(BLOCK as usize).for_each(|byte| *byte = 0),
        CutPadding => bytes.truncate(frame.end),
        CutFrames => bytes.truncate(frame.start),
        RemoveSegment | RemoveManifest => {}
    }
    match damage {
        RemoveSegment => disk.remove(&path).expect("removed"),
        RemoveManifest => disk.remove(&files::path("STORE")).expect("removed"),
        _ => files::replace(disk, &path, &bytes),
    }
    // Damage to the very end of the log looks like an earlier crash.
    let is_followed = Some(&id) != segments.last();
    Some(match damage {
        FlipInFrame | FlipInFrameHeader | WipeFrame => is_followed || later_frames > 0 || is_closed,
        CutPadding | CutFrames | RemoveSegment => is_followed,
        FlipInSegmentHeader | RemoveManifest => true,
    })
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
    if rng.bool() && !files::is_unopened_backup(&copy.disk) {
        files::checkpoints(&copy.disk).iter().for_each(|it| copy.disk.remove(it).expect("removed"));
    }
    let Some(must_notice) = damage_log(rng, &copy.disk, is_closed) else { return };
    let report = copy.check();
    let impact = match &report {
        Ok(report) => report.corruptions.iter().map(|it| it.impact).max(),
        Err(_) => Some(Impact::Store),
    };
    let passes = impact <= Some(Impact::Harmless);
    drop(copy.disk.lock(&files::path("LOCK")));
    let before = copy.disk.snapshot();
    match Process::start(copy, settings) {
        Err(error) => {
            mark("a damaged store is refused");
            assert!(!passes, "`check` passes a store that does not start: {error}");
            assert_eq!(copy.disk.file_names(), before.file_names(), "after refusing: {error}");
            assert!(copy.disk.fingerprint() == before.fingerprint(), "changed a file: {error}");
        }
        Ok(mut process) => {
            mark("a damaged store starts");
            assert!(impact != Some(Impact::Store), "it starts, but `check` says {report:?}");
            match process.contents() {
                Ok(found) if must_notice => {
                    assert!(found == *expected, "unnoticed loss:{}", differences(&found, expected));
                }
                Ok(_) => {}
                Err(error) => assert!(!passes, "`check` passes a damaged value: {error}"),
            }
            process.discard();
        }
    }
}
