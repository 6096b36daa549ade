//! Locks taken with `SET NX PX` while the nodes' clocks jump. A lock must not be granted again
//! before its lease, minus the possible clock skew, has passed.

use std::time::Duration;

use ferric_resp::Value;

use super::Clock;
use super::caller::{Answer, Caller};
use super::faults::CLOCK_ERROR;
use crate::rng::Rng;

const LOCKS: u64 = 32;
/// Duration of a lock. Clients never release one early.
const LEASE: Duration = Duration::from_secs(14);
/// Expiry has whole milliseconds, and libfaketime a coarse clock of its own.
const ROUNDING: Duration = Duration::from_millis(50);

/// A lock that was granted between `asked` and `answered`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Grant {
    lock: u64,
    asked: u64,
    answered: u64,
}

/// Tries to acquire a random lock.
pub(super) fn operate(caller: &mut Caller, rng: &mut Rng, clock: Clock, grants: &mut Vec<Grant>) {
    let (lock, asked) = (rng.below(LOCKS), clock.now());
    let (key, lease) = (key(lock), LEASE.as_millis().to_string());
    if let Answer::Done(replies) = caller.ask(&[vec!["SET", &key, "held", "NX", "PX", &lease]])
        && matches!(replies[..], [Value::Simple(_)])
    {
        grants.push(Grant { lock, asked, answered: clock.now() });
    }
}

/// Deletes all locks: the nodes' data is compared one node after another, and must not change
/// meanwhile.
pub(super) fn remove(caller: &mut Caller) -> Result<(), String> {
    caller.read(std::iter::once("DEL".to_owned()).chain((0..LOCKS).map(key)).collect()).map(drop)
}

fn key(lock: u64) -> String {
    format!("lock:{lock}")
}

/// Fails if two clients held a lock at the same time.
pub(super) fn check(mut grants: Vec<Grant>) -> Result<(), String> {
    grants.sort_unstable();
    for pair in grants.windows(2).filter(|pair| pair[0].lock == pair[1].lock) {
        let apart = Duration::from_nanos(pair[0].answered.max(pair[1].answered) - pair[0].asked);
        if apart + 2 * CLOCK_ERROR + ROUNDING < LEASE {
            return Err(format!("{} was given twice within {apart:?}", key(pair[0].lock)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_that_is_given_again_too_soon_is_noticed() {
        let at = |lock, s: u64| Grant {
            lock,
            asked: s * 1_000_000_000,
            answered: s * 1_000_000_000 + 1,
        };
        assert_eq!(check(vec![at(1, 20), at(2, 1), at(1, 0), at(1, 5)]), Ok(()));
        assert!(check(vec![at(1, 3), at(2, 1), at(1, 0)]).is_err());
    }
}
