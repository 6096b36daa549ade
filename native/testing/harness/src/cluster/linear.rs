//! Gives the history of one register to the linearizability checker of the crate `todc-utils`.
//! Only the register's rules are defined here.

use std::cell::Cell;
use std::collections::HashSet;
use std::rc::Rc;

use todc_utils::{Action, History, Specification, WGLChecker};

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
    /// The history is not linearizable.
    Impossible,
    /// The search reached its limit.
    Undecided,
}

/// The checker has no limit of its own. It keeps at most one state for each step that it is allowed,
/// of two bytes per operation, so this is at most 350 MB.
const MAX_STEPS: u64 = 500_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Register {
    value: Option<i64>,
    /// How many of the unanswered increments have taken effect.
    unanswered_increments: usize,
}

#[derive(Clone, Debug)]
struct Step {
    operation: Operation,
    /// For an unanswered increment: how many others were sent before it. They are interchangeable,
    /// so only this one of their orders needs to be tried.
    rank: Option<usize>,
    steps_left: Rc<Cell<u64>>,
}

impl Specification for Register {
    type State = Register;
    type Operation = Step;

    fn init() -> Register {
        Register::default()
    }

    fn apply(step: &Step, before: &Register) -> (bool, Register) {
        let value = match step.operation.request {
            Request::Get => before.value,
            Request::Set(value) => Some(value),
            Request::Increment => Some(before.value.unwrap_or(0) + 1),
        };
        let is_allowed = step.operation.reply.is_none_or(|(_, replied)| replied == value)
            && step.rank.is_none_or(|rank| rank == before.unanswered_increments)
            && step.steps_left.get() > 0;
        step.steps_left.update(|left| left - u64::from(is_allowed));
        let unanswered_increments = before.unanswered_increments + usize::from(step.rank.is_some());
        (is_allowed, Register { value, unanswered_increments })
    }
}

/// Checks the operations on a register that is initially empty.
pub(super) fn check(operations: &[Operation]) -> Linearizability {
    check_within(operations, MAX_STEPS)
}

fn check_within(operations: &[Operation], max_steps: u64) -> Linearizability {
    let steps_left = Rc::new(Cell::new(max_steps));
    let mut ranks = 0..;
    let mut events = Vec::new();
    // Each operation is a process of its own, because a client goes on after an unanswered one.
    for (process, operation) in relevant(operations).into_iter().enumerate() {
        let is_ranked = operation.reply.is_none() && operation.request == Request::Increment;
        let rank = if is_ranked { ranks.next() } else { None };
        let step = Step { operation, rank, steps_left: Rc::clone(&steps_left) };
        // To take effect after all others is the same as never.
        let ended = operation.reply.map_or(u64::MAX, |(at, _)| at);
        events.push((operation.sent, (process, Action::Call(step.clone()))));
        events.push((ended, (process, Action::Response(step))));
    }
    // Operations that touch count as concurrent.
    events.sort_by_key(|(at, (_, action))| (*at, matches!(action, Action::Response(_))));
    let actions: Vec<_> = events.into_iter().map(|(_, action)| action).collect();
    if actions.is_empty() || WGLChecker::<Register>::is_linearizable(History::from_actions(actions))
    {
        Linearizability::Explained
    } else if steps_left.get() == 0 {
        Linearizability::Undecided
    } else {
        Linearizability::Impossible
    }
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

/// The history in which one read returns a value that had just been overwritten when the read was
/// sent. No value is written twice, so it is not linearizable. `None` if no read follows two writes.
pub(super) fn with_stale_read(operations: &[Operation]) -> Option<Vec<Operation>> {
    let last_write_before = |time: u64| {
        let writes = operations.iter().filter(|it| it.request != Request::Get);
        writes.filter(|it| it.reply.is_some_and(|(at, _)| at < time)).max_by_key(|it| it.sent)
    };
    let reads = operations.iter().enumerate().filter(|(_, it)| it.request == Request::Get);
    let (index, reply) = reads.rev().find_map(|(index, read)| {
        let overwritten = last_write_before(last_write_before(read.sent)?.sent)?;
        Some((index, (read.reply?.0, overwritten.reply?.1)))
    })?;
    let mut changed = operations.to_vec();
    changed[index].reply = Some(reply);
    Some(changed)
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
        assert_eq!(check(&[set, answered(Get, 11, 12, None)]), Linearizability::Impossible);
        // One client reads the new value, and another later reads the old one.
        let reads = [answered(Get, 1, 2, STEP), answered(Get, 3, 4, None)];
        assert_eq!(check(&[set, reads[0], reads[1]]), Linearizability::Impossible);
    }

    #[test]
    fn an_increment_is_neither_lost_nor_done_twice() {
        let twice = [answered(Increment, 0, 1, 1), answered(Get, 2, 3, 2)];
        assert_eq!(check(&twice), Linearizability::Impossible);
        let lost = [answered(Increment, 0, 1, 1), answered(Increment, 2, 3, 1)];
        assert_eq!(check(&lost), Linearizability::Impossible);
    }

    #[test]
    fn unanswered_operation_applies_at_most_once() {
        let maybe = unanswered(Increment, 0);
        let read = |value: Option<i64>, at| answered(Get, at, at + 1, value);
        assert_eq!(check(&[maybe, read(None, 5)]), Linearizability::Explained);
        assert_eq!(check(&[maybe, read(None, 5), read(Some(1), 7)]), Linearizability::Explained);
        assert_eq!(check(&[maybe, read(Some(2), 5)]), Linearizability::Impossible);
        assert_eq!(check(&[maybe, maybe, read(Some(2), 5)]), Linearizability::Explained);
        let [set, other] = [unanswered(Set(STEP), 0), answered(Set(2 * STEP), 1, 2, 2 * STEP)];
        assert_eq!(check(&[set, other, read(Some(STEP), 5)]), Linearizability::Explained);
        let back = [set, read(Some(STEP), 3), other, read(Some(2 * STEP), 5), read(Some(STEP), 7)];
        assert_eq!(check(&back), Linearizability::Impossible);
    }

    #[test]
    fn a_search_that_reaches_its_limit_gives_no_verdict() {
        let history = [answered(Increment, 0, 1, 1), answered(Get, 2, 3, 1)];
        assert_eq!(check_within(&history, 1), Linearizability::Undecided);
        assert_eq!(check_within(&history, 2), Linearizability::Explained);
    }

    /// A sequential history whose operations are stretched to overlap is always linearizable.
    #[test]
    #[ignore = "slow"]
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
            let stale = with_stale_read(&operations[..50]).expect("a read follows two writes");
            assert_eq!(check(&stale), Linearizability::Impossible);
        }
    }
}
