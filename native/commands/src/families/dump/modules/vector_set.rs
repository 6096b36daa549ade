//! Vector sets as Redis saves them, with their graphs.
//!
//! ```text
//! value  = dimensions count (precision + 256 × M) flags [input-dimensions matrix] node*
//! node   = name [attributes] raw number-count id (level + 2²⁴ × version) layer* norm-and-range
//! layer  = link-count capacity link* [worst-link]      from the lowest; the last from version 1 on
//! ```

use bytemuck::cast_slice;
use ferric_engine::Object;
use ferric_rdb::Error;
use ferric_rdb::encode::{ModuleWriter, Writer};
use ferric_rdb::module::{Data, ModuleType};
use ferric_runtime::random::HashMap;
use ferric_runtime::watchdog;
use ferric_values::vector_set::{
    DEGREES, Element, MAX_HEIGHT, Node, PRECISIONS, Precision, Projection, Shape, VectorSet,
    max_links, precision_number,
};
use ferric_values::{Collection, Kind};

use super::super::build::Built;
use super::{MALFORMED, small};

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;
/// The newest version of a node. Version 0 is written: every Redis 8 reads it.
const NODE_VERSION: u64 = 1;
/// Redis refuses a layer with more.
const MAX_LINKS: usize = 4 * *DEGREES.end();

/// An estimate of a payload's length that is seldom too low.
pub(in crate::families::dump) fn payload_bytes(set: &VectorSet) -> usize {
    let shape = set.shape();
    2 * set.image_len() + shape.input_dimensions() * shape.dimensions * size_of::<f32>()
}

/// The links of one layer by node. Redis refuses a link that has no counterpart, so each one-way
/// link either gets one, while both nodes have space, or is left out.
fn mutual_links(set: &VectorSet, level: usize) -> HashMap<Node, Vec<Node>> {
    let degree = set.shape().degree_at(level);
    let nodes = || (0..set.node_count() as Node).filter(|node| set.height(*node) > level);
    let neighbors = |node| set.neighbors(node, level).map(Element::node);
    let mut mutual: HashMap<Node, Vec<Node>> = HashMap::default();
    let mut one_way = Vec::new();
    for node in nodes() {
        watchdog::progress();
        let links = mutual.entry(node).or_default();
        for other in neighbors(node).filter(|other| *other != node) {
            if set.has_link(other, level, node) {
                links.push(other)
            } else {
                one_way.push([node, other])
            }
        }
    }
    for [node, other] in one_way {
        watchdog::progress();
        let counts = [node, other].map(|it| mutual[&it].len());
        let (fewest, most) = (counts[0].min(counts[1]), counts[0].max(counts[1]));
        // A node with few links needs another more than its neighbor needs the space.
        if most < max_links(degree) || fewest < degree / 2 && most < MAX_LINKS {
            mutual.entry(node).or_default().push(other);
            mutual.entry(other).or_default().push(node);
        }
    }
    mutual
}

fn write_header(out: &mut ModuleWriter<'_>, set: &VectorSet) {
    let shape = set.shape();
    let options = u64::from(precision_number(shape.precision)) | (shape.degree as u64) << 8;
    let flags = u64::from(shape.projection.is_some()) * HAS_PROJECTION
        + u64::from(set.attribute_count() > 0) * HAS_ATTRIBUTES;
    out.unsigned([shape.dimensions as u64, set.len() as u64, options, flags]);
    let Some(projection) = &shape.projection else { return };
    out.unsigned([projection.input_dimensions as u64]);
    let row_bytes = projection.input_dimensions * size_of::<f32>();
    out.string_in_chunks(shape.dimensions * row_bytes, |at, len, piece| {
        let mut cells = Vec::new();
        for row in at / row_bytes..(at + len).div_ceil(row_bytes) {
            projection.append_row(row, &mut cells);
        }
        piece.extend_from_slice(&cast_slice(&cells)[at % row_bytes..][..len]);
    });
}

pub(in crate::families::dump) fn write(writer: &mut Writer, set: &VectorSet) {
    let shape = set.shape();
    let height = (0..set.node_count() as Node).map(|node| set.height(node)).max().unwrap_or(0);
    let layers: Vec<_> = (0..height).map(|level| mutual_links(set, level)).collect();
    let mut out = writer.module(&ModuleType { name: Kind::VectorSet.name().into(), version: 0 });
    write_header(&mut out, set);
    let id = |node: Node| u64::from(node) + 1;
    let mut numbers = Vec::new();
    for element in (0..set.node_count() as Node).filter_map(|node| set.element(node)) {
        watchdog::progress();
        let (node, vector) = (element.node(), element.vector());
        out.string(element.name());
        if set.attribute_count() > 0 {
            out.string(element.attributes());
        }
        out.string(shape.raw(vector));
        numbers.extend([id(node), set.height(node) as u64 - 1]);
        for (level, links) in layers.iter().map_while(|layer| layer.get(&node)).enumerate() {
            numbers
                .extend([links.len(), links.len().max(shape.degree_at(level))].map(|n| n as u64));
            numbers.extend(links.iter().map(|link| id(*link)));
        }
        numbers.push(u64::from(vector.range.to_bits()) << 32 | u64::from(vector.norm.to_bits()));
        out.unsigned([numbers.len() as u64]);
        out.unsigned(numbers.drain(..));
    }
    out.end();
}

