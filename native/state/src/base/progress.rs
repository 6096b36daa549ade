//! The result of one call of the executor.

use std::time::Duration;

use ferric_engine::{LockUsage, Lsn, Missing, PinnedValue};
use ferric_runtime::time::Tick;

use crate::base::control::Control;

/// The result of a call.
#[derive(Debug)]
pub struct Progress {
    /// The replies must not be sent before the log is durable up to here; 0: at once.
    pub wait: Lsn,
    /// The caller's next step after sending the replies.
    pub next: Next,
    /// With [`Next::Cold`], the data to fetch before the next call; otherwise empty.
    pub missing: Missing,
    /// What the commands have done.
    pub kind: RequestKind,
    /// When the first one began, if any could.
    pub began: Option<Tick>,
    /// How long the commands took, as far as it was measured.
    pub took: Duration,
    /// The part of `took` during which the commands held one shard's lock.
    pub exclusive: Exclusive,
}

impl Progress {
    /// Nothing was executed here.
    pub fn of(next: Next) -> Progress {
        Progress { next, ..Progress::closed() }
    }

    /// Nothing was executed, and nothing more will be.
    pub fn closed() -> Progress {
        let next = Next::Control(Control::Close);
        let (missing, kind, exclusive) = Default::default();
        Progress { wait: 0, next, missing, kind, began: None, took: Duration::ZERO, exclusive }
    }
}

/// The histogram that a request counts in. Of several commands, the greatest kind counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    #[default]
    Read,
    Write,
    /// The client has asked to wait, so it counts in none.
    Wait,
}

/// Why a call ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// All complete commands are consumed: supply more input.
    Read,
    /// The time slice or the reply size is used up: call again.
    Again,
    /// The next command is long: call again on a dirty scheduler.
    Long,
    /// Too much data is waiting for the disk: call again when the backlog has shrunk.
    Busy,
    /// A key is only on disk: call again once [`Progress::missing`] has been fetched.
    Cold,
    /// The command waits for a job or another node: call again when
    /// `Session::wait_for_job` signals.
    Waiting,
    /// The transport has to act, then call again (except after closing).
    Control(Control),
}

/// A pinned value that the transport inserts into the replies when it sends them.
pub struct PinnedReply<'s> {
    /// Its offset in the replies.
    pub at: usize,
    /// Its bytes.
    pub value: PinnedValue<'s>,
}

/// Time that the commands of a call spent with a single shard locked. An estimate: no clock is read
/// for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exclusive {
    /// The number of the shard, modulo 64.
    pub shard: u8,
    /// Zero if the commands locked no shard, or several.
    pub time: Duration,
}

impl Exclusive {
    #[inline]
    pub fn of(LockUsage { times, missed }: LockUsage, commands: u64, took: Duration) -> Exclusive {
        if times == 0 || missed == u64::MAX {
            return Exclusive::default();
        }
        let time =
            if times < commands { took.mul_f32(times as f32 / commands as f32) } else { took };
        Exclusive { shard: missed.trailing_ones() as u8, time }
    }
}
