//! The one watchdog of a process: its thread, and its latest verdict.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::Watchdog;

/// The time between two samples is this part of the timeout, and at most [`MAX_INTERVAL`].
const SAMPLES_PER_TIMEOUT: u32 = 10;
const MAX_INTERVAL: Duration = Duration::from_secs(1);

static HAS_THREAD: Mutex<bool> = Mutex::new(false);
static TIMEOUT_MS: AtomicU64 = AtomicU64::new(0);
static IS_STUCK: AtomicBool = AtomicBool::new(false);
static ALARM: Mutex<Option<Alarm>> = Mutex::new(None);

/// Why the process counts as stuck.
#[derive(Clone, Debug)]
pub struct Alarm {
    /// When the watchdog noticed it.
    pub raised_at: Instant,
    /// A sentence for each thread that is involved. They name no key and no value.
    pub threads: Vec<String>,
}

/// What the watchdog needs from the program. All three are called on its thread.
#[derive(Clone, Copy)]
pub struct Host {
    /// Names the index that was passed to [`super::command`].
    pub command_name: fn(usize) -> &'static str,
    /// The process has been stuck for the timeout.
    pub stuck: fn(&Alarm, Duration),
    /// It has continued.
    pub continued: fn(),
}

/// Starts the watchdog, or changes its timeout. A timeout of zero turns it off.
///
/// # Errors
/// Its thread cannot be started.
pub fn configure(timeout: Duration, host: Host) -> io::Result<()> {
    TIMEOUT_MS.store(timeout.as_millis().try_into().unwrap_or(u64::MAX), Relaxed);
    let mut has_thread = HAS_THREAD.lock();
    if !*has_thread && !timeout.is_zero() {
        std::thread::Builder::new().name("ferric-watchdog".into()).spawn(move || run(host))?;
        *has_thread = true;
    }
    Ok(())
}

/// Whether there is an [`alarm`]. It takes no lock.
pub fn is_stuck() -> bool {
    IS_STUCK.load(Relaxed)
}

/// The latest description of a process that is stuck.
pub fn alarm() -> Option<Alarm> {
    ALARM.lock().clone()
}

fn run(host: Host) {
    let mut watchdog = Watchdog::new(Duration::ZERO, host.command_name);
    loop {
        let timeout = Duration::from_millis(TIMEOUT_MS.load(Relaxed));
        if timeout != watchdog.timeout {
            watchdog = Watchdog::new(timeout, host.command_name);
        }
        let is_on = !timeout.is_zero();
        let interval =
            if is_on { MAX_INTERVAL.min(timeout / SAMPLES_PER_TIMEOUT) } else { MAX_INTERVAL };
        std::thread::sleep(interval);
        let earlier = alarm().map(|alarm| alarm.raised_at);
        let threads = is_on.then(|| watchdog.check(interval)).flatten();
        let raised_at = earlier.unwrap_or_else(Instant::now);
        let latest = threads.map(|threads| Alarm { raised_at, threads });
        ALARM.lock().clone_from(&latest);
        IS_STUCK.store(latest.is_some(), Relaxed);
        match (earlier, latest) {
            (None, Some(alarm)) => (host.stuck)(&alarm, timeout),
            (Some(_), None) => (host.continued)(),
            _ => {}
        }
    }
}