fn read_projection(data: &mut Data<'_>, dimensions: usize) -> Result<Projection, Error> {
    let (input_dimensions, bytes) = (small::<usize>(data.unsigned()?)?, data.string()?);
    let (cells, rest) = bytes.as_chunks::<{ size_of::<f32>() }>();
    let has_size = input_dimensions.checked_mul(dimensions) == Some(cells.len());
    if !has_size || cells.is_empty() || !rest.is_empty() {
        return Err(MALFORMED);
    }
    let standard = Projection { input_dimensions, matrix: None };
    let mut expected = Vec::new();
    let is_standard = cells.chunks(input_dimensions).enumerate().all(|(row, cells)| {
        expected.clear();
        standard.append_row(row, &mut expected);
        cast_slice::<_, u8>(&expected) == cells.as_flattened()
    });
    let matrix = || cells.iter().copied().map(f32::from_le_bytes).collect();
    Ok(Projection { matrix: (!is_standard).then(matrix), ..standard })
}

/// The links of a node in one layer, by the payload's IDs.
struct SavedLinks {
    node: Node,
    level: usize,
    ids: Vec<u64>,
}

/// Adds the next node to the set, and returns its ID.
fn read_node(
    data: &mut Data<'_>,
    has_attributes: bool,
    set: &mut VectorSet,
    links: &mut Vec<SavedLinks>,
) -> Result<u64, Error> {
    let name = data.string()?;
    let attributes = if has_attributes { data.string()? } else { Vec::new() };
    let (raw, mut left) = (data.string()?, data.unsigned()?);
    let mut number = || {
        left = left.checked_sub(1).ok_or(MALFORMED)?;
        data.unsigned()
    };
    let (id, level_and_version) = (number()?, number()?);
    let (height, version) = ((level_and_version & 0xff) as usize + 1, level_and_version >> 24);
    if height > MAX_HEIGHT || version > NODE_VERSION {
        return Err(MALFORMED);
    }
    for level in 0..height {
        let (count, _capacity) = (number()?, number()?);
        if count > MAX_LINKS as u64 {
            return Err(MALFORMED);
        }
        let ids = (0..count).map(|_| number()).collect::<Result<_, _>>()?;
        links.push(SavedLinks { node: set.node_count() as Node, level, ids });
        if version > 0 {
            number()?;
        }
    }
    let numbers = number()?;
    let [norm, range] = [numbers as u32, (numbers >> 32) as u32].map(f32::from_bits);
    // Only bytes have a range. For the others, Redis saves whatever its memory held.
    let range = if set.shape().precision == Precision::Byte { range } else { 0.0 };
    let vector = set.shape().of_raw(&raw, norm, range).map_err(|_| MALFORMED)?;
    set.adopt(&name, vector.view(), &attributes, height).map_err(|_| MALFORMED)?;
    if left == 0 { Ok(id) } else { Err(MALFORMED) }
}

/// Keeps the payload's graph, so that it computes no distance.
fn read(version: u16, data: &mut Data<'_>) -> Result<VectorSet, Error> {
    let (dimensions, count) = (small(data.unsigned()?)?, data.unsigned()?);
    let (options, flags) = (data.unsigned()?, data.unsigned()?);
    if version != 0 || count == 0 || flags & !(HAS_PROJECTION | HAS_ATTRIBUTES) != 0 {
        return Err(MALFORMED);
    }
    let precision = *PRECISIONS.get((options & 0xff) as usize).ok_or(MALFORMED)?;
    let projection = (flags & HAS_PROJECTION != 0).then(|| read_projection(data, dimensions));
    let degree = small(options >> 8)?;
    let shape = Shape { dimensions, precision, degree, projection: projection.transpose()? };
    let mut set = VectorSet::new(shape).map_err(|_| MALFORMED)?;
    let mut nodes: HashMap<u64, Node> = HashMap::default();
    let mut links = Vec::new();
    for node in 0..small::<Node>(count)? {
        watchdog::progress();
        let id = read_node(data, flags & HAS_ATTRIBUTES != 0, &mut set, &mut links)?;
        nodes.insert(id, node).map_or(Ok(()), |_| Err(MALFORMED))?;
    }
    for SavedLinks { node, level, ids } in links {
        let links = ids.iter().map(|id| nodes.get(id).copied()).collect::<Option<_>>();
        set.adopt_links(node, level, links.ok_or(MALFORMED)?).map_err(|_| MALFORMED)?;
    }
    Ok(set)
}

pub(super) fn build(version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    Ok(Built::of_image(Kind::VectorSet, read(version, data)?.encode()))
}
