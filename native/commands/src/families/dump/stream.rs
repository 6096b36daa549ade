//! DUMP and RESTORE of streams.

use std::cell::RefCell;

use ferric_engine::{Object, PageSource};
use ferric_rdb::encode::{NodeLimits, StreamWriter, Writer};
use ferric_rdb::packed::Element;
use ferric_rdb::packed::listpack::{Width, is_portable};
use ferric_rdb::{self as rdb, Error, StreamState, ValueType};
use ferric_values::Collection;
use ferric_values::page::PageFault;
use ferric_values::stream::{Delta, Id, Idempotence, Order, Retention, Stream, UNKNOWN_READ};
use smallvec::SmallVec;

use super::group::{Reading, Source};
use super::target::{Flavor, Loss, StreamWidth, Target};

/// A delta cannot be applied because it has a duplicate or is out of order.
const MALFORMED: Error = Error::Malformed("the stream is malformed");

const TOO_LARGE: Error = Error::Malformed("the stream is too large");

/// Nodes end where the stream's chunks do.
const NO_LIMITS: NodeLimits = NodeLimits { bytes: 0, entries: 0 };

pub(super) fn to_rdb_id(id: Id) -> rdb::Id {
    rdb::Id { ms: id.ms, seq: id.seq }
}

fn from_rdb_id(id: rdb::Id) -> Id {
    Id::new(id.ms, id.seq)
}

fn form(stream: &Stream, target: Target) -> ValueType {
    match target.flavor {
        _ if stream.has_redis_8_state() && target.holds(Loss::Producers) => {
            ValueType::StreamListpacks5
        }
        Flavor::Any | Flavor::Redis7 => ValueType::StreamListpacks2,
        _ => ValueType::StreamListpacks3,
    }
}

pub(super) fn write(
    writer: &mut Writer,
    stream: &Stream,
    pages: &mut dyn PageSource,
    target: Target,
) -> Result<(), PageFault> {
    let is_padded = target.width() == StreamWidth::Padded;
    let width = if is_padded { Width::Padded } else { Width::Shortest };
    let can_guard = target.width() == StreamWidth::Guarded;
    let (mut nodes, view) = (StreamWriter::with_width(NO_LIMITS, width), stream.view());
    let mut form = form(stream, target);
    if writer.is_file() {
        // The node count comes first, and the nodes may not fit in memory.
        let mut count = 0;
        view.visit_chunks((Id::MIN, Id::MAX), Order::Ascending, pages, &mut |chunk| {
            count += u64::from(chunk.entries().next().is_some());
            let mut words = chunk.entries().flat_map(|it| it.fields().1).flat_map(<[_; 2]>::from);
            if can_guard && !words.all(|word| word.with(is_portable)) {
                form = ValueType::StreamListpacks5;
            }
            true
        })?;
        nodes.begin(writer, form, count);
    }
    // An entry's field names and values, concatenated, and their end offsets.
    let (mut text, mut ends) = (Vec::new(), Vec::new());
    view.visit_chunks((Id::MIN, Id::MAX), Order::Ascending, pages, &mut |chunk| {
        nodes.end_node();
        nodes.flush(writer);
        for entry in chunk.entries() {
            text.clear();
            ends.clear();
            for (name, value) in entry.fields().1 {
                for word in [name, value] {
                    word.with(|word| text.extend_from_slice(word));
                    ends.push(text.len());
                }
            }
            let mut start = 0;
            let mut word = |end: usize| &text[std::mem::replace(&mut start, end)..end];
            let pairs: Vec<(&[u8], &[u8])> =
                ends.as_chunks::<2>().0.iter().map(|ends| (word(ends[0]), word(ends[1]))).collect();
            nodes.entry(to_rdb_id(entry.id), &pairs);
        }
        !writer.has_failed()
    })?;
    nodes.end_node();
    if can_guard && !nodes.is_portable() {
        form = ValueType::StreamListpacks5;
    }
    let state = view.state();
    let state = StreamState {
        len: state.length,
        last: to_rdb_id(state.last),
        first: view.first_id().map(to_rdb_id).unwrap_or_default(),
        max_deleted: to_rdb_id(state.max_deleted),
        added: state.added,
    };
    let reading = RefCell::new(Reading { pages, outcome: Ok(()) });
    let groups = stream.groups().map(|(name, group)| Source { name, group, reading: &reading });
    match form {
        ValueType::StreamListpacks5 => {
            let idempotence = stream.idempotence().map(records).unwrap_or_default();
            nodes.finish_latest(writer, &state, groups, &idempotence);
        }
        _ => nodes.finish(writer, form, &state, groups),
    }
    reading.into_inner().outcome
}

/// Converts a stream's idempotence state to its RDB form.
fn records(known: &Idempotence) -> rdb::Idempotence {
    let producers = known.producers().map(|(name, producer)| rdb::Producer {
        name: name.to_vec(),
        records: producer.records().map(|(name, id)| (name.to_vec(), to_rdb_id(*id))).collect(),
    });
    let Idempotence { retention: Retention { duration_s, max_size }, added, duplicates, .. } =
        *known;
    rdb::Idempotence { duration_s, max_size, producers: producers.collect(), added, duplicates }
}

/// Entries are batched into deltas of about this many bytes. A delta repeats the field names for
/// each entry, while a payload stores shared names once per node.
const DELTA_BATCH_BYTES: usize = 64 << 10;

