//! The consumer groups of a stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Group, Name};

/// Groups by name, with running totals of their sizes. Every change of the stream reads the totals,
/// and its cost must not grow with the number of groups.
#[derive(Clone, Default)]
pub(super) struct Groups {
    by_name: BTreeMap<Name, Arc<Group>>,
    heap_bytes: usize,
    image_len: usize,
}

impl Groups {
    /// The groups in the order of their names.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&Name, &Arc<Group>)> {
        self.by_name.iter()
    }

    /// The group with this name.
    pub(super) fn get(&self, name: &[u8]) -> Option<&Group> {
        self.by_name.get(name).map(|group| &**group)
    }

    /// Approximate memory use, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    /// Approximate length in an image, in bytes.
    pub(super) fn image_len(&self) -> usize {
        self.image_len
    }

    /// Adds a group, or replaces the one that has the name.
    pub(super) fn insert(&mut self, name: Name, group: Group) {
        self.heap_bytes += group.heap_bytes();
        self.image_len += group.image_len();
        let old = self.by_name.insert(name, Arc::new(group));
        self.subtract_sizes(old.as_deref());
    }

    /// Removes a group.
    pub(super) fn remove(&mut self, name: &[u8]) {
        let old = self.by_name.remove(name);
        self.subtract_sizes(old.as_deref());
    }

    /// Runs `change` on a group and returns its result; `None` if there is no such group.
    pub(super) fn change<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Group) -> R,
    ) -> Option<R> {
        let group = Arc::make_mut(self.by_name.get_mut(name)?);
        let before = (group.heap_bytes(), group.image_len());
        let result = change(group);
        self.heap_bytes = self.heap_bytes + group.heap_bytes() - before.0;
        self.image_len = self.image_len + group.image_len() - before.1;
        Some(result)
    }

    fn subtract_sizes(&mut self, old: Option<&Group>) {
        self.heap_bytes -= old.map_or(0, Group::heap_bytes);
        self.image_len -= old.map_or(0, Group::image_len);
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
