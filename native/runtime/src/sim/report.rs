//! Describes the threads of a simulation that has failed.

use std::backtrace::Backtrace;
use std::fmt::Write;

use super::locks::{Locks, Mode, Waiter};
use super::scheduler::{Event, Scheduler};

/// The number of functions that are shown of one thread.
const MAX_CALLERS: usize = 8;
/// Functions that begin like this do not say where a thread waits.
const UNINFORMATIVE: [&str; 7] =
    ["std::", "core::", "alloc::", "lock_api::", "parking_lot", "ferric_runtime::", "test::"];

/// The innermost functions of the calling thread outside of this crate, each on a line.
pub(super) fn callers() -> String {
    let trace = Backtrace::force_capture().to_string();
    let is_informative = |name: &&str| {
        let path = name.trim_start_matches('<');
        let is_library = UNINFORMATIVE.iter().any(|start| path.starts_with(start));
        path.contains("::") && (!is_library || path.contains("::tests::"))
    };
    let names = trace.lines().filter_map(|line| Some(line.split_once(": ")?.1));
    let mut text = String::new();
    for name in names.filter(is_informative).take(MAX_CALLERS) {
        let _ = write!(text, "\n      in {name}");
    }
    text
}

/// What each thread but `running` waits for, and where if it has noted that.
pub(super) fn threads(scheduler: &Scheduler, locks: &Locks, running: Option<usize>) -> String {
    let mut text = String::new();
    for (&id, entry) in scheduler.threads.iter().filter(|(id, _)| Some(**id) != running) {
        let state = match (locks.waiter(id), entry.event) {
            (Some(waiter), _) => lock_wait(scheduler, locks, waiter),
            (None, Event::Nothing) => "can run".into(),
            (None, Event::Timer) => "sleeps".into(),
            (None, Event::Notification(_)) => "waits for a condition variable".into(),
            (None, Event::Unpark) => "is parked".into(),
            (None, Event::Exit(other)) => format!("waits for {} to end", scheduler.name(other)),
            (None, Event::Progress(what, _)) => format!("waits for {what}"),
            (None, Event::Idle) => "waits until the others are idle".into(),
        };
        let has_timeout = entry.deadline.is_some() && entry.event != Event::Timer;
        let timeout = if has_timeout { ", with a timeout" } else { "" };
        let callers = entry.callers.as_deref().unwrap_or_default();
        let _ = write!(text, "\n  {} {state}{timeout}{callers}", scheduler.name(id));
    }
    text
}

fn lock_wait(scheduler: &Scheduler, locks: &Locks, waiter: Waiter) -> String {
    let purpose = if waiter.mode == Mode::Shared { " to read" } else { "" };
    let holder = match locks.holder(waiter.lock) {
        Some(it) if it.is_alone => format!(", held by {}", scheduler.name(it.thread)),
        Some(it) => format!(", held by readers, of which {} came last", scheduler.name(it.thread)),
        None => String::new(),
    };
    format!("waits for {}{purpose}{holder}", waiter.lock)
}