/// Maximum size of a restored stream, in bytes. The engine accepts no value this long.
const MAX_STREAM: usize = 1 << 30;

/// A stream that is being built.
#[derive(Default)]
pub(super) struct Builder {
    stream: Stream,
    /// The entries of the current node, batched because one delta is cheaper than many.
    entries: Delta,
    new_node: bool,
    group: Vec<u8>,
    consumer: Option<rdb::Consumer>,
}

impl Builder {
    fn apply(&mut self, delta: &Delta) -> Result<(), Error> {
        self.stream.apply(delta.as_bytes()).map_err(|_| MALFORMED)
    }

    /// The next entry begins a chunk.
    pub(super) fn node(&mut self) -> Result<(), Error> {
        self.new_node = true;
        self.add_entries()
    }

    fn add_entries(&mut self) -> Result<(), Error> {
        let entries = std::mem::take(&mut self.entries);
        if !entries.is_empty() {
            self.apply(&entries)?;
        }
        if self.stream.image_len() > MAX_STREAM { Err(TOO_LARGE) } else { Ok(()) }
    }

    pub(super) fn entry(
        &mut self,
        id: rdb::Id,
        fields: &[(Element<'_>, Element<'_>)],
    ) -> Result<(), Error> {
        let texts: SmallVec<_, 8> =
            fields.iter().flat_map(|(name, value)| [name.text(), value.text()]).collect();
        let words: SmallVec<&[u8], 8> = texts.iter().map(|text| &text[..]).collect();
        self.entries.append(from_rdb_id(id), std::mem::take(&mut self.new_node), &words);
        if self.entries.as_bytes().len() < DELTA_BATCH_BYTES { Ok(()) } else { self.add_entries() }
    }

    pub(super) fn state(&mut self, state: &StreamState) -> Result<(), Error> {
        self.add_entries()?;
        let mut delta = Delta::default();
        delta.set_state(from_rdb_id(state.last), state.added, from_rdb_id(state.max_deleted));
        self.apply(&delta)
    }

    pub(super) fn group(&mut self, group: &rdb::Group) -> Result<(), Error> {
        if self.stream.group(&group.name).is_some() {
            return Err(MALFORMED);
        }
        self.group.clone_from(&group.name);
        let read = group.read.map_or(UNKNOWN_READ, |read| read as i64);
        let mut delta = Delta::default();
        delta.group(&self.group);
        delta.set_group_position(from_rdb_id(group.last), read);
        self.apply(&delta)
    }

    pub(super) fn consumer(&mut self, consumer: &rdb::Consumer) -> Result<(), Error> {
        let group = self.stream.group(&self.group).ok_or(MALFORMED)?;
        if group.named(&consumer.name).is_some() {
            return Err(MALFORMED);
        }
        self.consumer = Some(consumer.clone());
        let delta = self.consumer_delta(consumer);
        self.apply(&delta)
    }

    fn consumer_delta(&self, consumer: &rdb::Consumer) -> Delta {
        let mut delta = Delta::default();
        delta.group(&self.group);
        delta.consumer(&consumer.name, consumer.seen_ms, consumer.active_ms.unwrap_or(0));
        delta
    }

    pub(super) fn pending(&mut self, pending: &rdb::Pending) -> Result<(), Error> {
        let mut delta = self.consumer_delta(self.consumer.as_ref().ok_or(MALFORMED)?);
        delta.deliver(pending.delivered_ms, pending.deliveries, &[from_rdb_id(pending.id)]);
        self.apply(&delta)
    }

    pub(super) fn released(&mut self, pending: &rdb::Pending) -> Result<(), Error> {
        let mut delta = Delta::default();
        delta.group(&self.group);
        delta.release(pending.deliveries, &[from_rdb_id(pending.id)]);
        self.apply(&delta)
    }

    pub(super) fn idempotence(&mut self, known: &rdb::Idempotence) -> Result<(), Error> {
        let mut delta = Delta::default();
        delta.retain(Retention { duration_s: known.duration_s, max_size: known.max_size });
        for producer in &known.producers {
            for (name, id) in &producer.records {
                delta.record(&producer.name, name, from_rdb_id(*id));
                // Each record repeats its producer's name, which the payload has only once.
                self.apply(&std::mem::take(&mut delta))?;
            }
        }
        delta.count_records(known.added, known.duplicates);
        self.apply(&delta)
    }

    pub(super) fn finish(self) -> Stream {
        self.stream
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A short payload can have many entries that share a long name.
    #[test]
    fn shared_names_are_not_kept_for_each_entry() {
        let (mut builder, name) = (Builder::default(), "x".repeat(DELTA_BATCH_BYTES));
        builder.node().expect("a node");
        for seq in 1..100 {
            let fields = [(Element::Bytes(name.as_bytes()), Element::Integer(1))];
            builder.entry(rdb::Id { ms: 1, seq }, &fields).expect("an entry");
            assert!(builder.entries.as_bytes().len() < 2 * DELTA_BATCH_BYTES);
        }
        builder.add_entries().expect("entries");
        let stream = builder.finish();
        assert_eq!(stream.view().state().length, 99);
        assert!(stream.image_len() < 2 * DELTA_BATCH_BYTES);
    }
}
