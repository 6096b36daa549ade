//! Opens files on demand. A store may have more files than the process has descriptors, and sockets
//! need descriptors too.

use std::collections::VecDeque;
use std::io::Result;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;
use ferric_runtime::{thread, time};

use super::errors::lacks_descriptors;
use super::{Descriptors, File, Io, Mapping, OpenMode};

/// The descriptor limit divided by this is the maximum number of open files. Each takes up to two
/// descriptors.
const LIMIT_DIVISOR: u64 = 16;
const MIN_OPEN_FILES: u64 = 16;
const MAX_OPEN_FILES: u64 = 4096;

/// How long opening a file waits for a descriptor when all are in use.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Marks a length that is not cached.
const UNKNOWN: u64 = u64::MAX;

/// Opens files on use, and closes the least recently used ones (the clock algorithm: second
/// chance).
pub struct OpenFiles {
    io: Arc<dyn Io>,
    limit: usize,
    next: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    files: HashMap<u64, Entry>,
    /// The clock hand is at the front.
    order: VecDeque<u64>,
}

struct Entry {
    file: Arc<dyn File>,
    writable: bool,
    /// Used since the clock hand last passed.
    recent: bool,
}

impl State {
    /// Removes a file, for the caller to close after releasing the lock.
    fn evict(&mut self) -> Option<Arc<dyn File>> {
        loop {
            let id = self.order.pop_front()?;
            let entry = self.files.get_mut(&id)?;
            if !std::mem::take(&mut entry.recent) {
                return self.files.remove(&id).map(|entry| entry.file);
            }
            self.order.push_back(id);
        }
    }

    fn remove(&mut self, id: u64) -> Option<Arc<dyn File>> {
        let entry = self.files.remove(&id)?;
        self.order.retain(|other| *other != id);
        Some(entry.file)
    }
}

impl OpenFiles {
    /// Keeps files of `io` open up to a small share of the process's descriptor limit.
    #[must_use]
    pub fn new(io: Arc<dyn Io>) -> Arc<OpenFiles> {
        let limit =
            (descriptor_limit() / LIMIT_DIVISOR).clamp(MIN_OPEN_FILES, MAX_OPEN_FILES) as usize;
        Arc::new(OpenFiles { io, limit, next: AtomicU64::new(0), state: Mutex::default() })
    }

    /// A handle for an existing file that will not be renamed. It is opened on first use, for
    /// writing only if needed, and may be closed between uses. `same` is the same file, if the
    /// caller has it open.
    pub fn file(self: &Arc<Self>, path: &Path, same: Option<&dyn File>) -> Arc<dyn File> {
        let len = same.and_then(|file| file.len().ok()).unwrap_or(UNKNOWN);
        Arc::new(OnDemand {
            id: self.next.fetch_add(1, Ordering::Relaxed),
            path: path.to_owned(),
            len: AtomicU64::new(len),
            pinned: OnceLock::new(),
            files: Arc::clone(self),
        })
    }

    /// Runs `call`, closing cached files and retrying while it lacks a descriptor.
    ///
    /// # Errors
    /// Those of `call`.
    pub fn with_descriptor<T>(&self, mut call: impl FnMut(&dyn Io) -> Result<T>) -> Result<T> {
        loop {
            let error = match call(&*self.io) {
                Err(error) if lacks_descriptors(&error) => error,
                outcome => return outcome,
            };
            let evicted = self.state.lock().evict();
            if evicted.is_none() {
                return Err(error);
            }
        }
    }

    fn open_with_retry(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let since = time::now();
        loop {
            match self.with_descriptor(|io| io.open(path, mode)) {
                Err(error) if lacks_descriptors(&error) && time::since(since) < OPEN_TIMEOUT => {
                    thread::sleep(RETRY_PAUSE);
                }
                outcome => return outcome,
            }
        }
    }

    fn if_open(&self, id: u64, writable: bool) -> Option<Arc<dyn File>> {
        let mut state = self.state.lock();
        let entry = state.files.get_mut(&id).filter(|entry| entry.writable || !writable)?;
        entry.recent = true;
        Some(Arc::clone(&entry.file))
    }

    fn get(&self, id: u64, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let writable = mode != OpenMode::Read;
        if let Some(file) = self.if_open(id, writable) {
            return Ok(file);
        }
        let file = self.open_with_retry(path, mode)?;
        let entry = Entry { file: Arc::clone(&file), writable, recent: true };
        let mut state = self.state.lock();
        let mut closed = vec![state.remove(id)];
        while state.files.len() >= self.limit {
            closed.push(state.evict());
        }
        state.files.insert(id, entry);
        state.order.push_back(id);
        drop(state);
        drop(closed);
        Ok(file)
    }
}

/// How many descriptors the process may have.
fn descriptor_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the call writes one `rlimit`, and `limit` is one.
    match unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } {
        0 => limit.rlim_cur,
        _ => 0,
    }
}

/// See [`OpenFiles::file`].
struct OnDemand {
    id: u64,
    path: PathBuf,
    /// Cached, because the length changes only through this handle.
    len: AtomicU64,
    /// Kept open permanently, because the file may have been removed.
    pinned: OnceLock<Arc<dyn File>>,
    files: Arc<OpenFiles>,
}

impl OnDemand {
    fn open(&self, mode: OpenMode) -> Result<Arc<dyn File>> {
        match self.pinned.get() {
            Some(file) => Ok(Arc::clone(file)),
            None => self.files.get(self.id, &self.path, mode),
        }
    }

