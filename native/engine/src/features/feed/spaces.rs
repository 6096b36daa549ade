//! Translates generations and their tables to the numbered key spaces that a reader sees.

use ferric_runtime::random::{HashMap, HashSet};

use super::Event;
use crate::format::spaces::{SpaceTable, is_hidden};

/// The key space that has a generation; `None` for hidden and flushed ones.
pub(super) fn space_of(table: &SpaceTable, generation: u32) -> Option<u16> {
    if is_hidden(generation) {
        return None;
    }
    // Key spaces that the table does not list are numbered from `next`.
    let space = match generation.checked_sub(table.next) {
        Some(unlisted) => table.ids.len() + unlisted as usize,
        None if table.ids.get(generation as usize) == Some(&generation) => generation as usize,
        None => table.ids.iter().position(|id| *id == generation)?,
    };
    u16::try_from(space).ok()
}

/// Flushes, then swaps, that lead from one table to the next. A transaction logs one table for any
/// number of them.
pub(super) fn events_between(old: &SpaceTable, new: &SpaceTable) -> Vec<Event<'static>> {
    let kept: HashSet<u32> = new.ids.iter().copied().collect();
    let before = old.ids.iter().copied().chain(old.next..).take(new.ids.len());
    let mut contents: Vec<Option<u32>> = before.map(|id| kept.get(&id).copied()).collect();
    let (mut events, mut places) = (Vec::new(), HashMap::<_, _>::default());
    for (space, id) in (0..=u16::MAX).zip(&contents) {
        match id {
            Some(id) => _ = places.insert(*id, space),
            None => events.push(Event::Flush { space }),
        }
    }
    for (space, id) in (0..=u16::MAX).zip(&new.ids) {
        let Some(from) = places.get(id).copied().filter(|from| *from != space) else { continue };
        contents.swap(space.into(), from.into());
        if let Some(displaced) = contents[usize::from(from)] {
            places.insert(displaced, from);
        }
        events.push(Event::Swap { spaces: (space.min(from), space.max(from)) });
    }
    events
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_events_have_the_effect_of_the_table(
            listed in 0u32..=6,
            steps in prop::collection::vec((0usize..6, 0usize..6), 0..8),
        ) {
            let old = SpaceTable { next: 20, ids: (0..listed).rev().collect() };
            let before: Vec<u32> = old.ids.iter().copied().chain(20..).take(6).collect();
            for (space, id) in (0..).zip(&before) {
                prop_assert_eq!(space_of(&old, *id), Some(space));
            }
            let mut new = SpaceTable { next: 30, ids: before.clone() };
            for (a, b) in steps {
                new.ids.swap(a, b);
                if a == b {
                    (new.ids[a], new.next) = (new.next, new.next + 1);
                }
            }
            let mut copy: Vec<_> = before.into_iter().map(Some).collect();
            for event in events_between(&old, &new) {
                match event {
                    Event::Flush { space } => copy[usize::from(space)] = None,
                    Event::Swap { spaces: (a, b) } => copy.swap(a.into(), b.into()),
                    other => panic!("{other:?}"),
                }
            }
            let expected: Vec<_> = new.ids.iter().map(|&id| (id < 30).then_some(id)).collect();
            prop_assert_eq!(copy, expected);
        }
    }
}
