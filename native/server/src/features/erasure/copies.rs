//! Finds the files beside a node's store that an erasure does not change.
//!
//! A file's time says nothing about its contents: an old one can be copied in, and a save can end
//! long after its snapshot. So all that is not the store's counts.

use std::borrow::Cow;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ferric_engine::tools::is_store_file;

use super::record::Erasure;
use crate::features::replication::export::save_record;
use crate::features::replication::export::save_record::is_saved_after;
use crate::features::search::Search;
use crate::node::server::Server;
use crate::state::groups::saved::MAP_FILE;
use crate::state::{acl, sidecars};

/// Copies that a report names. A further line counts the others.
pub(super) const MAX_COPIES: usize = 100;

/// The server's other files in its data directory, which have no keys or values.
const SERVER_FILES: [&str; 5] =
    [sidecars::STOPPED, MAP_FILE, save_record::RECORD, "MEMBER", "ORIGIN.node"];

pub(super) fn find_copies(server: &Server, erasure: &Erasure) -> io::Result<Vec<String>> {
    let mut paths = foreign_paths(server)?;
    paths.retain(|it| is_kept(server, it, erasure));
    if server.acl().has_deleted_saved_user() {
        paths.insert(0, server.acl().file().path().into());
    }
    let rest = paths.split_off(paths.len().min(MAX_COPIES));
    let more =
        rest.first().map(|it| format!("{} more files, such as {},", rest.len(), it.display()));
    Ok(paths.iter().map(|path| path.display().to_string()).chain(more).collect())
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
    // Beside the snapshot, or the target of its link, others may have left copies and partial saves.
    if let Some(snapshot) = redis_files.snapshot().map(|it| it.canonicalize().unwrap_or(it.into()))
        && let Some(dir) = snapshot.parent()
        && data_dir.canonicalize().ok() != dir.canonicalize().ok()
    {
        let own_name = name_of(&snapshot);
        let is_related = |name: &str| {
            name != own_name && name.starts_with(&*own_name)
                || name.starts_with("temp-") && name.ends_with(".rdb")
        };
        paths.extend(list(dir)?.into_iter().filter(|it| is_related(&name_of(it))));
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

fn name_of(path: &Path) -> Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}

fn is_own_file(path: &Path) -> bool {
    let name = name_of(path);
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
