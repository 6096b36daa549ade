//! Finds the short values that are written again and again for small changes.
//!
//! As an object, such a value logs only its changes. But an object takes more memory than a record,
//! and is read under a lock, so a value must first have cost the log several times its size.

/// Keys that are followed at a time. Changes that are spread evenly over many more keys displace
/// each other's counts, and leave the values as they are.
const CLASSES: usize = 2048;
/// The bytes that a value may cost the log before it becomes an object.
const MAX_WRITTEN_BYTES: usize = 8 << 10;

/// The change of another key of the class lowers a count by its bytes divided by this, and takes its
/// place at zero. So a few keys that take turns become objects one after another.
const DISPLACEMENT_DIVISOR: usize = 4;

/// A mistake in any field only makes a value an object sooner or later.
#[derive(Clone, Copy, Default)]
struct Count {
    hash: u32,
    /// The low bits of the last record's address.
    address: u32,
    bytes: u32,
}

/// The bytes written for one key of each hash class. Allocated on first use.
#[derive(Default)]
pub(crate) struct Rewrites(Vec<Count>);

impl Rewrites {
    /// Counts a value of `len` bytes that was put at `address`. True if it should be an object.
    pub(crate) fn count(&mut self, hash: u32, address: u64, len: usize) -> bool {
        self.0.resize(CLASSES, Count::default());
        let count = &mut self.0[hash as usize % CLASSES];
        let address = address as u32;
        if count.address == address {
            // An update in place has cost the log nothing.
            return false;
        }
        let displaced = (len / DISPLACEMENT_DIVISOR) as u32;
        if count.hash != hash && count.bytes > displaced {
            count.bytes -= displaced;
            return false;
        }
        let bytes = len + if count.hash == hash { count.bytes as usize } else { 0 };
        let is_due = bytes > MAX_WRITTEN_BYTES;
        *count = Count { hash, address, bytes: if is_due { 0 } else { bytes as u32 } };
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_records_of_one_key_add_up() {
        let first_due = |record: fn(u32) -> (u32, u32)| {
            let mut rewrites = Rewrites::default();
            (1..100).find(|&n| rewrites.count(record(n).0, record(n).1.into(), 1000))
        };
        assert_eq!(first_due(|n| (7, 4096 * n)), Some(9));
        assert_eq!(first_due(|_| (7, 4096)), None);
        assert_eq!(first_due(|n| (n % 2 * CLASSES as u32, 4096 * n)), Some(21));
        assert_eq!(first_due(|n| (n % 8 * CLASSES as u32, 4096 * n)), None);
    }
}
