//! The consumer groups of a stream.

use super::Writer;
use crate::decode::stream::PLACEHOLDER_CONSUMER;
use crate::{Consumer, Group, Id, Pending, ValueType};

/// A consumer group that can write itself, and so need not be in memory.
pub trait GroupSource {
    /// Writes the group, in the order that [`GroupWriter`] describes.
    fn write(self, writer: &mut GroupWriter<'_>);
}

/// Writes a group in parts: its pending entries, its consumers with the IDs of theirs, and the IDs
/// of the released entries. Each list must have the length that was announced.
pub struct GroupWriter<'w> {
    pub(super) writer: &'w mut Writer,
    pub(super) value_type: ValueType,
}

impl GroupWriter<'_> {
    /// Whether the form has released entries. If so, they are listed in the order of their release.
    /// Otherwise a placeholder consumer gets them, and they are listed by ID.
    pub fn keeps_released(&self) -> bool {
        self.value_type == ValueType::StreamListpacks5
    }

    /// Begins the group. Its `pending` entries follow, sorted by ID.
    pub fn begin(&mut self, group: &Group, pending: usize) {
        self.writer.put_string(&group.name);
        self.writer.put_id(group.last);
        // -1 stands for "not known".
        self.writer.put_count(group.read.unwrap_or(u64::MAX));
        self.writer.put_count(pending as u64);
    }

    /// The next pending entry.
    pub fn pending(&mut self, entry: &Pending) {
        self.id(entry.id);
        self.writer.put_u64_le(entry.delivered_ms);
        self.writer.put_count(entry.deliveries);
    }

    /// Begins the list of consumers, in a group that has this many `released` entries.
    pub fn begin_consumers(&mut self, count: usize, released: usize) {
        self.writer.put_count(count as u64 + u64::from(released > 0 && !self.keeps_released()));
    }

    /// The next consumer. The IDs of its `pending` entries follow.
    pub fn consumer(&mut self, consumer: &Consumer, pending: usize) {
        self.writer.put_string(&consumer.name);
        self.writer.put_u64_le(consumer.seen_ms);
        if self.value_type != ValueType::StreamListpacks2 {
            // -1 stands for "never".
            self.writer.put_u64_le(consumer.active_ms.unwrap_or(u64::MAX));
        }
        self.writer.put_count(pending as u64);
    }

    /// Ends the consumers. The IDs of `count` released entries follow.
    pub fn begin_released(&mut self, count: usize, is_consumer: impl Fn(&[u8]) -> bool) {
        if self.keeps_released() {
            self.writer.put_count(count as u64);
        } else if count > 0 {
            let mut name = PLACEHOLDER_CONSUMER.to_vec();
            while is_consumer(&name) {
                name.push(b'_');
            }
            self.consumer(&Consumer { name, seen_ms: 0, active_ms: None }, count);
        }
    }

    /// The next ID of a list.
    pub fn id(&mut self, id: Id) {
        self.writer.put_raw(&id.to_bytes());
    }
}

/// A consumer group with its pending entries and consumers.
#[derive(Debug)]
pub struct GroupContents {
    /// The group itself.
    pub group: Group,
    /// The pending entries of all consumers, sorted by ID.
    pub pending: Vec<Pending>,
    /// The consumers, each with the IDs of its pending entries.
    pub consumers: Vec<(Consumer, Vec<Id>)>,
    /// The pending entries that no consumer has, in the order of their release.
    pub released: Vec<Id>,
}

impl GroupSource for GroupContents {
    fn write(self, writer: &mut GroupWriter<'_>) {
        let GroupContents { group, pending, consumers, mut released } = self;
        writer.begin(&group, pending.len());
        pending.iter().for_each(|entry| writer.pending(entry));
        writer.begin_consumers(consumers.len(), released.len());
        for (consumer, ids) in &consumers {
            writer.consumer(consumer, ids.len());
            ids.iter().for_each(|id| writer.id(*id));
        }
        if !writer.keeps_released() {
            released.sort_unstable();
        }
        writer.begin_released(released.len(), |name| consumers.iter().any(|it| it.0.name == name));
        released.into_iter().for_each(|id| writer.id(id));
    }
}
