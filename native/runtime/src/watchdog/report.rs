//! Says what the threads of a stuck process are doing.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use super::record::{LastHolder, Sample, WaitKind};
use super::verdict::{Stall, Threads};

/// Further threads are only counted.
const MAX_DESCRIBED_THREADS: usize = 32;

/// A sentence for each thread that is stuck, blocked, holds an awaited lock or has a long task. Those
/// that compute come first, since the others may only be waiting for them.
pub(super) fn describe(
    threads: &Threads<'_>,
    stalls: &BTreeMap<u64, Stall>,
    timeout: Duration,
    command_name: fn(usize) -> &'static str,
) -> Vec<String> {
    let stall = |thread: &Sample| stalls.get(&thread.id).copied().unwrap_or_default();
    let is_looping = |thread: &Sample| stall(thread).looped() >= timeout;
    let holds_awaited_lock = |thread: &Sample| {
        threads.all.iter().any(|other| {
            matches!(other.wait_kind(), Some(WaitKind::Lock { holder, .. }) if holder.tag == thread.tag)
        })
    };
    let mut involved: Vec<&Sample> = (threads.all.iter())
        .filter(|it| {
            is_looping(it) || it.is_blocked() || threads.has_long_task(it) || holds_awaited_lock(it)
        })
        .collect();
    involved.sort_by_cached_key(|it| {
        Reverse((is_looping(it), holds_awaited_lock(it), stall(it).longest()))
    });
    let sentence = |thread: &Sample| {
        let mut text = name(thread, command_name);
        let _ = match thread.wait {
            _ if is_looping(thread) => {
                let seconds = stall(thread).computed.as_secs();
                write!(text, " has computed for {seconds} s without progress")
            }
            None => write!(text, " is running, or is in a system call"),
            Some(wait) => {
                let awaited = match wait.kind {
                    WaitKind::Rest => "sleeps".to_owned(),
                    WaitKind::Thread { what } => format!("waits for {what}"),
                    WaitKind::Lock { lock, holder } => {
                        let holder = holding(threads, holder, command_name);
                        format!("waits for the lock of {}, {holder},", short(lock.type_name))
                    }
                };
                write!(text, " {awaited} at {}:{}", wait.at.file(), wait.at.line())
            }
        };
        text
    };
    let described = involved.iter().take(MAX_DESCRIBED_THREADS).map(|thread| sentence(thread));
    let others = involved.len().checked_sub(MAX_DESCRIBED_THREADS).filter(|count| *count > 0);
    described.chain(others.map(|count| format!("{count} more threads are involved"))).collect()
}

fn name(thread: &Sample, command_name: fn(usize) -> &'static str) -> String {
    let id = thread.system.id.map(|id| format!("thread {id}"));
    let command = thread.command.map(|it| format!("running {}", command_name(it).to_uppercase()));
    let job = thread.job.map(str::to_owned);
    let details: Vec<String> = [id, command, job].into_iter().flatten().collect();
    let name = thread.name.as_deref().unwrap_or("a thread of the Erlang VM");
    if details.is_empty() { name.to_owned() } else { format!("{name} ({})", details.join(", ")) }
}

fn holding(
    threads: &Threads<'_>,
    holder: LastHolder,
    command_name: fn(usize) -> &'static str,
) -> String {
    let thread = threads.holder(holder).map(|thread| name(thread, command_name));
    let thread = thread.as_deref().unwrap_or("an unknown thread");
    match holder.is_reader {
        true => format!("held by readers, of which the last to take it was {thread}"),
        false => format!("held by {thread}"),
    }
}

/// A type's name without the paths of modules.
fn short(type_name: &str) -> String {
    let is_in_path = |it: char| it.is_alphanumeric() || it == '_' || it == ':';
    let paths = type_name.split_inclusive(|it| !is_in_path(it));
    paths.map(|path| path.rsplit("::").next().unwrap_or(path)).collect()
}
