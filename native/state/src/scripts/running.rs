//! Tracks long-running scripts, and kills them on request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ferric_lua::Watch;
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use super::call::{Call, Code};
use crate::base::errors::OwnError;
use crate::clients::{Client, Transport};

/// Maximum arguments shown of the command that called a function, and maximum bytes of each.
const MAX_ARGS: usize = 32;
const MAX_ARG_BYTES: usize = 128;
/// A script that is younger is unlikely to be why memory has run out.
const MIN_TIME_HOLDING_MEMORY: Duration = Duration::from_secs(1);

/// How a script was started, which determines the command that can kill it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// EVAL: SCRIPT KILL.
    Script,
    /// FCALL: FUNCTION KILL.
    Function,
}

impl Kind {
    /// The reply to a client that such a script blocks.
    pub fn busy(self) -> &'static str {
        match self {
            Kind::Script => {
                "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN \
                 NOSAVE."
            }
            Kind::Function => {
                "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN \
                 NOSAVE."
            }
        }
    }
}

/// The result of a request to kill a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kill {
    Done,
    /// No script is running.
    Idle,
    /// A script of this other kind is running.
    Other(Kind),
}

/// A running function.
#[derive(Clone)]
pub struct RunningFunction {
    pub name: String,
    /// The command that called the function, truncated if it is long.
    pub command: Vec<Vec<u8>>,
    pub started: Instant,
}

struct Entry {
    function: Option<RunningFunction>,
    watch: Arc<Watch>,
    kind: Kind,
    started: Instant,
    killed: bool,
    client: Arc<Client>,
    /// Its reply, if something other than a command has killed it.
    cancelled: Option<OwnError>,
}

impl Entry {
    fn cancel(&mut self, reply: OwnError) {
        self.killed = true;
        self.cancelled = Some(reply);
        self.watch.kill();
    }
}

/// Scripts on workers, in the order in which they have begun.
#[derive(Default)]
pub struct Running {
    entries: Mutex<Vec<Entry>>,
    is_stopped: AtomicBool,
}

impl Running {
    /// Registers a running script, until the guard is dropped.
    pub fn begin(&self, watch: &Arc<Watch>, call: &Call<'_>, client: &Arc<Client>) -> Guard<'_> {
        let (watch, started) = (Arc::clone(watch), time::now());
        let (kind, function) = match call.code {
            Code::Script(_) => (Kind::Script, None),
            Code::Function(..) => (Kind::Function, Some(describe(call, started))),
        };
        let mut entry = Entry {
            function,
            watch: Arc::clone(&watch),
            kind,
            started,
            killed: false,
            client: Arc::clone(client),
            cancelled: None,
        };
        let mut entries = self.entries.lock();
        if self.is_stopped.load(Ordering::Relaxed) {
            entry.cancel(OwnError::Stopped);
        } else if client.is_killed() && client.peer.transport == Transport::Embedded {
            entry.cancel(OwnError::Disconnected);
        }
        entries.push(entry);
        Guard { running: self, watch }
    }

    /// Kills the script of an embedded caller that has stopped waiting for it. As on Redis, that of
    /// a connection goes on.
    pub fn cancel(&self, client_id: u64) {
        for entry in self.entries.lock().iter_mut() {
            if entry.client.id == client_id && entry.client.peer.transport == Transport::Embedded {
                entry.cancel(OwnError::CommandTimeout);
            }
        }
    }

    /// Kills the slow scripts if `is_needed`, because all that has been written since they began
    /// stays in memory until they end.
    pub fn release_memory(&self, is_needed: impl FnOnce() -> bool) {
        if self.busy(MIN_TIME_HOLDING_MEMORY).is_none() || !is_needed() {
            return;
        }
        for entry in self.entries.lock().iter_mut() {
            if !entry.killed && time::since(entry.started) >= MIN_TIME_HOLDING_MEMORY {
                log::warn!("killing a slow script of client {} to free memory", entry.client.id);
                entry.cancel(OwnError::ScriptHoldsMemory);
            }
        }
    }

    /// Kills all scripts, and those that begin later, because the store is closing.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.entries.lock().iter_mut().for_each(|entry| entry.cancel(OwnError::Stopped));
    }

    /// The function that has run longest.
    pub(super) fn function(&self) -> Option<RunningFunction> {
        self.entries.lock().iter().find_map(|entry| entry.function.clone())
    }

    /// Kills the longest-running script of this kind.
    pub(super) fn kill(&self, kind: Kind) -> Kill {
        let mut entries = self.entries.lock();
        let mut alive = entries.iter_mut().filter(|entry| !entry.killed).peekable();
        let Some(first) = alive.peek().map(|entry| entry.kind) else { return Kill::Idle };
        let Some(entry) = alive.find(|entry| entry.kind == kind) else { return Kill::Other(first) };
        entry.killed = true;
        entry.watch.kill();
        Kill::Done
    }

    /// The kind of a script that has been running for at least `threshold`.
    pub(super) fn busy(&self, threshold: Duration) -> Option<Kind> {
        let entries = self.entries.lock();
        let first = entries.first()?;
        (time::since(first.started) >= threshold).then_some(first.kind)
    }
}

fn describe(call: &Call<'_>, started: Instant) -> RunningFunction {
    let name = call.code.name();
    let count = call.keys.len().to_string();
    let head = [if call.read_only { "fcall_ro" } else { "fcall" }, &name, &count];
    let args = head.iter().map(|arg| arg.as_bytes());
    let args = args.chain(call.keys.iter().chain(call.arguments).copied()).take(MAX_ARGS);
    let command = args.map(|arg| arg[..arg.len().min(MAX_ARG_BYTES)].to_vec()).collect();
    RunningFunction { name, command, started }
}

/// Unregisters a running script on drop.
pub struct Guard<'r> {
    running: &'r Running,
    watch: Arc<Watch>,
}

impl Guard<'_> {
    /// The reply of a script that has been cancelled.
    pub fn cancelled(&self) -> Option<OwnError> {
        let entries = self.running.entries.lock();
        entries.iter().find(|entry| Arc::ptr_eq(&entry.watch, &self.watch))?.cancelled
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.running.entries.lock().retain(|entry| !Arc::ptr_eq(&entry.watch, &self.watch));
        self.watch.revive();
    }
}
