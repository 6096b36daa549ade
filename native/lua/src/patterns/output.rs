//! An output buffer that grows between calls of script functions. These may raise an error and
//! never return, so the buffer is allocated in Lua's memory.

use std::slice;

use crate::stack::Stack;

/// The buffer. Its memory is a userdata value that is pushed when the buffer is created.
#[derive(Clone, Copy)]
pub(super) struct Output {
    /// The stack position of the userdata.
    at: i32,
    memory: *mut u8,
    capacity: usize,
    len: usize,
}

impl Output {
    /// Creates an empty buffer. Pushes a value, which must stay on the stack.
    pub(super) fn new(stack: Stack<'_>, expected: usize) -> Output {
        let capacity = expected.max(64);
        Output { memory: stack.push_memory(capacity), at: stack.len(), capacity, len: 0 }
    }

    #[inline]
    pub(super) fn add(&mut self, stack: Stack<'_>, bytes: &[u8]) {
        if bytes.len() > self.capacity - self.len {
            self.grow(stack, bytes.len());
        }
        // SAFETY: the buffer has capacity for `bytes`, and nothing else uses its memory.
        unsafe {
            self.memory.add(self.len).copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
        }
        self.len += bytes.len();
    }

    #[cold]
    fn grow(&mut self, stack: Stack<'_>, more: usize) {
        let capacity = (self.len + more).max(self.capacity * 2);
        let memory = stack.push_memory(capacity);
        // SAFETY: both allocations are alive, the old one until `replace` below, and both hold at
        // least `len` bytes.
        unsafe { memory.copy_from_nonoverlapping(self.memory, self.len) };
        stack.replace(self.at);
        (self.memory, self.capacity) = (memory, capacity);
    }

    /// Pushes the contents as a string.
    pub(super) fn push(&self, stack: Stack<'_>) {
        // SAFETY: `len` bytes have been written.
        stack.push_text(unsafe { slice::from_raw_parts(self.memory, self.len) });
    }
}
