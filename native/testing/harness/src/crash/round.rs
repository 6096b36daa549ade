//! A round: start, check what survived the last one, load, stop.

use std::fmt;
use std::ops::AddAssign;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use super::check::{Promise, Shared, check};
use super::dump::dump;
use super::journal::Journal;
use super::load::Load;
use super::{reader, writer};
use crate::client::{Client, ClientError};
use crate::rng::Rng;
use crate::server::{Durability, Product, Server, ServerError, Settings};

/// How long a clean stop may take.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The window of acknowledged writes that may be lost when replies do not wait for the disk.
const ASYNC_LOSS: Duration = Duration::from_secs(1);

/// The shortest and the longest time under load, in milliseconds.
const LOAD_MS: (u64, u64) = (5, 2000);

/// Maximum time before an interrupted start is killed, in milliseconds.
const INTERRUPTED_START_MS: u64 = 1500;

/// The test's parameters.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The server under test.
    pub product: Product,
    /// The durability that the server is configured with.
    pub durability: Durability,
    /// The durability that the checks require.
    pub claimed: Durability,
    /// Writing connections, at most [`super::MAX_WRITERS`].
    pub writers: usize,
    /// Reading connections.
    pub readers: usize,
}

/// How a round ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// With SIGKILL.
    Kill,
    /// With SIGTERM, which must be a clean stop.
    Terminate,
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Stop::Kill => "SIGKILL",
            Stop::Terminate => "SIGTERM",
        })
    }
}

/// Rounds with one store.
pub trait Rounds {
    /// Starts the server, checks its recovered data, and puts it under load until it is stopped.
    ///
    /// # Errors
    /// See [`Failure`].
    fn round(&mut self, stop: Stop) -> Result<(), Failure>;

    /// Checks the last round's data, and stops the server cleanly.
    ///
    /// # Errors
    /// See [`Failure`].
    fn finish(&mut self) -> Result<(), Failure>;

    /// Whether the store has become too large for more rounds.
    fn is_oversized(&self) -> bool;

    /// The statistics so far.
    fn outcome(&self) -> Outcome;
}

/// Why a round failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The server violated a guarantee.
    #[error("{0}")]
    Broken(String),
    /// The server did not start or stop.
    #[error(transparent)]
    Server(#[from] ServerError),
}

/// Statistics over all rounds.
#[derive(Debug, Clone, Copy, Default)]
pub struct Outcome {
    /// Acknowledged writes that were checked.
    pub acknowledged: u64,
    /// Writes that had been sent and not acknowledged when the server was stopped.
    pub in_flight: u64,
    /// Values that readers saw.
    pub reads: u64,
    /// Starts that were killed before or right after they finished.
    pub interrupted_starts: u64,
    /// Clean stops.
    pub terminated: u64,
    /// Rounds with data larger than memory.
    pub large_rounds: u64,
    /// Records read from disk for commands in those rounds.
    pub cold_reads: u64,
    /// Compactions in those rounds.
    pub merges: u64,
    /// Checkpoints in those rounds.
    pub checkpoints: u64,
}

impl AddAssign for Outcome {
    fn add_assign(&mut self, other: Outcome) {
        self.acknowledged += other.acknowledged;
        self.in_flight += other.in_flight;
        self.reads += other.reads;
        self.interrupted_starts += other.interrupted_starts;
        self.terminated += other.terminated;
        self.large_rounds += other.large_rounds;
        self.cold_reads += other.cold_reads;
        self.merges += other.merges;
        self.checkpoints += other.checkpoints;
    }
}

/// A store and its writers' journals.
pub struct Test {
    plan: Plan,
    data_dir: PathBuf,
    rng: Rng,
    journals: Vec<Journal>,
    shared: Shared,
    last: Option<Last>,
    outcome: Outcome,
}

/// The previous round, not yet checked.
struct Last {
    load: Load,
    promise: Promise,
    clean: bool,
}

impl Test {
    /// A test of a store in an empty directory.
    pub fn new(plan: Plan, data_dir: PathBuf, rng: Rng) -> Test {
        let journals = (0..plan.writers).map(Journal::new).collect();
        let outcome = Outcome::default();
        Test { plan, data_dir, rng, journals, shared: Shared::new(), last: None, outcome }
    }

    fn start_and_check(&mut self) -> Result<Server, Failure> {
        let clean = self.last.as_ref().is_some_and(|last| last.clean);
        while !clean && self.last.is_some() && self.rng.chance(20) {
            self.interrupt_a_start()?;
        }
        let server = Server::start(random_settings(&self.plan, &self.data_dir, &mut self.rng))?;
        self.check(server.connect())?;
        Ok(server)
    }

