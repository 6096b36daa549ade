//! Runs a leader's own part of the rounds that it scatters over several groups.
//!
//! That part takes the same steps as the others, so both ends of a link are needed, but no
//! connection. The event loop that has collected the commands passes them from one end to the
//! other, and so executes them itself. A thread does what becomes due later, such as replying
//! after the commit. Each event loop has its own lane.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::sync::{Condvar, Mutex};
use ferric_server::Server;
use ferric_server::clock::steady_ms;
use ferric_server::forward::{
    Endpoint, Inbound, LinkError, Outbound, Spawn, Trunk, Wake, WantedLane,
};

/// Exchanges that an event loop makes in a row before it leaves the rest to the thread.
const MAX_INLINE_EXCHANGES: usize = 2;

/// Both ends of one lane of the link from a node to itself.
pub(super) struct OwnLink {
    /// `Err` once the link has broken or been closed.
    ends: Mutex<Result<Ends, LinkError>>,
    schedule: Arc<Schedule>,
}

struct Ends {
    outbound: Outbound,
    inbound: Inbound,
    buffer: Vec<u8>,
}

/// Tells the thread when the next exchange is due.
#[derive(Default)]
struct Schedule {
    state: Mutex<ScheduleState>,
    changed: Condvar,
}

#[derive(Default)]
struct ScheduleState {
    is_due: bool,
    /// An event loop is exchanging, and checks `is_due` afterwards.
    is_exchanging: bool,
    /// When the sleeping thread wakes by itself.
    wakes_at: Option<Instant>,
}

impl Schedule {
    fn wake(&self) {
        let mut state = self.state.lock();
        state.is_due = true;
        if !state.is_exchanging {
            self.changed.notify_one();
        }
    }
}

impl Ends {
    /// Passes on commands, and then replies. Returns the time until the next call is due.
    fn exchange(&mut self) -> Result<Duration, LinkError> {
        let Ends { outbound, inbound, buffer } = self;
        let now_ms = steady_ms();
        // Each end receives before it is polled, so that neither takes the other for silent.
        outbound.receive(&[], now_ms)?;
        let outbound_ms = outbound.poll(now_ms)?;
        outbound.take_output(buffer);
        inbound.receive(buffer, now_ms)?;
        let inbound_ms = inbound.poll(now_ms)?;
        inbound.take_output(buffer);
        outbound.receive(buffer, now_ms)?;
        Ok(Duration::from_millis(outbound_ms.min(inbound_ms)))
    }
}

/// An error closes the link.
fn exchange(ends: &mut Result<Ends, LinkError>) -> Result<Duration, LinkError> {
    let open = ends.as_mut().map_err(|error| *error)?;
    let outcome = catch_unwind(AssertUnwindSafe(|| open.exchange()));
    outcome.unwrap_or(Err(LinkError::Ended)).inspect_err(|error| *ends = Err(*error))
}

impl OwnLink {
    /// Opens the link, or a further `lane` of it.
    pub(super) fn open(
        server: &Arc<Server>,
        lane: Option<(&WantedLane, Arc<Trunk>)>,
        max_lanes: usize,
        spawn: Spawn,
    ) -> Arc<OwnLink> {
        let schedule = Arc::<Schedule>::default();
        let woken = Arc::clone(&schedule);
        let wake: Wake = Arc::new(move || woken.wake());
        let (name, now_ms) = (server.node_name(), steady_ms());
        Arc::new_cyclic(|link: &std::sync::Weak<OwnLink>| {
            let (inbound, outbound) = match lane {
                None => (
                    Inbound::new(server, name, Arc::clone(&wake), spawn, now_ms),
                    Outbound::new(server, name, max_lanes, wake, now_ms),
                ),
                Some((lane, trunk)) => (
                    Inbound::lane(server, trunk, Arc::clone(&wake), spawn, now_ms),
                    Outbound::lane(server, lane, wake, now_ms),
                ),
            };
            inbound.trunk().set_spread(max_lanes, 1);
            let link = link.clone();
            outbound.on_flush(Arc::new(move || _ = link.upgrade().inspect(|it| it.flush())));
            let ends = Ends { outbound, inbound, buffer: Vec::new() };
            OwnLink { ends: Mutex::new(Ok(ends)), schedule }
        })
    }

    /// Executes the queued commands on the calling thread, unless another thread is exchanging.
    fn flush(&self) {
        let Some(mut ends) = self.ends.try_lock() else { return self.schedule.wake() };
        let mut state = self.schedule.state.lock();
        state.is_exchanging = true;
        let mut timeout = Duration::ZERO;
        for _ in 0..MAX_INLINE_EXCHANGES {
            state.is_due = false;
            drop(state);
            timeout = exchange(&mut ends).unwrap_or_default();
            state = self.schedule.state.lock();
            if !state.is_due {
                break;
            }
        }
        state.is_exchanging = false;
        // Timeouts are whole milliseconds, so the same deadline can seem to be up to one earlier.
        let due_at = Instant::now() + timeout + Duration::from_millis(1);
        state.is_due |= timeout.is_zero() || state.wakes_at.is_none_or(|at| due_at < at);
        if state.is_due {
            self.schedule.changed.notify_one();
        }
    }

    /// Does the work that is due, and returns the time until more is.
    ///
    /// # Errors
    /// The link has ended.
    pub(super) fn poll(&self) -> Result<Duration, LinkError> {
        let mut ends = self.ends.lock();
        self.schedule.state.lock().is_due = false;
        exchange(&mut ends)
    }

    /// See [`Outbound::next_lane`].
    pub(super) fn next_lane(&self) -> Option<(WantedLane, Arc<Trunk>)> {
        let mut ends = self.ends.lock();
        let Ends { outbound, inbound, .. } = ends.as_mut().ok()?;
        Some((outbound.next_lane()?, Arc::clone(inbound.trunk())))
    }

    /// Sleeps until there is work, or for `timeout`.
    pub(super) fn wait(&self, timeout: Duration) {
        let mut state = self.schedule.state.lock();
        if !state.is_due {
            state.wakes_at = Some(Instant::now() + timeout);
            self.schedule.changed.wait_for(&mut state, timeout);
            state.wakes_at = None;
        }
    }

    /// See [`Endpoint::wind_down`].
    pub(super) fn wind_down(&self) -> bool {
        self.ends.lock().as_mut().map_or(true, |ends| ends.inbound.wind_down())
    }

    pub(super) fn close(&self) {
        *self.ends.lock() = Err(LinkError::Ended);
    }
}
