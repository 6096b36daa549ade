//! Distances, quantization and the graph for nearest-neighbor searches. See README.md.

mod layer;
mod metric;
mod point;
mod visited;

pub use layer::{
    COMPARISONS_PER_WIDTH, GraphError, Layer, MAX_EXACT_VECTORS, MAX_WIDTH, Node, Nodes, max_links,
};
pub use metric::Metric;
pub use point::{BytePoint, PointFormat, Precision, Word, byte_product, quantize};

const _: () = assert!(cfg!(target_endian = "little"), "vectors are stored as they are in memory");
