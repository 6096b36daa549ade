//! How much data each slot has, and where to cut a group in half.

use crate::slots::{SLOTS, SlotSet};

/// With less data, the slots are halved instead: it says nothing about what is to come.
const MIN_BYTES: u64 = 1 << 20;
/// A sample is too uneven if one key has more than one in this many of its bytes.
const MAX_SHARE_OF_ONE_KEY: u64 = 50;
/// A sample has missed large keys if its estimate is off by more than one in this many bytes.
const MAX_ERROR: u64 = 5;

/// An amount of data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of keys.
    pub keys: u64,
    /// The bytes of their names and values.
    pub bytes: u64,
}

/// The size of every slot.
#[derive(Clone, Debug)]
pub struct SlotSizes(Box<[Size]>);

impl Default for SlotSizes {
    fn default() -> SlotSizes {
        SlotSizes(vec![Size::default(); usize::from(SLOTS)].into())
    }
}

impl SlotSizes {
    /// Counts one key.
    pub fn add(&mut self, slot: u16, bytes: u64) {
        if let Some(size) = self.0.get_mut(usize::from(slot)) {
            (size.keys, size.bytes) = (size.keys + 1, size.bytes + bytes);
        }
    }

    /// Estimates the sizes in a store from the slots and bytes of random keys. `None` if the sample
    /// does not account for the store's `total`, because a few keys have much of it.
    pub fn estimate(sample: &[(u16, u64)], total: Size) -> Option<SlotSizes> {
        let largest = sample.iter().map(|(_, bytes)| *bytes).max()?;
        let sampled: u64 = sample.iter().map(|(_, bytes)| bytes).sum();
        let factor = total.keys as f64 / sample.len() as f64;
        let scale = |number: u64| (number as f64 * factor).round() as u64;
        if largest > sampled / MAX_SHARE_OF_ONE_KEY
            || scale(sampled).abs_diff(total.bytes) > total.bytes / MAX_ERROR
        {
            return None;
        }
        let mut sizes = SlotSizes::default();
        sample.iter().for_each(|(slot, bytes)| sizes.add(*slot, *bytes));
        let scaled = |size: &Size| Size { keys: scale(size.keys), bytes: scale(size.bytes) };
        Some(SlotSizes(sizes.0.iter().map(scaled).collect()))
    }

    /// The size of one slot.
    pub fn of_slot(&self, slot: u16) -> Size {
        self.0.get(usize::from(slot)).copied().unwrap_or_default()
    }

    /// The sum of these slots.
    pub fn of(&self, slots: &SlotSet) -> Size {
        slots.iter().map(|slot| self.0[usize::from(slot)]).fold(Size::default(), |sum, size| Size {
            keys: sum.keys + size.keys,
            bytes: sum.bytes + size.bytes,
        })
    }

    /// The upper slots of `own` that come closest to half of its bytes.
    pub fn upper_half(&self, own: &SlotSet) -> SlotSet {
        let (total, mut lower) = (self.of(own).bytes, 0);
        let cuts = own.iter().filter_map(|slot| {
            lower += self.0[usize::from(slot)].bytes;
            (0 < lower && lower < total).then_some((lower.abs_diff(total - lower), slot))
        });
        match cuts.min().filter(|_| total >= MIN_BYTES) {
            Some((_, last_kept)) => own.iter().filter(|slot| *slot > last_kept).collect(),
            None => own.iter().skip(own.len().div_ceil(2)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_slot_goes_to_the_side_that_has_less_besides() {
        let upper = |keys: &[(u16, u64)]| {
            let mut sizes = SlotSizes::default();
            keys.iter().for_each(|(slot, mebibytes)| sizes.add(*slot, mebibytes << 20));
            sizes.upper_half(&SlotSet::all()).to_string()
        };
        assert_eq!(upper(&[(10, 40), (20, 30), (20, 28), (30, 2)]), "11-16383");
        assert_eq!(upper(&[(10, 2), (20, 58), (30, 40)]), "21-16383");
        assert_eq!([upper(&[]), upper(&[(5, 9)])], ["8192-16383"; 2]);
    }

    #[test]
    fn a_sample_is_refused_if_it_misses_large_keys_or_depends_on_one() {
        let mut sample: Vec<(u16, u64)> = (0..1000).map(|slot| (slot, 100)).collect();
        let estimate = |sample: &[(u16, u64)], bytes| {
            SlotSizes::estimate(sample, Size { keys: 50_000, bytes })
                .map(|it| it.of(&SlotSet::all()))
        };
        assert_eq!(estimate(&sample, 5_200_000), Some(Size { keys: 50_000, bytes: 5_000_000 }));
        assert_eq!(estimate(&sample, 9_000_000), None);
        sample[0].1 = 80_000;
        assert_eq!(estimate(&sample, 9_000_000), None);
    }
}
