//! The size of a document, which follows each change at the cost of that change.

use hashbrown::HashTable;
use triomphe::Arc;

use super::Json;
use super::image::{head_len, name_len};
use super::members::Layout;
use super::node::{allocated, shared_bytes};

/// Each distinct list of names, with the number of objects that have it.
type Layouts = HashTable<(Arc<Layout>, usize)>;

/// Subtraction saturates, because a draft changes values that it has not weighed.
#[derive(Clone, Default)]
pub(super) struct Weight {
    heap: usize,
    /// Length of the image.
    pub(super) image: usize,
    layouts: Option<Arc<Layouts>>,
}

/// The memory of a value without its children and its shared names.
pub(super) fn own_bytes(value: &Json) -> usize {
    match value {
        Json::String(text) => text.heap_bytes(),
        Json::Array(elements) => elements.heap_bytes(),
        Json::Object(members) => members.heap_bytes(),
        _ => 0,
    }
}

fn layout_of(value: &Json) -> Option<&Arc<Layout>> {
    if let Json::Object(members) = value { members.shared_layout() } else { None }
}

impl Weight {
    /// Heap memory, excluding the root value itself.
    pub(super) fn heap_bytes(&self) -> usize {
        let table = |it: &Layouts| shared_bytes::<Layouts>() + allocated(it.allocation_size());
        self.heap + self.layouts.as_deref().map_or(0, table)
    }

    pub(super) fn replace_heap(&mut self, old_bytes: usize, new_bytes: usize) {
        self.heap = self.heap.saturating_sub(old_bytes) + new_bytes;
    }

    /// Adds a value as if its objects shared their names with the others.
    pub(super) fn measure(&mut self, value: &Json) {
        self.count_own(value);
        match value {
            Json::Array(elements) => elements.iter().for_each(|element| self.measure(element)),
            Json::Object(members) => members.iter().for_each(|(name, value)| {
                self.image += name_len(name);
                self.measure(value);
            }),
            _ => (),
        }
    }

    /// Adds a value, and makes its objects share their names with the others.
    pub(super) fn add(&mut self, value: &mut Json) {
        match value {
            Json::Array(elements) => {
                for index in 0..elements.len() {
                    match &elements[index] {
                        Json::Array(_) | Json::Object(_) => {
                            elements.change(index, |it| self.add(it))
                        }
                        scalar => self.measure(scalar),
                    }
                }
            }
            Json::Object(members) => {
                self.image += members.iter().map(|(name, _)| name_len(name)).sum::<usize>();
                (0..members.len()).for_each(|place| members.change(place, |it| self.add(it)));
            }
            _ => (),
        }
        self.add_own(value);
    }

    pub(super) fn subtract(&mut self, value: &Json) {
        self.subtract_own(value);
        match value {
            Json::Array(elements) => elements.iter().for_each(|element| self.subtract(element)),
            Json::Object(members) => members.iter().for_each(|it| self.subtract_member(it)),
            _ => (),
        }
    }

    pub(super) fn subtract_member(&mut self, (name, value): (&str, &Json)) {
        self.image = self.image.saturating_sub(name_len(name));
        self.subtract(value);
    }

    /// Like [`Weight::add`], without the children.
    pub(super) fn add_own(&mut self, value: &mut Json) {
        if let (Some(layout), Json::Object(members)) = (self.count_own(value), value) {
            members.share(layout);
        }
    }

    /// Returns the layout that has been counted, if the value has a copy of that.
    fn count_own(&mut self, value: &Json) -> Option<Arc<Layout>> {
        self.heap += own_bytes(value);
        self.image += head_len(value);
        let layout = layout_of(value)?;
        let layouts = Arc::make_mut(self.layouts.get_or_insert_default());
        let is_same = |(known, _): &(Arc<Layout>, _)| {
            Arc::ptr_eq(known, layout) || known.names() == layout.names()
        };
        let entry = layouts.entry(layout.hash(), is_same, |(known, _)| known.hash());
        let (known, count) = entry.or_insert_with(|| (layout.clone(), 0)).into_mut();
        if *count == 0 {
            self.heap += layout.heap_bytes();
        }
        *count += 1;
        (!Arc::ptr_eq(known, layout)).then(|| known.clone())
    }

    /// Like [`Weight::subtract`], without the children.
    pub(super) fn subtract_own(&mut self, value: &Json) {
        self.replace_heap(own_bytes(value), 0);
        self.image = self.image.saturating_sub(head_len(value));
        let (Some(layout), Some(layouts)) = (layout_of(value), &mut self.layouts) else { return };
        let layouts = Arc::make_mut(layouts);
        let found = layouts.find_entry(layout.hash(), |(known, _)| Arc::ptr_eq(known, layout));
        let Ok(mut entry) = found else { return };
        entry.get_mut().1 -= 1;
        if entry.get().1 == 0 {
            entry.remove();
            layouts.shrink_to(2 * layouts.len() + 1, |(known, _)| known.hash());
            self.replace_heap(layout.heap_bytes(), 0);
        }
    }
}
