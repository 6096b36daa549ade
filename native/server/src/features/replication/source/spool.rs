//! Buffers the bytes that have been received from the source and not yet applied.
//!
//! A source disconnects a replica whose output buffer grows too large, and the next full sync would
//! end the same way. So bytes are read as fast as they arrive, and beyond a small amount of memory
//! they spill to unlinked files, which a crash cannot leave behind.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::time;

const MAX_MEMORY: usize = 8 << 20;
/// Short reads are joined up to this size, which bounds the number of parts.
const PART_BYTES: usize = 256 << 10;
/// A file is freed when all of it has been read.
const FILE_BYTES: u64 = 128 << 20;
/// Maximum bytes on disk, which also bounds the open files.
const MAX_DISK_BYTES: u64 = 256 * FILE_BYTES;
/// How long a full spool waits before it checks the disk space again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

enum Bytes {
    Memory(Vec<u8>),
    Disk { file: Arc<File>, at: u64, len: usize },
}

struct Part {
    bytes: Bytes,
    arrived: Instant,
}

/// A queue of bytes between two threads.
pub struct Spool {
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    parts: VecDeque<Part>,
    memory: usize,
    disk: u64,
    /// The length and arrival of the part that is being applied.
    current: Option<(usize, Instant)>,
    last_arrival: Instant,
    /// The reason why the input has ended.
    end: Option<String>,
}

impl Spool {
    pub fn new() -> Spool {
        let (parts, last_arrival) = (VecDeque::new(), time::now());
        let queue = Queue { parts, memory: 0, disk: 0, current: None, last_arrival, end: None };
        Spool { queue: Mutex::new(queue), changed: Condvar::new() }
    }

    /// Ends the input. The reader gets the buffered bytes, and then the first reason as an error.
    pub fn end(&self, reason: String) {
        self.queue.lock().end.get_or_insert(reason);
        self.changed.notify_all();
    }

    /// The number of buffered bytes, and the age of the oldest in milliseconds.
    pub fn lag(&self) -> (u64, u64) {
        let queue = self.queue.lock();
        let (len, arrived) = queue.current.unzip();
        let oldest = arrived.or(queue.parts.front().map(|part| part.arrived));
        let age_ms = oldest.map_or(0, |arrived| time::since(arrived).as_millis() as u64);
        (queue.disk + (queue.memory + len.unwrap_or(0)) as u64, age_ms)
    }

    /// The time since bytes last arrived.
    pub fn idle(&self) -> Duration {
        time::since(self.queue.lock().last_arrival)
    }

    fn take(&self) -> io::Result<Vec<u8>> {
        let mut queue = self.queue.lock();
        queue.current = None;
        self.changed.wait_while(&mut queue, |it| it.parts.is_empty() && it.end.is_none());
        let Some(Part { bytes, arrived }) = queue.parts.pop_front() else {
            return Err(io::Error::other(queue.end.clone().unwrap_or_default()));
        };
        self.changed.notify_all();
        match bytes {
            Bytes::Memory(bytes) => {
                queue.memory -= bytes.len();
                queue.current = Some((bytes.len(), arrived));
                Ok(bytes)
            }
            Bytes::Disk { file, at, len } => {
                queue.disk -= len as u64;
                queue.current = Some((len, arrived));
                drop(queue);
                let mut bytes = vec![0; len];
                let read = file.read_exact_at(&mut bytes, at);
                read.map_err(|error| io::Error::other(format!("cannot read the spool: {error}")))?;
                Ok(bytes)
            }
        }
    }
}

/// The writing end of a spool.
pub struct Writer<'s> {
    spool: &'s Spool,
    directory: PathBuf,
    /// The file that is being filled, and its length.
    file: Option<(Arc<File>, u64)>,
    has_warned: bool,
}

