//! Writes a stream's consumer groups without holding their pending entries in memory.

use std::cell::RefCell;
use std::collections::BTreeMap;

use ferric_engine::PageSource;
use ferric_rdb as rdb;
use ferric_rdb::encode::{GroupSource, GroupWriter};
use ferric_values::page::PageFault;
use ferric_values::stream::{Consumer, Group, Pending, PendingRange, UNKNOWN_READ};

use super::stream::to_rdb_id;

/// RDB lists the pending IDs again for each consumer, and a page has those of many consumers. One
/// pass over the pages therefore collects the IDs of several: at most this many, or 64 MiB.
const MAX_COLLECTED_IDS: usize = 4 << 20;

/// The pages of a stream, and the first failure to read one. After that the output is invalid.
pub(super) struct Reading<'p> {
    pub pages: &'p mut dyn PageSource,
    pub outcome: Result<(), PageFault>,
}

/// A group that is to be written.
pub(super) struct Source<'a, 'p> {
    pub name: &'a [u8],
    pub group: &'a Group,
    pub reading: &'a RefCell<Reading<'p>>,
}

impl GroupSource for Source<'_, '_> {
    fn write(self, writer: &mut GroupWriter<'_>) {
        let Reading { pages, outcome } = &mut *self.reading.borrow_mut();
        if outcome.is_ok() {
            *outcome = write(writer, self.name, self.group, *pages);
        }
    }
}

fn visit(
    group: &Group,
    range: PendingRange,
    pages: &mut dyn PageSource,
    mut each: impl FnMut(Pending),
) -> Result<(), PageFault> {
    let mut cursor = group.cursor(range);
    while let Some(entry) = cursor.next(pages)? {
        each(entry.pending);
    }
    Ok(())
}

fn write(
    writer: &mut GroupWriter<'_>,
    name: &[u8],
    group: &Group,
    pages: &mut dyn PageSource,
) -> Result<(), PageFault> {
    let read = (group.read != UNKNOWN_READ).then_some(group.read as u64);
    let head = rdb::Group { name: name.to_vec(), last: to_rdb_id(group.last), read };
    writer.begin(&head, group.pending_count());
    visit(group, PendingRange::ALL, pages, |entry| {
        let (id, delivered_ms) = (to_rdb_id(entry.id), entry.time_ms());
        writer.pending(&rdb::Pending { id, delivered_ms, deliveries: entry.deliveries });
    })?;
    writer.begin_consumers(group.consumer_count(), group.released_count());
    let mut consumers = group.consumers().peekable();
    while let Some(first) = consumers.next() {
        let (mut batch, mut ids) = (vec![first], first.pending_count());
        while let Some(next) = consumers.next_if(|next| {
            group.paged_count() > 0 && ids + next.pending_count() <= MAX_COLLECTED_IDS
        }) {
            ids += next.pending_count();
            batch.push(next);
        }
        write_consumers(writer, group, &batch, pages)?;
    }
    write_released(writer, group, pages)
}

fn write_consumers(
    writer: &mut GroupWriter<'_>,
    group: &Group,
    consumers: &[&Consumer],
    pages: &mut dyn PageSource,
) -> Result<(), PageFault> {
    let begin = |writer: &mut GroupWriter<'_>, consumer: &Consumer| {
        let Consumer { name, seen_ms, active_ms, .. } = consumer;
        let active_ms = (*active_ms != 0).then_some(*active_ms);
        let head = rdb::Consumer { name: name.to_vec(), seen_ms: *seen_ms, active_ms };
        writer.consumer(&head, consumer.pending_count());
    };
    if let [only] = consumers {
        begin(writer, only);
        let range = PendingRange { owner: group.number(&only.name), ..PendingRange::ALL };
        return visit(group, range, pages, |entry| writer.id(to_rdb_id(entry.id)));
    }
    let empty = |it: &&Consumer| (group.number(&it.name), Vec::with_capacity(it.pending_count()));
    let mut owned: BTreeMap<_, _> = consumers.iter().map(empty).collect();
    visit(group, PendingRange::ALL, pages, |entry| {
        if let Some(ids) = owned.get_mut(&Some(entry.owner)) {
            ids.push(to_rdb_id(entry.id));
        }
    })?;
    for consumer in consumers {
        begin(writer, consumer);
        let ids = owned.remove(&group.number(&consumer.name));
        ids.into_iter().flatten().for_each(|id| writer.id(id));
    }
    Ok(())
}

fn write_released(
    writer: &mut GroupWriter<'_>,
    group: &Group,
    pages: &mut dyn PageSource,
) -> Result<(), PageFault> {
    writer.begin_released(group.released_count(), |name| group.named(name).is_some());
    if group.released_count() == 0 {
        return Ok(());
    }
    if !writer.keeps_released() {
        return visit(
            group,
            PendingRange { max_time_ms: 0, ..PendingRange::ALL },
            pages,
            |entry| {
                if entry.is_released() {
                    writer.id(to_rdb_id(entry.id));
                }
            },
        );
    }
    // No entry with an owner has been idle for this long.
    let mut released = group.idle_entries(0, u64::MAX, |_| Ok::<_, PageFault>(()))?;
    while let Some(entry) = released.next(pages)? {
        writer.id(to_rdb_id(entry.pending.id));
    }
    Ok(())
}
