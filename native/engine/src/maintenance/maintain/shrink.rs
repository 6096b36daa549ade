//! Returns a store with little live data to the size of a new one, however long its log has been.
//!
//! Under load a store takes whole segments and a reserve, so that it seldom has to ask for
//! space. Once it is *dormant*, which means small and written slowly, it leaves its open segment for
//! a short file and compacts the rest of its log. The reserve then goes with the data it was for.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferric_runtime::time;

use super::Worker;
use crate::base::probe::mark;
use crate::format::address::is_in_log;
use crate::log::OpenSegment;
use crate::store::disk_budget::Budget;

/// A store is written slowly if it logs less than a short file within this many idle periods.
const WINDOW_IDLE_PERIODS: u64 = 3;
/// Leaving a segment wastes the rest of its addresses, so on average it happens no more often than
/// an early seal. This many may happen in a row.
const MAX_BURST: u32 = 8;

/// The period over which the rate of writes is judged.
#[derive(Clone, Copy)]
struct Window {
    began: Instant,
    logged_before: u64,
}

/// State kept between steps.
#[derive(Default)]
pub(super) struct Shrink {
    window: Option<Window>,
    /// The live bytes at the end of the last window, if little has been logged since it began.
    quiet_live_bytes: Option<u64>,
    /// When the segments that were left are paid for, at one per interval.
    paid_at: Option<Instant>,
}

impl Worker {
    /// Decides whether the store is dormant, and starts a short segment if that frees space.
    pub(super) fn shrink(&mut self, budget: &Budget) -> bool {
        self.watch_rate();
        let log = &self.shared.core.log;
        let size = log.segments.size();
        let may = !budget.is_tight() && self.shared.core.tuning.initial_file_bytes < size;
        let live_bytes = self.shrink.quiet_live_bytes.filter(|bytes| may && *bytes < size / 2);
        self.files.growth.set_dormant(live_bytes.is_some());
        // A cluster node cannot begin a segment by itself, and only gives up reserve files.
        let Some(live_bytes) = live_bytes.filter(|_| !log.is_shared()) else { return false };
        self.leave_wasteful_segment(live_bytes);
        true
    }

    /// Whether compacted segments take much of a quiet store, in which no write would soon cause
    /// the checkpoint that releases them.
    pub(super) fn is_release_due(&self) -> bool {
        let retired = self.compactor.retired_bytes();
        self.shrink.quiet_live_bytes.is_some_and(|live| retired > live / 4)
            && !self.more_to_compact
            && retired > 2 * self.checkpoint_size()
    }

    fn watch_rate(&mut self) {
        let core = &*self.shared.core;
        let logged = core.log.counters.group_bytes.load(Ordering::Relaxed);
        let next = Window { began: time::now(), logged_before: logged };
        let Window { began, logged_before } = *self.shrink.window.get_or_insert(next);
        let window = Duration::from_millis(WINDOW_IDLE_PERIODS * core.tuning.idle_ms);
        let is_slow = logged - logged_before < core.tuning.initial_file_bytes;
        if is_slow && time::since(began) < window {
            return;
        }
        let live = || core.shares(&core.log.segments.states()).iter().map(|it| it.bytes).sum();
        self.shrink.quiet_live_bytes = is_slow.then(live);
        self.shrink.window = Some(Window { began: time::now(), ..next });
    }

    fn leave_wasteful_segment(&mut self, live_bytes: u64) {
        let core = &*self.shared.core;
        let segments = &core.log.segments;
        let OpenSegment { number, span, used } = core.log.open_segment();
        let live = self.live_share(number);
        // Copying at most the live data must free at least as much.
        let worthwhile = core.tuning.initial_file_bytes.max(live_bytes);
        let file_bytes =
            (u64::from(span) * segments.size()).saturating_sub(self.files.growth.missing_bytes());
        // A file that has grown with its frames is at most four times as long as they are.
        let is_wasteful =
            used.saturating_sub(live.bytes) >= worthwhile || file_bytes > 4 * used + worthwhile;
        // While a reader keeps earlier segments, more of them would only take more space.
        let is_kept = |other: u64| {
            other != number
                && is_in_log(segments.start(other))
                && !self.compactor.retired().contains(&other)
        };
        let interval = Duration::from_millis(core.tuning.early_seal_interval_ms);
        let now = time::now();
        let paid_at = self.shrink.paid_at.map_or(now, |at| at.max(now)) + interval;
        if is_wasteful
            && paid_at <= now + MAX_BURST * interval
            && !segments.states().iter().any(|state| is_kept(state.number))
            && core.log.leave(number)
        {
            mark!("dormant store leaves its segment");
            self.shrink.paid_at = Some(paid_at);
        }
    }
}
