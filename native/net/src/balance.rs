//! Which thread serves which clients.
//!
//! As few threads as can do the work: one that has many clients finds several of them ready at a time, syncs the log once for all,
//! and waits for no lock. Threads are known by their numbers; `None` among their loads is one that has ended.

use crate::load::{BUSY, Load};

/// A thread that uses so much of a processor, in percent, gets no new clients if another one that serves uses less.
const MUCH: u8 = 70;
/// A thread that uses less may take clients of another one; and two that use less together become one.
pub(crate) const FREE: u8 = 50;

/// Clients that are to go to the thread with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Move {
    Half(usize),
    All(usize),
}

/// What thread `own` is to do with its clients.
pub(crate) fn moving(own: usize, loads: &[Option<Load>]) -> Option<Move> {
    let load = loads[own]?;
    let does_as_well = |other: &Load| {
        // Threads that need the same lock most of the time only take turns, and its data go to and fro between their caches.
        let same_shard = load.hot_shard.is_some() && other.hot_shard == load.hot_shard;
        same_shard || load.percent + other.percent < FREE
    };
    if let Some((earlier, _)) = running(&loads[..own]).find(|(_, other)| does_as_well(other)) {
        return Some(Move::All(earlier));
    }
    if load.percent < BUSY || !load.has_idle_processor || load.hot_shard.is_some() {
        return None;
    }
    let (other, least) = running(loads).min_by_key(|(_, load)| load.percent)?;
    (least.percent < FREE).then_some(Move::Half(other))
}

/// The thread that gets the next client. One that rests is not woken for it: only [`moving`] knows whether that pays.
pub(crate) fn receiving(loads: &[Option<Load>]) -> Option<usize> {
    let first = running(loads).next()?.0;
    let serving = || running(loads).filter(|(number, load)| *number == first || load.percent > 0);
    let free = serving().find(|(_, load)| load.percent < MUCH);
    free.or_else(|| serving().min_by_key(|(_, load)| load.percent)).map(|(number, _)| number)
}

fn running(loads: &[Option<Load>]) -> impl Iterator<Item = (usize, Load)> {
    loads.iter().enumerate().filter_map(|(number, load)| Some((number, (*load)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(percent: u8) -> Option<Load> {
        Some(Load { percent, has_idle_processor: true, hot_shard: None })
    }

    fn at_shard(shard: u8) -> Option<Load> {
        at(100).map(|load| Load { hot_shard: Some(shard), ..load })
    }

    #[test]
    fn a_busy_thread_shares_if_a_thread_and_a_processor_are_free() {
        assert_eq!(moving(0, &[at(95), at(30), None, at(0)]), Some(Move::Half(3)));
        assert_eq!(moving(0, &[at(80), at(0)]), None);
        assert_eq!(moving(0, &[at(95), at(60)]), None);
        assert_eq!(moving(0, &[Some(Load { percent: 100, ..Load::default() }), at(0)]), None);
    }

    #[test]
    fn writers_of_a_hot_key_have_one_thread() {
        assert_eq!(moving(0, &[at_shard(1), at(0)]), None);
        assert_eq!(moving(0, &[at_shard(1), at_shard(1)]), None);
        assert_eq!(moving(1, &[at_shard(1), at_shard(1)]), Some(Move::All(0)));
        assert_eq!(moving(1, &[at_shard(0), at_shard(1)]), None);
    }

    #[test]
    fn threads_with_little_to_do_become_one() {
        assert_eq!(moving(2, &[at(80), at(20), at(20)]), Some(Move::All(1)));
        assert_eq!(moving(1, &[at(45), at(45)]), None);
        assert_eq!(moving(1, &[None, at(5)]), None);
    }

    #[test]
    fn a_new_client_wakes_no_thread_that_rests() {
        assert_eq!(receiving(&[at(100), at(0)]), Some(0));
        assert_eq!(receiving(&[at(0), at(10)]), Some(0));
        assert_eq!(receiving(&[at(100), at(80), at(0)]), Some(1));
        assert_eq!(receiving(&[None, at(0)]), Some(1));
        assert_eq!(receiving(&[None, None]), None);
    }
}
