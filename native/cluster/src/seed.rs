//! A single server's store, or a backup, in the data directory of a node without a cluster.

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};

use ferric_engine::history::refuse_unfinished_restore;
use ferric_engine::io::{Io, LockGuard, OpenMode};
use ferric_engine::replica::{Identity, OWNER_FILE};
use ferric_engine::verify_backup_files;
use ferric_runtime::sim::probe::mark;
use sha2::{Digest, Sha256};

use crate::ownership::MANIFEST;
use crate::snapshot::file_name;

const LOG_PREFIX: &str = "segment-";
const MERGED_PREFIX: &str = "merged-";
/// The name prefixes of a store's other files; see the engine's FORMAT.md. `TIER` stays in the data
/// directory, where a node looks for it.
const OTHER_PREFIXES: [&str; 9] = [
    "EXTENT",
    "checkpoint",
    "segment.",
    "merged.",
    "SEGMENTS",
    "STORE.",
    "spare",
    "reserve-",
    "TIMELINE",
];
/// Size of the read buffer.
const BUFFER_BYTES: u64 = 1 << 20;

pub(crate) struct Seed {
    pub identity: Identity,
    /// Equal for copies of one store, and never 0.
    pub fingerprint: u64,
    /// Keeps a single server from writing to the store meanwhile.
    _lock: Box<dyn LockGuard>,
}

impl Seed {
    /// The store directly in `dir`, if there is one.
    pub(crate) fn find(io: &dyn Io, dir: &Path) -> Result<Option<Seed>> {
        let seed = Seed::find_store(io, dir)?;
        // Only before it is moved is a backup still beside its users and settings.
        if seed.is_some() {
            verify_backup_files(io, dir).map_err(Error::other)?;
        }
        Ok(seed)
    }

    fn find_store(io: &dyn Io, dir: &Path) -> Result<Option<Seed>> {
        let mut files = io.list(dir)?;
        if !files.contains(&dir.join(MANIFEST)) {
            return Ok(None);
        }
        refuse_unfinished_restore(io, dir).map_err(Error::other)?;
        let lock = io.lock(&dir.join("LOCK")).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => Error::other("a running server uses it"),
            _ => error,
        })?;
        let mut manifest = Vec::new();
        read(io, &dir.join(MANIFEST), |chunk| manifest.extend_from_slice(chunk))?;
        let identity = Identity::from_bytes(&manifest).map_err(|reason| {
            Error::new(ErrorKind::InvalidData, format!("{MANIFEST}: {reason}"))
        })?;
        // Only the last segment of the log is ever written to.
        files.sort_unstable();
        let mut digest = Sha256::new_with_prefix(identity.to_bytes());
        let segments = files.iter().map(|path| file_name(path));
        for name in
            segments.filter(|it| it.starts_with(LOG_PREFIX) || it.starts_with(MERGED_PREFIX))
        {
            digest.update(name);
        }
        if let Some(last) = files.iter().rfind(|path| file_name(path).starts_with(LOG_PREFIX)) {
            read(io, last, |chunk| digest.update(chunk))?;
        }
        let fingerprint = digest.finalize().first_chunk().copied().map_or(0, u64::from_le_bytes);
        Ok(Some(Seed { identity, fingerprint: fingerprint.max(1), _lock: lock }))
    }

    /// The seed that a node without a cluster has moved into `store`, for a snapshot that it then
    /// failed to install. It must not join another cluster as if it were empty.
    pub(crate) fn find_moved(io: &dyn Io, dir: &Path, store: &str) -> Result<Option<Seed>> {
        let target = dir.join(store);
        let files = match io.list(&target) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            files => files?,
        };
        // A store with an owner is left from an earlier member.
        if !files.contains(&target.join(MANIFEST)) || files.contains(&target.join(OWNER_FILE)) {
            return Ok(None);
        }
        move_into(io, dir, store)?;
        match Seed::find_store(io, &target) {
            Err(error) if error.kind() == ErrorKind::InvalidData => Ok(None),
            found => found,
        }
    }

    /// Whether `store` is empty, apart from this seed's manifest, which an interrupted move leaves.
    pub(crate) fn can_move_into(&self, io: &dyn Io, store: &Path) -> bool {
        io.list(store).unwrap_or_default().iter().all(|path| {
            mark("the move of a seed was interrupted");
            let mut manifest = Vec::new();
            file_name(path) == MANIFEST
                && read(io, path, |chunk| manifest.extend_from_slice(chunk)).is_ok()
                && Identity::from_bytes(&manifest).is_ok_and(|it| it == self.identity)
        })
    }
}

/// Moves a store from `dir` into its subdirectory `store`. Can be repeated after a crash.
pub(crate) fn move_into(io: &dyn Io, dir: &Path, store: &str) -> Result<()> {
    let (files, target) = (io.list(dir)?, dir.join(store));
    let prefixes = || OTHER_PREFIXES.iter().chain(&[LOG_PREFIX, MERGED_PREFIX]);
    let manifest = files.iter().filter(|path| file_name(path) == MANIFEST);
    let others = files.iter().filter(|path| prefixes().any(|it| file_name(path).starts_with(it)));
    // The manifest moves first, so that a single server never opens the remaining files.
    for group in [manifest.collect::<Vec<&PathBuf>>(), others.collect()] {
        if !group.is_empty() {
            io.create_dir(&target)?;
            io.sync_dir(dir)?;
            let mut linked = Vec::new();
            for path in group {
                // Not every file system renames between directories atomically, or has links.
                let to = target.join(file_name(path));
                match io.hard_link(path, &to) {
                    Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                        io.rename(path, &to)?
                    }
                    _ => linked.push(path),
                }
            }
            io.sync_dir(&target)?;
            linked.into_iter().try_for_each(|path| io.remove(path))?;
            io.sync_dir(dir)?;
        }
    }
    Ok(())
}

fn read(io: &dyn Io, path: &Path, mut take: impl FnMut(&[u8])) -> Result<()> {
    let file = io.open(path, OpenMode::Read)?;
    let len = file.len()?;
    let mut buffer = vec![0; len.min(BUFFER_BYTES) as usize];
    for offset in (0..len).step_by(BUFFER_BYTES as usize) {
        let chunk = &mut buffer[..(len - offset).min(BUFFER_BYTES) as usize];
        file.read_exact_at(chunk, offset)?;
        take(chunk);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ferric_engine::history::RESTORE_MARKER;
    use ferric_engine::io::sim::SimIo;

    use super::*;

    fn disk_with(names: &[&str]) -> SimIo {
        let io = SimIo::new();
        io.create_dir(Path::new("/node")).expect("created");
        for name in names {
            io.open(&Path::new("/node").join(name), OpenMode::Create).expect("created");
        }
        io
    }

    #[test]
    fn a_converted_server_keeps_its_prefix_in_the_cloud_tier() {
        let io = disk_with(&[MANIFEST, "TIER"]);
        move_into(&io, Path::new("/node"), "store").expect("moved");
        assert_eq!(io.file_names(), ["/node/TIER", "/node/store/STORE"].map(PathBuf::from));
    }

    #[test]
    fn an_unfinished_restore_seeds_no_cluster() {
        let found = Seed::find(&disk_with(&[MANIFEST, RESTORE_MARKER]), Path::new("/node"));
        assert!(found.is_err_and(|error| error.to_string().contains("has not finished")));
    }
}
