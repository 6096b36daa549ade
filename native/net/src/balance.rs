//! Assigns clients to event loop threads, and forwarded ones to lanes.
//!
//! The policy uses as few threads as can do the work: a thread with many clients finds several
//! ready at a time, syncs the log once for all of them, and waits for no lock. Threads are
//! identified by index. A load of `None` marks a thread that has ended.

use ferric_engine::sort::sort_by_key;

use crate::load::Load;

/// CPU use, in percent, from which a thread gets no new clients if another active thread uses less.
const LOADED_PERCENT: u8 = 70;
/// CPU use, in percent, below which a thread may take clients from another. Two threads whose
/// combined use is below it are consolidated into one.
pub(crate) const FREE_PERCENT: u8 = 50;

/// How many clients to move, and the index of the target thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Move {
    Half(usize),
    All(usize),
}

/// Decides whether thread `own` should move clients to another thread.
pub(crate) fn plan_move(own: usize, loads: &[Option<Load>]) -> Option<Move> {
    let load = loads[own]?;
    if let Some((earlier, _)) =
        running(&loads[..own]).find(|(_, other)| one_does_as_well(&load, other))
    {
        return Some(Move::All(earlier));
    }
    if !needs_help(&load) {
        return None;
    }
    let (other, least) = running(loads).min_by_key(|(_, load)| load.percent)?;
    (least.percent < FREE_PERCENT).then_some(Move::Half(other))
}

/// Decides over how many lanes each event loop of a peer should spread its clients, from the current
/// number and the loads of the threads that serve those lanes. The caller applies the bounds.
pub(crate) fn plan_width(width: usize, mut loads: Vec<Load>) -> usize {
    sort_by_key(&mut loads, |load| std::cmp::Reverse(load.percent));
    let [first, second] = [0, 1].map(|rank| loads.get(rank).copied().unwrap_or_default());
    if loads.iter().any(needs_help) {
        width * 2
    } else if one_does_as_well(&first, &second) {
        width.div_ceil(2)
    } else {
        width
    }
}

fn needs_help(load: &Load) -> bool {
    load.has_idle_processor && load.hot_shard.is_none()
}

fn one_does_as_well(load: &Load, other: &Load) -> bool {
    // Threads that mostly need the same lock only take turns, and the data bounces between their
    // caches.
    let same_shard = load.hot_shard.is_some() && other.hot_shard == load.hot_shard;
    same_shard || load.percent + other.percent < FREE_PERCENT
}

/// The thread that gets the next client. An idle thread is not woken for it, because only
/// [`plan_move`] can tell whether that pays off.
pub(crate) fn pick_thread(loads: &[Option<Load>]) -> Option<usize> {
    let first = running(loads).next()?.0;
    let serving = || running(loads).filter(|(number, load)| *number == first || load.percent > 0);
    let free = serving().find(|(_, load)| load.percent < LOADED_PERCENT);
    free.or_else(|| serving().min_by_key(|(_, load)| load.percent)).map(|(number, _)| number)
}

fn running(loads: &[Option<Load>]) -> impl Iterator<Item = (usize, Load)> {
    loads.iter().enumerate().filter_map(|(number, load)| Some((number, (*load)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::BUSY_PERCENT;

    fn at(percent: u8) -> Option<Load> {
        Some(Load { percent, has_idle_processor: percent >= BUSY_PERCENT, hot_shard: None })
    }

    fn at_shard(shard: u8) -> Option<Load> {
        at(100).map(|load| Load { hot_shard: Some(shard), ..load })
    }

    #[test]
    fn a_busy_thread_shares_if_a_thread_and_a_processor_are_free() {
        assert_eq!(plan_move(0, &[at(95), at(30), None, at(0)]), Some(Move::Half(3)));
        assert_eq!(plan_move(0, &[at(80), at(0)]), None);
        assert_eq!(plan_move(0, &[at(95), at(60)]), None);
        assert_eq!(plan_move(0, &[Some(Load { percent: 100, ..Load::default() }), at(0)]), None);
    }

    #[test]
    fn writers_of_a_hot_key_have_one_thread() {
        assert_eq!(plan_move(0, &[at_shard(1), at(0)]), None);
        assert_eq!(plan_move(0, &[at_shard(1), at_shard(1)]), None);
        assert_eq!(plan_move(1, &[at_shard(1), at_shard(1)]), Some(Move::All(0)));
        assert_eq!(plan_move(1, &[at_shard(0), at_shard(1)]), None);
    }

    #[test]
    fn lightly_loaded_threads_are_consolidated() {
        assert_eq!(plan_move(2, &[at(80), at(20), at(20)]), Some(Move::All(1)));
        assert_eq!(plan_move(1, &[at(45), at(45)]), None);
        assert_eq!(plan_move(1, &[None, at(5)]), None);
    }

    #[test]
    fn a_thread_that_is_saturated_with_its_syncs_shares_and_is_not_consolidated_again() {
        let syncing = Load { percent: 60, has_idle_processor: true, hot_shard: None };
        assert_eq!(plan_move(0, &[Some(syncing), at(0)]), Some(Move::Half(1)));
        assert_eq!(plan_move(1, &[at(30), at(30)]), None);
    }

    #[test]
    fn a_link_widens_while_a_lane_is_busy_and_narrows_when_fewer_would_do() {
        let plan =
            |loads: &[Option<Load>]| plan_width(4, loads.iter().flatten().copied().collect());
        assert_eq!(plan(&[at(10), at(95)]), 8);
        assert_eq!(plan(&[Some(Load { percent: 100, ..Load::default() })]), 4);
        assert_eq!(plan(&[at(0), at(45), at(0), at(45)]), 4);
        assert_eq!(plan(&[at(20), at(20), at(20)]), 2);
        assert_eq!(plan(&[at_shard(1), at(0), at_shard(1)]), 2);
    }

    #[test]
    fn a_new_client_wakes_no_idle_thread() {
        assert_eq!(pick_thread(&[at(100), at(0)]), Some(0));
        assert_eq!(pick_thread(&[at(0), at(10)]), Some(0));
        assert_eq!(pick_thread(&[at(100), at(80), at(0)]), Some(1));
        assert_eq!(pick_thread(&[None, at(0)]), Some(1));
        assert_eq!(pick_thread(&[None, None]), None);
    }
}
