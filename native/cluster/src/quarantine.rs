//! Stores that a node has set aside, beside its own.
//!
//! One that is too corrupt to open is kept in `corrupt-1`, `corrupt-2`, … until the node has caught
//! up with a leader. One that has diverged stays in `diverged-1`, … until the operator removes it.

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};

use ferric_engine::io::Io;

use crate::ownership::MANIFEST;

/// Beyond this many stores of one kind, the operator has to intervene.
const MAX_STORES: u8 = 8;
/// Every attempt to open a store creates this file.
const LOCK: &str = "LOCK";

fn quarantine_dirs(dir: &Path) -> impl Iterator<Item = PathBuf> {
    (1..=MAX_STORES).map(|number| dir.join(format!("corrupt-{number}")))
}

fn files(io: &dyn Io, dir: &Path) -> Result<Vec<PathBuf>> {
    match io.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        files => files,
    }
}

/// The files that make up the store in `dir`, with the manifest first.
fn store_files(io: &dyn Io, dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = files(io, dir)?;
    files.retain(|path| !path.ends_with(LOCK));
    files.sort_by_key(|path| !path.ends_with(MANIFEST));
    Ok(files)
}

/// Moves the files of the store named `store` into quarantine, and returns that directory. No file
/// is overwritten, and the call can be repeated after an interruption.
pub(crate) fn move_store(io: &dyn Io, dir: &Path, store: &str) -> Result<PathBuf> {
    let store = dir.join(store);
    let moving = store_files(io, &store)?;
    for quarantine in quarantine_dirs(dir) {
        let present = files(io, &quarantine)?;
        if !moving.iter().any(|path| present.iter().any(|it| it.file_name() == path.file_name())) {
            return move_files(io, &store, &quarantine).map(|()| quarantine);
        }
    }
    let dir = dir.display();
    Err(Error::other(format!("{dir} holds {MAX_STORES} corrupt stores; move them elsewhere")))
}

/// Moves the store in `from` to `to`, which holds nothing but what an interrupted call has left.
pub(crate) fn move_files(io: &dyn Io, from: &Path, to: &Path) -> Result<()> {
    let moving = store_files(io, from)?;
    let target = |path: &PathBuf| to.join(path.file_name().unwrap_or_default());
    io.create_dir(to)?;
    io.sync_dir(to.parent().unwrap_or(to))?;
    // With hard links, the store is complete there before it loses any file here.
    let link = |path: &&PathBuf| match io.hard_link(path, &target(path)) {
        Err(error) => error.kind() == ErrorKind::AlreadyExists,
        Ok(()) => true,
    };
    let linked: Vec<&PathBuf> = moving.iter().filter(link).collect();
    io.sync_dir(to)?;
    // The manifest moves first, so that the partial store left by a crash does not open.
    for group in <[_; 2]>::from(moving.split_at(moving.len().min(1))) {
        for path in group {
            if linked.contains(&path) {
                io.remove(path)?;
            } else {
                io.rename(path, &target(path))?;
            }
        }
        io.sync_dir(to)?;
        io.sync_dir(from)?;
    }
    Ok(())
}

/// The directory with this number for a store that has diverged.
pub(crate) fn diverged_dir(dir: &Path, number: u8) -> PathBuf {
    dir.join(format!("diverged-{number}"))
}

/// The number of a directory for a store that has diverged, which holds no files.
pub(crate) fn unused_diverged_number(io: &dyn Io, dir: &Path) -> Result<u8> {
    for number in 1..=MAX_STORES {
        if files(io, &diverged_dir(dir, number))?.is_empty() {
            return Ok(number);
        }
    }
    let dir = dir.display();
    Err(Error::other(format!("{dir} holds {MAX_STORES} such stores; move them elsewhere")))
}

/// The directories that hold stores which have diverged.
pub(crate) fn diverged_stores(io: &dyn Io, dir: &Path) -> Result<Vec<PathBuf>> {
    let mut stores = Vec::new();
    for dir in (1..=MAX_STORES).map(|number| diverged_dir(dir, number)) {
        if !files(io, &dir)?.is_empty() {
            stores.push(dir);
        }
    }
    Ok(stores)
}

