//! The compared properties of a key: its type, its expiry time and hashes of the parts of its
//! value.

/// The type of a key that does not exist.
pub(super) const MISSING: &str = "none";

#[derive(Clone, Copy)]
pub(super) enum Part {
    Contents,
    FieldExpiry,
    StreamState,
    Groups,
    Pending,
    SeriesOptions,
    Rules,
}

/// The description of a difference, indexed by [`Part`].
const DIFFERENCES: [&str; 7] = [
    "contents differ",
    "expiry times of fields differ",
    "the stream's last ID, last deleted ID or count of added entries differs",
    "consumer groups differ",
    "pending entries differ",
    "options or labels differ",
    "downsampling rules differ",
];

#[derive(Clone, Debug, Default)]
pub(super) struct Summary {
    pub kind: String,
    /// Unix time in milliseconds.
    pub expiry_ms: Option<i64>,
    /// Bytes of a string, or elements of a collection.
    pub len: u64,
    pub hashes: [u128; DIFFERENCES.len()],
    /// The key was deleted or replaced while it was being read.
    pub is_torn: bool,
}

impl Summary {
    /// How this key of A differs from that of B.
    pub(super) fn difference(&self, other: &Summary, tolerance_ms: u64) -> Option<String> {
        if self.is_torn || other.is_torn {
            return Some("replaced while it was read".into());
        }
        match (&*self.kind, &*other.kind) {
            (MISSING, MISSING) => return None,
            (MISSING, _) => return Some("missing in A".into()),
            (_, MISSING) => return Some("missing in B".into()),
            (a, b) if a != b => return Some(format!("types differ (A: {a}, B: {b})")),
            _ => {}
        }
        if self.len != other.len {
            return Some(format!(
                "contents differ (length in A: {}, in B: {})",
                self.len, other.len
            ));
        }
        if let Some(part) = self.hashes.iter().zip(&other.hashes).position(|(a, b)| a != b) {
            return Some(DIFFERENCES[part].into());
        }
        let shown = |expiry: Option<i64>| expiry.map_or("never".into(), |ms| ms.to_string());
        match (self.expiry_ms, other.expiry_ms) {
            (None, None) => None,
            (Some(a), Some(b)) if a.abs_diff(b) <= tolerance_ms => None,
            (a, b) => Some(format!("expiry times differ (A: {}, B: {})", shown(a), shown(b))),
        }
    }
}