impl<'s> Writer<'s> {
    pub fn new(spool: &'s Spool, directory: PathBuf) -> Writer<'s> {
        Writer { spool, directory, file: None, has_warned: false }
    }

    /// Adds bytes, and waits while there is no space for them. The files take at most as much space
    /// as they leave to the store, according to `usable_bytes`. Returns false if the spool has
    /// ended.
    pub fn push(&mut self, bytes: &[u8], usable_bytes: impl Fn() -> u64) -> bool {
        let arrived = time::now();
        let mut queue = self.spool.queue.lock();
        queue.last_arrival = arrived;
        while queue.end.is_none() {
            if queue.memory + bytes.len() <= MAX_MEMORY {
                queue.memory += bytes.len();
                match queue.parts.back_mut().map(|part| &mut part.bytes) {
                    Some(Bytes::Memory(last)) if last.len() + bytes.len() <= PART_BYTES => {
                        last.extend_from_slice(bytes);
                    }
                    _ => {
                        queue.parts.push_back(Part { bytes: Bytes::Memory(bytes.into()), arrived })
                    }
                }
                let idle_file = self.file.take_if(|_| queue.disk == 0);
                self.spool.changed.notify_all();
                drop((queue, idle_file));
                return true;
            }
            let wanted = queue.disk + FILE_BYTES;
            drop(queue);
            let written = (wanted <= MAX_DISK_BYTES.min(usable_bytes())).then(|| self.write(bytes));
            queue = self.spool.queue.lock();
            let Some((file, at)) = written.flatten() else {
                self.spool.changed.wait_for(&mut queue, RETRY_INTERVAL);
                continue;
            };
            queue.disk += bytes.len() as u64;
            match queue.parts.back_mut().map(|part| &mut part.bytes) {
                Some(Bytes::Disk { len, .. }) if at > 0 && *len + bytes.len() <= PART_BYTES => {
                    *len += bytes.len();
                }
                _ => {
                    let bytes = Bytes::Disk { file, at, len: bytes.len() };
                    queue.parts.push_back(Part { bytes, arrived });
                }
            }
            self.spool.changed.notify_all();
            return true;
        }
        false
    }

    /// Writes the bytes, and returns their file and offset. A failure only makes the source wait.
    fn write(&mut self, bytes: &[u8]) -> Option<(Arc<File>, u64)> {
        let file = match self.file.take().filter(|(_, len)| *len < FILE_BYTES) {
            Some(file) => Ok(file),
            None => unlinked_file(&self.directory).map(|file| (Arc::new(file), 0)),
        };
        match file.and_then(|(file, at)| file.write_all_at(bytes, at).map(|()| (file, at))) {
            Ok((file, at)) => {
                self.file = Some((Arc::clone(&file), at + bytes.len() as u64));
                Some((file, at))
            }
            Err(error) => {
                if !std::mem::replace(&mut self.has_warned, true) {
                    log::warn!("migration: cannot buffer the source's data on disk: {error}");
                }
                None
            }
        }
    }
}

fn unlinked_file(directory: &Path) -> io::Result<File> {
    // Always the same name, so the next file replaces an empty one that a crash has left.
    let path = directory.join("migration.spool");
    let mut options = OpenOptions::new();
    let file =
        options.read(true).write(true).create(true).truncate(true).mode(0o600).open(&path)?;
    std::fs::remove_file(&path).map(|()| file)
}

/// The reading end of a spool. It never reports EOF, only the reason for the end as an error.
pub struct Input<'s> {
    spool: &'s Spool,
    part: Vec<u8>,
    at: usize,
}

impl<'s> Input<'s> {
    pub fn new(spool: &'s Spool) -> Input<'s> {
        Input { spool, part: Vec::new(), at: 0 }
    }

    /// Whether more bytes can be read without waiting for the source.
    pub fn has_more(&self) -> bool {
        self.at < self.part.len() || !self.spool.queue.lock().parts.is_empty()
    }
}

impl BufRead for Input<'_> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.at == self.part.len() {
            (self.part, self.at) = (self.spool.take()?, 0);
        }
        Ok(&self.part[self.at..])
    }

    #[inline]
    fn consume(&mut self, count: usize) {
        self.at += count;
    }
}

impl Read for Input<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_come_out_in_order_from_memory_and_disk_and_leave_no_file() {
        let directory = std::env::temp_dir().join(format!("ferric-spool-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("a directory");
        let spool = Spool::new();
        let (mut writer, mut input) = (Writer::new(&spool, directory.clone()), Input::new(&spool));
        let mut random = fastrand::Rng::with_seed(1);
        let (mut sent, mut received) = (Vec::new(), Vec::new());
        while sent.len() < 3 * MAX_MEMORY {
            let bytes = vec![random.u8(..); random.usize(1..PART_BYTES / 2)];
            assert!(writer.push(&bytes, || u64::MAX));
            sent.extend(bytes);
            if random.u8(..8) == 0 {
                let part = input.fill_buf().expect("bytes").to_vec();
                input.consume(part.len());
                received.extend(part);
            }
        }
        assert!(spool.queue.lock().disk > 0 && spool.queue.lock().memory <= MAX_MEMORY);
        std::fs::remove_dir(&directory).expect("it is empty");
        spool.end("over".into());
        assert!(!writer.push(b"late", || u64::MAX));
        assert_eq!(input.read_to_end(&mut received).expect_err("an end").to_string(), "over");
        assert!(received == sent);
        assert_eq!(spool.lag(), (0, 0));
    }
}
