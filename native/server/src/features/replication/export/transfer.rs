//! The thread that exports a running store.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::Engine;
use ferric_engine::Pacer;
use ferric_engine::account::{Charge, Purpose};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;

use super::queue::{ClientSink, CountingSink, Event, Shared, Transfer};
use super::save_file::SaveFile;
use super::slots::{Slot, take_export_slot};
use super::state::reading_bytes;
use super::summary::{Error, Summary};
use super::walk::Source;
use super::{OutputFile, Request};
use crate::features::replication::replicas::registry::Plan;
use crate::node::server::Server;

/// Exports build their copies of the index in turn. Otherwise both would count on the same free
/// memory.
static OPENING: Mutex<()> = Mutex::new(());

/// How long a follower may take to catch up with its leader.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(30);

/// Where the file goes.
pub(crate) enum Destination {
    /// Streamed to the client.
    Client,
    /// Streamed to the client after its length, which takes an extra pass to compute.
    ClientWithLength,
    /// Like `ClientWithLength`, for a replica that then follows the log.
    Replica(Plan),
    File(PathBuf),
    /// The file of SAVE and BGSAVE.
    Save(SaveFile),
}

/// The inputs of the export thread.
struct Task {
    engine: Arc<Engine>,
    needs_barrier: bool,
    databases: u16,
    slot: Slot,
    request: Request,
    destination: Destination,
}

pub(crate) fn start_export(
    server: &Server,
    request: Request,
    destination: Destination,
) -> Result<Transfer, Error> {
    start_export_then(server, request, destination, |_| ())
}

/// Also calls `ended` with the outcome on the export's thread, if that could be started.
pub(super) fn start_export_then(
    server: &Server,
    request: Request,
    destination: Destination,
    ended: impl FnOnce(&Result<Summary, Error>) + Send + 'static,
) -> Result<Transfer, Error> {
    let (engine, slot) = (Arc::clone(server.engine()), take_export_slot(server)?);
    let needs_barrier = !server.is_sole_leader();
    let databases = server.databases();
    let task = Task { engine, needs_barrier, databases, slot, request, destination };
    let transfer = Transfer(Arc::default());
    let shared = Arc::clone(&transfer.0);
    let run = move || {
        let outcome = catch_unwind(AssertUnwindSafe(|| task.run(&shared)));
        let outcome = outcome.unwrap_or_else(|_| Err(Error::failed("internal error")));
        match &outcome {
            Ok(summary) => log::info!("exported {} keys", summary.keys),
            Err(error) => log::warn!("an export has failed: {error}"),
        }
        ended(&outcome);
        shared.push(Event::End(outcome));
    };
    let started = thread::Builder::named("ferric-export").spawn(run);
    started.map_err(|error| Error::Failed(format!("cannot start a thread: {error}")))?;
    Ok(transfer)
}

impl Task {
    /// Runs the export. On return, the temporary copy is removed and the slot is free.
    fn run(self, shared: &Arc<Shared>) -> Result<Summary, Error> {
        let Task { engine, needs_barrier, databases, slot, request, mut destination } = self;
        if needs_barrier {
            catch_up(&engine)?;
        }
        let (account, pacer) = (Arc::clone(engine.account()), engine.pacer().urgent());
        let reading_bytes = reading_bytes(engine.max_memory());
        let mut memory = Charge::new(Purpose::Exports);
        let needed = reading_bytes + engine.stats().index_bytes;
        let is_cancelled = || shared.cancelled.load(Relaxed);
        let opening = OPENING.lock();
        memory.reserve(&account, needed, &is_cancelled).map_err(Error::failed)?;
        let copy = engine.temporary_copy(&slot.dir).map_err(Error::Failed)?;
        let mut options = copy.options();
        options.max_memory = reading_bytes;
        // An index takes more while it is built than afterwards.
        options.check_memory = Some(Arc::new(account.growth_check(reading_bytes)));
        options.cancelled = Arc::clone(&shared.cancelled);
        if let Destination::Save(file) = &mut destination {
            file.reserve_bytes = engine.stats().disk_reserve_bytes;
        }
        // A cluster node may reopen its store meanwhile, and needs the old engine's memory then.
        drop(engine);
        let mut source = super::open(&options, databases).map_err(Error::failed)?;
        drop(opening);
        source.store.charge_values_to(account);
        if let Destination::Replica(plan) = &destination {
            source.is_for_standby = plan.standby.is_some();
            source.is_extended = plan.is_extended;
            // The log may yet renew what has expired by now, and otherwise deletes it.
            source.now_ms = 0;
        }
        write(&source, request, destination, pacer, shared)
    }
}

fn write(
    source: &Source,
    request: Request,
    destination: Destination,
    pacer: Pacer,
    shared: &Arc<Shared>,
) -> Result<Summary, Error> {
    match destination {
        Destination::File(path) => {
            let file = OutputFile::create(&path).map_err(Error::failed)?;
            let summary =
                source.write(request, file.paced_writer(pacer).map_err(Error::failed)?)?;
            return file.commit().map(|()| summary).map_err(Error::failed);
        }
        Destination::Save(file) => {
            return file.write(length_of(source, request)?, |sink| source.write(request, sink));
        }
        Destination::ClientWithLength => shared.push(Event::Length(length_of(source, request)?)),
        Destination::Replica(plan) => {
            source.check_for_replica(&plan)?;
            let position = source.store.engine().feed_position(0, true).map_err(Error::failed)?;
            let length = if plan.is_empty { 0 } else { length_of(source, request)? };
            shared.push(Event::Start { position, length });
        }
        Destination::Client => {}
    }
    source.write(request, Box::new(ClientSink(Arc::clone(shared))))
}

fn length_of(source: &Source, request: Request) -> Result<u64, Error> {
    let length = Arc::new(AtomicU64::new(0));
    source.write(request, Box::new(CountingSink(Arc::clone(&length))))?;
    Ok(length.load(Relaxed))
}

/// Waits until this node has every write that the cluster has committed.
fn catch_up(engine: &Engine) -> Result<(), Error> {
    let (sender, passed) = mpsc::channel();
    engine.read_barrier(Some(Box::new(move |outcome| _ = sender.send(outcome))));
    match recv_timeout(&passed, BARRIER_TIMEOUT) {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Error::failed(
            "this node is not up to date with a leader; export from another node, or stop this one \
             and export its data directory",
        )),
    }
}
