//! Clients that write and read through all nodes until they are stopped.

use std::mem::{replace, take};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::caller::Caller;
use super::collections::Collections;
use super::keys::Keys;
use super::large::Large;
use super::{Clock, lists, locks, registers};
use crate::rng::Rng;

/// One in this many operations is preceded by one of the `MAINTENANCE` commands.
const MAINTENANCE_ONE_IN: u64 = 1000;
const MAINTENANCE: [&str; 2] = ["FERRICSTORE.CHECKPOINT", "FERRICSTORE.MERGE NOW"];

/// State shared by all clients.
pub(super) struct Shared {
    pub(super) clock: Clock,
    /// Operations on lists and on registers, over all rounds.
    lists: AtomicU64,
    registers: AtomicU64,
    /// Number of successful requests.
    answered: AtomicU64,
    stopped: AtomicBool,
}

impl Shared {
    pub(super) fn new(clock: Clock) -> Shared {
        let [lists, registers, answered] = [0, 0, 0].map(AtomicU64::new);
        Shared { clock, lists, registers, answered, stopped: AtomicBool::new(false) }
    }

    /// Advances the counters so that the next round uses fresh lists and registers.
    pub(super) fn begin_round(&self) {
        let next =
            |turn: &AtomicU64, each| turn.store(turn.load(Relaxed).next_multiple_of(each), Relaxed);
        next(&self.lists, lists::OPERATIONS);
        next(&self.registers, registers::OPERATIONS);
    }

    /// Number of successful requests so far.
    pub(super) fn answered(&self) -> u64 {
        self.answered.load(Relaxed)
    }
}

/// A client's state, which persists across rounds.
pub(super) struct Client {
    pub(super) caller: Caller,
    pub(super) keys: Keys,
    pub(super) large: Large,
    pub(super) collections: Collections,
    /// Pause between two operations.
    pub(super) pause: Duration,
    /// Whether it sometimes requests a checkpoint or a compaction.
    pub(super) runs_maintenance: bool,
    rng: Rng,
    pub(super) lists: lists::History,
    pub(super) registers: registers::History,
    pub(super) grants: Vec<locks::Grant>,
}

impl Client {
    pub(super) fn new(number: usize, nodes: &[SocketAddr], rng: &mut Rng) -> Client {
        Client {
            caller: Caller::new(nodes, rng.fork()),
            keys: Keys::new(number),
            large: Large::new(number),
            collections: Collections::new(number),
            pause: Duration::ZERO,
            runs_maintenance: true,
            rng: rng.fork(),
            lists: Vec::new(),
            registers: Vec::new(),
            grants: Vec::new(),
        }
    }

    fn work(&mut self, shared: &Shared) -> Result<(), String> {
        let Client { caller, rng, .. } = self;
        while !shared.stopped.load(Relaxed) {
            shared.answered.fetch_add(take(&mut caller.answered), Relaxed);
            thread::sleep(self.pause);
            if rng.below(MAINTENANCE_ONE_IN) == 0 && self.runs_maintenance {
                // The reply does not matter: the command must not change any data.
                let (command, others) = (rng.pick(&MAINTENANCE), take(&mut caller.refusals));
                caller.ask(&[command.split(' ').collect()]);
                for (text, count) in replace(&mut caller.refusals, others) {
                    *caller.refusals.entry(format!("{command}: {text}")).or_default() += count;
                }
            }
            match rng.below(100) {
                0..5 => self.large.operate(caller, rng)?,
                5..8 => locks::operate(caller, rng, shared.clock, &mut self.grants),
                8..13 => self.collections.operate(caller, rng)?,
                13..35 => self.keys.operate(caller, rng)?,
                35..65 => {
                    let turn = shared.lists.fetch_add(1, Relaxed);
                    lists::operate(caller, turn, rng, shared.clock, &mut self.lists)?;
                }
                _ => {
                    let turn = shared.registers.fetch_add(1, Relaxed);
                    registers::operate(caller, turn, rng, shared.clock, &mut self.registers)?;
                }
            }
        }
        Ok(())
    }
}

/// The running client threads.
pub(super) struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<(Client, Result<(), String>)>>,
}

impl Load {
    pub(super) fn start(clients: Vec<Client>, shared: &Arc<Shared>) -> Load {
        shared.stopped.store(false, Relaxed);
        let start = |mut client: Client| {
            let shared = Arc::clone(shared);
            thread::spawn(move || {
                let outcome = client.work(&shared);
                (client, outcome)
            })
        };
        Load { clients: clients.into_iter().map(start).collect(), shared: Arc::clone(shared) }
    }

    /// Whether a client has detected a violation.
    pub(super) fn has_failed(&self) -> bool {
        self.clients.iter().any(JoinHandle::is_finished)
    }

    /// Stops the clients and waits for their outstanding replies.
    ///
    /// # Errors
    /// The violation that a client detected.
    pub(super) fn stop(self) -> Result<Vec<Client>, String> {
        self.shared.stopped.store(true, Relaxed);
        let ended = self.clients.into_iter().map(|client| {
            let (client, outcome) = client.join().map_err(|_| "a client panicked")?;
            outcome.map(|()| client)
        });
        ended.collect::<Vec<_>>().into_iter().collect()
    }
}
