//! How indexes lie in memory: document numbers, columns, and the overhead of allocations.

/// The number of a document in its index. Numbers of removed documents are used again.
pub(crate) type DocId = u32;

/// Estimated bytes that the allocator adds to an allocation.
pub(crate) const ALLOCATION_BYTES: usize = 16;

/// Estimated bytes of an `Arc` beyond its contents.
pub(crate) const SHARED_BYTES: usize = ALLOCATION_BYTES + 2 * size_of::<usize>();

/// A value for each document number. Documents without a value have the default one.
#[derive(Default)]
pub(crate) struct Column<T> {
    values: Vec<T>,
    absent: T,
}

impl<T: Default> Column<T> {
    /// Bytes per document, with the average spare capacity of a growing vector.
    pub const SLOT_BYTES: usize = size_of::<T>() * 4 / 3;

    #[inline]
    pub fn get(&self, id: DocId) -> &T {
        self.values.get(id as usize).unwrap_or(&self.absent)
    }

    pub fn get_mut(&mut self, id: DocId) -> &mut T {
        if id as usize >= self.values.len() {
            self.values.resize_with(id as usize + 1, T::default);
        }
        &mut self.values[id as usize]
    }

    pub fn set(&mut self, id: DocId, value: T) {
        *self.get_mut(id) = value;
    }

    pub fn take(&mut self, id: DocId) -> T {
        self.values.get_mut(id as usize).map(std::mem::take).unwrap_or_default()
    }
}
