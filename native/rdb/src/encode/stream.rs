//! Streams, in the form of Redis 7.0 or 8.8; `decode::stream` describes it.

use super::{GroupSource, GroupWriter, Writer};
use crate::packed::listpack::{Builder, Width};
use crate::{Id, Idempotence, StreamState, ValueType};

const SAME_FIELDS: i64 = 2;

/// Upper bound on the size of the two counts at the start of a node, in bytes.
const MAX_COUNTS_BYTES: usize = 32;

/// Maximum size of a node, in bytes, whatever the configured limits.
const MAX_NODE: usize = 1 << 30;

/// How large the nodes of a stream become: Redis's `stream-node-max-bytes` and
/// `stream-node-max-entries`; 0 = no limit.
#[derive(Clone, Copy, Debug)]
pub struct NodeLimits {
    /// Maximum size of the listpack, in bytes.
    pub bytes: usize,
    /// Maximum number of entries.
    pub entries: usize,
}

/// Writes a stream: first its entries, then its state, then the groups.
#[derive(Debug)]
pub struct StreamWriter {
    nodes: Writer,
    count: u64,
    node: Option<Node>,
    limits: NodeLimits,
    has_begun: bool,
    width: Width,
    is_portable: bool,
}

/// The node that takes the next entry.
#[derive(Debug)]
struct Node {
    key: Id,
    fields: Vec<Vec<u8>>,
    /// The node's header, without the entry counts.
    head: Builder,
    entries: Builder,
    count: usize,
}

impl StreamWriter {
    /// Creates a writer that forms the nodes that result from adding the entries one by one.
    pub fn new(limits: NodeLimits) -> StreamWriter {
        StreamWriter::with_width(limits, Width::default())
    }

    /// [`StreamWriter::new`] for a server that reads this width. A stream has no other form than
    /// listpacks, so it cannot avoid the choice.
    pub fn with_width(limits: NodeLimits, width: Width) -> StreamWriter {
        let nodes = Writer::default();
        StreamWriter {
            nodes,
            count: 0,
            node: None,
            limits,
            has_begun: false,
            width,
            is_portable: true,
        }
    }

    /// Whether servers of either width can read the nodes that have ended.
    pub fn is_portable(&self) -> bool {
        self.is_portable
    }

    /// Writes the beginning of a stream with this many nodes, which can then be
    /// [flushed](StreamWriter::flush) one by one. It must be finished in the same form.
    pub fn begin(&mut self, writer: &mut Writer, value_type: ValueType, nodes: u64) {
        writer.begin(value_type);
        writer.put_count(nodes);
        self.has_begun = true;
    }

    /// Writes the complete nodes, if the stream has been begun.
    pub fn flush(&mut self, writer: &mut Writer) {
        if self.has_begun {
            writer.put_raw(&self.nodes.out);
            self.nodes.out.clear();
        }
    }

    /// The next entry.
    pub fn entry(&mut self, id: Id, pairs: &[(&[u8], &[u8])]) {
        let added: usize = pairs.iter().map(|(field, value)| field.len() + value.len()).sum();
        let full = |node: &mut Node| node.is_full(added, self.limits);
        if let Some(node) = self.node.take_if(full) {
            self.put_node(node);
        }
        self.node.get_or_insert_with(|| Node::new(id, pairs, self.width)).push(id, pairs);
    }

    /// Ends the current node, regardless of the limits.
    pub fn end_node(&mut self) {
        if let Some(node) = self.node.take() {
            self.put_node(node);
        }
    }

    fn put_node(&mut self, node: Node) {
        self.count += 1;
        self.is_portable &= node.head.is_portable() && node.entries.is_portable();
        self.nodes.put_string(&node.key.to_bytes());
        self.nodes.put_string(&node.finish());
    }

    /// [`StreamWriter::finish`] in the form of Redis 8.8, which loses nothing.
    pub fn finish_latest(
        self,
        writer: &mut Writer,
        state: &StreamState,
        groups: impl ExactSizeIterator<Item = impl GroupSource>,
        idempotence: &Idempotence,
    ) {
        self.finish(writer, ValueType::StreamListpacks5, state, groups);
        writer.put_count(idempotence.duration_s);
        writer.put_count(idempotence.max_size);
        writer.put_count(idempotence.producers.len() as u64);
        for producer in &idempotence.producers {
            writer.put_string(&producer.name);
            writer.put_count(producer.records.len() as u64);
            for (name, id) in &producer.records {
                writer.put_string(name);
                writer.put_id(*id);
            }
        }
        writer.put_count(idempotence.added);
        writer.put_count(idempotence.duplicates);
    }

