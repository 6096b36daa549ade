//! Fails the log when the store's files are deleted or replaced.
//!
//! Writes to an open file succeed after it has lost its name, so nothing else would notice that no
//! restart can find them.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ferric_io::{File, OpenMode};
use ferric_runtime::random::HashSet;
use ferric_runtime::time;

use crate::format::address::is_in_log;
use crate::format::error::Failure;
use crate::format::names::MANIFEST_FILE;
use crate::log::Files;
use crate::store::core::Core;

const INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Watchdog {
    checked_at: Instant,
    /// A store that has had a list of segments cannot be opened without it.
    has_list: bool,
}

impl Watchdog {
    pub(super) fn new(core: &Core) -> Watchdog {
        let segments = &core.log.segments;
        let has_list = segments.states().iter().any(|it| !is_in_log(segments.start(it.number)));
        Watchdog { checked_at: time::now(), has_list }
    }

    pub(super) fn round(&mut self, core: &Core, files: &Files) {
        if time::since(self.checked_at) < INTERVAL || core.log.failure().is_some() {
            return;
        }
        self.checked_at = time::now();
        let Some(path) = self.find_missing(core, files).or_else(|| find_replaced(core, files))
        else {
            return;
        };
        if !core.is_closed() {
            core.log.fail(Failure(format!("{} has been deleted or replaced", path.display())));
        }
    }

    /// Errors other than a missing name prove nothing, and are left to the writing threads.
    fn find_missing(&mut self, core: &Core, files: &Files) -> Option<PathBuf> {
        let segments = &core.log.segments;
        let states = segments.states().into_iter().filter(|state| state.has_file);
        let numbers: Vec<u64> = states.map(|state| state.number).collect();
        let present: HashSet<PathBuf> = match files.io.list(&files.dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Some(files.dir.clone()),
            listed => listed.ok()?.into_iter().collect(),
        };
        self.has_list |= present.contains(&files.list_path());
        // A listing can miss a file that is being renamed over.
        let is_gone = |path: &PathBuf| {
            !present.contains(path)
                && files
                    .open(path, OpenMode::Read)
                    .is_err_and(|it| it.kind() == ErrorKind::NotFound)
        };
        let list = self.has_list.then(|| files.list_path());
        let metadata = [files.dir.join(MANIFEST_FILE)].into_iter().chain(list).find(is_gone);
        // Compaction forgets a segment before it removes the file.
        let is_lost = |it: &u64| is_gone(&files.path_of(*it)) && segments.state(*it).is_some();
        metadata.or_else(|| numbers.into_iter().find(is_lost).map(|it| files.path_of(it)))
    }
}

/// The segment that is being written, if its name belongs to another file.
fn find_replaced(core: &Core, files: &Files) -> Option<PathBuf> {
    let segments = &core.log.segments;
    let mut states = segments.states().into_iter();
    let newest = states.rfind(|it| it.has_file && is_in_log(segments.start(it.number)))?.number;
    let (written, path) = (identity(&*segments.file(newest)?)?, files.path_of(newest));
    (identity_at(files, &path)? != written).then_some(path)
}

fn identity_at(files: &Files, path: &Path) -> Option<(u64, u64)> {
    identity(&*files.open(path, OpenMode::Read).ok()?)
}

/// Device and inode.
fn identity(file: &dyn File) -> Option<(u64, u64)> {
    let descriptor = file.descriptors()?.buffered.try_clone_to_owned().ok()?;
    let metadata = std::fs::File::from(descriptor).metadata().ok()?;
    Some((metadata.dev(), metadata.ino()))
}
