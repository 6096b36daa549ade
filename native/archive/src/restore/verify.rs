//! Downloads everything that a restore may need, and checks it.

use std::collections::HashSet;

use ferric_engine::history::Timeline;
use ferric_engine::tools::Progress;

use super::OnProgress;
use super::choice::check_owner_records;
use super::overview::{History, histories};
use super::stream::ChunkStream;
use crate::objects::{Folder, MAX_PARALLEL, Part};
use crate::{Archive, Error, Result};

/// The result of [`verify`].
#[derive(Debug, Default)]
pub struct Verification {
    /// The number of intact objects.
    pub objects: u64,
    /// One sentence for each missing or corrupt object.
    pub problems: Vec<String>,
}

impl Verification {
    /// Records an object as intact or lost. Any other error is returned.
    fn note<T>(&mut self, outcome: Result<T>) -> Result<Option<T>> {
        match outcome {
            Ok(object) => {
                self.objects += 1;
                Ok(Some(object))
            }
            Err(error) if error.is_loss() => {
                self.problems.push(error.to_string());
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Verifies one timeline, or all.
///
/// # Errors
/// The bucket does not answer, has nothing to verify, or fails [`check_owner_records`].
/// Corruption is not an error.
pub fn verify(
    archive: &Archive,
    timeline: Option<Timeline>,
    progress: &mut OnProgress<'_>,
) -> Result<Verification> {
    let list = || {
        let mut all = histories(archive)?;
        all.retain(|it| !it.windows.is_empty() && timeline.is_none_or(|id| id == it.timeline));
        match all.is_empty() {
            true => Err(Error::NotRestorable("the archive has no complete snapshot".into())),
            false => Ok(all),
        }
    };
    let before = list()?;
    check_owner_records(&before)?;
    let found = verify_all(archive, &before, progress)?;
    if found.problems.is_empty() {
        return Ok(found);
    }
    // Objects that expired meanwhile are not lost. Retention deletes the oldest snapshot first.
    let after = list()?;
    let oldest = |it: &History| (it.timeline, it.snapshots.first().copied());
    match before.iter().all(|old| after.iter().any(|new| oldest(new) == oldest(old))) {
        true => Ok(found),
        false => verify_all(archive, &after, progress),
    }
}

fn verify_all(
    archive: &Archive,
    all: &[History],
    progress: &mut OnProgress<'_>,
) -> Result<Verification> {
    let (mut found, mut seen) = (Verification::default(), HashSet::new());
    for history in all {
        let folder = archive.folder(history.timeline);
        for id in &history.snapshots {
            let Some(source) = found.note(folder.source(*id))? else { continue };
            let mut parts: Vec<Part> = source.manifest.parts().copied().collect();
            parts.retain(|part| seen.insert((source.folder.timeline, part.id)));
            files(&source.folder, &parts, &mut found, progress)?;
            let mut first = source.manifest.id.frame;
            for span in &source.spans {
                // Otherwise the parent's own verification reads these chunks.
                if all.iter().all(|other| other.timeline != span.timeline) {
                    log(&folder.sibling(span.timeline), first, span.end, &mut found, progress)?;
                }
                first = span.end;
            }
        }
        for window in &history.windows {
            log(&folder, window.first_frame + 1, window.last_frame + 1, &mut found, progress)?;
        }
    }
    Ok(found)
}

fn files(
    folder: &Folder,
    parts: &[Part],
    found: &mut Verification,
    progress: &mut OnProgress<'_>,
) -> Result<()> {
    let (mut done, total) = (0, parts.iter().map(|part| part.len).sum());
    for batch in parts.chunks(MAX_PARALLEL) {
        let names: Vec<_> = batch.iter().map(|part| folder.part_name(part.id)).collect();
        for (part, object) in batch.iter().zip(folder.get_all(&names)) {
            found.note(object.and_then(|object| folder.decode_part(part, &object)))?;
            done += part.len;
            progress(Progress { stage: "snapshots", done, total })?;
        }
    }
    Ok(())
}

fn log(
    folder: &Folder,
    first: u64,
    end: u64,
    found: &mut Verification,
    progress: &mut OnProgress<'_>,
) -> Result<()> {
    let (mut chunks, mut frame) = (ChunkStream::new(folder, first), first);
    while frame < end {
        frame = match found.note(chunks.holding(frame))? {
            Some(chunk) => chunk.header.to.frame,
            None => folder.chunks_after(frame, 1)?.first().map_or(end, |(next, _)| *next),
        };
        progress(Progress { stage: "frames", done: frame.min(end) - first, total: end - first })?;
    }
    Ok(())
}
