//! Strings of documents: shared copy on write, and able to grow in place.

use std::ops::Deref;

use triomphe::Arc;

use super::node::{Node, allocated, shared_bytes};

/// Length in bytes from which a growing string keeps spare capacity, so that repeated appends cost
/// only the appended bytes. Shorter strings are copied and waste no memory.
const GROWS_FROM: usize = 512;

/// What fits into a value beside its tag and a length.
const MAX_INLINE_BYTES: usize = 14;

/// The text of a JSON string, or the name of a member.
#[derive(Clone, Debug)]
pub struct Text(Form);

#[derive(Clone, Debug)]
enum Form {
    Inline(u8, [u8; MAX_INLINE_BYTES]),
    /// No spare capacity.
    Exact(Node<(), u8>),
    /// With spare capacity.
    Growing(Arc<String>),
}

impl Text {
    /// Appends `suffix`.
    pub fn push(&mut self, suffix: &str) {
        let len = self.len() + suffix.len();
        if let Form::Growing(text) = &mut self.0 {
            Arc::make_mut(text).push_str(suffix);
        } else if len < GROWS_FROM {
            *self = [&**self, suffix].concat().into();
        } else {
            let mut longer = String::with_capacity(2 * len);
            longer.push_str(self);
            longer.push_str(suffix);
            self.0 = Form::Growing(Arc::new(longer));
        }
    }

    /// Undoes appends by truncating to `len` bytes.
    pub(super) fn truncate(&mut self, len: usize) {
        match &mut self.0 {
            Form::Growing(text) if text.capacity() <= 3 * len => Arc::make_mut(text).truncate(len),
            _ => *self = self[..len].into(),
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Inline(..) => 0,
            Form::Exact(text) => text.heap_bytes(),
            Form::Growing(text) => shared_bytes::<String>() + allocated(text.capacity()),
        }
    }
}

impl Deref for Text {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        let bytes = match &self.0 {
            Form::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Form::Exact(text) => text.items(),
            Form::Growing(text) => return text,
        };
        // SAFETY: only `from` makes these forms, of a whole `str`, and they never change.
        unsafe { str::from_utf8_unchecked(bytes) }
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Text) -> bool {
        **self == **other
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Text {
        if text.len() > MAX_INLINE_BYTES {
            return Text(Form::Exact(Node::copy_of((), text.as_bytes())));
        }
        let mut bytes = [0; MAX_INLINE_BYTES];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        Text(Form::Inline(text.len() as u8, bytes))
    }
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        text.as_str().into()
    }
}
