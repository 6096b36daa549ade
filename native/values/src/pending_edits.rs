//! Tracks a command's edits so far, because a command may name an element more than once.

use std::collections::HashMap;

use smallvec::SmallVec;

use super::table::Keyed;

/// Maximum number of elements that are searched linearly. More go into a hash map.
const MAX_LINEAR_SEARCH: usize = 16;

/// Element states by name. Nothing is recorded for a command that names only one element.
pub struct PendingEdits<'a, T> {
    linear: SmallVec<[(&'a [u8], T); 1]>,
    hashed: HashMap<&'a [u8], T, Keyed>,
    names: usize,
}

impl<'a, T: Copy> PendingEdits<'a, T> {
    /// For a command that names `names` elements.
    #[inline]
    pub fn new(names: usize) -> PendingEdits<'a, T> {
        let linear = if (2..=MAX_LINEAR_SEARCH).contains(&names) {
            SmallVec::with_capacity(names)
        } else {
            SmallVec::new()
        };
        PendingEdits { linear, hashed: HashMap::default(), names }
    }

    /// The state of an element that has been touched.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<T> {
        let mut linear = self.linear.iter();
        linear
            .find(|(other, _)| *other == name)
            .map(|(_, state)| *state)
            .or_else(|| if self.hashed.is_empty() { None } else { self.hashed.get(name).copied() })
    }

    /// Notes the state of an element.
    #[inline]
    pub fn set(&mut self, name: &'a [u8], state: T) {
        if self.names <= 1 {
            return;
        }
        if self.names > MAX_LINEAR_SEARCH {
            self.hashed.insert(name, state);
            return;
        }
        match self.linear.iter_mut().find(|(other, _)| *other == name) {
            Some((_, old)) => *old = state,
            None => self.linear.push((name, state)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_state_counts() {
        let names: Vec<Vec<u8>> = (0..20u8).map(|n| vec![n]).collect();
        for count in [2, MAX_LINEAR_SEARCH, MAX_LINEAR_SEARCH + 4] {
            let mut touched = PendingEdits::new(count);
            for state in [1, 2] {
                names[..count].iter().for_each(|name| touched.set(name, state));
            }
            assert!(names[..count].iter().all(|name| touched.get(name) == Some(2)));
            assert_eq!(touched.get(b"other"), None);
        }
        let mut single = PendingEdits::new(1);
        single.set(b"a", 1);
        assert_eq!(single.get(b"a"), None);
    }
}
