//! Strings of documents: shared copy on write, and able to grow in place.

use std::ops::Deref;
use std::sync::Arc;

/// From this length on a string that grows keeps room to grow further, so that appending to it again and again costs
/// as much as what is appended. Short ones are copied, and take no more memory than they need.
const GROWS_FROM: usize = 512;

/// The text of a JSON string.
#[derive(Clone, Debug)]
pub enum Text {
    /// Just its bytes.
    Exact(Arc<str>),
    /// With room behind them.
    Growing(Arc<String>),
}

impl Text {
    /// Makes it longer.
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

    /// Takes back what was added behind the first `len` bytes.
    pub(super) fn truncate(&mut self, len: usize) {
        match self {
            Text::Growing(text) => Arc::make_mut(text).truncate(len),
            Text::Exact(text) => *text = text[..len].into(),
        }
    }

    /// Memory behind it, in bytes, without the counts of what is shared.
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