    fn interrupt_a_start(&mut self) -> Result<(), Failure> {
        let server = Server::spawn(random_settings(&self.plan, &self.data_dir, &mut self.rng))?;
        thread::sleep(Duration::from_millis(self.rng.below(INTERRUPTED_START_MS)));
        server.kill();
        self.outcome.interrupted_starts += 1;
        Ok(())
    }

    /// Checks a server's data against the replies that clients got under the last load.
    pub(crate) fn check(&mut self, client: Result<Client, ClientError>) -> Result<(), Failure> {
        let failed = |error| Failure::Broken(format!("reading what survived: {error}"));
        let mut client = client.map_err(failed)?;
        let found = dump(&mut client, self.plan.writers).map_err(failed)?;
        if let Some(last) = self.last.take() {
            let checked = check(&found, &self.journals, &self.shared, &last.load, last.promise);
            checked.map_err(Failure::Broken)?;
        }
        for (journal, actual) in self.journals.iter_mut().zip(found.writers) {
            journal.restart(actual);
        }
        self.shared = found.shared;
        Ok(())
    }

    fn count(&mut self, load: &Load, stop: Stop) {
        for journal in &self.journals {
            self.outcome.acknowledged += journal.acknowledged as u64;
            self.outcome.in_flight += (journal.sent.len() - journal.acknowledged) as u64;
        }
        self.outcome.reads += load.reads();
        self.outcome.terminated += u64::from(stop == Stop::Terminate);
    }

    /// Writes and reads at `port` for a random time, then calls `end` to stop the server under that
    /// load.
    pub(crate) fn under_load(
        &mut self,
        port: u16,
        stop: Stop,
        end: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let load = Load::new(port, self.plan.writers);
        let time = Duration::from_millis(self.rng.between(LOAD_MS.0, LOAD_MS.1));
        let seeds: Vec<Rng> =
            (0..self.plan.writers + self.plan.readers).map(|_| self.rng.fork()).collect();
        let journals = &mut self.journals;
        let (stopped, threads) = thread::scope(|scope| {
            let (writer_seeds, reader_seeds) = seeds.split_at(journals.len());
            let load = &load;
            let mut threads = Vec::new();
            for (journal, rng) in journals.iter_mut().zip(writer_seeds) {
                threads.push(scope.spawn(move || writer::write(load, journal, rng.clone())));
            }
            for rng in reader_seeds {
                threads.push(scope.spawn(move || reader::read(load, rng.clone())));
            }
            thread::sleep(time);
            load.stop();
            let at = Instant::now();
            let stopped = end().map(|()| at);
            let results: Vec<_> = threads.into_iter().map(|thread| thread.join()).collect();
            (stopped, results)
        });
        let stopped = stopped?;
        for result in threads {
            let result = result.map_err(|_| "a thread of the test panicked".to_owned());
            result.and_then(|result| result).map_err(Failure::Broken)?;
        }
        self.count(&load, stop);
        let promise = match (self.plan.claimed, stop) {
            (Durability::Synced, _) | (_, Stop::Terminate) => Promise::Everything,
            _ => Promise::Before(stopped.checked_sub(ASYNC_LOSS).unwrap_or(stopped)),
        };
        self.last = Some(Last { load, promise, clean: stop == Stop::Terminate });
        Ok(())
    }
}

impl Rounds for Test {
    fn round(&mut self, stop: Stop) -> Result<(), Failure> {
        let server = self.start_and_check()?;
        self.under_load(server.port(), stop, || end(server, stop))
    }

    fn finish(&mut self) -> Result<(), Failure> {
        let server = self.start_and_check()?;
        end(server, Stop::Terminate)
    }

    /// The store has too few keys to grow.
    fn is_oversized(&self) -> bool {
        false
    }

    fn outcome(&self) -> Outcome {
        self.outcome
    }
}

/// Random settings for each start; they must not affect the data.
pub(super) fn random_settings(plan: &Plan, data_dir: &Path, rng: &mut Rng) -> Settings {
    let mut settings = Settings::new(plan.product.clone(), plan.durability, data_dir.to_owned());
    settings.io = *rng.pick(&["auto", "uring", "posix"]);
    settings.shards = *rng.pick(&[0, 1, 2, 3, 8]);
    if let Product::Release(_) = settings.product {
        let page_size = *rng.pick(&["0", "256", "2048"]);
        settings.more.push(("FERRICSTORE_PAGE_SIZE".to_owned(), page_size.to_owned()));
    }
    settings
}

/// Stops a server.
pub(super) fn end(server: Server, stop: Stop) -> Result<(), Failure> {
    match stop {
        Stop::Kill => {
            server.kill();
            Ok(())
        }
        Stop::Terminate => {
            server.terminate();
            let (status, output) = server.wait(STOP_TIMEOUT)?;
            if status.success() {
                return Ok(());
            }
            Err(Failure::Broken(format!("SIGTERM ended the server with {status}\n{output}")))
        }
    }
}
