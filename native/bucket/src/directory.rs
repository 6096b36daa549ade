//! A bucket that is a directory, normally on another disk or a network file system.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

use crate::{
    Bucket, Counters, Error, ObjectInfo, Payload, Request, Result, Stats, check_folder, check_name,
};

/// Holds files while they are written. The dot keeps it out of listings.
const INCOMING: &str = ".incoming";
/// Age at which a file in `INCOMING` counts as left over from a crash.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);
/// Depth of folders that a listing follows, which ends a loop of symbolic links.
const MAX_DEPTH: usize = 16;

/// Objects as files. A hard link publishes each, which is atomic and exclusive on NFS too.
#[derive(Debug)]
pub struct DirectoryBucket {
    root: PathBuf,
    /// Once the root has existed, its absence is an outage, such as a lost mount.
    has_existed: AtomicBool,
    cleanup: Once,
    counters: Counters,
}

impl DirectoryBucket {
    /// A bucket at `root`, which the first write creates.
    pub fn new(root: impl Into<PathBuf>) -> DirectoryBucket {
        DirectoryBucket {
            root: root.into(),
            has_existed: AtomicBool::new(false),
            cleanup: Once::new(),
            counters: Counters::default(),
        }
    }

    fn path(&self, name: &str) -> Result<PathBuf> {
        check_name(name)?;
        self.check_root()?;
        Ok(self.root.join(name))
    }

    fn check_root(&self) -> Result<()> {
        match fs::metadata(&self.root) {
            Ok(metadata) if metadata.is_dir() => {
                self.has_existed.store(true, Relaxed);
                Ok(())
            }
            Ok(_) => Err(Error::Refused(format!("{} is not a directory", self.root.display()))),
            Err(error) if is_missing(&error) && !self.has_existed.load(Relaxed) => Ok(()),
            Err(error) if is_missing(&error) => Err(Error::Unavailable(format!(
                "{}: {error}; mount its file system or create the directory",
                self.root.display()
            ))),
            Err(error) => Err(failure(&self.root, &error)),
        }
    }

    /// Runs `action` on the object's file.
    fn access<T>(&self, name: &str, action: impl FnOnce(&Path) -> io::Result<T>) -> Result<T> {
        let path = self.path(name)?;
        action(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => self.check_root().err().unwrap_or(Error::NotFound(name.into())),
            ErrorKind::UnexpectedEof => Error::Truncated(name.into()),
            _ => failure(&path, &error),
        })
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let path = self.path(name)?;
        let incoming = self.root.join(INCOMING);
        self.cleanup.call_once(|| remove_abandoned(&incoming));
        let temporary = incoming.join(format!("{:032x}", fastrand::u128(..)));
        let written = self.create_folder(&incoming).and_then(|()| {
            let mut options = OpenOptions::new();
            let mut file = options.write(true).create_new(true).mode(0o600).open(&temporary)?;
            file.write_all(bytes)?;
            file.sync_all()
        });
        self.check_root()?;
        let written =
            written.and_then(|()| path.parent().map_or(Ok(()), |it| self.create_folder(it)));
        let result = match written {
            Ok(()) => link(&temporary, &path, name),
            Err(error) => Err(failure(&path, &error)),
        };
        // If this fails, a later start removes the file.
        let _ = fs::remove_file(&temporary);
        result
    }

    /// A root that disappears during a write must not come back empty.
    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        create_folder(folder, self.has_existed.load(Relaxed).then_some(&self.root))
    }

    /// Adds the names of the files under `folder` to `names`, until it holds `limit`.
    fn walk(&self, folder: &str, names: &mut Vec<String>, limit: usize) -> Result<()> {
        for (name, is_folder) in self.entries(folder)? {
            if names.len() >= limit {
                break;
            }
            if !is_folder {
                names.push(name);
            } else if name.matches('/').count() < MAX_DEPTH {
                self.walk(&name, names, limit)?;
            }
        }
        Ok(())
    }

    /// The valid names directly under `folder`, and whether each is a folder.
    fn entries(&self, folder: &str) -> Result<Vec<(String, bool)>> {
        self.check_root()?;
        let path = self.root.join(folder);
        let mut entries = Vec::new();
        let listing = match fs::read_dir(&path) {
            Ok(listing) => listing,
            Err(error) if is_missing(&error) => return self.check_root().map(|()| entries),
            Err(error) => return Err(failure(&path, &error)),
        };
        for entry in listing {
            let entry = entry.map_err(|error| failure(&path, &error))?;
            let Ok(part) = entry.file_name().into_string() else { continue };
            let name = if folder.is_empty() { part } else { format!("{folder}/{part}") };
            if check_name(&name).is_ok() {
                let is_file = entry.file_type().is_ok_and(|kind| kind.is_file());
                entries.push((name, !is_file && entry.path().is_dir()));
            }
        }
        Ok(entries)
    }

    fn describe(&self, name: &str) -> Result<ObjectInfo> {
        let info = |metadata: Metadata| {
            let age = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
            let modified_ms = age.as_millis() as u64;
            Ok(ObjectInfo { name: name.into(), size: metadata.len(), modified_ms })
        };
        self.access(name, |path| fs::metadata(path).and_then(info))
    }

    fn objects(&self, folder: &str, after: Option<&str>, limit: usize) -> Result<Vec<ObjectInfo>> {
        let mut names = Vec::new();
        self.walk(check_folder(folder)?, &mut names, usize::MAX)?;
        names.retain(|name| after.is_none_or(|after| name.as_str() > after));
        names.sort_unstable();
        let objects = names.iter().map(|name| self.describe(name));
        objects.filter(|it| !matches!(it, Err(Error::NotFound(_)))).take(limit).collect()
    }

    fn subfolders(&self, folder: &str) -> Result<Vec<String>> {
        let mut folders = Vec::new();
        for (name, is_folder) in self.entries(check_folder(folder)?)? {
            let mut first = Vec::new();
            if is_folder {
                self.walk(&name, &mut first, 1)?;
            }
            if !first.is_empty() {
                folders.extend(name.rsplit('/').next().map(String::from));
            }
        }
        folders.sort_unstable();
        Ok(folders)
    }

    fn duplicate(&self, from: &str, to: &str) -> Result<()> {
        // A hard link would keep the old age, by which unreferenced objects are collected.
        let bytes = self.access(from, |path| fs::read(path))?;
        match self.write(to, &bytes) {
            Err(Error::AlreadyExists(_)) => Ok(()),
            result => result,
        }
    }
}

