//! `verify`: compares two servers key by key.
//!
//! One thread scans both servers and hands out batches of names. Workers read each key of A from
//! both servers, and look up each key of B in A. No set of all names is ever kept.

mod options;
mod probe;
mod recheck;
mod reply;
mod report;
mod server;
mod side;
mod summary;

use std::ffi::OsString;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};

use crate::client::Endpoint;
use crate::progress::Counter;
use crate::{EXIT_FAILED, EXIT_OK, Outcome, print};
pub(crate) use options::HELP;
use options::Options;
use recheck::{Comparer, Databases};
use report::Report;
use server::Keys;
use side::Side;

/// Each worker has its own connections to both servers, so that neither server waits for the other.
const WORKERS: usize = 4;
/// Redis 6 neither reports nor replicates exact expiry times.
const REDIS_6_TOLERANCE_MS: u64 = 1000;

/// Key names from a scan.
struct Batch {
    databases: Databases,
    keys: Keys,
    is_of_b: bool,
}

/// Runs the command and returns its exit status.
pub(crate) fn run(args: &[OsString]) -> u8 {
    let outcome = options::parse(args).and_then(|options| match options {
        None => Ok((HELP.into(), EXIT_OK)),
        Some(options) => Ok(compare(&options)?.finish(options.json)),
    });
    match outcome {
        Ok((text, status)) => print(&text, status),
        Err(error) => {
            eprintln!("ferricstore verify: {error}");
            EXIT_FAILED
        }
    }
}

/// Whether two servers have the same keys and libraries.
pub(crate) fn are_equal(endpoints: &[Endpoint; 2]) -> Outcome<bool> {
    let options = Options { endpoints: endpoints.clone(), ..Options::default() };
    Ok(compare(&options)?.finish(false).1 == EXIT_OK)
}

fn connect(options: &Options) -> Result<[Side; 2], String> {
    let [a, b] = &options.endpoints;
    Ok([Side::open(a, options.retry)?, Side::open(b, options.retry)?])
}

fn compare(options: &Options) -> Outcome<Report> {
    let mut scanners = connect(options)?;
    let features = [scanners[0].detect_features()?, scanners[1].detect_features()?];
    refuse_one_store(options, &scanners)?;
    let is_current = features.iter().all(|it| it.expiry_time);
    let default_tolerance_ms = if is_current { 0 } else { REDIS_6_TOLERANCE_MS };
    let tolerance_ms = options.expiry_tolerance_ms.unwrap_or(default_tolerance_ms);
    let report = Report::new(options.show);
    let mut comparers = Vec::new();
    for _ in 0..WORKERS {
        let mut sides = connect(options)?;
        for (side, features) in sides.iter_mut().zip(features) {
            side.set_features(probe::Features { stream_counters: is_current, ..features });
        }
        comparers.push(Comparer::new(sides, &report, tolerance_ms, options.recheck));
    }
    if options.databases.is_empty() {
        comparers[0].compare_libraries()?;
    }
    let (sender, receiver) = sync_channel(WORKERS);
    let (receiver, failed) = (Arc::new(Mutex::new(receiver)), &AtomicBool::new(false));
    std::thread::scope(|scope| {
        let mut workers = Vec::new();
        for comparer in comparers {
            let receiver = Arc::clone(&receiver);
            workers.push(scope.spawn(move || {
                work(comparer, &receiver, failed).inspect_err(|_| failed.store(true, Relaxed))
            }));
        }
        // Sending fails once the last worker has ended.
        drop(receiver);
        let mut outcome = scan(options, &mut scanners, sender, &report);
        failed.fetch_or(outcome.is_err(), Relaxed);
        for worker in workers {
            outcome = outcome.and(worker.join().unwrap_or_else(|_| Err("internal error".into())));
        }
        outcome
    })?;
    Ok(report)
}

/// A database always equals itself, which would look like a successful migration.
fn refuse_one_store(options: &Options, [a, b]: &[Side; 2]) -> Result<(), String> {
    let pairs = &options.databases;
    let has_twins = pairs.is_empty() || pairs.iter().any(|(of_a, of_b)| of_a == of_b);
    match a.is_same_store(b) && has_twins && !options.allows_same {
        true => {
            Err("A and B are the same server or cluster; --allow-same compares them anyway".into())
        }
        false => Ok(()),
    }
}

fn scan(
    options: &Options,
    [a, b]: &mut [Side; 2],
    sender: SyncSender<Batch>,
    report: &Report,
) -> Result<(), String> {
    let mut pairs = options.databases.clone();
    if pairs.is_empty() {
        let used = [0].into_iter().chain(a.databases()?).chain(b.databases()?);
        pairs.extend(used.map(|db| (db, db)));
    }
    let mut progress = Counter::new(options.progress);
    for databases in pairs {
        for (side, db, is_of_b) in [(&mut *a, databases.0, false), (&mut *b, databases.1, true)] {
            side.scan(db, |keys| {
                progress.show(|| format!("{} keys compared", report.keys()));
                sender.send(Batch { databases, keys, is_of_b }).is_ok()
            })?;
        }
    }
    Ok(())
}

fn work(
    mut comparer: Comparer<'_>,
    batches: &Mutex<Receiver<Batch>>,
    failed: &AtomicBool,
) -> Result<(), String> {
    let next = || batches.lock().ok()?.recv().ok().filter(|_| !failed.load(Relaxed));
    while let Some(Batch { databases, keys, is_of_b }) = next() {
        let keys = if is_of_b { comparer.sides[0].missing(databases.0, &keys)? } else { keys };
        comparer.compare(databases, keys)?;
    }
    if failed.load(Relaxed) { Ok(()) } else { comparer.recheck_all() }
}
