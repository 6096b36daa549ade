//! How much data each slot has, and where to cut a group in half.

use crate::slots::{SLOTS, SlotSet};

/// With less data, the slots are halved instead: it says nothing about what is to come.
const MIN_BYTES: u64 = 1 << 20;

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

impl FromIterator<Size> for SlotSizes {
    /// Takes the sizes from slot 0 on.
    fn from_iter<I: IntoIterator<Item = Size>>(sizes: I) -> SlotSizes {
        let padded = sizes.into_iter().chain(std::iter::repeat(Size::default()));
        SlotSizes(padded.take(SLOTS.into()).collect())
    }
}

impl SlotSizes {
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
        let upper = |keys: &[(usize, u64)]| {
            let mut sizes = SlotSizes::default();
            keys.iter().for_each(|(slot, mebibytes)| sizes.0[*slot].bytes += mebibytes << 20);
            sizes.upper_half(&SlotSet::all()).to_string()
        };
        assert_eq!(upper(&[(10, 40), (20, 30), (20, 28), (30, 2)]), "11-16383");
        assert_eq!(upper(&[(10, 2), (20, 58), (30, 40)]), "21-16383");
        assert_eq!([upper(&[]), upper(&[(5, 9)])], ["8192-16383"; 2]);
    }
}
