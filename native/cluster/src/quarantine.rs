//! A store that is too corrupt to open is kept in `corrupt-1`, `corrupt-2`, … beside the node's
//! store, until the node has caught up with a leader.

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};

use ferric_engine::io::Io;

use crate::ownership::MANIFEST;

/// Beyond this many quarantined stores, the operator has to intervene.
const MAX_STORES: usize = 8;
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

/// Moves the files of the store named `store` into quarantine, and returns that directory. No file
/// is overwritten, and the call can be repeated after an interruption.
pub(crate) fn move_store(io: &dyn Io, dir: &Path, store: &str) -> Result<PathBuf> {
    let store = dir.join(store);
    let mut moving = files(io, &store)?;
    moving.retain(|path| !path.ends_with(LOCK));
    // The manifest moves first, so that the partial store left by a crash does not open.
    moving.sort_by_key(|path| !path.ends_with(MANIFEST));
    for quarantine in quarantine_dirs(dir) {
        let target = |path: &PathBuf| quarantine.join(path.file_name().unwrap_or_default());
        let present = files(io, &quarantine)?;
        if moving.iter().any(|path| present.contains(&target(path))) {
            continue;
        }
        io.create_dir(&quarantine)?;
        // With hard links, the store is complete there before it loses any file here.
        let link = |path: &&PathBuf| io.hard_link(path, &target(path)).is_ok();
        let linked: Vec<&PathBuf> = moving.iter().filter(link).collect();
        io.sync_dir(&quarantine)?;
        for group in <[_; 2]>::from(moving.split_at(moving.len().min(1))) {
            for path in group {
                if linked.contains(&path) {
                    io.remove(path)?;
                } else {
                    io.rename(path, &target(path))?;
                }
            }
            io.sync_dir(&quarantine)?;
            io.sync_dir(&store)?;
        }
        return Ok(quarantine);
    }
    let dir = dir.display();
    Err(Error::other(format!("{dir} holds {MAX_STORES} corrupt stores; move them elsewhere")))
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
