//! Lists, as a quicklist of listpack nodes.

use super::Writer;
use crate::ValueType;
use crate::packed::listpack::{Builder, is_portable};

/// A node that is one element, and one that is a listpack.
const PLAIN: u64 = 1;
const PACKED: u64 = 2;

/// Redis's estimate of the overhead per element, in bytes.
const OVERHEAD: usize = 8;

/// Maximum size of a node, in bytes, when the limit is a number of elements.
const MAX_NODE_BYTES: usize = 8192;

/// How large the nodes of a list become: Redis's `list-max-listpack-size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeSize {
    /// At most this many elements, and fewer if they are large.
    Elements(usize),
    /// At most this many bytes.
    Bytes(usize),
}

impl NodeSize {
    /// Interprets the parameter's value: -1 to -5 for 4 to 64 KiB, or a number of elements.
    pub fn of(parameter: i64) -> NodeSize {
        match usize::try_from(parameter) {
            Ok(elements) => NodeSize::Elements(elements.max(1)),
            Err(_) => NodeSize::Bytes(4096 << (parameter.max(-5).unsigned_abs() - 1)),
        }
    }

    /// Whether a node with `count` elements accepts another one that brings its size to `bytes`.
    fn admits(self, count: usize, bytes: usize) -> bool {
        match self {
            NodeSize::Bytes(limit) => bytes <= limit,
            NodeSize::Elements(limit) => bytes <= MAX_NODE_BYTES && count < limit,
        }
    }
}

impl Writer {
    /// Writes a list with the nodes that result from appending its elements one by one.
    pub fn list<'a>(&mut self, elements: impl IntoIterator<Item = &'a [u8]>, size: NodeSize) {
        let mut nodes = Writer::default();
        let (mut node, mut count, mut total) = (Builder::default(), 0, 0);
        for element in elements {
            let bytes = node.len() + element.len() + OVERHEAD;
            if count > 0 && !(size.admits(count, bytes) && is_portable(element)) {
                nodes.put_node(std::mem::take(&mut node));
                (count, total) = (0, total + 1);
            }
            if !is_portable(element) {
                nodes.put_count(PLAIN);
                nodes.put_string(element);
                total += 1;
                continue;
            }
            node.push(element);
            count += 1;
        }
        if count > 0 {
            nodes.put_node(node);
            total += 1;
        }
        self.begin(ValueType::ListQuicklist2);
        self.put_count(total);
        self.put_raw(&nodes.out);
    }

    /// Begins a list of `len` [elements](Writer::element), in the oldest form. Unlike a quicklist,
    /// it can be written without knowing their sizes.
    pub fn begin_list(&mut self, len: usize) {
        self.begin(ValueType::List);
        self.put_count(len as u64);
    }

    fn put_node(&mut self, node: Builder) {
        self.put_count(PACKED);
        self.put_string(&node.finish());
    }
}

#[cfg(test)]
mod tests {
    use super::NodeSize;

    #[test]
    fn the_parameter_means_elements_or_bytes() {
        for (parameter, expected) in [
            (-1, NodeSize::Bytes(4096)),
            (-2, NodeSize::Bytes(8192)),
            (-5, NodeSize::Bytes(65536)),
            (-9, NodeSize::Bytes(65536)),
            (0, NodeSize::Elements(1)),
            (7, NodeSize::Elements(7)),
        ] {
            assert_eq!(NodeSize::of(parameter), expected, "{parameter}");
        }
    }
}
