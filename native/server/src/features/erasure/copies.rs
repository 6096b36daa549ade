//! Finds the files beside a node's store that an erasure does not change.
//!
//! A file's time says nothing about its contents: an old one can be copied in, and a save can end
//! long after its snapshot. So all that is not the store's counts.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ferric_engine::tools::is_store_file;

use super::record::Erasure;
use crate::features::replication::export::save_record;
use crate::features::replication::export::save_record::{KEPT_SUFFIX, is_saved_after};
use crate::features::search::Search;
use crate::node::server::Server;
use crate::state::groups::saved::MAP_FILE;
use crate::state::{acl, sidecars};

/// Copies that a report lists at most.
pub(super) const MAX_COPIES: usize = 100;

/// The server's other files in its data directory, which have no keys or values.
const SERVER_FILES: [&str; 5] =
    [sidecars::STOPPED, MAP_FILE, save_record::RECORD, "MEMBER", "ORIGIN.node"];

pub(super) fn find_copies(server: &Server, erasure: &Erasure) -> io::Result<Vec<String>> {
    let paths = foreign_paths(server)?.into_iter().filter(|it| is_kept(server, it, erasure));
    Ok(paths.take(MAX_COPIES).map(|path| path.display().to_string()).collect())
}

/// Whether a path that is not the store's may still have data from before the erasure.
pub(super) fn is_kept(server: &Server, path: &Path, erasure: &Erasure) -> bool {
    let is_own_save = server.config().redis_files().written() == Some(path);
    let record = || {
        let path = Path::new(&server.config().options().data_dir).join(save_record::RECORD);
        acl::File::new(server.node.settings.io().clone(), path).read().unwrap_or_default()
    };
    may_have_data(path) && !(is_own_save && is_saved_after(&record(), path, &erasure.name()))
}

/// What is in the node's directories without being its own, and Redis's files wherever they are.
fn foreign_paths(server: &Server) -> io::Result<Vec<PathBuf>> {
    let (data_dir, store) =
        (Path::new(&server.config().options().data_dir), server.engine().directory());
    let mut paths = list(data_dir)?;
    if store.parent() == Some(data_dir) {
        paths.extend(list(store)?);
    }
    let own = [store, &Search::of(server).directory().path];
    paths.retain(|path| !own.contains(&path.as_path()) && (path.is_dir() || !is_own_file(path)));
    let redis_files = server.config().redis_files();
    paths.extend(redis_files.paths().cloned());
    // A save keeps another program's file beside the target of a link.
    if let Some(Ok(saved)) = redis_files.written().map(Path::canonicalize)
        && let Some(dir) =
            saved.parent().filter(|dir| data_dir.canonicalize().ok().as_deref() != Some(dir))
    {
        let prefix = format!("{}{KEPT_SUFFIX}", saved.display());
        paths.extend(list(dir)?.into_iter().filter(|it| it.to_string_lossy().starts_with(&prefix)));
    }
    paths.sort();
    paths.dedup();
    Ok(paths)
}

fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    match dir.read_dir() {
        Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect(),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

fn is_own_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let finished = name.strip_suffix(".new").unwrap_or(&name);
    is_store_file(&name) || sidecars::NAMES.contains(&finished) || SERVER_FILES.contains(&finished)
}

/// What cannot be examined counts, except `lost+found`, which only root can read on most volumes.
pub(super) fn may_have_data(path: &Path) -> bool {
    let examine = || -> io::Result<bool> {
        let metadata = path.metadata()?;
        if metadata.is_dir() {
            let mut files = path.read_dir()?.map(|entry| entry?.metadata());
            return Ok(files.any(|file| !file.is_ok_and(|it| it.len() == 0)));
        }
        Ok(metadata.len() > 0)
    };
    examine().unwrap_or_else(|error| {
        !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
            && !path.ends_with("lost+found")
    })
}