impl Bucket for DirectoryBucket {
    fn create(&self, name: &str, payload: Payload) -> Result<()> {
        let bytes = (*payload).as_ref();
        self.counters.count_upload(bytes.len(), self.write(name, bytes))
    }

    fn get(&self, name: &str) -> Result<Vec<u8>> {
        self.counters.count_download(self.access(name, |path| fs::read(path)))
    }

    fn get_range(&self, name: &str, range: Range<u64>, _timeout: Duration) -> Result<Vec<u8>> {
        self.counters.count_download(self.access(name, |path| {
            let file = File::open(path)?;
            if file.metadata()?.len() < range.end {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
            file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
        }))
    }

    fn head(&self, name: &str) -> Result<ObjectInfo> {
        self.counters.count(Request::Get, self.describe(name))
    }

    fn list(&self, folder: &str, after: Option<&str>, limit: usize) -> Result<Vec<ObjectInfo>> {
        self.counters.count(Request::List, self.objects(folder, after, limit))
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>> {
        self.counters.count(Request::List, self.subfolders(folder))
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        self.counters.count(Request::Put, self.duplicate(from, to))
    }

    fn delete(&self, name: &str) -> Result<()> {
        let removed =
            self.access(name, |path| fs::remove_file(path).and_then(|()| sync_parent(path)));
        let result = if matches!(removed, Err(Error::NotFound(_))) { Ok(()) } else { removed };
        self.counters.count(Request::Delete, result)
    }

    fn expect_existing(&self) {
        self.has_existed.store(true, Relaxed);
    }

    fn stats(&self) -> Stats {
        self.counters.stats()
    }
}

fn is_missing(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound
}

fn failure(path: &Path, error: &io::Error) -> Error {
    let message = format!("{}: {error}", path.display());
    match error.kind() {
        ErrorKind::PermissionDenied
        | ErrorKind::ReadOnlyFilesystem
        | ErrorKind::NotADirectory
        | ErrorKind::Unsupported => Error::Refused(message),
        _ => Error::Unavailable(message),
    }
}

fn link(temporary: &Path, path: &Path, name: &str) -> Result<()> {
    let failed = |error: io::Error| failure(path, &error);
    let result = match fs::hard_link(temporary, path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            Err(Error::AlreadyExists(name.into()))
        }
        Err(error) => {
            let cause = format!("cannot create a hard link: {error}");
            return Err(failed(io::Error::new(error.kind(), cause)));
        }
    };
    // Also for a name that is taken: the caller may rely on an object whose writer has crashed.
    sync_parent(path).map_err(failed)?;
    result
}

/// Creates a folder and those above it durably, but none from `root` up. Only the owner may enter
/// them, since objects hold data and password hashes.
fn create_folder(folder: &Path, root: Option<&Path>) -> io::Result<()> {
    let is_absent =
        |path: &&Path| !path.as_os_str().is_empty() && Some(*path) != root && !path.is_dir();
    let missing: Vec<&Path> = folder.ancestors().take_while(is_absent).collect();
    for path in missing.into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => sync_parent(path)?,
        }
    }
    Ok(())
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// A failure only leaves the files for the next start.
fn remove_abandoned(incoming: &Path) {
    for entry in fs::read_dir(incoming).into_iter().flatten().flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > ABANDONED_AFTER)) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_that_disappears_during_a_write_is_not_created_again() {
        let root = std::env::temp_dir().join(format!("ferric-bucket-{:x}", fastrand::u64(..)));
        let bucket = DirectoryBucket::new(&root);
        bucket.write("a", b"1").expect("created");
        fs::remove_dir_all(&root).expect("removed");
        assert!(bucket.create_folder(&root.join(INCOMING)).is_err() && !root.exists());
    }
}
