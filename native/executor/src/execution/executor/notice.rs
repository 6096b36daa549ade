//! Reports a finished command to the slow log, the latency monitor, hot key tracking and MONITOR.

use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Trait};

use super::batch::Batch;
use crate::base::clock::steady_ms;
use crate::state::statistics::key_profile::Cost;
use crate::state::statistics::monitors::{self, Origin};

impl Batch<'_> {
    /// Records a command's duration. `run` is the time of its last run.
    #[inline]
    pub(super) fn note_time(&mut self, entry: &CommandEntry, args: Args<'_>, run: Duration) {
        let took = self.session.took(run);
        let tunables = self.server.config().tunables();
        let client = self.session.client();
        self.server.node.observation.took(client, entry, args, took, self.now_us, tunables);
    }

    /// Records the sizes of a command and of its reply, which begins at `mark`.
    #[cold]
    pub(super) fn note_size(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        run: Duration,
        mark: usize,
    ) {
        let (client, tunables) = (self.session.client(), self.server.config().tunables());
        let cost = Cost { time: run, bytes: self.reply.len().saturating_sub(mark) as u64 };
        self.server.node.observation.measured(client, entry, args, cost, self.now_us, tunables);
    }

    /// Counts the keys of sampled commands while hot key tracking is active.
    #[inline]
    pub(super) fn sample(&self, entry: &CommandEntry, args: Args<'_>) {
        let hot_keys = &self.server.node.observation.hot_keys;
        if hot_keys.wants_sample() {
            hot_keys.count(self.session.db(), entry, args, steady_ms());
        }
    }

    /// Sends a command to the monitors. The commands that EXEC ran come before it, and those of a
    /// script after it.
    #[cold]
    pub(super) fn show(&mut self, entry: &CommandEntry, args: Args<'_>) {
        let within = self.session.take_monitor_lines();
        let own = {
            let (client, db) = (self.session.client(), self.session.db());
            monitors::line(Origin::Client(client), db, entry, args, self.now_us)
        };
        let limit = self.server.config().output_limits().pubsub();
        let (before, after) = if entry.is(Trait::RunsTransaction) {
            (&within[..], &[][..])
        } else {
            (&[][..], &within[..])
        };
        for line in before.iter().chain(&own).chain(after) {
            self.server.node.observation.monitors.show(line, limit, steady_ms());
        }
    }
}
