//! Strings of documents: shared copy on write, and able to grow in place.

use std::ops::Deref;
use std::sync::Arc;

/// Length in bytes from which a growing string keeps spare capacity, so that repeated appends cost
/// only the appended bytes. Shorter strings are copied and waste no memory.
const GROWS_FROM: usize = 512;

/// The text of a JSON string.
#[derive(Clone, Debug)]
pub enum Text {
    /// No spare capacity.
    Exact(Arc<str>),
    /// With spare capacity.
    Growing(Arc<String>),
}

impl Text {
    /// Appends `suffix`.
    pub fn push(&mut self, suffix: &str) {
        match self {
            Text::Growing(text) => Arc::make_mut(text).push_str(suffix),
            Text::Exact(text) if text.len() + suffix.len() < GROWS_FROM => {
                *text = [&**text, suffix].concat().into();
            }
            Text::Exact(text) => {
                let mut longer = String::with_capacity(2 * (text.len() + suffix.len()));
                longer.push_str(text);
                longer.push_str(suffix);
                *self = Text::Growing(Arc::new(longer));
            }
        }
    }

    /// Undoes appends by truncating to `len` bytes.
    pub(super) fn truncate(&mut self, len: usize) {
        match self {
            Text::Growing(text) => Arc::make_mut(text).truncate(len),
            Text::Exact(text) => *text = text[..len].into(),
        }
    }

    /// Heap memory in bytes, excluding the reference counts.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Text::Exact(text) => text.len(),
            Text::Growing(text) => size_of::<String>() + text.capacity(),
        }
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        match self {
            Text::Exact(text) => text,
            Text::Growing(text) => text,
        }
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Text) -> bool {
        **self == **other
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Text {
        Text::Exact(Arc::from(text))
    }
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        Text::Exact(Arc::from(text))
    }
}
