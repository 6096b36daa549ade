//! Linearizability checker for one register: searches for an order of the operations that explains
//! every reply.
//!
//! The search is that of Wing and Gong ("Testing and verifying concurrent objects", 1993): take any
//! operation that began before the first reply among those not taken yet, if its reply fits;
//! backtrack when none does. As Lowe proposed ("Testing for linearizability", 2017), visited states
//! are memoized: the operations taken, and the value after them.

use std::collections::HashSet;

/// A request on the register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Request {
    Get,
    /// Each set writes a distinct multiple of [`STEP`].
    Set(i64),
    /// Adds 1.
    Increment,
}

/// Exceeds the number of increments between two sets, so each value identifies the set that it
/// derives from.
pub(super) const STEP: i64 = 1_000_000;

/// One operation. Those without effect, and those that may have had none and returned nothing, are
/// omitted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Operation {
    pub(super) request: Request,
    /// When it was sent.
    pub(super) sent: u64,
    /// The time of the reply, and the register's value after the operation. Without a reply, the
    /// operation took effect at any time after `sent`, or never.
    pub(super) reply: Option<(u64, Option<i64>)>,
}

/// The result of the search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Linearizability {
    /// The history is linearizable.
    Explained,
    /// The history is not linearizable: no order explains more than this many replies.
    Impossible(usize),
    /// The search reached its state limit.
    Undecided,
}

/// Limits the memoized states to about 100 MB.
const MAX_STATES: usize = 1_000_000;

/// Searches for a valid order of `operations`, on a register that is initially empty.
pub(super) fn check(operations: &[Operation]) -> Linearizability {
    let operations = relevant(operations);
    let mut search = Search {
        taken: vec![0; operations.len().div_ceil(64)],
        value: None,
        replies: 0,
        operations: &operations,
    };
    let wanted = operations.iter().filter(|it| it.reply.is_some()).count();
    // The operations taken so far, each with the value before it.
    let mut path: Vec<(usize, Option<i64>)> = Vec::new();
    let (mut seen, mut next, mut best) = (HashSet::new(), 0, 0);
    while search.replies < wanted {
        match search.candidate(next) {
            Some(found) => {
                let before = search.value;
                search.take(found);
                if seen.insert((search.taken.clone(), search.value)) {
                    path.push((found, before));
                    (next, best) = (0, best.max(search.replies));
                    if seen.len() > MAX_STATES {
                        return Linearizability::Undecided;
                    }
                } else {
                    search.undo(found, before);
                    next = search.next_after(found);
                }
            }
            None => {
                let Some((last, before)) = path.pop() else {
                    return Linearizability::Impossible(best);
                };
                search.undo(last, before);
                next = search.next_after(last);
            }
        }
    }
    Linearizability::Explained
}

/// The operations sorted by send time, without unanswered reads and without unanswered sets that no
/// reply reflects.
fn relevant(operations: &[Operation]) -> Vec<Operation> {
    let origin = |value: i64| value - value.rem_euclid(STEP);
    let shown = operations.iter().filter_map(|it| it.reply?.1.map(origin));
    let shown: HashSet<i64> = shown.collect();
    let matters = |it: &&Operation| match it.request {
        Request::Get => it.reply.is_some(),
        Request::Set(value) => it.reply.is_some() || shown.contains(&value),
        Request::Increment => true,
    };
    let mut relevant: Vec<Operation> = operations.iter().filter(matters).copied().collect();
    relevant.sort_by_key(|it| it.sent);
    relevant
}

struct Search<'o> {
    operations: &'o [Operation],
    /// A bit for each operation.
    taken: Vec<u64>,
    value: Option<i64>,
    /// Number of taken operations that have a reply.
    replies: usize,
}

impl Search<'_> {
    /// The first operation from `start` on that may come next.
    fn candidate(&self, start: usize) -> Option<usize> {
        let mut first_reply = u64::MAX;
        let mut increments_in_doubt = false;
        for (index, operation) in self.operations.iter().enumerate() {
            if operation.sent > first_reply {
                return None;
            }
            if self.taken[index / 64] >> (index % 64) & 1 == 1 {
                continue;
            }
            // Unanswered increments are interchangeable, so only the earliest is tried.
            let is_in_doubt = operation.reply.is_none() && operation.request == Request::Increment;
            let stands_behind = is_in_doubt && increments_in_doubt;
            increments_in_doubt |= is_in_doubt;
            if index >= start && !stands_behind && self.fits(operation) {
                return Some(index);
            }
            first_reply = first_reply.min(operation.reply.map_or(u64::MAX, |(at, _)| at));
        }
        None
    }

    /// The index at which the search resumes after operation `index` led to a dead end. A read that
    /// fits changes nothing, so if no order exists after it, none exists without it.
    fn next_after(&self, index: usize) -> usize {
        if self.operations[index].request == Request::Get {
            self.operations.len()
        } else {
            index + 1
        }
    }

    fn fits(&self, operation: &Operation) -> bool {
        operation.reply.is_none_or(|(_, value)| value == self.after(operation.request))
    }

    fn after(&self, request: Request) -> Option<i64> {
        match request {
            Request::Get => self.value,
            Request::Set(value) => Some(value),
            Request::Increment => Some(self.value.unwrap_or(0) + 1),
        }
    }

    fn take(&mut self, index: usize) {
        self.value = self.after(self.operations[index].request);
        self.taken[index / 64] |= 1 << (index % 64);
        self.replies += usize::from(self.operations[index].reply.is_some());
    }

    fn undo(&mut self, index: usize, value: Option<i64>) {
        self.value = value;
        self.taken[index / 64] &= !(1 << (index % 64));
        self.replies -= usize::from(self.operations[index].reply.is_some());
    }
}

