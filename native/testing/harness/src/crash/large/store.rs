//! A store with more data than memory: its writers' histories, and the writes that must survive.

use std::thread;
use std::time::{Duration, Instant};

use super::check::check;
use super::maintenance::maintain;
use super::model::Entry;
use super::observe::{Observed, check_scan, observe};
use super::op::{EXPIRING_EVERY, Index};
use super::owner::Owner;
use super::{reader, writer};
use crate::crash::load::Load;
use crate::rng::Rng;

/// The size of a store and its clients.
#[derive(Debug, Clone, Copy)]
pub struct LargePlan {
    /// Writing connections, at most [`crate::crash::MAX_WRITERS`].
    pub writers: usize,
    /// Reading connections.
    pub readers: usize,
    /// Keys of all writers together. A value has 2,050 bytes on average.
    pub keys: u32,
    /// Whether to request checkpoints and compactions at random moments.
    pub maintenance: bool,
}

/// The writes that must have survived a crash.
#[derive(Debug, Clone)]
pub struct RequiredWrites {
    /// Only writes acknowledged before this time count; all acknowledged writes if `None`.
    before: Option<Instant>,
    /// The latest command of each writer whose value a reader was shown.
    shown: Vec<u64>,
}

/// A store's contents as read from the server, verified against its writers' histories.
pub struct Verified(Vec<Vec<Option<Entry>>>);

/// A store's keys, by the writers who own them.
pub struct LargeStore {
    plan: LargePlan,
    owners: Vec<Owner>,
    rng: Rng,
    reads: u64,
}

impl LargeStore {
    /// A store that is still empty.
    pub fn new(plan: LargePlan, rng: Rng) -> LargeStore {
        let keys = plan.keys / plan.writers as Index;
        let keys = keys.next_multiple_of(EXPIRING_EVERY);
        let owners = (0..plan.writers).map(|writer| Owner::new(writer, keys)).collect();
        LargeStore { plan, owners, rng, reads: 0 }
    }

    /// Sets every key once, on the server at `port`.
    ///
    /// # Errors
    /// The server refuses a write.
    pub fn fill(&mut self, port: u16) -> Result<(), String> {
        let results = thread::scope(|scope| {
            let threads: Vec<_> = self
                .owners
                .iter_mut()
                .map(|owner| scope.spawn(move || writer::fill(port, owner)))
                .collect();
            threads.into_iter().map(|thread| thread.join()).collect::<Vec<_>>()
        });
        results.into_iter().try_for_each(joined)
    }

    /// Puts the server at `port` under load for `time`, and then calls `end`, which stops it.
    /// Returns the result of `end`, and the writes that must have survived.
    ///
    /// # Errors
    /// The server misbehaved before `end` was called.
    pub fn load<R>(
        &mut self,
        port: u16,
        time: Duration,
        end: impl FnOnce(&Halt<'_>) -> R,
    ) -> Result<(R, RequiredWrites), String> {
        let load = Load::new(port, self.plan.writers);
        let keys = self.owners.first().map_or(0, |owner| owner.base.keys());
        let readers: Vec<Rng> = (0..self.plan.readers).map(|_| self.rng.fork()).collect();
        let maintenance = self.plan.maintenance.then(|| self.rng.fork());
        let writers: Vec<Rng> = self.owners.iter().map(|_| self.rng.fork()).collect();
        let halt = Halt { load: &load };
        let (result, threads) = thread::scope(|scope| {
            let load = &load;
            let mut threads = Vec::new();
            for (owner, rng) in self.owners.iter_mut().zip(writers) {
                threads.push(scope.spawn(move || writer::write(load, owner, rng)));
            }
            for rng in readers {
                threads.push(scope.spawn(move || reader::read(load, keys, rng)));
            }
            if let Some(rng) = maintenance {
                threads.push(scope.spawn(move || maintain(load, rng)));
            }
            thread::sleep(time);
            let result = end(&halt);
            load.stop();
            (result, threads.into_iter().map(|thread| thread.join()).collect::<Vec<_>>())
        });
        threads.into_iter().try_for_each(joined)?;
        self.reads += load.reads();
        Ok((result, halt.proof(None)))
    }

    /// Requires all acknowledged writes, for use when none is in flight.
    pub fn everything(&self) -> RequiredWrites {
        RequiredWrites { before: None, shown: vec![0; self.owners.len()] }
    }

    /// Compares all data on the server at `port` with the writers' histories. If `scan` is set,
    /// also checks the keys that SCAN lists.
    ///
    /// # Errors
    /// A description of the violation.
    pub fn verify(
        &self,
        port: u16,
        proof: &RequiredWrites,
        scan: bool,
    ) -> Result<Verified, String> {
        let observed = thread::scope(|scope| {
            let observe = |owner: &Owner| {
                let (writer, keys) = (owner.writer, owner.base.keys());
                scope.spawn(move || observe(port, writer, keys))
            };
            let threads: Vec<_> = self.owners.iter().map(observe).collect();
            threads.into_iter().map(|thread| thread.join()).collect::<Vec<_>>()
        });
        let observed: Vec<Observed> =
            observed.into_iter().map(joined).collect::<Result<_, String>>()?;
        for (owner, seen) in self.owners.iter().zip(&observed) {
            check(owner, seen, proof.needed(owner))?;
        }
        if scan {
            check_scan(port, &observed)?;
        }
        Ok(Verified(observed.into_iter().map(|seen| seen.entries).collect()))
    }

    /// Resets the writers' histories, with the verified data as the base.
    pub fn restart(&mut self, verified: Verified) {
        for (owner, entries) in self.owners.iter_mut().zip(verified.0) {
            owner.restart(entries);
        }
    }

    /// The numbers of acknowledged and of unacknowledged commands since the last
    /// [`LargeStore::restart`].
    pub fn counts(&self) -> (u64, u64) {
        let acknowledged: usize = self.owners.iter().map(|owner| owner.acknowledged).sum();
        let sent: usize = self.owners.iter().map(|owner| owner.sent.len()).sum();
        (acknowledged as u64, (sent - acknowledged) as u64)
    }

    /// Number of values that readers saw.
    pub fn reads(&self) -> u64 {
        self.reads
    }

    /// Total bytes of all values at the last check.
    pub fn bytes(&self) -> u64 {
        self.owners.iter().map(|owner| owner.base.bytes()).sum()
    }
}

/// The load on a server that is about to be stopped.
pub struct Halt<'a> {
    load: &'a Load,
}

impl Halt<'_> {
    /// Stops the load. From now on, closed connections are expected.
    pub fn announce(&self) {
        self.load.stop();
    }

    /// Requires only the writes acknowledged or seen so far. The server must not be answering at
    /// this moment.
    pub fn until_now(&self) -> RequiredWrites {
        self.proof(Some(Instant::now()))
    }

    fn proof(&self, before: Option<Instant>) -> RequiredWrites {
        let shown = (0..self.load.writers).map(|writer| self.load.shown(writer)).collect();
        RequiredWrites { before, shown }
    }
}

impl RequiredWrites {
    /// How many of a writer's commands must have survived.
    fn needed(&self, owner: &Owner) -> usize {
        let acknowledged = match self.before {
            None => owner.acknowledged,
            Some(time) => owner.acknowledged_before(time),
        };
        let shown = self.shown.get(owner.writer).copied().unwrap_or(0);
        acknowledged.max(owner.up_to(shown))
    }
}

/// The result of a thread.
fn joined<T>(result: thread::Result<Result<T, String>>) -> Result<T, String> {
    result.unwrap_or_else(|_| Err("a thread of the test panicked".to_owned()))
}
