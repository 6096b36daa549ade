//! Lets a simulation see which branches it has reached, and switch on deliberate faults.
//!
//! The state belongs to one simulation, so tests that share a process do not affect each other.
//! Without the feature `simulation`, the marks, [`delay`] and [`is_broken`] compile to nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::task;

/// How often each mark has been passed.
pub type Marks = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(super) struct Probes {
    marks: Marks,
    faults: BTreeSet<&'static str>,
    delays: Option<Delays>,
}

/// Decides for how long a thread stops at the named place, if at all.
pub type Delays = Box<dyn FnMut(&'static str) -> Option<Duration> + Send>;

/// A place where a thread can be delayed although it waits for nothing, as on a busy machine. Has
/// an effect only after [`set_delays`].
#[inline(always)]
pub fn delay(place: &'static str) {
    if let Some(task) = task::current()
        && let Some(duration) = task.with_probes(|probes| probes.delays.as_mut()?(place))
    {
        crate::thread::sleep(duration);
    }
}

/// Sets the delays for all threads of the simulation.
///
/// # Panics
/// Outside of a simulation.
pub fn set_delays(delays: Option<Delays>) {
    task::current().expect("a simulation is running").with_probes(|probes| probes.delays = delays);
}

/// Counts a branch. Does nothing outside of a simulation.
#[inline(always)]
pub fn mark(name: &'static str) {
    if let Some(task) = task::current() {
        task.with_probes(|probes| *probes.marks.entry(name).or_default() += 1);
    }
}

/// Like [`mark`], if `has_arisen` says so. That is called only in a simulation, and must have no
/// effect, or a seed would give another run there.
#[inline(always)]
pub fn mark_if(name: &'static str, has_arisen: impl FnOnce() -> bool) {
    if super::is_active() && has_arisen() {
        mark(name);
    }
}

/// Whether the running simulation has switched this fault on.
#[inline(always)]
pub fn is_broken(name: &'static str) -> bool {
    task::current().is_some_and(|task| task.with_probes(|probes| probes.faults.contains(name)))
}

/// Switches a fault on or off for all threads of the simulation.
///
/// # Panics
/// Outside of a simulation.
pub fn set_broken(name: &'static str, is_broken: bool) {
    task::current().expect("a simulation is running").with_probes(|probes| {
        if is_broken { probes.faults.insert(name) } else { probes.faults.remove(name) }
    });
}

/// The marks that have been passed since the last call.
///
/// # Panics
/// Outside of a simulation.
pub fn take_marks() -> Marks {
    let task = task::current().expect("a simulation is running");
    task.with_probes(|probes| std::mem::take(&mut probes.marks))
}
