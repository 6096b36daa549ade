//! The state of the current command, which lasts across its reruns.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_engine::account::Waits;
use ferric_engine::{Engine, SlowWrite};
use ferric_runtime::time;

use super::Session;
use super::origin::Extensions;
use crate::base::control::Control;
use crate::base::job::{Job, Waker};
use crate::base::progress::Next;
use crate::base::seeds::Seeds;
use crate::node::fence::Fence;
use crate::node::forward::round::Answer;
use crate::node::groups::place::SlotRule;
use crate::node::once;
use crate::state::clients::pause::Turn;
use crate::state::migrate::SentKeys;
use crate::state::pubsub::order::Freeze;

/// An attempt to write that takes this long is slow. The engine waits a second for the next one.
const SLOW_ATTEMPT: Duration = Duration::from_millis(250);

/// The state of the running command, kept across its reruns.
#[derive(Default)]
pub struct Running {
    /// When the command put its connection to sleep.
    asleep: Option<Instant>,
    /// How many nested commands have slept, and how many of them this run has passed.
    sleeps: u32,
    passed_sleeps: u32,
    /// How often the command has stopped for keys on disk.
    cold: u32,
    /// The time of the running script's first run, as Unix time in microseconds.
    begun_us: Option<u64>,
    /// The job that the command has started and waits for.
    job: Option<Job>,
    /// What a feature's command waits for.
    pub extensions: Extensions,
    /// The keys that MIGRATE has sent away.
    pub sent_keys: Option<Box<SentKeys>>,
    /// So far, the command has used only `async-databases`.
    pub is_async: bool,
    /// Set by ONCE around a blocking command.
    pub once: once::Wait,
    /// The MONITOR lines of nested commands.
    pub(super) monitor_lines: Vec<Arc<[u8]>>,
    /// When the command first stopped to be run again.
    stopped: Option<Instant>,
    /// When it was handed to the workers, until one runs it.
    pub(crate) queued: Option<Instant>,
    /// When it last started again after a wait for memory.
    pub restarted: Option<Instant>,
    /// Set if it has stopped for another reason since such a wait.
    pub(crate) memory_waits: Option<Box<Waits>>,
    /// When the command began slow work, if it has since it last waited for the log.
    attempt_began: Option<Instant>,
    /// Held from a slow attempt that the log has delayed until the command is done.
    slow_write: Option<SlowWrite>,
    /// See [`Access::await_uploads`](ferric_engine::Access::await_uploads).
    pub(crate) has_awaited_uploads: bool,
    /// How long the command, or a nested one, has slept.
    slept: Duration,
    /// The command's queue position during CLIENT PAUSE.
    pub(super) turn: Option<Turn>,
    /// Set by a command that pauses, disconnects or restricts clients.
    pub(crate) fence: Option<Box<Fence>>,
    /// Active from when a transaction relies on its messages' receivers until it has sent them.
    pub(crate) freeze: Option<Box<Freeze>>,
    /// How often it has been run again because those receivers had changed.
    pub(crate) recounts: u8,
    /// The leader's answer, if the command has queried it.
    pub answer: Option<Box<Answer>>,
    /// Set on a cluster's leader for a command that may run a script.
    pub(crate) slot_rule: Option<SlotRule>,
    /// The command has been counted as one that a split refuses.
    pub(crate) has_violation: bool,
    /// The deadline of a wait that began under another leader.
    pub deadline_ms: Option<u64>,
    /// When that wait began, which determines its queue position; otherwise 0.
    pub since_us: u64,
    /// The script could not finish by holding keys.
    pub(crate) needs_all_shards: bool,
    /// The runs of its transaction that were allowed to wait for the disk.
    pub(crate) waiting_runs: u8,
    /// The command has waited for a write limit before its admission.
    pub was_delayed: bool,
    /// Set by a command that needs the transport to act.
    pub control: Option<Control>,
    /// Set by a command whose reply waits for the disk even when replies usually do not.
    pub sync: bool,
    /// Set by a command that has published messages which wait for a commit.
    pub has_held_messages: bool,
    /// The log position that the messages among its replies wait for, or 0.
    pub mail_depends_on: u64,
}

impl Running {
    /// Lets subscriptions change until the transaction runs again.
    pub(crate) fn thaw_subscriptions(&mut self) {
        if let Some(freeze) = &mut self.freeze {
            freeze.end();
        }
    }
}

impl Session {
    /// The position for the MONITOR line of a nested command that begins now.
    pub(crate) fn monitor_position(&self) -> usize {
        self.running.monitor_lines.len()
    }

    /// Buffers a MONITOR line at that position until the running command is done.
    pub(crate) fn buffer_monitor_line(&mut self, line: Option<Arc<[u8]>>, position: usize) {
        let position = position.min(self.running.monitor_lines.len());
        self.running.monitor_lines.splice(position..position, line);
    }

