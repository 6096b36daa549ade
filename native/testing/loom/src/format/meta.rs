//! The value metadata that the index needs.

/// When a key expires, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    pub at_ms: u64,
    pub of_contents: bool,
}

impl From<u64> for End {
    fn from(at_ms: u64) -> End {
        End { at_ms, of_contents: false }
    }
}
