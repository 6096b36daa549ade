//! Remote segments as the complete files that they were, for backups, snapshots and tools.

use std::any::Any;
use std::collections::VecDeque;
use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use ferric_io::{
    BatchReader, File, Io, LockGuard, OpenMode, Unreadable, Volume, is_loss, read_only_file,
};
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use crate::base::account::Charge;
use crate::format::names::MERGED_PREFIX;
use crate::format::stub::{HEADER_LEN, ObjectName, is_stub};
use crate::log::remote_file::{RemoteFile, RemoteObject, RemoteStorage};

/// Objects that a view keeps in memory. Its callers read a file twice, and in small chunks.
const KEPT_OBJECTS: usize = 2;

/// An object that is kept from deletion.
type HeldObject = (ObjectName, Arc<dyn RemoteObject>);
type Downloaded = Arc<Mutex<VecDeque<(ObjectName, Arc<Download>)>>>;

/// An object in memory.
struct Download {
    bytes: Vec<u8>,
    _memory: Option<Charge>,
}

/// A remote segment that is downloaded whole when any of its frames is read.
struct WholeFile {
    /// A [`RemoteFile`].
    file: Arc<dyn File>,
    downloaded: Downloaded,
    /// A failed download is not retried, since readers would retry it for each block.
    failure: OnceLock<Error>,
    /// See [`remains_of`].
    has_gaps: bool,
}

fn copy_of(error: &Error) -> Error {
    match Unreadable::of(error) {
        Some(Unreadable { offset, source }) => {
            Unreadable { offset: *offset, source: Error::other(source.to_string()) }.into()
        }
        None => Error::new(error.kind(), error.to_string()),
    }
}

fn with_remedy(error: Error) -> Error {
    let Some(Unreadable { offset, source }) = Unreadable::of(&error) else { return error };
    let text = format!("{source}; restore it, or delete the keys that FERRICSTORE.DAMAGED lists");
    Unreadable { offset: *offset, source: Error::other(text) }.into()
}

/// The remote segment `file` with the length that it had as a local file.
pub(crate) fn whole_file(file: Arc<dyn File>) -> Arc<dyn File> {
    Arc::new(WholeFile::new(file, Downloaded::default()))
}

/// For a [`whole_file`] whose object is missing or truncated: the same segment with zeros in place
/// of the lost bytes. It has its hint, which names the affected keys. `None` for other files.
pub(crate) fn remains_of(file: &dyn File) -> Option<Arc<dyn File>> {
    let whole: &WholeFile = (file as &dyn Any).downcast_ref()?;
    let again = || WholeFile::new(Arc::clone(&whole.file), Downloaded::default());
    let is_lost = whole.failure.get().is_some_and(is_loss);
    is_lost.then(|| Arc::new(WholeFile { has_gaps: true, ..again() }) as _)
}

impl WholeFile {
    fn new(file: Arc<dyn File>, downloaded: Downloaded) -> WholeFile {
        WholeFile { file, downloaded, failure: OnceLock::new(), has_gaps: false }
    }

    fn remote(&self) -> Result<&RemoteFile> {
        RemoteFile::of(&*self.file).ok_or_else(|| ErrorKind::InvalidInput.into())
    }

    fn object(&self, remote: &RemoteFile) -> Result<Arc<Download>> {
        let (name, mut downloaded) = (remote.header.object, self.downloaded.lock());
        if let Some((_, bytes)) = downloaded.iter().find(|(other, _)| *other == name) {
            return Ok(Arc::clone(bytes));
        }
        if let Some(error) = self.failure.get() {
            return Err(copy_of(error));
        }
        downloaded.truncate(KEPT_OBJECTS - 1);
        let fail = |error| copy_of(self.failure.get_or_init(|| error));
        let memory = remote.object().map(|object| object.reserve(remote.object_len()));
        let memory = memory.transpose().map_err(fail)?;
        let bytes = match self.has_gaps {
            true => remote.download_remains(),
            false => remote.download(0..remote.object_len(), time::now(), &|| false),
        };
        let bytes = bytes.map_err(with_remedy).map_err(fail)?;
        let download = Arc::new(Download { bytes, _memory: memory });
        downloaded.push_front((name, Arc::clone(&download)));
        Ok(download)
    }
}

