//! Why a command ended without a reply: an error, or a condition to meet before it is rerun.

use std::borrow::Cow;

use ferric_engine::{Contended, Malformed, PageError, ReadError, WriteError};
use ferric_values::ValueError;
use ferric_values::keyed::ReadFault;
use ferric_values::page::PageFault;

/// The reply to a command whose key cannot be read from disk.
const DAMAGED: &str = "ERR the key's record on disk is damaged; see FERRICSTORE.DAMAGED";

/// The reply to a command whose value cannot be downloaded. A transaction or script that contains
/// the command is discarded whole, so that it can be sent again.
pub const UNAVAILABLE: Fault =
    Fault::Ended("TRYAGAIN the value is in the cloud tier, which is unavailable");

/// Redis's error for an unknown, misplaced or incomplete option.
pub const SYNTAX: Fault = Fault::error("ERR syntax error");

/// The error for a key that holds another kind of value.
pub const WRONG_TYPE: Fault =
    Fault::error("WRONGTYPE Operation against a key holding the wrong kind of value");

/// The result of a command function: `Ok` once its reply is in `Context::reply`, or a fault.
pub type Outcome = Result<(), Fault>;

/// Why a command ended without writing a reply.
#[derive(Debug, PartialEq, Eq)]
pub enum Fault {
    /// The error line for the client, without the leading `-`: `ERR syntax error`.
    Error(Cow<'static, str>),
    /// An error line that quotes client bytes, which need not be UTF-8.
    Bytes(Vec<u8>),
    /// An error line that the statistics have already counted.
    Counted(Vec<u8>),
    /// The command was aborted and had no effect; holds the error line. An enclosing transaction or
    /// script is aborted too.
    Ended(&'static str),
    /// The command had no effect and must be rerun.
    Rerun(Rerun),
    /// The client is now blocked on a key, for this many milliseconds or without a timeout. There
    /// is no reply yet.
    Blocked(Option<u64>),
    /// The command has succeeded and written the first part of its reply, which is kept. See
    /// [`crate::Caller::stream`].
    Streaming,
    /// Nothing was done: the disk is full.
    Full,
    /// The log could not be synced; the store accepts no further writes.
    Failed,
}

/// The condition to meet before a command is rerun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rerun {
    /// Too much data is waiting for the disk. Rerun when there is space.
    Busy,
    /// The command is too long for a normal scheduler. Rerun on a dirty one.
    Long,
    /// Another thread has held a lock for long. If necessary, rerun where waiting delays no other
    /// client.
    Contended,
    /// The connection's owner must act first.
    Paused,
    /// A key has to be fetched from disk (see `Access::take_missing`).
    Cold,
    /// The job that the command started must finish.
    Waiting,
}

impl Fault {
    /// An error reply with a fixed text.
    pub const fn error(text: &'static str) -> Fault {
        Fault::Error(Cow::Borrowed(text))
    }
}

impl From<String> for Fault {
    fn from(text: String) -> Fault {
        Fault::Error(Cow::Owned(text))
    }
}

impl From<Vec<u8>> for Fault {
    fn from(text: Vec<u8>) -> Fault {
        Fault::Bytes(text)
    }
}

impl From<Contended> for Fault {
    fn from(_: Contended) -> Fault {
        Fault::Rerun(Rerun::Contended)
    }
}

impl From<Malformed> for Fault {
    fn from(_: Malformed) -> Fault {
        Fault::error("ERR the key's value is malformed")
    }
}

impl From<ValueError> for Fault {
    fn from(error: ValueError) -> Fault {
        match error {
            ValueError::WrongType => WRONG_TYPE,
            ValueError::Malformed => Malformed.into(),
        }
    }
}

impl Fault {
    /// Whether an operation outside a command can be repeated at once, after a fetch: see
    /// [`ferric_engine::Access::retry_while`].
    pub fn is_cold_or_contended(&self) -> bool {
        matches!(self, Fault::Rerun(Rerun::Cold | Rerun::Contended))
    }
}

impl From<ReadError> for Fault {
    fn from(error: ReadError) -> Fault {
        match error {
            ReadError::Cold => Fault::Rerun(Rerun::Cold),
            ReadError::Damaged => Fault::error(DAMAGED),
            ReadError::Unavailable => UNAVAILABLE,
            ReadError::Closed => Fault::Failed,
            ReadError::Contended => Fault::Rerun(Rerun::Contended),
        }
    }
}

impl From<PageFault> for Fault {
    fn from(PageFault { error, part }: PageFault) -> Fault {
        match error {
            PageError::Cold => Fault::Rerun(Rerun::Cold),
            PageError::Long => Fault::Rerun(Rerun::Long),
            PageError::Deleted => {
                Fault::error("TRYAGAIN the leader changed the value while this node was reading it")
            }
            PageError::Unavailable => UNAVAILABLE,
            PageError::Closed => Fault::Failed,
            PageError::Damaged => {
                format!("ERR the page with {part} is damaged or lost; trim them to continue").into()
            }
        }
    }
}

impl From<ReadFault> for Fault {
    fn from(fault: ReadFault) -> Fault {
        match fault {
            ReadFault::Page(PageError::Damaged) => Fault::error(
                "ERR a page of the value is damaged or lost; delete or restore the key, or salvage \
                 the store to keep its other elements",
            ),
            ReadFault::Page(error) => PageFault { error, part: String::new() }.into(),
            ReadFault::TooMuch => crate::stored::RESULT_TOO_LARGE,
        }
    }
}

impl From<WriteError> for Fault {
    fn from(error: WriteError) -> Fault {
        match error {
            WriteError::Busy => Fault::Rerun(Rerun::Busy),
            WriteError::Cold => Fault::Rerun(Rerun::Cold),
            WriteError::Damaged => Fault::error(DAMAGED),
            WriteError::Unavailable => UNAVAILABLE,
            WriteError::Full => Fault::Full,
            WriteError::IndexFull => Fault::error(
                "OOM the index of keys has reached its memory limit: delete keys, or raise \
                 FERRICSTORE_MAX_MEMORY",
            ),
            WriteError::Following => {
                Fault::error("READONLY You can't write against a read only replica.")
            }
            WriteError::NoObject => {
                Fault::error("ERR the key's value has an unexpected representation")
            }
            WriteError::Unfinalized => format!("ERR {error}").into(),
            WriteError::Failed | WriteError::Closed => Fault::Failed,
            WriteError::TooLarge => {
                Fault::error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
            }
        }
    }
}
