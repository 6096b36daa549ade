//! The cost of keys during a HOTKEYS session: the time of their commands, and their traffic.
//!
//! Without a session, a batch of commands costs one atomic load. Each metric is a weighted
//! Misra-Gries summary: exact up to [`MAX_KEYS`] keys, and a lower bound beyond.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::slot::slot_of;
use ferric_commands::table::{CommandEntry, keys_of};
use ferric_engine::sort::sort_by_key;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::{Mutex, MutexGuard};

use crate::base::platform::{Os, Platform};

/// Keys that a metric counts at a time, and bytes that are kept of a key.
const MAX_KEYS: usize = 4096;
const KEY_BYTES: usize = 256;

/// Keys of one command that are counted.
const KEYS_PER_COMMAND: usize = 256;

/// The session, if there has been one since the last reset.
#[derive(Default)]
pub struct KeyProfile {
    on: AtomicBool,
    session: Mutex<Option<Profile>>,
}

/// The time and the bytes of commands.
#[derive(Clone, Copy, Default)]
pub struct Cost {
    pub time: Duration,
    pub bytes: u64,
}

impl Cost {
    fn add(&mut self, other: Cost) {
        (self.time, self.bytes) = (self.time + other.time, self.bytes + other.bytes);
    }
}

/// The settings and results of a session.
#[derive(Default)]
pub struct Profile {
    /// Nanoseconds and bytes by key, if requested.
    pub by_time: Option<Summary>,
    pub by_bytes: Option<Summary>,
    /// How many keys are reported.
    pub count: usize,
    /// One in this many commands is counted by key.
    pub ratio: u32,
    /// Only keys of these slots count; all if there are none.
    pub slots: BTreeSet<u16>,
    /// Unix milliseconds. While the session runs, the end is its scheduled stop time.
    pub start_ms: u64,
    pub end_ms: u64,
    /// The process's user and system seconds: the values at the start while the session runs, and
    /// the totals for the session afterwards.
    pub cpu: (f64, f64),
    pub is_running: bool,
    pub all: Cost,
    /// The cost of the commands on the selected slots, and of the sampled ones among them.
    pub selected: Cost,
    pub sampled: Cost,
}

impl Profile {
    /// The user and system seconds of the process during the session.
    pub fn cpu_seconds(&self) -> (f64, f64) {
        let (user, system) = cpu_now();
        if self.is_running { (user - self.cpu.0, system - self.cpu.1) } else { self.cpu }
    }

    pub fn stop(&mut self, now_ms: u64) {
        self.cpu = self.cpu_seconds();
        (self.end_ms, self.is_running) = (self.end_ms.min(now_ms), false);
    }
}

fn cpu_now() -> (f64, f64) {
    Os::cpu_time().map_or((0.0, 0.0), |time| (time.user, time.system))
}

/// Weights by key.
#[derive(Default)]
pub struct Summary(HashMap<Box<[u8]>, u64>);

impl Summary {
    fn add(&mut self, key: &[u8], weight: u64) {
        let key = &key[..key.len().min(KEY_BYTES)];
        if let Some(sum) = self.0.get_mut(key) {
            *sum += weight;
            return;
        }
        self.0.insert(key.into(), weight);
        if self.0.len() > MAX_KEYS {
            let mut weights: Vec<u64> = self.0.values().copied().collect();
            let median = *weights.select_nth_unstable(MAX_KEYS / 2).1;
            self.0.retain(|_, sum| {
                *sum = sum.saturating_sub(median);
                *sum > 0
            });
        }
    }

    /// The heaviest keys, the heaviest first.
    pub fn top(&self, count: usize) -> Vec<(&[u8], u64)> {
        let mut all: Vec<_> = self.0.iter().map(|(key, weight)| (&**key, *weight)).collect();
        sort_by_key(&mut all, |(key, weight)| (std::cmp::Reverse(*weight), *key));
        all.truncate(count);
        all
    }
}

impl KeyProfile {
    /// Whether to pass commands to [`KeyProfile::count`].
    #[inline]
    pub fn is_on(&self) -> bool {
        self.on.load(Relaxed)
    }

    /// Returns the session, after stopping it if its time is over.
    pub fn session(&self, now_ms: u64) -> MutexGuard<'_, Option<Profile>> {
        let mut session = self.session.lock();
        if let Some(profile) = session.as_mut().filter(|it| it.is_running && it.end_ms <= now_ms) {
            profile.stop(now_ms);
        }
        // A session that was stopped by a command switches this off at the next command.
        if self.is_on() && !session.as_ref().is_some_and(|profile| profile.is_running) {
            self.on.store(false, Relaxed);
        }
        session
    }

    /// Replaces the session that [`KeyProfile::session`] has returned with a new one.
    pub fn start(&self, session: &mut Option<Profile>, profile: Profile) {
        *session = Some(Profile { cpu: cpu_now(), is_running: true, ..profile });
        self.on.store(true, Relaxed);
    }

    /// Divides a command's cost among its keys. One that `is_nested` is part of the sum of its
    /// EXEC.
    #[cold]
    pub fn count(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
        cost: Cost,
        is_nested: bool,
        now_ms: u64,
    ) {
        let keys = keys_of(entry, args).unwrap_or_default();
        let mut session = self.session(now_ms);
        let Some(profile) = session.as_mut().filter(|profile| profile.is_running) else { return };
        if !is_nested {
            profile.all.add(cost);
        }
        let names = keys.iter().take(KEYS_PER_COMMAND).map(|key| args[key.position]);
        let is_selected =
            |key: &&[u8]| profile.slots.is_empty() || profile.slots.contains(&slot_of(key));
        let names: Vec<&[u8]> = names.filter(is_selected).collect();
        if names.is_empty() {
            return;
        }
        profile.selected.add(cost);
        if fastrand::u32(..profile.ratio) != 0 {
            return;
        }
        profile.sampled.add(cost);
        let weights = [cost.time.as_nanos() as u64, cost.bytes];
        for (summary, weight) in
            [&mut profile.by_time, &mut profile.by_bytes].into_iter().zip(weights)
        {
            let Some(summary) = summary else { continue };
            names.iter().for_each(|name| summary.add(name, weight / keys.len() as u64));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heavy_key_stays_on_top_of_more_keys_than_are_kept() {
        let mut summary = Summary::default();
        for n in 0..20_000u32 {
            summary.add(&n.to_le_bytes(), 100);
            summary.add(b"heavy", 1);
        }
        assert!(summary.0.len() <= MAX_KEYS);
        assert!(matches!(summary.top(1)[..], [(b"heavy", 19_000..=20_000)]));
    }
}
