//! The engine's errors, grouped by the caller that has to handle them.

use std::path::PathBuf;

use ferric_io::is_unreadable;

/// Why a store could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process, or another engine in this process, has locked the directory.
    #[error("the data directory {0} is in use by another process")]
    Locked(PathBuf),
    /// Bytes that had been made durable are corrupt. Nothing was changed.
    #[error("damaged data in {file} at offset {offset}: {what}")]
    Corrupt {
        /// The corrupt file.
        file: PathBuf,
        /// Offset in the file, in bytes.
        offset: u64,
        /// A description of the corruption.
        what: String,
    },
    /// The directory holds a store this version cannot use as asked.
    #[error("{0}")]
    Config(String),
    /// [`Options::cancelled`](crate::Options::cancelled) was set. The store is as after a crash.
    #[error("opening the data directory {0} was cancelled")]
    Cancelled(PathBuf),
    /// An operating system call failed.
    #[error("{action} {path}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file that it applied to.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
}

impl OpenError {
    /// Adds the operation and path to an I/O error.
    pub(crate) fn io(
        action: &'static str,
        path: &std::path::Path,
    ) -> impl FnOnce(std::io::Error) -> OpenError {
        let path = path.to_owned();
        move |source| OpenError::Io { action, path, source }
    }

    /// Classifies an error in reading the beginning of a file: corruption if its bytes are lost.
    pub(crate) fn reading(path: &std::path::Path) -> impl FnOnce(std::io::Error) -> OpenError {
        let file = path.to_owned();
        move |source| match is_unreadable(&source) {
            true => {
                let what = format!("this block cannot be read: {source}");
                OpenError::Corrupt { file, offset: 0, what }
            }
            false => OpenError::Io { action: "read", path: file, source },
        }
    }
}

/// Why a key could not be looked up. Nothing has happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum ReadError {
    /// The key's record is on disk only: see [`crate::Access::take_missing`].
    #[error("the key is not in memory")]
    Cold,
    /// The key's record cannot be read, or fails its checksum.
    #[error("the key's record on disk is damaged")]
    Damaged,
    /// The key's value is in the cloud tier, which cannot be read now.
    #[error("the value is in the cloud tier, which is unavailable")]
    Unavailable,
    /// The key is not in memory, and the store is closed.
    #[error("the store is closed")]
    Closed,
    /// The key's shard stayed locked past the caller's timeout.
    #[error("the key's shard is busy")]
    Contended,
}

/// Why a write was not done. In every case nothing has happened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The record that the write replaces has to be read from disk first: see
    /// [`crate::Access::take_missing`].
    #[error("the key is not in memory")]
    Cold,
    /// The record that the write replaces cannot be read.
    #[error("the key's record on disk is damaged")]
    Damaged,
    /// The write needs a value in the cloud tier, which cannot be read now.
    #[error("the value is in the cloud tier, which is unavailable")]
    Unavailable,
    /// The disk has no space for this write, and compaction cannot free any.
    #[error("the disk is full")]
    Full,
    /// The key is new, and the index is as large as memory allows.
    #[error("the index is full")]
    IndexFull,
    /// Too much data waits for the disk, or compaction has to free space first: try again after
    /// [`crate::Engine::wait_for_space`].
    #[error("too much data is waiting to be synced")]
    Busy,
    /// The log could not be written or synced; the store accepts no further writes.
    #[error("the log failed; the store is read-only until it is reopened")]
    Failed,
    /// Key or value is longer than a record can hold.
    #[error("key or value too long")]
    TooLarge,
    /// The key has no object that could be patched: the command has not read it first.
    #[error("the key has no object")]
    NoObject,
    /// The value's type needs a format that the store may not write yet.
    #[error("this type needs a finalized cluster; upgrade all nodes and run `cluster finalize`")]
    Unfinalized,
    /// This store is a follower: only its leader or its source writes to it.
    #[error("this node is not the leader")]
    Following,
    /// The store is closed.
    #[error("the store is closed")]
    Closed,
}

impl From<ReadError> for WriteError {
    fn from(error: ReadError) -> WriteError {
        match error {
            ReadError::Cold => WriteError::Cold,
            ReadError::Damaged => WriteError::Damaged,
            ReadError::Unavailable => WriteError::Unavailable,
            ReadError::Closed => WriteError::Closed,
            // Writers hold the lock already.
            ReadError::Contended => WriteError::Busy,
        }
    }
}

/// A lock was not acquired within the caller's timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the key's shard is busy")]
pub struct Contended;

impl From<Contended> for ReadError {
    fn from(_: Contended) -> ReadError {
        ReadError::Contended
    }
}

/// The log failed: writes that waited for durability have an unknown outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

/// Why a store could not be closed cleanly.
#[derive(Debug, thiserror::Error)]
pub enum CloseError {
    /// The log had failed before or failed now; the last unacknowledged writes may be lost.
    #[error("closed after a log failure: {0}")]
    Failed(String),
}

/// Why frames were rejected. Earlier frames were accepted.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The frames are corrupt, or do not follow this store's last frame.
    #[error("rejected a frame from the leader: {0}")]
    Invalid(String),
    /// The disk has no space for the frames.
    #[error("the disk is full")]
    Full {
        /// Bytes that were accepted.
        taken: usize,
    },
    /// This store leads, or its log has failed, or it is closed.
    #[error("the store is not a follower")]
    NotFollowing,
    /// The store's data is inconsistent with the frames: it needs a snapshot from another store.
    #[error("the store is corrupt: {0}")]
    Damaged(String),
}

/// Bytes on disk that are not what was written, or that the device has lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("corrupt data in {file} at offset {offset}: {what}")]
pub struct Corruption {
    /// The file.
    pub file: PathBuf,
    /// The file offset in bytes.
    pub offset: u64,
    /// A description of the problem.
    pub what: String,
}
