//! The errors of a snapshot transfer.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ferric_engine::Corruption;
use ferric_engine::io::is_full;

use super::file_name;
use super::protocol::TIMEOUT;

pub(super) type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{}", connection(.0))]
    Connection(#[from] std::io::Error),
    #[error("the peer reports: {0}")]
    Peer(String),
    #[error("received a malformed snapshot message")]
    Malformed,
    #[error("the snapshot contains an invalid file name")]
    InvalidName,
    #[error("another snapshot transfer is in progress")]
    Busy,
    #[error("the node cannot write its MEMBER file")]
    MemberUnwritten,
    #[error("the previous attempt failed too recently")]
    BackingOff,
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    #[error("cannot take a backup to send: {0}")]
    Backup(String),
    #[error(
        "the sender's store is corrupt: {}, offset {}: {}", file_name(&.0.file), .0.offset, .0.what
    )]
    Corrupt(Corruption),
    #[error("checksum mismatch in {0}: data was corrupted in memory or in transit")]
    Checksum(String),
    #[error("the received snapshot failed verification and was not installed: {0}")]
    Unusable(String),
    #[error("the receiver declined the snapshot: it does not need it, or cannot install it now")]
    NotInstalled,
    #[error(
        "not enough disk space for the snapshot in {}: it needs {} MiB and {} MiB are available; \
         free some space or enlarge the disk",
        dir.display(), needed.div_ceil(1 << 20), available >> 20
    )]
    NoSpace { dir: PathBuf, needed: u64, available: u64 },
    #[error("{}: {source}", path.display())]
    Disk { path: PathBuf, source: std::io::Error },
}

impl Error {
    pub(super) fn disk(path: &Path) -> impl Fn(std::io::Error) -> Error {
        move |source| Error::Disk { path: path.to_owned(), source }
    }

    pub(super) fn is_disk_full(&self) -> bool {
        match self {
            Error::Disk { source, .. } => is_full(source),
            _ => matches!(self, Error::NoSpace { .. }),
        }
    }
}

fn connection(error: &std::io::Error) -> String {
    match error.kind() {
        ErrorKind::UnexpectedEof => "the connection was closed".into(),
        ErrorKind::WouldBlock => format!("the peer was silent for {} s", TIMEOUT.as_secs()),
        _ => error.to_string(),
    }
}
