//! A queue for each key on which optimistic transactions have conflicted.
//!
//! Without one, the transaction with the shortest round trip always wins. A loser claims all of its
//! keys at once, and claims are served in their order, so they cannot deadlock. A turn only saves
//! conflicts: watches still detect them, so a turn may expire. Ordinary writes wait only for an
//! exclusive one, which a transaction claims when they keep beating it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Args;
use ferric_runtime::sync::Mutex;

use crate::base::clock::steady_ms;
use crate::base::job::{Done, Job};

/// The bounds of a turn's length. A transaction that is stuck delays the next one for that long.
const MIN_TURN_MS: u64 = 1_000;
const MAX_TURN_MS: u64 = 30_000;

/// What a transaction asks for.
#[derive(Clone, Copy, Default)]
pub struct Request {
    /// The length of its turn. With 0, it wants one only if others have claimed its keys.
    pub length_ms: u64,
    /// Ordinary writes of its keys are to wait too. Such a turn has the minimum length.
    pub is_exclusive: bool,
    /// That applies to all keys of the database, because it has listed or searched them.
    pub covers_database: bool,
}

/// A database, and one of its keys or with `None` all of them.
type Key = (u16, Option<Box<[u8]>>);

/// The claims of all clients. A client has at most one.
#[derive(Default)]
pub struct Turns {
    claims: AtomicUsize,
    exclusive_claims: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    next_ticket: u64,
    queues: BTreeMap<Key, BTreeSet<u64>>,
    claims: BTreeMap<u64, Claim>,
}

struct Claim {
    keys: Vec<Key>,
    length_ms: u64,
    is_exclusive: bool,
    /// Begins the turn.
    begin: Option<Done>,
    ends_ms: u64,
}

/// A client's claim.
pub(super) struct Turn {
    pub(super) ticket: u64,
    /// Done when the turn begins.
    pub(super) begun: Job,
}

impl Turns {
    /// Whether it is another claim's turn, or about to be, on one of the keys.
    pub(super) fn is_taken(&self, db: u16, keys: Args<'_>, own: Option<u64>) -> bool {
        if self.claims.load(Relaxed) == 0 {
            return false;
        }
        let state = self.state.lock();
        let mut first = keys.iter().filter_map(|key| state.first(&(db, Some((*key).into()))));
        first.any(|it| Some(it) != own)
    }

    /// Whether any write may have to wait.
    #[inline]
    pub fn are_any_exclusive(&self) -> bool {
        self.exclusive_claims.load(Relaxed) > 0
    }

    /// Whether a write of a key has to wait for a turn that is not its client's `own`.
    pub fn excludes(&self, db: u16, key: &[u8], own: Option<u64>) -> bool {
        let state = self.state.lock();
        let first = [Some(key.into()), None].map(|key| state.first(&(db, key)));
        let others = first.into_iter().flatten().filter(|ticket| Some(*ticket) != own);
        let mut claims = others.filter_map(|ticket| state.claims.get(&ticket));
        claims.any(|it| it.is_exclusive && it.begin.is_none() && steady_ms() < it.ends_ms)
    }

    pub(super) fn claim(&self, db: u16, keys: Args<'_>, request: Request) -> Turn {
        let Request { length_ms, is_exclusive, covers_database } = request;
        let (begun, begin) = Job::new();
        let mut keys: Vec<Key> = keys.iter().map(|key| (db, Some((*key).into()))).collect();
        keys.extend(covers_database.then_some((db, None)));
        let length_ms =
            length_ms.clamp(MIN_TURN_MS, if is_exclusive { MIN_TURN_MS } else { MAX_TURN_MS });
        let mut state = self.state.lock();
        state.next_ticket += 1;
        let ticket = state.next_ticket;
        for key in &keys {
            state.queues.entry(key.clone()).or_default().insert(ticket);
        }
        state.claims.insert(
            ticket,
            Claim { keys, length_ms, is_exclusive, begin: Some(begin), ends_ms: u64::MAX },
        );
        self.claims.fetch_add(1, Relaxed);
        self.exclusive_claims.fetch_add(is_exclusive.into(), Relaxed);
        if let Some(begin) = state.begin_if_first(ticket) {
            begin(Ok(()));
        }
        Turn { ticket, begun }
    }