impl File for WholeFile {
    fn len(&self) -> Result<u64> {
        let remote = self.remote()?;
        if remote.header.was_hinted || self.has_gaps {
            remote.len()
        } else {
            Ok(remote.object_len())
        }
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        if offset.saturating_add(buf.len() as u64) > self.len()? {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let remote = self.remote()?;
        remote.read_with(buf, offset, |part, from| {
            part.copy_from_slice(&self.object(remote)?.bytes[from as usize..][..part.len()]);
            Ok(())
        })
    }

    read_only_file!();
}

/// The remote segments of a backup that has only their stubs. Their objects are not deleted while
/// this or a view of it exists.
#[derive(Clone, Debug, Default)]
pub struct RemoteSegments {
    storage: Option<Arc<dyn RemoteStorage>>,
    objects: Vec<HeldObject>,
}

impl RemoteSegments {
    pub(crate) fn add(&mut self, storage: &Arc<dyn RemoteStorage>, remote: &RemoteFile) {
        self.storage = Some(Arc::clone(storage));
        self.objects.extend(remote.object().map(|it| (remote.header.object, Arc::clone(it))));
    }

    /// The number of remote segments.
    pub fn count(&self) -> usize {
        self.objects.len()
    }

    /// [`CloudTier::view`](crate::CloudTier::view) for the backup's files; `io` itself if no
    /// segment is remote.
    pub fn view(&self, io: Arc<dyn Io>) -> Arc<dyn Io> {
        match &self.storage {
            Some(storage) => View::over(io, Arc::clone(storage), self.objects.clone()),
            None => io,
        }
    }
}

impl PartialEq for RemoteSegments {
    fn eq(&self, other: &RemoteSegments) -> bool {
        self.objects.iter().map(|it| it.0).eq(other.objects.iter().map(|it| it.0))
    }
}

impl Eq for RemoteSegments {}

/// A disk on which stubs read as the segments that they stand for.
pub(crate) struct View {
    io: Arc<dyn Io>,
    storage: Arc<dyn RemoteStorage>,
    downloaded: Downloaded,
    _objects: Vec<HeldObject>,
}

impl View {
    pub(crate) fn over(
        io: Arc<dyn Io>,
        storage: Arc<dyn RemoteStorage>,
        objects: Vec<HeldObject>,
    ) -> Arc<dyn Io> {
        Arc::new(View { io, storage, downloaded: Downloaded::default(), _objects: objects })
    }
}

impl Io for View {
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let file = self.io.open(path, mode)?;
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let mut head = [0; HEADER_LEN as usize];
        // A file that is unreadable or corrupt is returned as it is, so its reader meets the same
        // error.
        if mode == OpenMode::Read
            && name.starts_with(MERGED_PREFIX)
            && file.read_exact_at(&mut head, 0).is_ok()
            && is_stub(&head)
            && let Ok(remote) =
                RemoteFile::open(Arc::clone(&file), &head, Some(Arc::clone(&self.storage)))
        {
            let downloaded = Arc::clone(&self.downloaded);
            return Ok(Arc::new(WholeFile::new(Arc::new(remote), downloaded)));
        }
        Ok(file)
    }

    fn name(&self) -> &'static str {
        self.io.name()
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.io.create_dir(dir)
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        self.io.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.io.rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        self.io.hard_link(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.io.remove(path)
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        self.io.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.io.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>> {
        self.io.lock(path)
    }

    fn free_space(&self, dir: &Path) -> Result<u64> {
        self.io.free_space(dir)
    }

    fn volume(&self, dir: &Path) -> Result<Volume> {
        self.io.volume(dir)
    }

    fn reclaim_removed(&self, dir: &Path) -> Result<()> {
        self.io.reclaim_removed(dir)
    }

    fn reader(&self, depth: usize) -> Result<Box<dyn BatchReader>> {
        self.io.reader(depth)
    }
}
