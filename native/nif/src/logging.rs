//! The bridge from the `log` crate to Elixir's Logger.
//!
//! Any thread may log, even a scheduler or one that holds a lock: a line only goes into a bounded
//! queue. A dedicated thread notifies `FerricStore.NativeLog`, which then takes the lines. So a
//! slow Logger costs dropped lines, which are counted, and neither memory nor the caller's time.

use std::io::Write;
use std::thread;

use log::{Level, LevelFilter, Log, Metadata, Record};
use parking_lot::{Condvar, Mutex};
use rustler::types::LocalPid;
use rustler::{Atom, Env, NifUnitEnum, OwnedEnv};

use crate::atoms;

/// Lines that may wait for the Logger.
const MAX_LINES: usize = 1024;
/// Longer lines are truncated.
const MAX_LINE_BYTES: usize = 17 << 10;

static BRIDGE: Bridge = Bridge {
    queue: Mutex::new(Queue { lines: Vec::new(), dropped: 0, subscriber: None, notified: false }),
    changed: Condvar::new(),
};

struct Bridge {
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    lines: Vec<(LoggerLevel, String)>,
    dropped: u64,
    subscriber: Option<LocalPid>,
    /// The subscriber has been notified of the lines, and has not taken them yet.
    notified: bool,
}

#[derive(NifUnitEnum)]
enum LoggerLevel {
    Debug,
    Info,
    Notice,
    Warning,
    Error,
}

impl Log for Bridge {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= log::max_level()
    }

    fn log(&self, record: &Record<'_>) {
        let level = match record.level() {
            Level::Error => LoggerLevel::Error,
            Level::Warn => LoggerLevel::Warning,
            Level::Info if record.target() == "verbose" => LoggerLevel::Info,
            Level::Info => LoggerLevel::Notice,
            Level::Debug | Level::Trace => LoggerLevel::Debug,
        };
        let mut line = record.args().to_string();
        if line.len() > MAX_LINE_BYTES {
            line = line[..line.floor_char_boundary(MAX_LINE_BYTES)].to_owned();
        }
        let mut queue = self.queue.lock();
        if queue.lines.len() < MAX_LINES {
            queue.lines.push((level, line));
            self.changed.notify_one();
        } else {
            queue.dropped += 1;
        }
    }

    fn flush(&self) {}
}

/// Writes the errors that the Logger has not taken to the standard error stream instead.
pub(crate) fn write_errors_to_stderr() {
    let is_error = |(level, _): &mut (LoggerLevel, String)| matches!(level, LoggerLevel::Error);
    let errors: Vec<_> = BRIDGE.queue.lock().lines.extract_if(.., is_error).collect();
    for (_, line) in errors {
        // There is no other place to report a failure.
        let _ = writeln!(std::io::stderr(), "[error] {line}");
    }
}

fn notify_subscriber() {
    let mut messages = OwnedEnv::new();
    loop {
        let mut queue = BRIDGE.queue.lock();
        BRIDGE.changed.wait_while(&mut queue, |queue| queue.notified || queue.lines.is_empty());
        queue.notified = true;
        let subscriber = queue.subscriber;
        drop(queue);
        if let Some(pid) = subscriber {
            // If the subscriber has exited, its successor is notified when it subscribes.
            let _ = messages.send_and_clear(&pid, |_| atoms::ferric_log());
        }
    }
}

/// Sends the calling process `ferric_log` whenever there are lines to take.
#[rustler::nif]
fn subscribe_log(env: Env<'_>, debug: bool) -> Result<Atom, String> {
    let mut queue = BRIDGE.queue.lock();
    if queue.subscriber.is_none() {
        let thread = thread::Builder::new().name("ferric-log".into());
        thread.spawn(notify_subscriber).map_err(|error| error.to_string())?;
        log::set_logger(&BRIDGE).map_err(|error| error.to_string())?;
    }
    log::set_max_level(if debug { LevelFilter::Debug } else { LevelFilter::Info });
    (queue.subscriber, queue.notified) = (Some(env.pid()), false);
    BRIDGE.changed.notify_one();
    Ok(atoms::ok())
}

/// Takes the queued lines, and the number of those that did not fit.
#[rustler::nif(schedule = "DirtyIo")]
fn take_log() -> (Vec<(LoggerLevel, String)>, u64) {
    let mut queue = BRIDGE.queue.lock();
    queue.notified = false;
    (std::mem::take(&mut queue.lines), std::mem::take(&mut queue.dropped))
}
