//! A vector whose clone takes constant time, and whose clone's changes copy only the elements that
//! they touch.
//!
//! The elements are in groups, which clones share. The original copies a shared group before it
//! changes it, because a snapshot may last long. A clone is usually a transaction's, and is dropped
//! after a few changes. It keeps those in an *overlay* instead, and leaves the groups alone.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Index, IndexMut, Range};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use triomphe::Arc;

/// A larger overlay is merged into the groups, which may copy one group for each of its elements.
const MAX_OVERLAY: usize = if cfg!(test) { 64 } else { 2048 };

/// All but the last are full, and none is empty.
type Groups<T> = Vec<Arc<Vec<T>>>;

/// A vector in groups of `GROUP` elements.
pub(crate) struct SharedVec<T, const GROUP: usize = 128> {
    groups: Arc<Groups<T>>,
    len: usize,
    /// Elements by index that replace or follow those of the groups. Only while there is an
    /// overlay can the groups have another length than `len`.
    #[allow(clippy::box_collection, reason = "most vectors have none")]
    overlay: Option<Box<BTreeMap<usize, T>>>,
    /// Whether it is a clone that has not been cloned in turn, as a key's value would be.
    is_temporary: AtomicBool,
}

impl<T, const GROUP: usize> Default for SharedVec<T, GROUP> {
    fn default() -> Self {
        Self::of_groups(Vec::new(), 0)
    }
}

impl<T: Clone, const GROUP: usize> Clone for SharedVec<T, GROUP> {
    fn clone(&self) -> Self {
        self.is_temporary.store(false, Relaxed);
        SharedVec {
            groups: Arc::clone(&self.groups),
            len: self.len,
            overlay: self.overlay.clone(),
            is_temporary: AtomicBool::new(true),
        }
    }
}

impl<T, const GROUP: usize> SharedVec<T, GROUP> {
    fn of_groups(groups: Groups<T>, len: usize) -> Self {
        let is_temporary = AtomicBool::new(false);
        SharedVec { groups: Arc::new(groups), len, overlay: None, is_temporary }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of groups that its elements fill.
    pub(crate) fn group_count(&self) -> usize {
        self.len.div_ceil(GROUP)
    }

    /// The number of elements for which the groups have space.
    pub(crate) fn capacity(&self) -> usize {
        let full = self.groups.len().saturating_sub(1) * GROUP;
        self.len.max(full + self.groups.last().map_or(0, |last| last.capacity()))
    }

    #[inline]
    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        (at < self.len).then(|| &self[at])
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        self.range(0..self.len)
    }

    /// The elements at these indexes, which must exist.
    pub(crate) fn range(
        &self,
        range: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = &T> + ExactSizeIterator {
        range.map(|at| &self[at])
    }

    /// As [`slice::partition_point`].
    #[inline]
    pub(crate) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let mut candidates = 0..self.len;
        while !candidates.is_empty() {
            let middle = candidates.start + candidates.len() / 2;
            match is_before(&self[middle]) {
                true => candidates.start = middle + 1,
                false => candidates.end = middle,
            }
        }
        candidates.start
    }

    #[inline(never)]
    fn overlaid(&self, at: usize) -> &T {
        assert!(at < self.len, "index {at} of {}", self.len);
        let changed = self.overlay.as_ref().and_then(|overlay| overlay.get(&at));
        changed.unwrap_or_else(|| &self.groups[at / GROUP][at % GROUP])
    }
}

impl<T: Clone, const GROUP: usize> SharedVec<T, GROUP> {
    /// `len` copies of an element. The full groups share their memory until they change.
    pub(crate) fn repeat(element: T, len: usize) -> Self {
        let mut groups = Vec::with_capacity(len.div_ceil(GROUP));
        if len >= GROUP {
            groups.resize(len / GROUP, Arc::new(vec![element.clone(); GROUP]));
        }
        if !len.is_multiple_of(GROUP) {
            groups.push(Arc::new(vec![element; len % GROUP]));
        }
        Self::of_groups(groups, len)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        (at < self.len).then(|| &mut self[at])
    }

    pub(crate) fn push(&mut self, element: T) {
        if self.changes_overlay() {
            self.overlay.get_or_insert_default().insert(self.len, element);
        } else {
            Self::push_to(Arc::make_mut(&mut self.groups), element);
        }
        self.len += 1;
    }

    pub(crate) fn pop(&mut self) -> Option<T> {
        let at = self.len.checked_sub(1)?;
        let last = if self.changes_overlay() {
            let changed = self.overlay.get_or_insert_default().remove(&at);
            changed.or_else(|| Some(self.groups[at / GROUP][at % GROUP].clone()))
        } else {
            let groups = Arc::make_mut(&mut self.groups);
            let last = Arc::make_mut(groups.last_mut()?).pop();
            Self::truncate(groups, at);
            last
        };
        self.len = at;
        last
    }

    /// Replaces the elements in a range. It takes a time proportional to the number of later ones.
    pub(crate) fn splice(&mut self, range: Range<usize>, elements: Vec<T>) {
        self.merge_overlay();
        self.len = self.len - range.len() + elements.len();
        let groups = Arc::make_mut(&mut self.groups);
        let first = range.start / GROUP;
        let mut moved: Vec<T> = groups.drain(first..).flat_map(Arc::unwrap_or_clone).collect();
        moved.splice(range.start - first * GROUP..range.end - first * GROUP, elements);
        let mut moved = moved.into_iter();
        while moved.len() > 0 {
            groups.push(Arc::new(moved.by_ref().take(GROUP).collect()));
        }
    }

