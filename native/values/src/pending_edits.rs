//! Tracks a command's edits so far, because a command may name an element more than once.

use std::collections::HashMap;

use smallvec::SmallVec;

use super::table::Keyed;

/// Maximum number of elements that are searched linearly. More go into a hash map.
const FEW: usize = 16;

/// Element states by name. Nothing is recorded for a command that names only one element.
pub struct PendingEdits<'a, T> {
    few: SmallVec<[(&'a [u8], T); 1]>,
    many: HashMap<&'a [u8], T, Keyed>,
    names: usize,
}

impl<'a, T: Copy> PendingEdits<'a, T> {
    /// For a command that names `names` elements.
    #[inline]
    pub fn new(names: usize) -> PendingEdits<'a, T> {
        let few = if (2..=FEW).contains(&names) {
            SmallVec::with_capacity(names)
        } else {
            SmallVec::new()
        };
        PendingEdits { few, many: HashMap::default(), names }
    }

    /// The state of an element that has been touched.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<T> {
        let mut few = self.few.iter();
        few.find(|(other, _)| *other == name)
            .map(|(_, state)| *state)
            .or_else(|| if self.many.is_empty() { None } else { self.many.get(name).copied() })
    }

    /// Notes the state of an element.
    #[inline]
    pub fn set(&mut self, name: &'a [u8], state: T) {
        if self.names <= 1 {
            return;
        }
        if self.names > FEW {
            self.many.insert(name, state);
            return;
        }
        match self.few.iter_mut().find(|(other, _)| *other == name) {
            Some((_, old)) => *old = state,
            None => self.few.push((name, state)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_state_counts() {
        let names: Vec<Vec<u8>> = (0..20u8).map(|n| vec![n]).collect();
        for count in [2, FEW, FEW + 4] {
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
