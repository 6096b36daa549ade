//! A header and a list in one shared allocation, behind a pointer of one word.

use triomphe::{Arc, ThinArc};

/// What the system's allocator takes for a request: glibc's header, alignment and minimum.
pub(super) fn allocated(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { (bytes + 8).next_multiple_of(16).max(32) }
}

/// The memory of a value in an [`Arc`].
pub(super) fn shared_bytes<T>() -> usize {
    allocated(size_of::<usize>() + size_of::<T>())
}

/// The capacity that a list with this one needs for `len` items. It keeps little to spare, and
/// changes rarely enough for a constant cost per item.
pub(super) fn fitting_capacity(capacity: usize, len: usize) -> usize {
    if (len..=len + len / 4).contains(&capacity) { capacity } else { len + len / 8 }
}

#[derive(Clone, Debug)]
pub(super) struct Node<H, T>(ThinArc<H, T>);

impl<H: Clone, T: Clone> Node<H, T> {
    pub(super) fn new(header: H, items: impl ExactSizeIterator<Item = T>) -> Self {
        Node(ThinArc::from_header_and_iter(header, items))
    }

    pub(super) fn copy_of(header: H, items: &[T]) -> Self
    where
        T: Copy,
    {
        Node(ThinArc::from_header_and_slice(header, items))
    }

    #[inline]
    pub(super) fn header(&self) -> &H {
        &self.0.header.header
    }

    #[inline]
    pub(super) fn items(&self) -> &[T] {
        &self.0.slice
    }

    /// Changes it in place, after copying it if it is shared.
    pub(super) fn change<R>(&mut self, change: impl FnOnce(&mut H, &mut [T]) -> R) -> R
    where
        H: Default,
    {
        if !self.0.with_arc(Arc::is_unique) {
            *self = Node::new(self.header().clone(), self.items().iter().cloned());
        }
        self.0.with_arc_mut(|node| {
            let node = Arc::get_mut(node).expect("a shared node has been copied");
            // The library lends only one of the two parts at a time.
            let mut header = std::mem::take(node.header_mut());
            let result = change(&mut header, node.slice_mut());
            *node.header_mut() = header;
            result
        })
    }

    /// With its reference count and its length.
    pub(super) fn heap_bytes(&self) -> usize {
        allocated(2 * size_of::<usize>() + size_of::<H>() + size_of_val(self.items()))
    }
}