    /// Whether the next change goes to the overlay. If not, there is none afterwards.
    #[inline]
    fn changes_overlay(&mut self) -> bool {
        (self.overlay.is_some() || !self.groups.is_unique()) && self.keep_or_merge_overlay()
    }

    #[inline(never)]
    fn keep_or_merge_overlay(&mut self) -> bool {
        let has_space = self.overlay.as_ref().is_none_or(|overlay| overlay.len() < MAX_OVERLAY);
        let keeps = has_space && *self.is_temporary.get_mut() && !self.groups.is_unique();
        if !keeps {
            self.merge_overlay();
        }
        keeps
    }

    fn merge_overlay(&mut self) {
        let Some(overlay) = self.overlay.take() else { return };
        let groups = Arc::make_mut(&mut self.groups);
        Self::truncate(groups, self.len);
        for (at, element) in *overlay {
            let group = groups.get_mut(at / GROUP).filter(|group| at % GROUP < group.len());
            match group {
                Some(group) => Arc::make_mut(group)[at % GROUP] = element,
                None => Self::push_to(groups, element),
            }
        }
    }

    #[inline(never)]
    fn overlaid_mut(&mut self, at: usize) -> &mut T {
        assert!(at < self.len, "index {at} of {}", self.len);
        let unchanged = || self.groups[at / GROUP][at % GROUP].clone();
        self.overlay.get_or_insert_default().entry(at).or_insert_with(unchanged)
    }

    fn push_to(groups: &mut Groups<T>, element: T) {
        match groups.last_mut().filter(|last| last.len() < GROUP) {
            Some(last) => Arc::make_mut(last).push(element),
            None => groups.push(Arc::new(vec![element])),
        }
    }

    fn truncate(groups: &mut Groups<T>, len: usize) {
        groups.truncate(len.div_ceil(GROUP));
        if let Some(last) = groups.get_mut(len / GROUP).filter(|last| last.len() > len % GROUP) {
            Arc::make_mut(last).truncate(len % GROUP);
        }
        if groups.capacity() > 4 * (groups.len() + 1) {
            groups.shrink_to_fit();
        }
    }
}

impl<T, const GROUP: usize> Index<usize> for SharedVec<T, GROUP> {
    type Output = T;

    #[inline]
    fn index(&self, at: usize) -> &T {
        if self.overlay.is_some() {
            return self.overlaid(at);
        }
        &self.groups[at / GROUP][at % GROUP]
    }
}

impl<T: Clone, const GROUP: usize> IndexMut<usize> for SharedVec<T, GROUP> {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut T {
        if self.changes_overlay() {
            return self.overlaid_mut(at);
        }
        &mut Arc::make_mut(&mut Arc::make_mut(&mut self.groups)[at / GROUP])[at % GROUP]
    }
}

impl<T: Clone, const GROUP: usize> FromIterator<T> for SharedVec<T, GROUP> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut all = Self::default();
        elements.into_iter().for_each(|element| all.push(element));
        all
    }
}

impl<T: PartialEq, const GROUP: usize> PartialEq for SharedVec<T, GROUP> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: fmt::Debug, const GROUP: usize> fmt::Debug for SharedVec<T, GROUP> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]
        #[test]
        fn clones_change_independently(
            len in 0usize..200,
            steps in prop::collection::vec((0usize..4, 0u8..100, any::<usize>()), 0..600),
        ) {
            let mut all = vec![(SharedVec::<usize, 4>::repeat(7, len), vec![7; len])];
            for (which, step, number) in steps {
                // The newest clone gets most changes, so that its overlay fills up.
                let which = (all.len() - 1).saturating_sub(which.saturating_sub(2));
                let (shared, model) = &mut all[which];
                let at = number % (model.len() + 1);
                match step {
                    0 => {
                        let clone = (shared.clone(), model.clone());
                        all.push(clone);
                    }
                    1 if number.is_multiple_of(2) => {
                        let range = at..model.len().min(at + number % 7);
                        shared.splice(range.clone(), vec![number; number % 5]);
                        model.splice(range, vec![number; number % 5]);
                    }
                    1 if which > 0 => drop(all.remove(which - 1)),
                    1..25 => prop_assert_eq!(shared.pop(), model.pop()),
                    25..50 => {
                        shared.push(number);
                        model.push(number);
                    }
                    _ => {
                        let replace = |old: &mut usize| std::mem::replace(old, number);
                        let old = shared.get_mut(at).map(replace);
                        prop_assert_eq!(old, model.get_mut(at).map(replace));
                    }
                }
            }
            for (shared, model) in &mut all {
                prop_assert!(shared.iter().eq(model.iter()));
                shared.merge_overlay();
                prop_assert!(shared.groups.iter().flat_map(|group| group.iter()).eq(model.iter()));
                prop_assert_eq!(shared.groups.len(), shared.group_count());
            }
        }
    }

    #[test]
    fn a_change_of_a_clone_copies_one_element_and_of_the_original_one_group() {
        let element = Arc::new(());
        let mut original: SharedVec<_> = (0..1000).map(|_| Arc::clone(&element)).collect();
        let mut clone = original.clone();
        let before = Arc::count(&element);
        clone.get_mut(300);
        assert_eq!(Arc::count(&element) - before, 1);
        original.get_mut(300);
        assert_eq!(Arc::count(&element) - before, 1 + 128);
    }

    #[test]
    fn a_clone_that_is_cloned_gives_up_its_overlay() {
        let original: SharedVec<usize> = (0..1000).collect();
        let mut copy = original.clone();
        copy[1] = 0;
        assert!(copy.overlay.is_some());
        drop(copy.clone());
        copy[2] = 0;
        assert!(copy.overlay.is_none());
        assert_eq!((copy[1], copy[2], original[1]), (0, 0, 1));
    }
}
