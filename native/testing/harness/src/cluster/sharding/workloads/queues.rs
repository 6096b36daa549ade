//! Queues of unique numbers, with a consumer that blocks. No number is delivered twice, and an
//! acknowledged one may only be missing for a pop whose reply was lost.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ferric_resp::Value;

use super::Workload;
use crate::cluster::caller::{Answer, Caller};
use crate::cluster::lists::numbers;
use crate::rng::Rng;

const QUEUES: u64 = 8;
/// The producer and the consumer move to the next queue after this many numbers.
const NUMBERS_PER_TURN: u64 = 5;
/// Shorter than the shortest reply timeout.
const BLOCK_SECONDS: &str = "0.2";

#[derive(Default)]
struct Ledger {
    /// The numbers below this one have been sent.
    next: u64,
    acknowledged: BTreeSet<u64>,
    refused: BTreeSet<u64>,
    delivered: BTreeSet<u64>,
    lost_replies: usize,
}

impl Ledger {
    fn deliver(&mut self, number: u64) -> Result<(), String> {
        match number < self.next && self.delivered.insert(number) {
            true => Ok(()),
            false => Err(format!("{} delivered {number} twice, or unsent", key(number))),
        }
    }

    /// The queues must have been emptied.
    fn check(&self) -> Result<(), String> {
        if let Some(number) = self.refused.intersection(&self.delivered).next() {
            return Err(format!("{} refused {number}, and delivered it", key(*number)));
        }
        let missing: Vec<_> = self.acknowledged.difference(&self.delivered).collect();
        if missing.len() > self.lost_replies {
            let lost = self.lost_replies;
            return Err(format!("the queues lost {missing:?}, and only {lost} pops had no reply"));
        }
        Ok(())
    }
}

pub(super) struct Producer(Arc<Mutex<Ledger>>);
pub(super) struct Consumer(Arc<Mutex<Ledger>>);

pub(super) fn pair() -> (Producer, Consumer) {
    let ledger = Arc::default();
    (Producer(Arc::clone(&ledger)), Consumer(ledger))
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The queue that a number is pushed to.
fn key(number: u64) -> String {
    format!("queue:{}", number / NUMBERS_PER_TURN % QUEUES)
}

impl Workload for Producer {
    fn operate(&mut self, caller: &mut Caller, _: &mut Rng) -> Result<(), String> {
        let number = lock(&self.0).next;
        lock(&self.0).next += 1;
        match caller.ask(&[vec!["RPUSH".into(), key(number), number.to_string()]]) {
            Answer::Done(_) => _ = lock(&self.0).acknowledged.insert(number),
            Answer::Refused => _ = lock(&self.0).refused.insert(number),
            Answer::Unknown => {}
        }
        Ok(())
    }

    fn verify(&mut self, _: &mut Caller) -> Result<String, String> {
        Ok(format!("{} pushes", lock(&self.0).acknowledged.len()))
    }
}

impl Workload for Consumer {
    fn operate(&mut self, caller: &mut Caller, _: &mut Rng) -> Result<(), String> {
        let key = key(lock(&self.0).next);
        let pop = vec!["BLMPOP", BLOCK_SECONDS, "1", &key, "LEFT"];
        match caller.ask(&[pop]) {
            Answer::Done(replies) => match &replies[0] {
                Value::Array(pair) if pair.len() == 2 => match numbers(&pair[1]).as_deref() {
                    Some([number]) => lock(&self.0).deliver(*number)?,
                    _ => return Err(format!("BLMPOP {key} was answered {pair:?}")),
                },
                Value::Null => {}
                other => return Err(format!("BLMPOP {key} was answered {other:?}")),
            },
            Answer::Unknown => lock(&self.0).lost_replies += 1,
            Answer::Refused => {}
        }
        Ok(())
    }

    fn verify(&mut self, caller: &mut Caller) -> Result<String, String> {
        let mut ledger = lock(&self.0);
        let popped = ledger.delivered.len();
        for key in (0..QUEUES).map(|queue| key(queue * NUMBERS_PER_TURN)) {
            let reply = caller.read(vec!["LRANGE", &key, "0", "-1"])?;
            let left = numbers(&reply).ok_or_else(|| format!("{key} is {reply:?}"))?;
            left.into_iter().try_for_each(|number| ledger.deliver(number))?;
            caller.read(vec!["DEL", &key])?;
        }
        ledger.check()?;
        Ok(format!("{popped} pops ({} without a reply)", ledger.lost_replies))
    }

    fn blocks(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_repeated_and_refused_numbers_are_noticed() {
        let mut ledger = Ledger { next: 3, acknowledged: [0, 1].into(), ..Ledger::default() };
        assert!(ledger.deliver(0).is_ok() && ledger.deliver(0).is_err());
        assert!(ledger.deliver(3).is_err() && ledger.check().is_err());
        ledger.lost_replies = 1;
        assert_eq!(ledger.check(), Ok(()));
        ledger.refused.insert(0);
        assert!(ledger.check().is_err());
    }
}
