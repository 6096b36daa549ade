//! Vector sets: named vectors with attributes, and a [graph](ferric_vectors) for finding the
//! nearest ones.
//!
//! The graph is part of the value. A write [plans](plan) the links that it changes, and logs them
//! in its [delta]. So followers, backups, transactions and a restart all have the graph without
//! computing it, and no vector waits to be linked. The value has no pages, and is loaded whole.
//!
//! An element is a *node*, whose number is used again after its removal. Links are one-way, so a
//! removal cannot find all that lead to its node. Those that remain are ignored while the number is
//! free, and afterwards lead to the new element until they are pruned.

pub mod delta;
mod element;
pub mod filter;
mod image;
mod layers;
pub mod plan;
mod query;
mod shape;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::borrow::Cow;

use ferric_engine::{Decoder, Entry, Image, Malformed, Object};
pub use ferric_vectors::{GraphError, Node, Precision, max_links};

use crate::shared_vec::SharedVec;
use crate::stream::Runs;
use crate::wire::Reader;
use crate::{Collection, Kind, StoredValue, ValueError};
use delta::{Step, read_node};
pub use element::Element;
use element::Links;
use image::ImageWriter;
pub use image::VectorSetDecoder;
pub use query::{Hit, Query};
pub use shape::{
    DEGREES, MAX_DIMENSIONS, MAX_PROJECTION_CELLS, OwnedVector, PRECISIONS, Projection, Shape,
    Vector, precision_number,
};

/// The most layers that a node is in, as in Redis.
pub const MAX_HEIGHT: usize = 17;

/// A write changes the links of dozens of nodes, and copies their groups while there is a snapshot.
const GROUP: usize = 32;

/// Bytes that every node takes, with or without an element.
const NODE_BYTES: usize = 2 * size_of::<usize>() + 2 * size_of::<Node>();

/// A vector set. A clone takes constant time.
#[derive(Clone)]
pub struct VectorSet {
    shape: Shape,
    by_name: Runs<Element>,
    /// By node. The two are apart, because a write changes many links and one element.
    elements: SharedVec<Option<Element>, GROUP>,
    links: SharedVec<Option<Links>, GROUP>,
    /// All nodes: first those with an element, then the free ones.
    order: SharedVec<Node>,
    /// By node, its position in `order`.
    positions: SharedVec<u32>,
    /// Where searches begin.
    entry: Node,
    /// The elements that have attributes.
    attribute_count: usize,
    /// Of all names and attributes.
    text_bytes: usize,
    link_words: usize,
}

impl VectorSet {
    /// A set without elements, which no key may have.
    ///
    /// # Errors
    /// The shape is [invalid](Shape::is_valid).
    pub fn new(shape: Shape) -> Result<VectorSet, Malformed> {
        if !shape.is_valid() {
            return Err(Malformed);
        }
        Ok(VectorSet {
            shape,
            by_name: Runs::default(),
            elements: SharedVec::default(),
            links: SharedVec::default(),
            order: SharedVec::default(),
            positions: SharedVec::default(),
            entry: 0,
            attribute_count: 0,
            text_bytes: 0,
            link_words: 0,
        })
    }

    /// The set of an entry. Only a short one has to be decoded.
    ///
    /// # Errors
    /// The entry has another type, or is malformed.
    pub fn of(entry: Entry<'_>) -> Result<Cow<'_, VectorSet>, ValueError> {
        match entry.object.and_then(|object| (object as &dyn Any).downcast_ref()) {
            Some(set) => Ok(Cow::Borrowed(set)),
            None => Ok(Cow::Owned(VectorSet::decode(StoredValue::<VectorSet>::of(entry)?.view)?)),
        }
    }

    /// Its options.
    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Whether it has no elements.
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// The most elements that it has had at one time. All nodes are below this.
    pub fn node_count(&self) -> usize {
        self.order.len()
    }

    /// The elements that have attributes.
    pub fn attribute_count(&self) -> usize {
        self.attribute_count
    }

    /// The element with this name.
    pub fn get(&self, name: &[u8]) -> Option<&Element> {
        self.by_name.get(name)
    }

    /// The elements whose names are not before this one, in their order.
    pub fn from(&self, name: &[u8]) -> impl Iterator<Item = &Element> + use<'_> {
        self.by_name.from(name)
    }

    /// One of the elements, in an order that means nothing and differs between nodes.
    pub fn at(&self, position: usize) -> Option<&Element> {
        self.element(*self.order.get(position)?)
    }

    /// The element of a node.
    #[inline]
    pub fn element(&self, node: Node) -> Option<&Element> {
        self.elements.get(node as usize)?.as_ref()
    }

    /// The number of layers that a node is in; 0 if it has no element.
    pub fn height(&self, node: Node) -> usize {
        self.stored_links(node).count()
    }

