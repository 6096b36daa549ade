//! Observes commands as they run: slow commands always, and all commands while a client monitors.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag};
use ferric_engine::DiskWork;

use super::hot_keys::HotKeys;
use super::key_profile::{Cost, KeyProfile};
use super::latency::{LatencyMonitor, Sample, commit_event};
use super::monitors::Monitors;
use super::slowlog::SlowLog;
use crate::base::clock::wall_clock_us;
use crate::clients::Client;
use crate::config::tunables::Tunables;
use crate::forward::mesh::Mesh;

/// The logs and monitors that receive the observations.
#[derive(Default)]
pub struct Observation {
    pub slowlog: SlowLog,
    pub latency: LatencyMonitor,
    pub monitors: Monitors,
    pub hot_keys: HotKeys,
    pub key_profile: KeyProfile,
    /// COMMANDLOG's other logs, whose entries have bytes in place of microseconds.
    pub large_requests: SlowLog,
    pub large_replies: SlowLog,
}

impl Observation {
    pub fn new(mesh: &Arc<Mesh>) -> Observation {
        Observation { monitors: Monitors::new(mesh), ..Observation::default() }
    }

    /// Records a command's duration in the slow log and the latency monitor, if it reaches their
    /// thresholds.
    #[inline]
    pub fn took(
        &self,
        client: &Client,
        entry: &CommandEntry,
        args: Args<'_>,
        took: Duration,
        now_us: u64,
        tunables: &Tunables,
    ) {
        let micros = i64::try_from(took.as_micros()).unwrap_or(i64::MAX);
        let slower_than = tunables.slowlog_slower_than.get();
        if slower_than >= 0 && micros >= slower_than {
            self.note_slow(client, entry, args, micros.unsigned_abs(), now_us, tunables);
        }
        let threshold = tunables.latency_threshold.get();
        if threshold > 0 && micros / 1000 >= threshold {
            let event = if entry.has(Flag::Fast) { "fast-command" } else { "command" };
            let millis = micros.unsigned_abs() / 1000;
            self.latency.add(event, Sample { at_s: now_us / 1_000_000, millis });
        }
    }

    /// Records a write of the log in the latency monitor, if it reaches the threshold.
    pub fn note_slow_commit(&self, took: Duration, work: Option<DiskWork>, tunables: &Tunables) {
        let millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        let threshold = tunables.latency_threshold.get();
        if threshold > 0 && millis >= threshold.unsigned_abs() {
            let sample = Sample { at_s: wall_clock_us() / 1_000_000, millis };
            self.latency.add(commit_event(work), sample);
        }
    }

    /// Whether to pass commands to [`Observation::measured`].
    #[inline]
    pub fn wants_sizes(&self, tunables: &Tunables) -> bool {
        self.key_profile.is_on()
            || tunables.request_larger_than.get() >= 0
            || tunables.reply_larger_than.get() >= 0
    }

    /// Records a command's duration and the sizes of its request and reply. The cost has the latter.
    #[cold]
    pub fn measured(
        &self,
        client: &Client,
        entry: &CommandEntry,
        args: Args<'_>,
        Cost { time, bytes: reply }: Cost,
        now_us: u64,
        tunables: &Tunables,
    ) {
        let request = request_len(args);
        if self.key_profile.is_on() {
            self.key_profile.count(
                entry,
                args,
                Cost { time, bytes: request + reply },
                false,
                now_us / 1000,
            );
        }
        for (log, bytes, threshold, limit) in [
            (
                &self.large_requests,
                request,
                &tunables.request_larger_than,
                &tunables.large_request_max_len,
            ),
            (
                &self.large_replies,
                reply,
                &tunables.reply_larger_than,
                &tunables.large_reply_max_len,
            ),
        ] {
            let is_large = u64::try_from(threshold.get()).is_ok_and(|min| bytes >= min);
            if is_large && limit.size() > 0 && !entry.has(Flag::SkipSlowlog) {
                log.add(client, entry, args, bytes, now_us, limit.size());
            }
        }
    }

    #[cold]
    fn note_slow(
        &self,
        client: &Client,
        entry: &CommandEntry,
        args: Args<'_>,
        micros: u64,
        now_us: u64,
        tunables: &Tunables,
    ) {
        let limit = tunables.slowlog_max_len.size();
        if limit > 0 && !entry.has(Flag::SkipSlowlog) {
            self.slowlog.add(client, entry, args, micros, now_us, limit);
        }
    }
}

/// The length of a command as an array of bulk strings.
pub fn request_len(args: Args<'_>) -> u64 {
    let header = |len: usize| u64::from(len.checked_ilog10().unwrap_or(0)) + 4;
    args.iter().fold(header(args.len()), |sum, arg| sum + header(arg.len()) + arg.len() as u64 + 2)
}