    /// Writes the metadata and the groups in the form of `value_type`. Forms before Redis 8.8 give
    /// released entries to a consumer called `nobody`; for that of 8.8, use
    /// [`StreamWriter::finish_latest`].
    pub fn finish(
        mut self,
        writer: &mut Writer,
        value_type: ValueType,
        state: &StreamState,
        groups: impl ExactSizeIterator<Item = impl GroupSource>,
    ) {
        self.end_node();
        // Servers of the other width refuse the latest form.
        writer.is_unportable |= !self.is_portable && value_type != ValueType::StreamListpacks5;
        if !self.has_begun {
            self.begin(writer, value_type, self.count);
        }
        self.flush(writer);
        writer.put_count(state.len);
        for id in [state.last, state.first, state.max_deleted] {
            writer.put_id(id);
        }
        writer.put_count(state.added);
        writer.put_count(groups.len() as u64);
        for group in groups {
            group.write(&mut GroupWriter { writer, value_type });
        }
    }
}

impl Writer {
    pub(super) fn put_id(&mut self, id: Id) {
        self.put_count(id.ms);
        self.put_count(id.seq);
    }
}

impl Node {
    /// An empty node for a first entry with this ID and these fields.
    fn new(key: Id, pairs: &[(&[u8], &[u8])], width: Width) -> Node {
        let mut head = Builder::with_width(width);
        head.push_integer(pairs.len() as i64);
        pairs.iter().for_each(|(field, _)| head.push(field));
        head.push_integer(0);
        let fields = pairs.iter().map(|(field, _)| field.to_vec()).collect();
        Node { key, fields, head, entries: Builder::with_width(width), count: 0 }
    }

    /// Whether the node has no space for another entry with `added` bytes of fields and values.
    fn is_full(&self, added: usize, limits: NodeLimits) -> bool {
        let bytes = if limits.bytes == 0 { MAX_NODE } else { limits.bytes.min(MAX_NODE) };
        let entries = if limits.entries == 0 { usize::MAX } else { limits.entries };
        // The exact length is slower to compute, so it is used only close to the limit.
        let estimate = self.head.len() + self.entries.len() + added;
        self.count >= entries
            || (estimate + MAX_COUNTS_BYTES >= bytes && self.len() + added >= bytes)
    }

    /// Its length as a listpack, in bytes.
    fn len(&self) -> usize {
        let empty = Builder::default().len();
        let counts = self.counts().len() - empty;
        self.head.len() + self.entries.len() - empty + counts
    }

    /// The counts of live and deleted entries, which start the node.
    fn counts(&self) -> Builder {
        let mut counts = Builder::default();
        counts.push_integer(self.count as i64);
        counts.push_integer(0);
        counts
    }

    fn push(&mut self, id: Id, pairs: &[(&[u8], &[u8])]) {
        let same = self.fields.len() == pairs.len()
            && self.fields.iter().zip(pairs).all(|(known, (field, _))| known == field);
        let entries = &mut self.entries;
        entries.push_integer(if same { SAME_FIELDS } else { 0 });
        entries.push_integer(id.ms.wrapping_sub(self.key.ms) as i64);
        entries.push_integer(id.seq.wrapping_sub(self.key.seq) as i64);
        if same {
            pairs.iter().for_each(|(_, value)| entries.push(value));
            entries.push_integer(3 + pairs.len() as i64);
        } else {
            entries.push_integer(pairs.len() as i64);
            for (field, value) in pairs {
                entries.push(field);
                entries.push(value);
            }
            entries.push_integer(4 + 2 * pairs.len() as i64);
        }
        self.count += 1;
    }

    fn finish(self) -> Vec<u8> {
        let mut pack = self.counts();
        pack.append(&self.head);
        pack.append(&self.entries);
        pack.finish()
    }
}