    /// The node at which searches begin. It is in the highest layer that they use.
    pub fn entry(&self) -> Option<Node> {
        self.element(self.entry).or_else(|| self.at(0)).map(Element::node)
    }

    /// The elements that a node has links to on a layer.
    pub fn neighbors(&self, node: Node, level: usize) -> impl Iterator<Item = &Element> {
        let links = self.links_on(node, level).unwrap_or_default();
        links.iter().filter_map(move |link| self.element_on(*link, level))
    }

    /// Whether a node has a link to another on a layer.
    pub fn has_link(&self, node: Node, level: usize, target: Node) -> bool {
        self.links_on(node, level).is_some_and(|links| links.contains(&target))
    }

    /// Passes its options and its elements to `mix`. Equal sets give the same bytes, whatever
    /// their graphs are.
    pub fn describe(&self, mix: &mut dyn FnMut(&[u8])) {
        let Shape { dimensions, precision, degree, .. } = &self.shape;
        let input = self.shape.input_dimensions();
        mix(format!("{dimensions} {} {degree} {input}", precision_number(*precision)).as_bytes());
        mix(bytemuck::cast_slice(self.matrix()));
        for element in self.by_name.iter() {
            let Vector { norm, range, .. } = element.vector();
            let lengths = [element.name(), element.attributes()].map(|text| text.len() as u32);
            mix(bytemuck::cast_slice(&[lengths, [norm, range].map(f32::to_bits)]));
            mix(element.name());
            mix(self.shape.raw(element.vector()));
            mix(element.attributes());
        }
    }

    /// Adds an element of a graph that was built elsewhere, in `height` layers. It gets the next
    /// node, and has no links until [`VectorSet::adopt_links`].
    ///
    /// # Errors
    /// The name is taken, or the height is out of range.
    pub fn adopt(
        &mut self,
        name: &[u8],
        vector: Vector<'_>,
        attributes: &[u8],
        height: usize,
    ) -> Result<Node, Malformed> {
        let node = self.push_node();
        let element = Element::new(name, node, vector).with_attributes(attributes);
        self.occupy(element, Links::new((0..height.min(MAX_HEIGHT + 1)).map(|_| &[][..])))?;
        if height > self.height(self.entry) {
            self.entry = node;
        }
        Ok(node)
    }

    /// Gives an adopted node its links on a layer.
    ///
    /// # Errors
    /// The node is not in that layer.
    pub fn adopt_links(
        &mut self,
        node: Node,
        level: usize,
        mut links: Vec<Node>,
    ) -> Result<(), Malformed> {
        links.sort_unstable();
        links.dedup();
        links.retain(|link| *link != node);
        self.set_links(node, level, &links)
    }

    /// The cells of a projection's matrix, if they have to be stored.
    fn matrix(&self) -> &[f32] {
        let projection = self.shape.projection.as_ref();
        projection.and_then(|it| it.matrix.as_deref()).unwrap_or_default()
    }

    /// A node's links on each of its layers, including those that lead nowhere.
    #[inline]
    fn stored_links(&self, node: Node) -> impl Iterator<Item = &[Node]> {
        self.links.get(node as usize).and_then(Option::as_ref).into_iter().flat_map(Links::layers)
    }

    /// Those of one layer, if the node is in it.
    #[inline]
    fn links_on(&self, node: Node, level: usize) -> Option<&[Node]> {
        self.links.get(node as usize)?.as_ref()?.layers().nth(level)
    }

    /// The element of a node, if that is in this layer.
    #[inline]
    fn element_on(&self, node: Node, level: usize) -> Option<&Element> {
        self.element(node).filter(|_| level == 0 || self.links_on(node, level).is_some())
    }

    /// The node that the next new element gets.
    fn free_node(&self) -> Node {
        self.order.get(self.len()).copied().unwrap_or(self.node_count() as Node)
    }

    /// Adds a free node.
    fn push_node(&mut self) -> Node {
        let node = self.node_count() as Node;
        self.elements.push(None);
        self.links.push(None);
        self.order.push(node);
        self.positions.push(node);
        node
    }

    /// Exchanges a node's position in `order` with that of another.
    fn move_to(&mut self, node: Node, position: usize) {
        let (other, previous) = (self.order[position], self.positions[node as usize]);
        if other != node {
            self.order[previous as usize] = other;
            self.positions[other as usize] = previous;
            self.order[position] = node;
            self.positions[node as usize] = position as u32;
        }
    }

    /// Gives a free node its element.
    fn occupy(&mut self, element: Element, links: Links) -> Result<(), Malformed> {
        let node = element.node();
        let is_free = matches!(self.elements.get(node as usize), Some(None));
        if !is_free || !(1..=MAX_HEIGHT).contains(&links.layers().count()) {
            return Err(Malformed);
        }
        self.move_to(node, self.len());
        self.link_words += links.words();
        self.links[node as usize] = Some(links);
        self.store(element).map_or(Ok(()), |_| Err(Malformed))
    }

