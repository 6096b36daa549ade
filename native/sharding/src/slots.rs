//! A set of Redis's 16,384 key slots.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use ferric_fields::{Reader, Writer};

/// The number of slots.
pub const SLOTS: u16 = 16384;
const WORDS: usize = SLOTS as usize / 64;

/// A set of slots. As text it is a list of ranges, such as `0-5460,10000`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotSet(Box<[u64; WORDS]>);

impl Default for SlotSet {
    fn default() -> SlotSet {
        SlotSet(Box::new([0; WORDS]))
    }
}

impl SlotSet {
    /// All slots.
    pub fn all() -> SlotSet {
        SlotSet(Box::new([u64::MAX; WORDS]))
    }

    /// Whether the set has this slot.
    #[inline]
    pub fn contains(&self, slot: u16) -> bool {
        self.0.get(usize::from(slot / 64)).is_some_and(|word| word >> (slot % 64) & 1 == 1)
    }

    /// The number of slots.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Whether the set has no slot.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// The slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u16> {
        (0..).step_by(64).zip(self.0.iter()).flat_map(|(base, word): (u16, _)| {
            let rest = std::iter::successors(Some(*word), |rest| Some(rest & rest.wrapping_sub(1)));
            rest.take_while(|rest| *rest != 0).map(move |rest| base + rest.trailing_zeros() as u16)
        })
    }

    /// The lowest slot.
    pub fn first(&self) -> Option<u16> {
        self.iter().next()
    }

    /// The lowest slot after `slot` that the set lacks.
    pub fn first_missing_after(&self, slot: u16) -> Option<u16> {
        (slot.saturating_add(1)..SLOTS).find(|slot| !self.contains(*slot))
    }

    /// The slots of this set that `other` lacks.
    pub fn without(&self, other: &SlotSet) -> SlotSet {
        SlotSet(Box::new(std::array::from_fn(|at| self.0[at] & !other.0[at])))
    }

    /// The slots that either set has.
    pub fn union(&self, other: &SlotSet) -> SlotSet {
        SlotSet(Box::new(std::array::from_fn(|at| self.0[at] | other.0[at])))
    }

    /// The slots that both sets have.
    pub fn intersection(&self, other: &SlotSet) -> SlotSet {
        SlotSet(Box::new(std::array::from_fn(|at| self.0[at] & other.0[at])))
    }

    /// The slots as ascending ranges that do not touch each other.
    pub fn ranges(&self) -> Vec<RangeInclusive<u16>> {
        let mut ranges: Vec<RangeInclusive<u16>> = Vec::new();
        for slot in self.iter() {
            match ranges.last_mut() {
                Some(last) if *last.end() + 1 == slot => *last = *last.start()..=slot,
                _ => ranges.push(slot..=slot),
            }
        }
        ranges
    }

    /// Like `parse`, but also takes the empty text of a group without slots.
    pub fn of_text(text: &str) -> Option<SlotSet> {
        if text.is_empty() { Some(SlotSet::default()) } else { text.parse().ok() }
    }

    /// Appends the set.
    pub fn write(&self, out: &mut Writer) {
        out.bytes(self.to_string());
    }

    /// Takes what [`SlotSet::write`] has appended.
    pub fn read(input: &mut Reader<'_>) -> Option<SlotSet> {
        SlotSet::of_text(&input.text()?)
    }
}

/// Numbers that are not slots are left out.
impl FromIterator<u16> for SlotSet {
    fn from_iter<T: IntoIterator<Item = u16>>(slots: T) -> SlotSet {
        let mut set = SlotSet::default();
        for slot in slots.into_iter().filter(|slot| *slot < SLOTS) {
            set.0[usize::from(slot / 64)] |= 1 << (slot % 64);
        }
        set
    }
}

impl FromStr for SlotSet {
    type Err = String;

    fn from_str(text: &str) -> Result<SlotSet, String> {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let slot = |text: &str| text.trim().parse().ok().filter(|slot| *slot < SLOTS);
            match slot(first).zip(slot(last)) {
                Some((first, last)) if first <= last => Ok(first..=last),
                _ => Err(format!("{part:?} is not a slot or a range of slots within 0-16383")),
            }
        };
        let ranges: Result<Vec<_>, _> = text.split(',').map(range).collect();
        Ok(ranges?.into_iter().flatten().collect())
    }
}

impl fmt::Display for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, range) in self.ranges().into_iter().enumerate() {
            let (separator, (first, last)) =
                (if number == 0 { "" } else { "," }, range.into_inner());
            match first == last {
                true => write!(f, "{separator}{first}")?,
                false => write!(f, "{separator}{first}-{last}")?,
            }
        }
        Ok(())
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{self}]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_normalized() {
        let set: SlotSet = "16383, 63-65,0,1 - 2,64".parse().expect("valid");
        assert_eq!(set.to_string(), "0-2,63-65,16383");
        assert_eq!((set.len(), set.first(), set.first_missing_after(0)), (7, Some(0), Some(3)));
        assert_eq!(set.first_missing_after(16382), None);
        assert_eq!(SlotSet::all().without(&set).to_string(), "3-62,66-16382");
    }

    #[test]
    fn invalid_ranges_are_named() {
        for text in ["", "16384", "5-4", "1-", "a", "1,,2", "-1"] {
            assert!(text.parse::<SlotSet>().is_err_and(|why| why.contains("0-16383")), "{text}");
        }
    }
}
