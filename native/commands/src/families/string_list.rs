//! Copies of many strings, without an allocation for each.

use ferric_resp::pool;

/// Many strings in one buffer.
#[derive(Default)]
pub(super) struct Strings {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Strings {
    /// With room for about `count` short strings.
    pub(super) fn with_capacity(count: usize) -> Strings {
        const SHORT_STRING_BYTES: usize = 32;
        let bytes = Vec::with_capacity(count * SHORT_STRING_BYTES);
        Strings { bytes, ends: Vec::with_capacity(count) }
    }

    /// Whether any string contains a NUL byte.
    pub(super) fn has_nul(&self) -> bool {
        self.bytes.contains(&0)
    }

    pub(super) fn push(&mut self, string: &[u8]) {
        pool::avoid_doubling(&mut self.bytes, string.len());
        self.bytes.extend_from_slice(string);
        self.ends.push(self.bytes.len());
    }

    /// Number of strings.
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Bytes of the strings.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The string at an index, which must be in range.
    pub(super) fn get(&self, number: usize) -> &[u8] {
        let start = number.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[number]]
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> + Clone {
        (0..self.len()).map(|number| self.get(number))
    }
}