    fn change(&self, change: impl FnOnce(&dyn File) -> Result<()>) -> Result<()> {
        let file = self.open(OpenMode::Write)?;
        let outcome = change(&*file);
        self.len.store(file.len().unwrap_or(UNKNOWN), Ordering::Release);
        outcome
    }
}

impl Drop for OnDemand {
    fn drop(&mut self) {
        let closed = self.files.state.lock().remove(self.id);
        drop(closed);
    }
}

impl File for OnDemand {
    fn len(&self) -> Result<u64> {
        match self.len.load(Ordering::Acquire) {
            UNKNOWN => {
                let len = self.open(OpenMode::Read)?.len()?;
                self.len.store(len, Ordering::Release);
                Ok(len)
            }
            len => Ok(len),
        }
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.open(OpenMode::Read)?.read_exact_at(buf, offset)
    }

    fn read_without_waiting(&self, buf: &mut [u8], offset: u64) -> usize {
        // Opening the file could wait.
        let file = self.pinned.get().cloned().or_else(|| self.files.if_open(self.id, false));
        file.map_or(0, |file| file.read_without_waiting(buf, offset))
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> Result<()> {
        self.change(|file| file.write_all_at(buf, offset))
    }

    fn write_durable(&self, buf: &[u8], offset: u64) -> Result<()> {
        self.change(|file| file.write_durable(buf, offset))
    }

    fn write_frames(&self, buf: &[u8], offset: u64, how: super::Submission) -> Result<()> {
        self.change(|file| file.write_frames(buf, offset, how))
    }

    fn sync_data(&self) -> Result<()> {
        self.open(OpenMode::Write)?.sync_data()
    }

    fn fill_zero(&self, len: u64) -> Result<()> {
        self.change(|file| file.fill_zero(len))
    }

    fn allocate(&self, len: u64) -> Result<()> {
        self.change(|file| file.allocate(len))
    }

    fn map(&self, len: u64) -> Result<Mapping> {
        self.open(OpenMode::Read)?.map(len)
    }

    fn descriptors(&self) -> Option<Descriptors<'_>> {
        None
    }

    fn opened(&self) -> Result<Option<Arc<dyn File>>> {
        self.open(OpenMode::Read).map(Some)
    }

    fn pin(&self) -> Result<()> {
        let file = self.open(OpenMode::Read)?;
        self.pinned.get_or_init(|| file);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::sim::SimIo;
    use super::*;

    /// A disk with `count` files, named by their numbers and holding them.
    fn disk(count: u8) -> (SimIo, Arc<OpenFiles>, Vec<Arc<dyn File>>) {
        let io = SimIo::new();
        let files = OpenFiles::new(Arc::new(io.clone()));
        let all = (0..count).map(|number| {
            let path = PathBuf::from(format!("/{number}"));
            io.open(&path, OpenMode::Create).unwrap().write_all_at(&[number], 0).unwrap();
            files.file(&path, None)
        });
        let all = all.collect();
        (io, files, all)
    }

    fn byte(file: &dyn File) -> Result<u8> {
        let mut buf = [0];
        file.read_exact_at(&mut buf, 0).map(|()| buf[0])
    }

    #[test]
    fn more_files_are_used_than_can_be_open() {
        let (io, _files, all) = disk(100);
        assert_eq!(io.open_files(), 0);
        io.limit_descriptors(5);
        for _ in 0..2 {
            for (number, file) in all.iter().enumerate() {
                assert_eq!(byte(&**file).unwrap(), number as u8);
            }
        }
        assert!(io.open_files() <= 5);
        drop(all);
        assert_eq!(io.open_files(), 0, "what is gone is closed");
    }

    #[test]
    fn open_waits_for_a_free_descriptor() {
        let (io, files, all) = disk(2);
        byte(&*all[0]).unwrap();
        io.limit_descriptors(1);
        assert_eq!(byte(&*all[1]).unwrap(), 1, "the other file is closed for it");
        io.limit_descriptors(0);
        let error = files.with_descriptor(|io| io.sync_dir(Path::new("/"))).unwrap_err();
        assert!(lacks_descriptors(&error));
        let others = io.clone();
        let thread = thread::spawn(move || {
            thread::sleep(3 * RETRY_PAUSE);
            others.limit_descriptors(1);
        });
        assert_eq!(byte(&*all[0]).unwrap(), 0);
        thread.join().unwrap();
    }

    #[test]
    fn length_is_cached_and_follows_writes() {
        let (io, _files, all) = disk(1);
        assert_eq!(all[0].len().unwrap(), 1);
        let calls = io.calls();
        assert_eq!(all[0].len().unwrap(), 1);
        assert_eq!(io.calls(), calls);
        all[0].write_durable(b"more", 4).unwrap();
        assert_eq!(all[0].len().unwrap(), 8);
    }

    #[test]
    #[ignore = "slow"]
    fn a_file_that_is_pinned_outlives_its_name() {
        let (io, _files, all) = disk(3);
        all[0].pin().unwrap();
        (0..2).for_each(|number| io.remove(Path::new(&format!("/{number}"))).unwrap());
        io.limit_descriptors(1);
        assert_eq!(byte(&*all[0]).unwrap(), 0);
        assert!(byte(&*all[1]).is_err());
    }
}
