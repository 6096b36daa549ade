//! The deltas of a vector set. They hold results, so applying one computes no distance.
//!
//! ```text
//! step   = 1 name node height vector source     adds an element, or replaces its vector
//!        | 2 name attributes
//!        | 3 name                               removes an element
//!        | 4 node level positions nodes         removes and adds links
//!        | 5 node                               searches begin here
//! vector = norm:4 range:4 raw
//! source = 0 | M precision reduced-dimensions floats
//! ```
//!
//! `name`, `attributes`, `raw`, `floats`, `positions` and `nodes` begin with their length in bytes.

use ferric_engine::Malformed;
use ferric_vectors::{Node, Precision};

use super::{PRECISIONS, Shape, Vector};
use crate::wire::{Reader, put_bytes, put_number};

const PUT: u8 = 1;
const ATTRIBUTES: u8 = 2;
const REMOVE: u8 = 3;
const RELINK: u8 = 4;
const ENTRY: u8 = 5;

/// A vector as images and deltas have it.
#[derive(Clone, Copy, Debug)]
pub struct RawVector<'d> {
    pub(super) norm: f32,
    pub(super) range: f32,
    pub(super) raw: &'d [u8],
}

impl<'d> RawVector<'d> {
    pub(super) fn of(shape: &Shape, vector: Vector<'d>) -> RawVector<'d> {
        RawVector { norm: vector.norm, range: vector.range, raw: shape.raw(vector) }
    }

    pub(super) fn write(self, out: &mut Vec<u8>) {
        out.extend([self.norm, self.range].iter().flat_map(|number| number.to_le_bytes()));
        put_bytes(out, self.raw);
    }

    pub(super) fn read(reader: &mut Reader<'d>) -> Result<RawVector<'d>, Malformed> {
        let mut float = || reader.take(size_of::<f32>()).map(bytemuck::pod_read_unaligned);
        Ok(RawVector { norm: float()?, range: float()?, raw: reader.bytes()? })
    }
}

/// The arguments of a `VADD`. A Redis replica needs them, because no command takes a vector that
/// has been quantized or reduced.
#[derive(Clone, Copy, Debug)]
pub struct Source<'d> {
    /// `M`.
    pub degree: usize,
    /// The quantization.
    pub precision: Precision,
    /// The argument of `REDUCE`, or 0.
    pub reduced_dimensions: usize,
    /// The argument of `FP32`.
    pub floats: &'d [u8],
}

/// One change of a vector set.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "the module's documentation has the fields")]
pub enum Step<'d> {
    /// A new element has no links. One that exists keeps its node, links and attributes.
    Put {
        name: &'d [u8],
        node: Node,
        height: u8,
        vector: RawVector<'d>,
        source: Option<Source<'d>>,
    },
    Attributes {
        name: &'d [u8],
        text: &'d [u8],
    },
    Remove {
        name: &'d [u8],
    },
    /// The positions ascend.
    Relink {
        node: Node,
        level: u8,
        removed_positions: &'d [u8],
        added_nodes: &'d [u8],
    },
    Entry {
        node: Node,
    },
}

pub(super) fn read_node(reader: &mut Reader<'_>) -> Result<Node, Malformed> {
    Node::try_from(reader.number()?).map_err(|_| Malformed)
}

pub(super) fn read_precision(reader: &mut Reader<'_>) -> Result<Precision, Malformed> {
    PRECISIONS.get(usize::from(reader.byte()?)).copied().ok_or(Malformed)
}

impl<'d> Step<'d> {
    /// Reads the next step of a delta.
    ///
    /// # Errors
    /// The bytes are none.
    pub fn read(reader: &mut Reader<'d>) -> Result<Step<'d>, Malformed> {
        Ok(match reader.byte()? {
            PUT => Step::Put {
                name: reader.bytes()?,
                node: read_node(reader)?,
                height: reader.byte()?,
                vector: RawVector::read(reader)?,
                source: match reader.size()? {
                    0 => None,
                    degree => Some(Source {
                        degree,
                        precision: read_precision(reader)?,
                        reduced_dimensions: reader.size()?,
                        floats: reader.bytes()?,
                    }),
                },
            },
            ATTRIBUTES => Step::Attributes { name: reader.bytes()?, text: reader.bytes()? },
            REMOVE => Step::Remove { name: reader.bytes()? },
            RELINK => Step::Relink {
                node: read_node(reader)?,
                level: reader.byte()?,
                removed_positions: reader.bytes()?,
                added_nodes: reader.bytes()?,
            },
            ENTRY => Step::Entry { node: read_node(reader)? },
            _ => return Err(Malformed),
        })
    }

    /// Appends it to a delta.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Step::Put { name, node, height, vector, source } => {
                out.push(PUT);
                put_bytes(out, name);
                put_number(out, node.into());
                out.push(height);
                vector.write(out);
                let Some(source) = source else { return out.push(0) };
                put_number(out, source.degree as u64);
                out.push(super::precision_number(source.precision));
                put_number(out, source.reduced_dimensions as u64);
                put_bytes(out, source.floats);
            }
            Step::Attributes { name, text } => {
                out.push(ATTRIBUTES);
                put_bytes(out, name);
                put_bytes(out, text);
            }
            Step::Remove { name } => {
                out.push(REMOVE);
                put_bytes(out, name);
            }
            Step::Relink { node, level, removed_positions, added_nodes } => {
                out.push(RELINK);
                put_number(out, node.into());
                out.push(level);
                put_bytes(out, removed_positions);
                put_bytes(out, added_nodes);
            }
            Step::Entry { node } => {
                out.push(ENTRY);
                put_number(out, node.into());
            }
        }
    }
}