/// Deletes all quarantined stores.
pub(crate) fn remove_stores(io: &dyn Io, dir: &Path) -> Result<()> {
    for quarantine in quarantine_dirs(dir) {
        let files = files(io, &quarantine)?;
        if !files.is_empty() {
            files.iter().try_for_each(|file| io.remove(file))?;
            io.remove_dir(&quarantine)?;
            log::info!("deleted {}, which has been replaced", quarantine.display());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_engine::io::sim::{Fault, SimIo};
    use ferric_engine::{Engine, Meta, OpenError, Options};
    use std::collections::BTreeSet;
    use std::sync::Arc;

    const DIR: &str = "/node";

    fn open(io: &SimIo) -> std::result::Result<Arc<Engine>, OpenError> {
        let options = Options::new("/node/store", Arc::new(io.clone()));
        Engine::open(Options { segment_size: 1 << 16, maintenance: false, ..options })
    }

    fn fill(io: &SimIo) {
        let engine = open(io).expect("a store");
        let mut access = engine.enter(1);
        let key = access.key(0, 0, b"key");
        access.lock(&key).put(&key, Meta::default(), b"value").expect("put");
        drop(access);
        engine.close().expect("closed");
    }

    fn count(io: &SimIo, name: &str) -> usize {
        files(io, &Path::new(DIR).join(name)).expect("listed").len()
    }

    #[test]
    fn an_interrupted_move_leaves_no_part_that_opens_and_is_completed() {
        let whole = SimIo::new();
        fill(&whole);
        let total = count(&whole, "store") - 1;
        for call in 1.. {
            let io = whole.snapshot();
            io.fail_at(io.calls() + call, Fault::Eio);
            if move_store(&io, Path::new(DIR), "store").is_ok() && io.faults_fired() == 0 {
                break;
            }
            let has_segment = |path: &PathBuf| path.starts_with("/node/store/segment-000000000000");
            if count(&io, "store") <= total && io.file_names().iter().any(has_segment) {
                assert!(matches!(open(&io.snapshot()), Err(OpenError::Corrupt { .. })), "{call}");
            }
            move_store(&io, Path::new(DIR), "store").expect("moved");
            let kept =
                quarantine_dirs(Path::new(DIR)).flat_map(|it| files(&io, &it).expect("listed"));
            let names: BTreeSet<_> =
                kept.filter_map(|it| Some(it.file_name()?.to_owned())).collect();
            assert_eq!((count(&io, "store"), names.len()), (1, total), "call {call}");
        }
    }

    #[test]
    fn a_diverged_store_is_whole_in_one_directory_wherever_its_move_is_interrupted() {
        let (whole, dir) = (SimIo::new(), Path::new(DIR));
        fill(&whole);
        let total = count(&whole, "store") - 1;
        let target = diverged_dir(dir, unused_diverged_number(&whole, dir).expect("unused"));
        for call in 1.. {
            let io = whole.snapshot();
            io.fail_from(io.calls() + call, Fault::Eio);
            if move_files(&io, &dir.join("store"), &target).is_ok() {
                break;
            }
            for io in io.crash_images(call, 8) {
                move_files(&io, &dir.join("store"), &target).expect("moved");
                assert_eq!((count(&io, "store"), count(&io, "diverged-1")), (1, total), "{call}");
                assert_eq!(
                    diverged_stores(&io, dir).expect("listed"),
                    std::slice::from_ref(&target)
                );
                assert_eq!(unused_diverged_number(&io, dir).expect("unused"), 2);
            }
        }
    }

    #[test]
    fn a_second_store_does_not_overwrite_the_first() {
        let io = SimIo::new();
        for quarantine in ["/node/corrupt-1", "/node/corrupt-2"] {
            fill(&io);
            assert_eq!(
                move_store(&io, Path::new(DIR), "store").expect("moved"),
                Path::new(quarantine)
            );
        }
        remove_stores(&io, Path::new(DIR)).expect("removed");
        assert_eq!(io.file_names(), [Path::new("/node/store/LOCK")]);
    }
}
