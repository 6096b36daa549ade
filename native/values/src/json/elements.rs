//! The elements of a JSON array.

use std::collections::VecDeque;
use std::ops::{Bound, Index, Range, RangeBounds};
use std::sync::LazyLock;

use super::Json;
use super::node::{Node, allocated, fitting_capacity};

/// An array up to this length is one allocation, which is rebuilt when the length changes.
const MAX_SHORT_LEN: usize = 32;
/// The length from which [`Long::Integers`] takes less memory than that.
const MIN_PACKED_LEN: usize = 7;
/// The text of a larger integer is long enough to pay for a whole value.
const MAX_PACKED: i64 = 999;

/// What the elements of [`Long::Integers`] refer to.
static INTEGERS: LazyLock<Vec<Json>> =
    LazyLock::new(|| (-MAX_PACKED..=MAX_PACKED).map(Json::Integer).collect());
static EMPTY: LazyLock<Elements> = LazyLock::new(|| Elements(Node::new(None, std::iter::empty())));

/// Values in order. They are either the node's items, or in its header.
#[derive(Clone, Debug)]
pub struct Elements(Node<Option<Box<Long>>, Json>);

/// Deques, because documents serve as queues and change at both ends.
#[derive(Clone, Debug)]
enum Long {
    Values(VecDeque<Json>),
    /// Positions in [`INTEGERS`].
    Integers(VecDeque<u16>),
}

fn pack(value: &Json) -> Option<u16> {
    let Json::Integer(number) = value else { return None };
    (-MAX_PACKED..=MAX_PACKED).contains(number).then(|| (number + MAX_PACKED) as u16)
}

fn unpack(packed: &u16) -> &'static Json {
    &INTEGERS[usize::from(*packed)]
}

fn pack_all(values: &[Json]) -> Option<Vec<u16>> {
    values.iter().map(pack).collect()
}

impl Long {
    fn unpacked(&mut self) -> &mut VecDeque<Json> {
        match self {
            Long::Values(values) => values,
            Long::Integers(packed) => {
                *self = Long::Values(packed.iter().map(unpack).cloned().collect());
                self.unpacked()
            }
        }
    }
}

impl From<Vec<Json>> for Elements {
    fn from(values: Vec<Json>) -> Elements {
        let packed = if values.len() < MIN_PACKED_LEN { None } else { pack_all(&values) };
        let long = match (packed, values.len()) {
            (Some(packed), _) => Long::Integers(without_spare(packed)),
            (None, 0) => return EMPTY.clone(),
            (None, ..=MAX_SHORT_LEN) => return Elements(Node::new(None, values.into_iter())),
            (None, _) => Long::Values(without_spare(values)),
        };
        Elements(Node::new(Some(Box::new(long)), std::iter::empty()))
    }
}

impl Elements {
    /// How many there are.
    #[inline]
    pub fn len(&self) -> usize {
        match self.0.header().as_deref() {
            None => self.0.items().len(),
            Some(Long::Values(values)) => values.len(),
            Some(Long::Integers(packed)) => packed.len(),
        }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The element at an index.
    #[inline]
    pub fn get(&self, index: usize) -> Option<&Json> {
        match self.0.header().as_deref() {
            None => self.0.items().get(index),
            Some(Long::Values(values)) => values.get(index),
            Some(Long::Integers(packed)) => packed.get(index).map(unpack),
        }
    }

    /// The first element.
    pub fn front(&self) -> Option<&Json> {
        self.get(0)
    }

    /// All of them, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Json> {
        self.range(..)
    }

    /// The elements in a range, which must be within the array.
    pub fn range(&self, range: impl RangeBounds<usize>) -> impl ExactSizeIterator<Item = &Json> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => self.len(),
        };
        (start..end).map(|index| &self[index])
    }

    /// Its memory, without what the elements point to.
    pub(super) fn heap_bytes(&self) -> usize {
        let list_bytes = match self.0.header().as_deref() {
            None if self.is_empty() => return 0,
            None => return self.0.heap_bytes(),
            Some(Long::Values(values)) => values.capacity() * size_of::<Json>(),
            Some(Long::Integers(packed)) => packed.capacity() * size_of::<u16>(),
        };
        self.0.heap_bytes() + allocated(size_of::<Long>()) + allocated(list_bytes)
    }

    /// Changes an element, which must exist.
    pub(super) fn change<R>(&mut self, index: usize, change: impl FnOnce(&mut Json) -> R) -> R {
        self.0.change(|long, items| {
            let Some(long) = long.as_deref_mut() else { return change(&mut items[index]) };
            let Long::Integers(packed) = long else { return change(&mut long.unpacked()[index]) };
            let mut value = unpack(&packed[index]).clone();
            let result = change(&mut value);
            match pack(&value) {
                Some(small) => packed[index] = small,
                None => long.unpacked()[index] = value,
            }
            result
        })
    }

    /// Replaces a range, which must be within the array.
    pub(super) fn splice(&mut self, range: Range<usize>, values: Vec<Json>) {
        self.resize(|long| {
            if let Long::Integers(packed) = long
                && let Some(values) = pack_all(&values)
            {
                splice(packed, range, values);
            } else {
                splice(long.unpacked(), range, values);
            }
        });
    }

    /// Removes the elements at these indexes, which descend.
    pub(super) fn remove(&mut self, gone: &[usize]) {
        self.resize(|long| match long {
            Long::Values(values) => remove(values, gone),
            Long::Integers(packed) => remove(packed, gone),
        });
    }

    fn resize(&mut self, change: impl FnOnce(&mut Long)) {
        if self.0.header().is_none() {
            let mut long = Long::Values(self.iter().cloned().collect());
            change(&mut long);
            *self = Vec::from(std::mem::take(long.unpacked())).into();
            return;
        }
        self.0.change(|long, _| long.as_deref_mut().map(change));
        if self.len() <= MAX_SHORT_LEN {
            *self = Vec::from_iter(self.iter().cloned()).into();
        }
    }
}

impl Index<usize> for Elements {
    type Output = Json;

    #[inline]
    fn index(&self, index: usize) -> &Json {
        self.get(index).expect("an index within the array")
    }
}

impl PartialEq for Elements {
    fn eq(&self, other: &Elements) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

fn without_spare<T>(mut items: Vec<T>) -> VecDeque<T> {
    items.shrink_to_fit();
    items.into()
}

fn fit<T>(list: &mut VecDeque<T>, added: usize) {
    let capacity = fitting_capacity(list.capacity(), list.len() + added);
    list.shrink_to(capacity);
    list.reserve_exact(capacity - list.len());
}

fn splice<T>(list: &mut VecDeque<T>, range: Range<usize>, values: Vec<T>) {
    let from = range.start;
    list.drain(range);
    fit(list, values.len());
    if !values.is_empty() {
        // Rotate the insertion point to the end, append the values there, and rotate back.
        let behind = list.len() - from;
        list.rotate_left(from);
        list.extend(values);
        list.rotate_left(behind);
    }
}

fn remove<T>(list: &mut VecDeque<T>, gone: &[usize]) {
    let len = list.len();
    let moved: usize = gone.iter().map(|&at| at.min(len - at)).fold(0, usize::saturating_add);
    if moved <= len {
        gone.iter().for_each(|&at| drop(list.remove(at)));
    } else {
        let mut gone = gone.iter().rev().peekable();
        let mut next = 0;
        list.retain(|_| {
            next += 1;
            gone.next_if_eq(&&(next - 1)).is_none()
        });
    }
    fit(list, 0);
}
