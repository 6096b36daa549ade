//! Bounds the output that native functions build from a script's values. A few nested tables, or a
//! short template, can expand beyond any amount of memory, so the time and memory limits are
//! checked while the output grows.

use crate::errors::{self, Thrown};
use crate::stack::Stack;

/// The limits are checked after this many bytes, or after `VALUES_PER_CHECK` values.
const BYTES_PER_CHECK: usize = 16 << 10;
const VALUES_PER_CHECK: usize = 1 << 10;

/// Enforces the limits while one string is built, or decoded into values.
pub(crate) struct Growth<'s> {
    stack: Stack<'s>,
    /// The output length at which the next check is due.
    next: usize,
    /// Values since the last check. They are counted because some add no bytes.
    values: usize,
    is_metered: bool,
}

impl<'s> Growth<'s> {
    pub(crate) fn new(stack: Stack<'s>) -> Growth<'s> {
        Growth { stack, next: BYTES_PER_CHECK, values: 0, is_metered: true }
    }

    /// For a reply, whose encoder has a meter of its own.
    pub(crate) fn of_reply(stack: Stack<'s>) -> Growth<'s> {
        Growth { is_metered: false, ..Growth::new(stack) }
    }

    /// Call before adding each value, or part of one, to an output of `len` bytes.
    ///
    /// # Errors
    /// The script must stop, or is out of memory.
    #[inline]
    pub(crate) fn check(&mut self, len: usize) -> Result<(), Thrown> {
        self.values += 1;
        if len < self.next && self.values < VALUES_PER_CHECK {
            return Ok(());
        }
        self.check_limits(len)
    }

    #[cold]
    fn check_limits(&mut self, len: usize) -> Result<(), Thrown> {
        (self.next, self.values) = (len + BYTES_PER_CHECK, 0);
        let runtime = self.stack.runtime;
        if let Some(why) = runtime.watch.check() {
            return Err(errors::stop(self.stack, why));
        }
        let is_denied = self.is_metered && !runtime.memory.admits_output(len);
        if runtime.watch.is_too_long(len) || runtime.memory.is_exceeded() || is_denied {
            return Err(errors::no_memory(self.stack));
        }
        Ok(())
    }

    /// Calls `add` for each chunk of `text`, and checks the limits against the length that it
    /// returns.
    ///
    /// # Errors
    /// See [`Growth::check`].
    #[inline]
    pub(crate) fn in_parts(
        &mut self,
        text: &[u8],
        mut add: impl FnMut(&[u8]) -> usize,
    ) -> Result<(), Thrown> {
        if text.len() <= BYTES_PER_CHECK {
            return self.check(add(text));
        }
        text.chunks(BYTES_PER_CHECK).try_for_each(|part| self.check(add(part)))
    }
}
