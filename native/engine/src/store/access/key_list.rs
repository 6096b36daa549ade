//! The names of a listing, in one buffer.

use crate::format::meta::End;

/// Where a name is in the buffer.
#[derive(Clone, Copy)]
struct Place {
    start: usize,
    end: usize,
}

impl Place {
    fn name(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start..self.end]
    }
}

/// Names with their expiries, as a scan finds them.
#[derive(Default)]
pub(super) struct FoundKeys {
    bytes: Vec<u8>,
    keys: Vec<(End, Place)>,
}

impl FoundKeys {
    pub(super) fn push(&mut self, end: End, name: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(name);
        self.keys.push((end, Place { start, end: self.bytes.len() }));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (End, &[u8])> {
        self.keys.iter().map(|(end, place)| (*end, place.name(&self.bytes)))
    }

    /// Those without an expiry come last.
    pub(super) fn sort_by_expiry(&mut self) {
        self.keys.sort_unstable_by_key(|(end, _)| end.at_ms.wrapping_sub(1));
    }

    pub(super) fn retain(&mut self, keep: impl Fn(End, &[u8]) -> bool) {
        self.keys.retain(|(end, place)| keep(*end, place.name(&self.bytes)));
    }

    /// Sorts the names. A scan may have visited some twice, if the index grew meanwhile.
    pub(super) fn into_list(self) -> KeyList {
        let first = self.iter().next().map_or(&[][..], |(_, name)| name);
        let shared = self.iter().fold(first.len(), |shared, (_, name)| {
            first[..shared].iter().zip(name).take_while(|(a, b)| a == b).count()
        });
        let FoundKeys { bytes, keys } = self;
        let lead = |place: Place| {
            let digits = place.name(&bytes)[shared..].iter().zip((0..u64::BITS / 8).rev());
            digits.fold(0, |lead, (&byte, power)| lead | u64::from(byte) << (8 * power))
        };
        let mut keys: Vec<_> = keys.into_iter().map(|(_, place)| (lead(place), place)).collect();
        keys.sort_unstable_by_key(|(lead, _)| *lead);
        for alike in keys.chunk_by_mut(|a, b| a.0 == b.0) {
            alike.sort_unstable_by_key(|(_, place)| place.name(&bytes));
        }
        keys.dedup_by_key(|(lead, place)| (*lead, place.name(&bytes)));
        KeyList { bytes, keys }
    }
}

/// Distinct names, sorted.
pub struct KeyList {
    bytes: Vec<u8>,
    /// With the first bytes in which names differ, so that few comparisons need the buffer.
    keys: Vec<(u64, Place)>,
}

impl KeyList {
    /// The names in order.
    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|(_, place)| place.name(&self.bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::format::meta::Meta;

    #[test]
    fn names_are_ordered_as_in_a_sorted_set() {
        let mut rng = fastrand::Rng::with_seed(1);
        for count in 0..100 {
            let mut found = FoundKeys::default();
            let mut expected = BTreeSet::new();
            for _ in 0..count {
                let name: Vec<_> = (0..rng.usize(count % 5..24)).map(|_| rng.u8(..9) / 8).collect();
                found.push(Meta::default().end(), &name);
                expected.insert(name);
            }
            assert!(found.into_list().names().eq(expected));
        }
    }
}
