//! Tracks a command's edits so far, because a command may name an element more than once.

use std::collections::HashMap;

use smallvec::SmallVec;

use super::table::Keyed;

/// Maximum number of elements that are searched linearly. More go into a hash map.
const MAX_LINEAR_SEARCH: usize = 16;

/// The map grows on demand beyond this, because a command may change few of the elements it names.
const MAX_RESERVED_NAMES: usize = 8192;

/// Element states by name. Nothing is recorded for a command that names only one element.
pub struct PendingEdits<'a, T> {
    linear: SmallVec<(&'a [u8], T), 1>,
    hashed: HashMap<&'a [u8], T, Keyed>,
    names: usize,
    /// The [`filter_bit`] of each name in `linear`, which spares most searches.
    filter: u64,
}

/// One of 64 bits, chosen by the end of a name, where similar names usually differ.
#[inline]
fn filter_bit(name: &[u8]) -> u64 {
    let end = match name.last_chunk() {
        Some(end) => u32::from_le_bytes(*end),
        None => name.iter().fold(0, |end, &byte| end << 8 | u32::from(byte)),
    };
    1 << (end.wrapping_mul(0x9e37_79b1) >> 26)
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
        PendingEdits { linear, hashed: HashMap::default(), names, filter: 0 }
    }

    /// The state of an element that has been touched.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<T> {
        if self.names > MAX_LINEAR_SEARCH {
            return self.hashed.get(name).copied();
        }
        if self.filter == 0 || self.filter & filter_bit(name) == 0 {
            return None;
        }
        self.linear.iter().find(|(other, _)| *other == name).map(|(_, state)| *state)
    }

    /// Notes the state of an element.
    #[inline]
    pub fn set(&mut self, name: &'a [u8], state: T) {
        if self.names <= 1 {
            return;
        }
        if self.names > MAX_LINEAR_SEARCH {
            if self.hashed.is_empty() {
                self.hashed.reserve(self.names.min(MAX_RESERVED_NAMES));
            }
            self.hashed.insert(name, state);
            return;
        }
        let bit = filter_bit(name);
        let searched = if self.filter & bit == 0 { &mut [] } else { &mut self.linear[..] };
        self.filter |= bit;
        match searched.iter_mut().find(|(other, _)| *other == name) {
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