    /// Takes the buffered MONITOR lines.
    pub(crate) fn take_monitor_lines(&mut self) -> Vec<Arc<[u8]>> {
        std::mem::take(&mut self.running.monitor_lines)
    }

    /// Records that the running command has stopped and will be run again.
    pub(crate) fn note_stop(&mut self, next: &Next, engine: &Engine) {
        self.running.thaw_subscriptions();
        self.running.stopped.get_or_insert_with(time::now);
        self.running.queued = (*next == Next::Long).then(time::now);
        if matches!(next, Next::Long | Next::Cold) {
            self.begin_attempt();
        } else if *next == Next::Busy
            && self.running.attempt_began.take().is_some_and(|at| time::since(at) >= SLOW_ATTEMPT)
        {
            self.running.slow_write = Some(engine.begin_slow_write());
        }
    }

    /// Records that the running command is about to do work that may take long.
    pub(crate) fn begin_attempt(&mut self) {
        self.running.attempt_began.get_or_insert_with(time::now);
    }

    /// When the running command first stopped, if it has.
    #[inline]
    pub fn stopped(&self) -> Option<Instant> {
        self.running.stopped
    }

    /// A command's total duration: its measured `run` plus its sleep. If the command had stopped,
    /// `run` already includes the sleep.
    pub(crate) fn took(&mut self, run: Duration) -> Duration {
        let slept = self.take_slept();
        if self.running.stopped.take().is_some() { run } else { run + slept }
    }

    /// Takes the time that a finished command has slept.
    pub(crate) fn take_slept(&mut self) -> Duration {
        std::mem::take(&mut self.running.slept)
    }

    /// Starts or ends the running command's sleep: a command that pauses its connection replies
    /// when it is run again. Returns true if it was sleeping.
    pub fn toggle_pause(&mut self) -> bool {
        let Some(since) = self.running.asleep.take() else {
            self.running.asleep = Some(time::now());
            return false;
        };
        self.running.slept += time::since(since);
        true
    }

    /// [`Session::toggle_pause`] for a command that a transaction or script may have several times.
    /// Each sleep restarts it, and the earlier ones must not be repeated then.
    pub fn has_slept(&mut self) -> bool {
        let has_slept = self.running.passed_sleeps < self.running.sleeps || self.toggle_pause();
        self.running.passed_sleeps = if has_slept { self.running.passed_sleeps + 1 } else { 0 };
        self.running.sleeps = self.running.sleeps.max(self.running.passed_sleeps);
        has_slept
    }

    /// Whether the running command has been sleeping.
    pub fn is_paused(&self) -> bool {
        self.running.asleep.is_some()
    }

    /// The random seeds, from that of the running command on. A rerun gets the same seed: with a
    /// new one it might need a different key from disk each time, forever.
    #[inline]
    pub fn seeds(&self) -> Seeds {
        self.seeds
    }

    /// Counts a stop for keys on disk.
    pub(crate) fn stopped_cold(&mut self) {
        self.running.cold = self.running.cold.saturating_add(1);
    }

    /// How often the command has stopped for keys on disk.
    #[inline]
    pub(crate) fn cold_stops(&self) -> u32 {
        self.running.cold
    }

    /// The time that a script sees: that of its first run. Otherwise its commands might need
    /// different keys from disk on each rerun.
    pub(crate) fn first_run_at(&mut self, now_us: u64) -> u64 {
        *self.running.begun_us.get_or_insert(now_us)
    }

    /// The job that an earlier run of the command has started.
    pub fn job(&self) -> Option<&Job> {
        self.running.job.as_ref()
    }

    /// Records the job that the command has started.
    pub fn set_job(&mut self, job: Job) {
        self.running.job = Some(job);
    }

    /// Registers `waker` to be called on another thread when the job or node that the command waits
    /// for is done. Returns it uncalled if there is nothing to wait for.
    pub fn wait_for_job(&self, waker: Waker) -> Option<Waker> {
        if let Some(slot) = self.forward.awaited() {
            return slot.wait(waker);
        }
        let upload = self.upload.as_ref().and_then(|upload| upload.awaited());
        match upload.or(self.freshness.awaited()).or(self.running.job.as_ref()) {
            Some(job) => job.wait(waker),
            None => Some(waker),
        }
    }

    /// Clears the state of the finished command, and advances the seed.
    #[inline]
    pub fn command_done(&mut self) {
        self.running = Running::default();
        self.skip_seeds(1);
    }

    /// Advances the seed by `count` commands, which may be nested ones.
    #[inline]
    pub(crate) fn skip_seeds(&mut self, count: usize) {
        self.seeds.skip(count);
    }
}
