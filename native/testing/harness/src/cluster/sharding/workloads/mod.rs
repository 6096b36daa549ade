//! The clients that a split affects in ways that those of the fault test do not cover.

mod once;
mod pipelines;
mod queues;
pub(super) mod scan;

use std::net::SocketAddr;
use std::time::Duration;

use crate::cluster::caller::Caller;
use crate::rng::Rng;

/// Operations on keys that no other client writes, with a model of those keys.
pub(super) trait Workload: Send {
    /// Sends one request, and checks its reply.
    fn operate(&mut self, caller: &mut Caller, rng: &mut Rng) -> Result<(), String>;

    /// Compares a cluster without faults with the model. Returns a summary.
    fn verify(&mut self, caller: &mut Caller) -> Result<String, String>;

    /// Whether its requests wait on purpose, so that their duration is no pause.
    fn blocks(&self) -> bool {
        false
    }
}

/// A workload with its connection.
pub(super) struct Worker {
    pub(super) workload: Box<dyn Workload>,
    pub(super) caller: Caller,
    pub(super) rng: Rng,
}

/// Pause between a client's operations. It bounds the data on a fast machine.
pub(super) const CLIENT_PAUSE: Duration = Duration::from_millis(5);

/// One worker of each kind. Producers precede their consumers, which verify the queues.
pub(super) fn workers(nodes: &[SocketAddr], rng: &mut Rng) -> Vec<Worker> {
    let (producer, consumer) = queues::pair();
    let workloads: [Box<dyn Workload>; 5] = [
        Box::new(pipelines::Pipelines::default()),
        Box::new(once::Retries::default()),
        Box::new(scan::Scans::default()),
        Box::new(producer),
        Box::new(consumer),
    ];
    let worker =
        |workload| Worker { workload, caller: Caller::new(nodes, rng.fork()), rng: rng.fork() };
    workloads.map(worker).into()
}
