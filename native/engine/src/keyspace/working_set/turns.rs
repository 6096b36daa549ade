//! Decides when a fetch may start, so that working sets stay within their share of the budget.
//!
//! Fetches start in the order in which their commands first stopped. The first in line starts when
//! it fits, or when no other command is having its turn, so one command can always run alone.
//!
//! A turn lasts until the command is done or fetches again, but at most [`TURN_ROUNDS`]. A client
//! that does not read its replies, a long command or a slow download therefore delays others only
//! briefly.

use std::collections::BTreeMap;

use ferric_runtime::random::HashMap;

use super::pins::Pin;

/// Rounds of the budget, of 100 ms each, after which a turn ends.
pub(super) const TURN_ROUNDS: u64 = 3;

/// Starts a fetch.
pub(super) type Start = Box<dyn FnOnce() + Send>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Its fetch is in line.
    Waiting,
    /// It has had its turn since this round.
    Running(u64),
    /// It has fetched in this round without waiting for a turn.
    Unqueued(u64),
    /// Its turn has ended, and it no longer counts against the limit.
    Overdue,
}

struct Account {
    phase: Phase,
    needed_bytes: u64,
    ahead_bytes: u64,
    /// The keys that were read ahead.
    ahead: Vec<Pin>,
}

/// What a fetch adds to its working set.
#[derive(Default)]
pub(super) struct Charge {
    pub needed_bytes: u64,
    pub ahead_bytes: u64,
    pub ahead: Vec<Pin>,
}

/// The accounts of all working sets, by their numbers. Each caller waits for one fetch at a time,
/// which bounds the line.
#[derive(Default)]
pub(super) struct Turns {
    accounts: HashMap<u64, Account>,
    /// By the number of the working set, and then by arrival.
    line: BTreeMap<(u64, u64), (Charge, Start)>,
    arrivals: u64,
    round: u64,
    /// The bytes of all accounts that are not overdue.
    charged: u64,
    /// The number of accounts that are having their turn.
    running: u64,
}

impl Account {
    /// Its share of [`Turns::charged`] and [`Turns::running`].
    fn load(&self) -> (u64, u64) {
        match self.phase {
            Phase::Overdue => (0, 0),
            phase => (self.bytes(), matches!(phase, Phase::Running(_)).into()),
        }
    }

    fn bytes(&self) -> u64 {
        self.needed_bytes + self.ahead_bytes
    }
}

impl Turns {
    /// The bytes that may be added without anybody having to wait.
    pub(super) fn free_bytes(&self, limit: u64) -> u64 {
        if self.line.is_empty() { limit.saturating_sub(self.charged) } else { 0 }
    }

    /// The bytes of all working sets, including overdue ones.
    pub(super) fn held_bytes(&self) -> u64 {
        self.accounts.values().map(Account::bytes).sum()
    }

    pub(super) fn is_waiting(&self, set: u64) -> bool {
        self.line.range((set, 0)..=(set, u64::MAX)).next().is_some()
    }

    /// Puts a fetch in line.
    pub(super) fn enqueue(&mut self, set: u64, charge: Charge, start: Start) {
        self.update(set, |account| account.phase = Phase::Waiting);
        self.arrivals += 1;
        self.line.insert((set, self.arrivals), (charge, start));
    }

    /// Counts a fetch that starts without a turn.
    pub(super) fn add_unqueued(&mut self, set: u64, charge: Charge) {
        self.add(set, charge, Phase::Unqueued(self.round));
    }

    /// Takes the fetches whose turn has come.
    pub(super) fn admit(&mut self, limit: u64) -> Vec<Start> {
        let mut admitted = Vec::new();
        while let Some(first) = self.line.first_entry() {
            let (charge, _) = first.get();
            if self.running > 0 && self.charged + charge.needed_bytes + charge.ahead_bytes > limit {
                break;
            }
            let ((set, _), (charge, start)) = first.remove_entry();
            self.add(set, charge, Phase::Running(self.round));
            admitted.push(start);
        }
        admitted
    }

    /// Closes an account, and returns the keys that it has read ahead.
    pub(super) fn remove(&mut self, set: u64) -> Vec<Pin> {
        let Some(account) = self.accounts.remove(&set) else { return Vec::new() };
        let (bytes, running) = account.load();
        self.charged -= bytes;
        self.running -= running;
        account.ahead
    }

    /// Ends the turns that have lasted too long, and returns the keys that they have read ahead.
    pub(super) fn next_round(&mut self) -> Vec<Pin> {
        self.round += 1;
        let mut released = Vec::new();
        for account in self.accounts.values_mut() {
            if let Phase::Running(since) | Phase::Unqueued(since) = account.phase
                && self.round - since >= TURN_ROUNDS
            {
                let (bytes, running) = account.load();
                self.charged -= bytes;
                self.running -= running;
                (account.phase, account.ahead_bytes) = (Phase::Overdue, 0);
                released.append(&mut account.ahead);
            }
        }
        released
    }

    fn add(&mut self, set: u64, mut charge: Charge, phase: Phase) {
        self.update(set, |account| {
            account.phase = phase;
            account.needed_bytes += charge.needed_bytes;
            account.ahead_bytes += charge.ahead_bytes;
            account.ahead.append(&mut charge.ahead);
        });
    }

    fn update(&mut self, set: u64, change: impl FnOnce(&mut Account)) {
        let account = self.accounts.entry(set).or_insert_with(|| Account {
            phase: Phase::Waiting,
            needed_bytes: 0,
            ahead_bytes: 0,
            ahead: Vec::new(),
        });
        let (old_bytes, was_running) = account.load();
        change(account);
        let (bytes, running) = account.load();
        self.charged = self.charged - old_bytes + bytes;
        self.running = self.running - was_running + running;
    }
}