/// The operations as text, for diagnosing a failure.
pub(super) fn describe(operations: &[Operation]) -> String {
    let mut operations = operations.to_vec();
    operations.sort_by_key(|it| it.sent);
    let lines = operations.iter().map(|it| {
        let reply = match it.reply {
            Some((at, value)) => format!("{:>12} µs  {value:?}", at / 1000),
            None => "       never".into(),
        };
        format!("{:>12} µs  {reply}  {:?}\n", it.sent / 1000, it.request)
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Request::{Get, Increment, Set};

    fn answered(request: Request, sent: u64, at: u64, value: impl Into<Option<i64>>) -> Operation {
        Operation { request, sent, reply: Some((at, value.into())) }
    }

    fn unanswered(request: Request, sent: u64) -> Operation {
        Operation { request, sent, reply: None }
    }

    #[test]
    fn overlapping_operations_may_have_any_order() {
        let set = answered(Set(STEP), 0, 10, STEP);
        assert_eq!(check(&[set, answered(Get, 1, 9, None)]), Linearizability::Explained);
        assert_eq!(check(&[set, answered(Get, 1, 9, STEP)]), Linearizability::Explained);
        let increments = [answered(Increment, 0, 9, 2), answered(Increment, 1, 8, 1)];
        assert_eq!(check(&increments), Linearizability::Explained);
    }

    #[test]
    fn a_stale_read_is_noticed() {
        let set = answered(Set(STEP), 0, 10, STEP);
        assert_eq!(check(&[set, answered(Get, 11, 12, None)]), Linearizability::Impossible(1));
        // One client reads the new value, and another later reads the old one.
        let reads = [answered(Get, 1, 2, STEP), answered(Get, 3, 4, None)];
        assert!(matches!(check(&[set, reads[0], reads[1]]), Linearizability::Impossible(_)));
    }

    #[test]
    fn an_increment_is_neither_lost_nor_done_twice() {
        let twice = [answered(Increment, 0, 1, 1), answered(Get, 2, 3, 2)];
        assert!(matches!(check(&twice), Linearizability::Impossible(_)));
        let lost = [answered(Increment, 0, 1, 1), answered(Increment, 2, 3, 1)];
        assert!(matches!(check(&lost), Linearizability::Impossible(_)));
    }

    #[test]
    fn unanswered_operation_applies_at_most_once() {
        let maybe = unanswered(Increment, 0);
        let read = |value: Option<i64>, at| answered(Get, at, at + 1, value);
        assert_eq!(check(&[maybe, read(None, 5)]), Linearizability::Explained);
        assert_eq!(check(&[maybe, read(None, 5), read(Some(1), 7)]), Linearizability::Explained);
        assert!(matches!(check(&[maybe, read(Some(2), 5)]), Linearizability::Impossible(_)));
        assert_eq!(check(&[maybe, maybe, read(Some(2), 5)]), Linearizability::Explained);
        let [set, other] = [unanswered(Set(STEP), 0), answered(Set(2 * STEP), 1, 2, 2 * STEP)];
        assert_eq!(check(&[set, other, read(Some(STEP), 5)]), Linearizability::Explained);
        let back = [set, read(Some(STEP), 3), other, read(Some(2 * STEP), 5), read(Some(STEP), 7)];
        assert!(matches!(check(&back), Linearizability::Impossible(_)));
    }

    /// A sequential history whose operations are stretched to overlap is always linearizable.
    #[test]
    fn long_histories_of_a_real_register_are_explained() {
        let mut rng = crate::rng::Rng::new(7);
        for _ in 0..4 {
            let (mut value, mut operations) = (None, Vec::new());
            for step in 0..300u64 {
                let request = *rng.pick(&[Get, Increment, Set(STEP * (step as i64 + 1))]);
                let is_lost = rng.chance(5);
                if !is_lost || rng.chance(50) {
                    value = match request {
                        Get => value,
                        Set(new) => Some(new),
                        Increment => Some(value.unwrap_or(0) + 1),
                    };
                }
                // It takes effect at 100 × step, somewhere between sending and reply.
                let (sent, at) =
                    (100 * step + 1000 - rng.below(800), 100 * step + 1000 + rng.below(800));
                let reply = if is_lost { None } else { Some((at, value)) };
                operations.push(Operation { request, sent, reply });
            }
            assert_eq!(check(&operations), Linearizability::Explained);
        }
    }
}