    /// Ends a claim, and begins the turns that have waited only for it.
    pub(super) fn leave(&self, ticket: u64) {
        let mut state = self.state.lock();
        let Some(claim) = state.claims.remove(&ticket) else { return };
        self.claims.fetch_sub(1, Relaxed);
        self.exclusive_claims.fetch_sub(claim.is_exclusive.into(), Relaxed);
        let mut successors = BTreeSet::new();
        for key in &claim.keys {
            let Some(queue) = state.queues.get_mut(key) else { continue };
            queue.remove(&ticket);
            match queue.first() {
                Some(next) => _ = successors.insert(*next),
                None => _ = state.queues.remove(key),
            }
        }
        let begun: Vec<_> = successors.iter().filter_map(|it| state.begin_if_first(*it)).collect();
        drop(state);
        begun.into_iter().for_each(|begin| begin(Ok(())));
    }

    /// Ends the turns whose time is over. Must be called periodically.
    pub fn expire(&self, now_ms: u64) {
        if self.claims.load(Relaxed) == 0 {
            return;
        }
        let state = self.state.lock();
        let overdue = state.claims.iter().filter(|(_, claim)| claim.ends_ms <= now_ms);
        let overdue: Vec<u64> = overdue.map(|(ticket, _)| *ticket).collect();
        drop(state);
        overdue.into_iter().for_each(|ticket| self.leave(ticket));
    }
}

impl State {
    fn first(&self, key: &Key) -> Option<u64> {
        self.queues.get(key)?.first().copied()
    }

    fn begin_if_first(&mut self, ticket: u64) -> Option<Done> {
        if !self.claims.get(&ticket)?.keys.iter().all(|key| self.first(key) == Some(ticket)) {
            return None;
        }
        let claim = self.claims.get_mut(&ticket)?;
        claim.ends_ms = claim.ends_ms.min(steady_ms() + claim.length_ms);
        claim.begin.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begun<const N: usize>(turns: &[Turn; N]) -> [bool; N] {
        turns.each_ref().map(|turn| turn.begun.outcome() == Some(Ok(())))
    }

    #[test]
    fn claims_are_served_in_their_order_on_each_key() {
        let turns = Turns::default();
        let keys: [Args<'_>; 4] = [&[b"a"], &[b"b", b"a"], &[b"b"], &[b"c"]];
        let all = keys.map(|keys| turns.claim(0, keys, Request::default()));
        assert_eq!(begun(&all), [true, false, false, true]);
        turns.leave(all[0].ticket);
        assert_eq!(begun(&all), [true, true, false, true]);
        assert!(!turns.is_taken(0, keys[1], Some(all[1].ticket)));
        assert!(turns.is_taken(0, keys[3], Some(all[1].ticket)));
        assert!(!turns.is_taken(1, keys[3], None));
        all.iter().for_each(|turn| turns.leave(turn.ticket));
        assert!(turns.state.lock().queues.is_empty());
    }

    #[test]
    fn an_exclusive_turn_on_a_database_excludes_all_of_its_keys() {
        let turns = Turns::default();
        let request = Request { length_ms: 1, is_exclusive: true, covers_database: true };
        let turn = turns.claim(0, &[b"a"], request);
        assert!(turns.excludes(0, b"b", None));
        assert!(!turns.excludes(0, b"b", Some(turn.ticket)));
        assert!(!turns.excludes(1, b"b", None));
    }

    #[test]
    fn only_a_turn_that_has_begun_expires() {
        let turns = Turns::default();
        let before_ms = steady_ms();
        let all = [(); 3].map(|()| turns.claim(0, &[b"a"], Request::default()));
        turns.expire(before_ms + MIN_TURN_MS - 1);
        assert_eq!(begun(&all), [true, false, false]);
        turns.expire(steady_ms() + MIN_TURN_MS);
        assert_eq!(begun(&all), [true, true, false]);
    }
}
