//! The receiver of a decoded value's elements.

use crate::packed::Element;
use crate::{Error, Id, Shape};

/// Receives a value, element by element.
///
/// [`Sink::begin`] is called first, then one method for each element in stored order. The shape
/// determines which method. Elements for which a sink has no method are ignored. The sink must
/// detect duplicates itself. An error from any method ends the reading.
pub trait Sink {
    /// The sink's error type.
    type Error: From<Error>;

    /// Begins a value. `len` is the input's approximate, untrusted element count, or 0 if it gives
    /// none.
    ///
    /// # Errors
    /// The sink fails.
    fn begin(&mut self, shape: Shape, len: u64) -> Result<(), Self::Error>;

    /// The value of a string.
    ///
    /// # Errors
    /// The sink fails.
    fn string(&mut self, value: Vec<u8>) -> Result<(), Self::Error> {
        let _ = value;
        Ok(())
    }

    /// The next element of a list.
    ///
    /// # Errors
    /// The sink fails.
    fn element(&mut self, element: &[u8]) -> Result<(), Self::Error> {
        let _ = element;
        Ok(())
    }

    /// A member of a set.
    ///
    /// # Errors
    /// The sink fails.
    fn member(&mut self, member: &[u8]) -> Result<(), Self::Error> {
        let _ = member;
        Ok(())
    }

    /// A member of a sorted set. The score is not NaN.
    ///
    /// # Errors
    /// The sink fails.
    fn scored(&mut self, member: &[u8], score: f64) -> Result<(), Self::Error> {
        let _ = (member, score);
        Ok(())
    }

    /// A field of a hash. `expiry_ms` is a Unix time, or 0 for never.
    ///
    /// # Errors
    /// The sink fails.
    fn field(&mut self, field: &[u8], value: &[u8], expiry_ms: u64) -> Result<(), Self::Error> {
        let _ = (field, value, expiry_ms);
        Ok(())
    }

    /// Begins a stream node, to which the following entries belong.
    ///
    /// # Errors
    /// The sink fails.
    fn node(&mut self) -> Result<(), Self::Error> {
        Ok(())
    }

    /// The next entry of a stream. The IDs increase.
    ///
    /// # Errors
    /// The sink fails.
    fn entry(&mut self, id: Id, fields: &[(Element<'_>, Element<'_>)]) -> Result<(), Self::Error> {
        let _ = (id, fields);
        Ok(())
    }

    /// A stream's metadata, after its last entry.
    ///
    /// # Errors
    /// The sink fails.
    fn state(&mut self, state: &StreamState) -> Result<(), Self::Error> {
        let _ = state;
        Ok(())
    }

    /// A consumer group, after the state.
    ///
    /// # Errors
    /// The sink fails.
    fn group(&mut self, group: &Group) -> Result<(), Self::Error> {
        let _ = group;
        Ok(())
    }

    /// A consumer of the last group.
    ///
    /// # Errors
    /// The sink fails.
    fn consumer(&mut self, consumer: &Consumer) -> Result<(), Self::Error> {
        let _ = consumer;
        Ok(())
    }

    /// An entry that was delivered to the last consumer and is not yet acknowledged. The IDs of a
    /// consumer increase, and no two consumers of a group share one.
    ///
    /// # Errors
    /// The sink fails.
    fn pending(&mut self, pending: &Pending) -> Result<(), Self::Error> {
        let _ = pending;
        Ok(())
    }

    /// Whether the sink implements [`Sink::released`]. If not, such entries are passed as those of
    /// a consumer called `nobody`, so that they can still be claimed.
    fn keeps_released(&self) -> bool {
        false
    }

    /// A pending entry of the last group that has no consumer (XNACK), in the order of release.
    ///
    /// # Errors
    /// The sink fails.
    fn released(&mut self, pending: &Pending) -> Result<(), Self::Error> {
        let _ = pending;
        Ok(())
    }

    /// The stream's idempotence state, after its groups. Not called if the state is the default.
    ///
    /// # Errors
    /// The sink fails.
    fn idempotence(&mut self, idempotence: &Idempotence) -> Result<(), Self::Error> {
        let _ = idempotence;
        Ok(())
    }
}

/// The state with which a stream detects retried entries (Redis 8.6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Idempotence {
    /// How long a record is kept, in seconds.
    pub duration_s: u64,
    /// The number of records kept for each producer.
    pub max_size: u64,
    /// The producers with their records.
    pub producers: Vec<Producer>,
    /// The total number of records ever added.
    pub added: u64,
    /// The total number of retries ever detected.
    pub duplicates: u64,
}

impl Default for Idempotence {
    fn default() -> Idempotence {
        Idempotence {
            duration_s: 100,
            max_size: 100,
            producers: Vec::new(),
            added: 0,
            duplicates: 0,
        }
    }
}

/// A producer of idempotent entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Its name.
    pub name: Vec<u8>,
    /// The producer's names for its entries, with their IDs, oldest first.
    pub records: Vec<(Vec<u8>, Id)>,
}

/// A stream's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// The number of entries.
    pub len: u64,
    /// The last ID that was assigned.
    pub last: Id,
    /// The ID of the first entry.
    pub first: Id,
    /// The largest deleted ID.
    pub max_deleted: Id,
    /// Entries ever added.
    pub added: u64,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Vec<u8>,
    /// The last ID that was delivered.
    pub last: Id,
    /// Entries read; `None` where that is not known.
    pub read: Option<u64>,
}

/// A consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Vec<u8>,
    /// The time of its last interaction, in Unix milliseconds.
    pub seen_ms: u64,
    /// When it last received an entry, or `None` if never.
    pub active_ms: Option<u64>,
}

/// A delivered entry that is not yet acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The entry's ID.
    pub id: Id,
    /// When it was last delivered, in Unix milliseconds.
    pub delivered_ms: u64,
    /// The number of deliveries.
    pub deliveries: u64,
}

/// A sink that discards values, for checking that they can be read.
#[derive(Debug)]
pub struct Discard;

impl Sink for Discard {
    type Error = Error;

    fn begin(&mut self, _shape: Shape, _len: u64) -> Result<(), Error> {
        Ok(())
    }
}
