//! Snapshots of values, for commands that read for longer than shards may be locked.
//!
//! A command snapshots all its keys together under the locks, releases the locks, and then reads. A
//! large value shares its memory with the keyspace, and a concurrent writer copies the chunks that
//! it touches.

use ferric_engine::{Entry, Key, Locked, Meta, Object, ReadError};

/// Maximum image size, in bytes, that even a long command reads under the lock. Reading it can be
/// faster than making and freeing a snapshot.
const MAX_LOCKED_READ_BYTES: usize = 64 << 10;

/// The number of bytes to read of a value. A string can be much longer than its image.
fn read_len(entry: &Entry<'_>) -> usize {
    entry.image_len().max(entry.value.len())
}

/// A value that is independent of its key.
pub struct Snapshot {
    meta: Meta,
    idle_seconds: u32,
    contents: Contents,
}

enum Contents {
    Bytes(Vec<u8>),
    Object(Box<dyn Object>),
}

impl Snapshot {
    /// A snapshot of the value, if reading all of it takes long.
    pub fn of_large(entry: &Entry<'_>) -> Option<Snapshot> {
        let object = entry.object.filter(|_| read_len(entry) > MAX_LOCKED_READ_BYTES)?;
        Some(Snapshot::new(entry, Contents::Object(object.snapshot()?)))
    }

    /// A snapshot of the value, unless it is an object that does not support them.
    pub(crate) fn of(entry: &Entry<'_>) -> Option<Snapshot> {
        let contents = match entry.object {
            Some(object) => Contents::Object(object.snapshot()?),
            None => Contents::Bytes(entry.value.to_vec()),
        };
        Some(Snapshot::new(entry, contents))
    }

    fn new(entry: &Entry<'_>, contents: Contents) -> Snapshot {
        Snapshot { meta: entry.meta, idle_seconds: entry.idle_seconds, contents }
    }

    /// The key's entry at the time of the snapshot.
    pub fn entry(&self) -> Entry<'_> {
        let Snapshot { meta, idle_seconds, .. } = *self;
        match &self.contents {
            Contents::Bytes(value) => Entry { meta, value, object: None, idle_seconds },
            Contents::Object(object) => Entry::of_object(meta, &**object, idle_seconds),
        }
    }
}

/// The values of several keys that a command has looked up and will read.
pub enum Values<'l, 'a, 'e> {
    /// Read in place, under their locks.
    Locked(&'l mut Locked<'a, 'e>),
    /// Snapshots, in the order of the keys.
    Snapshots(Vec<Option<Snapshot>>),
}

impl Values<'_, '_, '_> {
    /// The entry of `key`, which has index `number` among the command's keys. Records no access.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn entry(&mut self, number: usize, key: &Key<'_>) -> Result<Option<Entry<'_>>, ReadError> {
        match self {
            Values::Locked(locked) => locked.peek(key),
            Values::Snapshots(kept) => {
                Ok(kept.get(number).and_then(Option::as_ref).map(Snapshot::entry))
            }
        }
    }
}

/// Snapshots of `keys` for a long read, if the values are large in total.
///
/// # Errors
/// A key is not in memory, or damaged.
pub(super) fn keep_all(
    locked: &mut Locked<'_, '_>,
    keys: &[Key<'_>],
) -> Result<Option<Vec<Option<Snapshot>>>, ReadError> {
    let mut bytes = 0;
    for key in keys {
        bytes += locked.peek(key)?.map_or(0, |entry| read_len(&entry));
    }
    if bytes <= MAX_LOCKED_READ_BYTES {
        return Ok(None);
    }
    let mut all = Vec::with_capacity(keys.len());
    for key in keys {
        all.push(match locked.peek(key)? {
            Some(entry) => match Snapshot::of(&entry) {
                Some(kept) => Some(kept),
                None => return Ok(None),
            },
            None => None,
        });
    }
    Ok(Some(all))
}
