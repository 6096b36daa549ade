//! Stages of a scene: an operation under load, followed by the checks of all clients.

use std::mem::take;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use ferric_resp::Value;

use super::groups::Groups;
use super::workloads::scan::{self, Scans};
use super::workloads::{CLIENT_PAUSE, Worker, Workload, workers};
use crate::cluster::caller::Caller;
use crate::cluster::load::{Client, Load, Shared};
use crate::cluster::test::{check, check_locks, check_refusals_of};
use crate::cluster::{Clock, Failure};
use crate::rng::Rng;

/// Clients of the fault test. Every other one reads from followers.
const CLIENTS: usize = 4;
/// Requests that must be served before and after an operation, however slow the machine is.
const REQUESTS: u64 = 150;

/// Whether a stage injects faults.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Conditions {
    /// Clients use all nodes, even those outside any group, and give up on slow requests.
    Faults,
    /// Clients use the groups' members, and every request must succeed.
    NoFaults,
}

/// What an operation works with.
pub(super) struct Stage<'a> {
    pub(super) groups: &'a mut Groups,
    pub(super) rng: &'a mut Rng,
    load: &'a Shared,
}

impl Stage<'_> {
    pub(super) fn await_requests(&self, count: u64) -> Result<(), Failure> {
        let wanted = self.load.answered() + count;
        self.groups.nodes.wait_until("clients are served", || self.load.answered() >= wanted)
    }
}

pub(super) struct Run<'a> {
    pub(super) groups: Groups,
    pub(super) clients: Vec<Client>,
    workers: Vec<Worker>,
    shared: Arc<Shared>,
    dir: &'a Path,
    rng: Rng,
}

impl<'a> Run<'a> {
    pub(super) fn new(groups: Groups, dir: &'a Path, rng: &mut Rng) -> Run<'a> {
        let addresses = groups.addresses();
        let client = |number| {
            let mut client = Client::new(number, &addresses, rng);
            (client.pause, client.caller.reads_followers) = (CLIENT_PAUSE, number % 2 == 1);
            client
        };
        let clients = (0..CLIENTS).map(client).collect();
        let shared = Arc::new(Shared::new(Clock(Instant::now())));
        Run { groups, clients, workers: workers(&addresses, rng), shared, dir, rng: rng.fork() }
    }

    /// Runs `work` under load, and checks all histories. Returns the longest request's duration.
    pub(super) fn stage(
        &mut self,
        name: &str,
        conditions: Conditions,
        work: impl FnOnce(&mut Stage) -> Result<(), Failure>,
    ) -> Result<Duration, Failure> {
        // Unlike the running scans, this one is certain to span the whole operation.
        let mut suspended = Scans::begin(&mut self.groups.caller()).map_err(Failure::Broken)?;
        let longest = self.under_load(name, conditions, work)?;
        self.prepare_callers(Conditions::NoFaults);
        let scanned = suspended.verify(&mut self.groups.caller());
        scanned.map_err(|why| Failure::Broken(format!("with a cursor from before: {why}")))?;
        check(&mut self.groups.nodes, &mut self.clients, self.dir)?;
        check_locks(&mut self.clients)?;
        let verified = self.workers.iter_mut().map(|it| it.workload.verify(&mut it.caller));
        let summaries = verified.collect::<Result<Vec<_>, _>>().map_err(Failure::Broken)?;
        println!("           {}", summaries.join(", "));
        self.check_key_counts().map_err(Failure::Broken)?;
        Ok(longest)
    }

    /// Runs `work` under load, and checks only the replies that clients get meanwhile.
    pub(super) fn under_load(
        &mut self,
        name: &str,
        conditions: Conditions,
        work: impl FnOnce(&mut Stage) -> Result<(), Failure>,
    ) -> Result<Duration, Failure> {
        self.groups.report(name);
        self.prepare_callers(conditions);
        self.shared.begin_round();
        let (load, is_stopped) =
            (Load::start(take(&mut self.clients), &self.shared), &AtomicBool::new(false));
        let mut stage = Stage { groups: &mut self.groups, rng: &mut self.rng, load: &self.shared };
        let (outcome, verdicts) = thread::scope(|scope| {
            let threads = self.workers.iter_mut().map(|it| scope.spawn(|| drive(it, is_stopped)));
            let threads: Vec<_> = threads.collect();
            let outcome = stage.await_requests(REQUESTS).and_then(|()| {
                work(&mut stage)?;
                stage.groups.await_health()?;
                stage.await_requests(REQUESTS)
            });
            is_stopped.store(true, Relaxed);
            let joined =
                threads.into_iter().map(|it| it.join().map_err(|_| "a client panicked")?);
            (outcome, joined.collect::<Vec<Result<(), String>>>())
        });
        // A wrong reply says more than the timeout that it may have caused.
        self.clients = load.stop().map_err(Failure::Broken)?;
        verdicts.into_iter().collect::<Result<(), _>>().map_err(Failure::Broken)?;
        let refusals = check_refusals_of(self.callers().map(|it| &*it), &["FERRICSTORE."]);
        outcome.and(refusals)?;
        let failed = self.callers().map(|caller| caller.failed).sum::<u64>();
        if conditions == Conditions::NoFaults && failed > 0 {
            return Err(Failure::Broken(format!("{failed} requests failed without any fault")));
        }
        let timed = self.workers.iter().filter(|it| !it.workload.blocks()).map(|it| &it.caller);
        let timed = timed.chain(self.clients.iter().map(|client| &client.caller));
        Ok(timed.map(|caller| caller.longest).max().unwrap_or_default())
    }

    fn callers(&mut self) -> impl Iterator<Item = &mut Caller> {
        let clients = self.clients.iter_mut().map(|client| &mut client.caller);
        clients.chain(self.workers.iter_mut().map(|worker| &mut worker.caller))
    }

    pub(super) fn prepare_callers(&mut self, conditions: Conditions) {
        let has_faults = conditions == Conditions::Faults;
        let addresses =
            if has_faults { self.groups.nodes.addresses() } else { self.groups.addresses() };
        // A compaction takes long, and would count as a pause.
        self.clients.iter_mut().for_each(|client| client.runs_maintenance = has_faults);
        for caller in self.callers() {
            caller.use_nodes(&addresses);
            caller.refusals.clear();
            (caller.is_patient, caller.failed, caller.longest) = (!has_faults, 0, Duration::ZERO);
        }
    }

    /// No group may show or count a key of another one.
    fn check_key_counts(&self) -> Result<(), String> {
        let mut caller = self.groups.caller();
        let mut count = |pattern| match caller.read(vec!["KEYS", pattern])? {
            Value::Array(keys) => Ok(keys.len()),
            other => Err(format!("KEYS was answered {other:?}")),
        };
        let (fixed, all) = (count(scan::PATTERN)?, count("*")?);
        let size = caller.read(vec!["DBSIZE"])?;
        match fixed == scan::KEYS && size == Value::Integer(all as i64) {
            true => Ok(()),
            false => Err(format!(
                "KEYS returns {fixed} of {} fixed keys and {all} in all; DBSIZE is {size:?}",
                scan::KEYS
            )),
        }
    }
}

fn drive(worker: &mut Worker, is_stopped: &AtomicBool) -> Result<(), String> {
    while !is_stopped.load(Relaxed) {
        thread::sleep(CLIENT_PAUSE);
        worker.workload.operate(&mut worker.caller, &mut worker.rng)?;
    }
    Ok(())
}
