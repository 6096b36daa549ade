//! Runs native code when an Erlang process ends. No other module may monitor a process.
//!
//! A monitor does not keep its resource alive, yet `Process.info(pid, :monitored_by)` returns a
//! reference to that resource. If its count was already zero, it is then destroyed twice. Removing
//! the monitor first does not suffice, because that is a signal which the process handles later. So
//! one resource that is never freed has all monitors, one for each process until it ends.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use rustler::types::LocalPid;
use rustler::{Env, Monitor, Resource, ResourceArc};

static WATCHER: LazyLock<ResourceArc<Watcher>> = LazyLock::new(|| Watcher::default().into());

type Action = Box<dyn FnOnce(Env<'_>) + Send>;

#[derive(Default)]
struct Watcher {
    /// Every monitored process, with its actions by their IDs. Actions run and are dropped without
    /// this lock, because they may own an [`ExitHook`].
    processes: Mutex<BTreeMap<LocalPid, BTreeMap<u64, Action>>>,
    next_id: AtomicU64,
}

#[rustler::resource_impl]
impl Resource for Watcher {
    const IMPLEMENTS_DOWN: bool = true;

    fn down<'a>(&'a self, env: Env<'a>, pid: LocalPid, _monitor: Monitor) {
        let actions = self.processes.lock().remove(&pid).unwrap_or_default();
        for action in actions.into_values() {
            // Unwinding into the VM would abort it.
            if catch_unwind(AssertUnwindSafe(|| action(env))).is_err() {
                log::error!("cannot release all that an ended process held");
            }
        }
    }
}

/// An action that waits for the end of a process. Dropping this cancels it.
#[must_use]
pub(crate) struct ExitHook {
    pid: LocalPid,
    id: u64,
}

impl ExitHook {
    /// Has `action` run on a scheduler when the calling process ends. `None` if that has already
    /// been killed, which a dirty call can outlast.
    pub(crate) fn new(
        env: Env<'_>,
        action: impl FnOnce(Env<'_>) + Send + 'static,
    ) -> Option<ExitHook> {
        let pid = env.pid();
        let id = WATCHER.next_id.fetch_add(1, Ordering::Relaxed);
        // Held until the action is listed, so that `down` cannot miss it.
        let mut processes = WATCHER.processes.lock();
        if !processes.contains_key(&pid) {
            env.monitor(&WATCHER, &pid)?;
        }
        processes.entry(pid).or_default().insert(id, Box::new(action));
        Some(ExitHook { pid, id })
    }
}

impl Drop for ExitHook {
    fn drop(&mut self) {
        let mut processes = WATCHER.processes.lock();
        let action = processes.get_mut(&self.pid).and_then(|actions| actions.remove(&self.id));
        drop(processes);
        drop(action);
    }
}
