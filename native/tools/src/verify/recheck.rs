//! Distinguishes persistent differences from keys that were changing when they were read.
//!
//! A key that differs is read again after a pause. It is equal as soon as both servers agree, and
//! different once neither has changed it through two pauses.

use std::collections::BTreeMap;
use std::time::Duration;

use super::report::{Report, Subject};
use super::server::Keys;
use super::side::Side;
use super::summary::Summary;

/// Rechecks without a change after which a difference counts.
const STABLE_ROUNDS: u32 = 2;
/// Rechecks after which a key that keeps changing is given up.
const MAX_ROUNDS: u32 = 8;
/// Memory that suspect keys may take before they have to be rechecked.
const MAX_BYTES: usize = 16 << 20;
/// Keys that are read together.
const BATCH_KEYS: usize = 500;

/// A database of A, and the one of B that it is compared with.
pub(super) type Databases = (u64, u64);

struct Suspect {
    summaries: [Summary; 2],
    stable_rounds: u32,
}

/// Compares keys over one connection to each server.
pub(super) struct Comparer<'c> {
    pub sides: [Side; 2],
    report: &'c Report,
    tolerance_ms: u64,
    pause: Duration,
    suspects: BTreeMap<Databases, BTreeMap<Vec<u8>, Suspect>>,
    bytes: usize,
}

impl<'c> Comparer<'c> {
    pub(super) fn new(
        sides: [Side; 2],
        report: &'c Report,
        tolerance_ms: u64,
        pause: Duration,
    ) -> Comparer<'c> {
        Comparer { sides, report, tolerance_ms, pause, suspects: BTreeMap::new(), bytes: 0 }
    }

    fn read(&mut self, dbs: Databases, keys: &[Vec<u8>]) -> Result<Vec<[Summary; 2]>, String> {
        let a = self.sides[0].summarize(dbs.0, keys)?;
        Ok(a.into_iter().zip(self.sides[1].summarize(dbs.1, keys)?).map(Into::into).collect())
    }

    pub(super) fn compare(&mut self, dbs: Databases, keys: Keys) -> Result<(), String> {
        if keys.is_empty() {
            return Ok(());
        }
        self.report.count_keys(keys.len() as u64);
        for (summaries, key) in self.read(dbs, &keys)?.into_iter().zip(keys) {
            if summaries[0].difference(&summaries[1], self.tolerance_ms).is_some() {
                self.bytes += key.len() + 2 * size_of::<Suspect>();
                let suspect = Suspect { summaries, stable_rounds: 0 };
                self.suspects.entry(dbs).or_default().insert(key, suspect);
            }
        }
        if self.bytes > MAX_BYTES { self.recheck_all() } else { Ok(()) }
    }

    /// Rechecks all suspect keys until each is equal, different or given up.
    pub(super) fn recheck_all(&mut self) -> Result<(), String> {
        for round in 1..=MAX_ROUNDS {
            if self.suspects.is_empty() {
                break;
            }
            std::thread::sleep(self.pause);
            for (dbs, suspects) in std::mem::take(&mut self.suspects) {
                let mut suspects = suspects.into_iter().peekable();
                while suspects.peek().is_some() {
                    self.recheck(
                        dbs,
                        suspects.by_ref().take(BATCH_KEYS).unzip(),
                        round == MAX_ROUNDS,
                    )?;
                }
            }
        }
        self.bytes = 0;
        Ok(())
    }

    fn recheck(
        &mut self,
        dbs: Databases,
        (keys, suspects): (Keys, Vec<Suspect>),
        is_last: bool,
    ) -> Result<(), String> {
        let again = self.read(dbs, &keys)?;
        for ((key, before), summaries) in keys.into_iter().zip(suspects).zip(again) {
            let differs = |a: &Summary, b: &Summary| a.difference(b, self.tolerance_ms);
            let Some(difference) = differs(&summaries[0], &summaries[1]) else { continue };
            let is_stable =
                [0, 1].iter().all(|&at| differs(&before.summaries[at], &summaries[at]).is_none());
            let stable_rounds = if is_stable { before.stable_rounds + 1 } else { 0 };
            if stable_rounds == STABLE_ROUNDS {
                self.report.add_difference(Subject::Key(dbs.0, key), difference);
            } else if is_last {
                self.report.add_changing(Subject::Key(dbs.0, key), &difference);
            } else {
                let suspect = Suspect { summaries, stable_rounds };
                self.suspects.entry(dbs).or_default().insert(key, suspect);
            }
        }
        Ok(())
    }

    pub(super) fn compare_libraries(&mut self) -> Result<(), String> {
        for round in 0..=STABLE_ROUNDS {
            let (a, b) = (self.sides[0].libraries()?, self.sides[1].libraries()?);
            if a == b {
                break;
            }
            if round < STABLE_ROUNDS {
                std::thread::sleep(self.pause);
                continue;
            }
            for name in a.keys().chain(b.keys().filter(|name| !a.contains_key(*name))) {
                let difference = match (a.get(name), b.get(name)) {
                    (None, _) => "missing in A",
                    (_, None) => "missing in B",
                    (a, b) if a != b => "code differs",
                    _ => continue,
                };
                self.report.add_difference(Subject::Library(name.clone()), difference.into());
            }
        }
        Ok(())
    }
}
