//! The consumer groups of a stream.

use std::sync::Arc;

use super::runs::{Named, Runs};
use super::{Group, Name};

/// Groups by name, with running totals of their sizes. Every change of the stream reads the totals,
/// and its cost must not grow with the number of groups.
#[derive(Clone, Default)]
pub(super) struct Groups {
    by_name: Runs<Named<Arc<Group>>>,
    sizes: Sizes,
    /// The family of the groups' pages, while they have any.
    family: u64,
}

/// The sizes of one group or of several, in bytes.
#[derive(Clone, Copy, Default)]
struct Sizes {
    heap: usize,
    image: usize,
    paged: usize,
    dirty: usize,
}

impl Sizes {
    fn of(group: &Group) -> Sizes {
        let (heap, image) = (group.heap_bytes(), group.image_len());
        Sizes { heap, image, paged: group.paged_bytes(), dirty: group.dirty_bytes() }
    }

    fn replace(&mut self, old: Sizes, new: Sizes) {
        self.heap = self.heap + new.heap - old.heap;
        self.image = self.image + new.image - old.image;
        self.paged = self.paged + new.paged - old.paged;
        self.dirty = self.dirty + new.dirty - old.dirty;
    }
}

impl Groups {
    /// The groups in the order of their names.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&Name, &Arc<Group>)> {
        self.by_name.counted().map(|group| (&group.name, &group.value))
    }

    /// The group with this name.
    pub(super) fn get(&self, name: &[u8]) -> Option<&Group> {
        self.by_name.get(name).map(|group| &*group.value)
    }

    /// Approximate memory use, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.sizes.heap
    }

    /// Approximate length in an image, in bytes.
    pub(super) fn image_len(&self) -> usize {
        self.sizes.image
    }

    /// The length of the pages of pending entries.
    pub(super) fn paged_bytes(&self) -> usize {
        self.sizes.paged
    }

    /// The bytes that are waiting to be written to pages.
    pub(super) fn dirty_bytes(&self) -> usize {
        self.sizes.dirty
    }

    /// The family of the pages of pending entries; 0 if there are none.
    pub(super) fn family(&self) -> u64 {
        if self.sizes.paged > 0 { self.family } else { 0 }
    }

    /// Adds a group, or replaces the one that has the name.
    pub(super) fn insert(&mut self, name: Name, group: Group) {
        let new = Sizes::of(&group);
        if new.paged > 0 {
            self.family = group.family();
        }
        let old = self.by_name.insert(Named { name, value: Arc::new(group) });
        self.sizes.replace(old.map(|old| Sizes::of(&old.value)).unwrap_or_default(), new);
    }

    /// Removes a group.
    pub(super) fn remove(&mut self, name: &[u8]) {
        if let Some(old) = self.by_name.remove(name) {
            self.sizes.replace(Sizes::of(&old.value), Sizes::default());
        }
    }

    /// Runs `change` on a group and returns its result; `None` if there is no such group.
    pub(super) fn change<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Group) -> R,
    ) -> Option<R> {
        let group = Arc::make_mut(&mut self.by_name.get_mut(name)?.value);
        let old = Sizes::of(group);
        let result = change(group);
        let new = Sizes::of(group);
        if new.paged > 0 {
            self.family = group.family();
        }
        self.sizes.replace(old, new);
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::Id;

    #[test]
    fn size_totals_match_the_groups() {
        let mut groups = Groups::default();
        for (round, name) in [b"a", b"b", b"a", b"c"].into_iter().enumerate() {
            groups.insert(name[..].into(), Group::new(Id::MIN, 0));
            let seen = groups.change(name, |group| group.set_consumer(&[round as u8], 1, 1));
            assert!(matches!(seen, Some(Ok(0))));
            let sum = |take: fn(&Group) -> usize| groups.iter().map(|(_, group)| take(group)).sum();
            let expected: (usize, usize) = (sum(Group::heap_bytes), sum(Group::image_len));
            assert_eq!((groups.heap_bytes(), groups.image_len()), expected);
        }
        assert!(groups.change(b"none", |_| ()).is_none());
        [b"a", b"b", b"c", b"c"].into_iter().for_each(|name| groups.remove(name));
        assert_eq!((groups.heap_bytes(), groups.image_len()), (0, 0));
    }
}