    /// Puts an element at its node and its name. Returns the one that had the name.
    fn store(&mut self, element: Element) -> Option<Element> {
        self.attribute_count += usize::from(!element.attributes().is_empty());
        self.text_bytes += element.name().len() + element.attributes().len();
        self.elements[element.node() as usize] = Some(element.clone());
        self.by_name.insert(element).inspect(|old| self.uncount(old))
    }

    fn uncount(&mut self, element: &Element) {
        self.attribute_count -= usize::from(!element.attributes().is_empty());
        self.text_bytes -= element.name().len() + element.attributes().len();
    }

    fn remove(&mut self, name: &[u8]) -> Result<(), Malformed> {
        let element = self.by_name.remove(name).ok_or(Malformed)?;
        let node = element.node();
        self.uncount(&element);
        self.elements[node as usize] = None;
        self.link_words -= self.links[node as usize].take().map_or(0, |links| links.words());
        self.move_to(node, self.len());
        Ok(())
    }

    fn set_links(&mut self, node: Node, level: usize, links: &[Node]) -> Result<(), Malformed> {
        let old = self.links_on(node, level).ok_or(Malformed)?.len();
        let layers = self.stored_links(node).enumerate();
        let new = Links::new(layers.map(|(at, old)| if at == level { links } else { old }));
        self.links[node as usize] = Some(new);
        self.link_words = self.link_words - old + links.len();
        Ok(())
    }

    fn apply_step(&mut self, step: Step<'_>) -> Result<(), Malformed> {
        match step {
            Step::Put { name, node, height, vector, .. } => {
                let vector = self.shape.of_raw(vector.raw, vector.norm, vector.range)?;
                let element = Element::new(name, node, vector.view());
                if let Some(old) = self.element(node).filter(|old| old.name() == name) {
                    self.store(element.with_attributes_of(old));
                    return Ok(());
                }
                if node as usize == self.node_count() {
                    self.push_node();
                }
                self.occupy(element, Links::new((0..height).map(|_| &[][..])))?;
            }
            Step::Attributes { name, text } => {
                self.store(self.get(name).ok_or(Malformed)?.clone().with_attributes(text));
            }
            Step::Remove { name } => self.remove(name)?,
            Step::Relink { node, level, removed_positions, added_nodes } => {
                let mut rest = self.links_on(node, level.into()).ok_or(Malformed)?;
                let mut links = Vec::with_capacity(rest.len() + added_nodes.len());
                let mut passed = 0;
                Reader::read_all(removed_positions, |reader| {
                    let kept = reader.size()?.checked_sub(passed).ok_or(Malformed)?;
                    let (before, after) = rest.split_at_checked(kept).ok_or(Malformed)?;
                    links.extend_from_slice(before);
                    rest = after.get(1..).ok_or(Malformed)?;
                    passed += kept + 1;
                    Ok(())
                })?;
                links.extend_from_slice(rest);
                Reader::read_all(added_nodes, |reader| read_node(reader).map(|it| links.push(it)))?;
                self.set_links(node, level.into(), &links)?;
            }
            Step::Entry { node } => self.entry = node,
        }
        Ok(())
    }
}

impl Object for VectorSet {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        Reader::read_all(delta, |reader| self.apply_step(Step::read(reader)?))
    }

    fn heap_bytes(&self) -> usize {
        let point_bytes = self.shape.format().words() * size_of::<Node>();
        size_of::<VectorSet>()
            + size_of_val(self.matrix())
            + self.node_count() * NODE_BYTES
            + self.len() * (point_bytes + Element::OVERHEAD_BYTES + Links::OVERHEAD_BYTES)
            + self.attribute_count * Links::OVERHEAD_BYTES
            + self.text_bytes
            + self.link_words * size_of::<Node>()
    }

    fn image_len(&self) -> usize {
        /// The norm, the range and three lengths.
        const ELEMENT_BYTES: usize = 12;
        size_of_val(self.matrix())
            + self.node_count()
            + self.len() * (self.shape.raw_len() + ELEMENT_BYTES)
            + self.text_bytes
            + self.link_words * crate::wire::number_len(self.node_count() as u64)
    }

    fn freeze(&self) -> Box<dyn Image> {
        Box::new(ImageWriter { set: self.clone(), next: None })
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }
}

impl Collection for VectorSet {
    const KIND: Kind = Kind::VectorSet;
    /// The image, or nothing for an object. Commands use [`VectorSet::of`].
    type View<'a> = &'a [u8];

    fn view(&self) -> &[u8] {
        &[]
    }

    fn view_image(image: &[u8]) -> &[u8] {
        image
    }

    fn decode(image: &[u8]) -> Result<VectorSet, Malformed> {
        let mut decoder = VectorSetDecoder::default();
        if decoder.take(image)? == image.len() { decoder.into_set() } else { Err(Malformed) }
    }
}
