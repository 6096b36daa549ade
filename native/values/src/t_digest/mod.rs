//! t-digests: compact summaries that estimate quantiles.
//!
//! Source: Dunning and Ertl, "Computing Extremely Accurate Quantiles Using t-Digests" (2019), in
//! the merging form. Values collect in a buffer. When it is full, they are sorted together with the
//! existing centroids and joined again, with fewer values per centroid near the ends. The joining
//! rule and the interpolation between centroids match Redis Stack.

mod estimate;

use std::borrow::Cow;
use std::f64::consts::PI;
use std::sync::Arc;

use ferric_engine::{Image, Malformed, Object};

use super::shared_vec::SharedVec;
use super::wire::{MAX_NUMBER, Reader, put_double, put_number};
use super::{Collection, Kind};

/// Highest compression.
pub const MAX_COMPRESSION: u64 = 100_000;

/// Size in bytes of a node and of the rest of a digest in Redis Stack, as TDIGEST.INFO reports
/// them.
const REDIS_NODE: u64 = 16;
const REDIS_DIGEST: u64 = 80;

// Delta opcodes.
const ADD: u8 = 0;
const RESET: u8 = 1;

/// A centroid, or a buffered value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Node {
    /// Their mean.
    pub mean: f64,
    /// How many there are.
    pub weight: u64,
}

/// A t-digest.
#[derive(Clone, Debug, PartialEq)]
pub struct TDigest {
    compression: u64,
    /// Centroids in order.
    merged: Arc<Vec<Node>>,
    /// Numbers that have not been joined yet.
    buffer: SharedVec<Node>,
    min: f64,
    max: f64,
    merged_weight: u64,
    buffer_weight: u64,
    compressions: u64,
}

/// A sum of weights has more than 63 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overflow;

impl TDigest {
    /// An empty digest; `None` if the compression is not from 1 to [`MAX_COMPRESSION`].
    pub fn new(compression: u64) -> Option<TDigest> {
        (1..=MAX_COMPRESSION).contains(&compression).then(|| TDigest {
            compression,
            merged: Arc::default(),
            buffer: SharedVec::default(),
            min: f64::MAX,
            max: -f64::MAX,
            merged_weight: 0,
            buffer_weight: 0,
            compressions: 0,
        })
    }

    /// A digest with these sorted centroids.
    ///
    /// # Errors
    /// There are too many nodes, or a node or parameter is invalid.
    pub fn of_nodes(
        compression: u64,
        (min, max): (f64, f64),
        compressions: u64,
        nodes: Vec<Node>,
    ) -> Result<TDigest, Malformed> {
        let mut digest = TDigest::new(compression).ok_or(Malformed)?;
        let finite = nodes.iter().all(|node| node.mean.is_finite() && node.weight > 0);
        let sorted = nodes.is_sorted_by(|one, next| one.mean <= next.mean);
        let sum = nodes.iter().try_fold(0u64, |sum, node| sum.checked_add(node.weight));
        let sum = sum.filter(|sum| *sum <= i64::MAX as u64).ok_or(Malformed)?;
        let fits = nodes.len() as u64 <= digest.capacity();
        if !finite || !sorted || !fits || !min.is_finite() || !max.is_finite() {
            return Err(Malformed);
        }
        (digest.min, digest.max, digest.compressions) = (min, max, compressions);
        (digest.merged, digest.merged_weight) = (Arc::new(nodes), sum);
        Ok(digest)
    }

    /// The trade-off between size and accuracy that it was made with.
    pub fn compression(&self) -> u64 {
        self.compression
    }

    /// Maximum number of nodes.
    pub fn capacity(&self) -> u64 {
        6 * self.compression + 10
    }

    /// The numbers of centroids and of buffered nodes.
    pub fn nodes(&self) -> (usize, usize) {
        (self.merged.len(), self.buffer.len())
    }

    /// The nodes that have been joined, in order.
    pub fn centroids(&self) -> &[Node] {
        &self.merged
    }

    /// The total weights of the centroids and of the buffered nodes.
    pub fn weights(&self) -> (u64, u64) {
        (self.merged_weight, self.buffer_weight)
    }

    /// How many numbers it has seen.
    pub fn count(&self) -> u64 {
        self.merged_weight + self.buffer_weight
    }

    /// How often nodes have been joined.
    pub fn compressions(&self) -> u64 {
        self.compressions
    }

    /// Memory that Redis Stack uses for one like this, in bytes.
    pub fn redis_bytes(&self) -> u64 {
        REDIS_DIGEST + self.capacity() * REDIS_NODE
    }

    /// Forgets all numbers.
    pub fn reset(&mut self) {
        if let Some(empty) = TDigest::new(self.compression) {
            *self = TDigest { compressions: 0, ..empty };
        }
    }

    /// Adds a number, `weight` times.
    ///
    /// # Errors
    /// The total weight would overflow. The digest is unchanged.
    pub fn add(&mut self, mean: f64, weight: u64) -> Result<(), Overflow> {
        let count = self.count().checked_add(weight).filter(|count| *count <= i64::MAX as u64);
        count.ok_or(Overflow)?;
        // One node is left free, as in Redis Stack.
        if (self.merged.len() + self.buffer.len()) as u64 >= self.capacity() - 1 {
            self.compress();
        }
        self.min = self.min.min(mean);
        self.max = self.max.max(mean);
        self.buffer.push(Node { mean, weight });
        self.buffer_weight += weight;
        Ok(())
    }

    /// Adds the contents of another digest.
    ///
    /// # Errors
    /// The total weight would overflow. Part of `other` may have been added.
    pub fn merge(&mut self, other: &TDigest) -> Result<(), Overflow> {
        self.compress();
        let other = other.compressed();
        for node in other.merged.iter() {
            self.add(node.mean, node.weight)?;
        }
        Ok(())
    }

    /// Joins the buffered nodes, if any, into the centroids.
    pub fn compress(&mut self) {
        if self.buffer.is_empty() {
            return;
        }
        let mut nodes = Vec::with_capacity(self.merged.len() + self.buffer.len());
        nodes.extend_from_slice(&self.merged);
        nodes.extend(self.buffer.iter());
        nodes.sort_by(|a, b| a.mean.total_cmp(&b.mean));
        self.merged_weight = self.count();
        self.merged = Arc::new(self.join(&nodes));
        self.buffer = SharedVec::default();
        self.buffer_weight = 0;
        self.compressions += 1;
    }

    /// Joins neighbours as long as the result is small for its distance from the ends.
    fn join(&self, nodes: &[Node]) -> Vec<Node> {
        let total = self.merged_weight as f64;
        let normalizer = self.compression as f64 / (2.0 * PI * total * total.ln());
        let (mut joined, mut before) = (Vec::<Node>::new(), 0.0);
        for node in nodes {
            let Some(current) = joined.last_mut() else {
                joined.push(*node);
                continue;
            };
            let proposed = current.weight as f64 + node.weight as f64;
            let size = proposed * normalizer;
            let (q0, q2) = (before / total, (before + proposed) / total);
            if size <= q0 * (1.0 - q0) && size <= q2 * (1.0 - q2) {
                current.weight += node.weight;
                let distance = node.mean - current.mean;
                let mean = current.mean + distance * node.weight as f64 / current.weight as f64;
                current.mean = if mean.is_finite() {
                    mean
                } else {
                    // Redis Stack's formula has overflowed, and an image needs finite means.
                    let share = node.weight as f64 / current.weight as f64;
                    (current.mean * (1.0 - share) + node.mean * share).clamp(f64::MIN, f64::MAX)
                };
            } else {
                before += current.weight as f64;
                joined.push(*node);
            }
        }
        joined
    }

    /// The digest with its buffer compressed, copied if necessary.
    fn compressed(&self) -> Cow<'_, TDigest> {
        if self.buffer.is_empty() {
            return Cow::Borrowed(self);
        }
        let mut copy = self.clone();
        copy.compress();
        Cow::Owned(copy)
    }

    /// The smallest number.
    pub fn min(&self) -> Option<f64> {
        (self.count() > 0).then_some(self.min)
    }

    /// The largest number.
    pub fn max(&self) -> Option<f64> {
        (self.count() > 0).then_some(self.max)
    }

    /// The delta that adds numbers once each.
    pub fn addition(numbers: &[f64]) -> Vec<u8> {
        let mut delta = Vec::with_capacity(size_of_val(numbers) + 1 + MAX_NUMBER);
        delta.push(ADD);
        put_number(&mut delta, numbers.len() as u64);
        numbers.iter().for_each(|number| put_double(&mut delta, *number));
        delta
    }

    /// The delta that forgets all numbers.
    pub fn reset_delta() -> Vec<u8> {
        vec![RESET]
    }
}

impl Object for TDigest {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        let mut reader = Reader::new(delta);
        while !reader.is_empty() {
            match reader.byte()? {
                ADD => {
                    for _ in 0..reader.size()? {
                        let number = read_finite(&mut reader)?;
                        self.add(number, 1).map_err(|_| Malformed)?;
                    }
                }
                RESET => self.reset(),
                _ => return Err(Malformed),
            }
        }
        Ok(())
    }

    fn heap_bytes(&self) -> usize {
        (self.merged.capacity() + self.buffer.capacity()) * size_of::<Node>()
    }

    fn image_len(&self) -> usize {
        (self.merged.len() + self.buffer.len() + 4) * size_of::<Node>()
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }

    fn freeze(&self) -> Box<dyn Image> {
        Box::new(Frozen { digest: self.clone(), next: None })
    }
}

/// Number of nodes written between checks of the budget.
const NODES_PER_BATCH: usize = 1024;

/// A snapshot of a digest.
struct Frozen {
    digest: TDigest,
    /// The next node to write; `None`: the header.
    next: Option<usize>,
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let end = out.len().saturating_add(budget);
        let digest = &self.digest;
        if self.next.is_none() {
            put_number(out, digest.compression);
            put_number(out, digest.compressions);
            put_double(out, digest.min);
            put_double(out, digest.max);
            put_number(out, digest.merged.len() as u64);
            put_number(out, digest.buffer.len() as u64);
        }
        let nodes = digest.merged.iter().chain(digest.buffer.iter());
        let next = self.next.get_or_insert(0);
        let mut nodes = nodes.skip(*next).peekable();
        while nodes.peek().is_some() && out.len() < end {
            for node in nodes.by_ref().take(NODES_PER_BATCH) {
                put_double(out, node.mean);
                put_number(out, node.weight);
                *next += 1;
            }
        }
        nodes.peek().is_some()
    }
}

fn read_finite(reader: &mut Reader<'_>) -> Result<f64, Malformed> {
    let number = reader.double()?;
    if number.is_finite() { Ok(number) } else { Err(Malformed) }
}

/// Reads nodes; also the sum of their weights.
fn read_nodes(reader: &mut Reader<'_>, count: usize) -> Result<(Vec<Node>, u64), Malformed> {
    let (mut nodes, mut sum) = (Vec::new(), 0u64);
    for _ in 0..count {
        let node = Node { mean: read_finite(reader)?, weight: reader.number()? };
        if node.weight == 0 {
            return Err(Malformed);
        }
        sum =
            sum.checked_add(node.weight).filter(|sum| *sum <= i64::MAX as u64).ok_or(Malformed)?;
        nodes.push(node);
    }
    Ok((nodes, sum))
}

/// Read access to a digest: a copy when it comes from an image, which is small.
#[derive(Clone, Copy)]
pub enum View<'t> {
    /// A digest in memory.
    Object(&'t TDigest),
    /// A digest's image.
    Image(&'t [u8]),
}

impl<'t> View<'t> {
    /// The digest.
    ///
    /// # Errors
    /// The image is malformed, which the log's checksums rule out.
    pub fn digest(self) -> Result<Cow<'t, TDigest>, Malformed> {
        match self {
            View::Object(digest) => Ok(Cow::Borrowed(digest)),
            View::Image(image) => TDigest::decode(image).map(Cow::Owned),
        }
    }
}

impl Collection for TDigest {
    const KIND: Kind = Kind::TDigest;

    type View<'t> = View<'t>;

    fn view(&self) -> View<'_> {
        View::Object(self)
    }

    fn view_image(image: &[u8]) -> View<'_> {
        View::Image(image)
    }

    fn decode(image: &[u8]) -> Result<TDigest, Malformed> {
        let mut reader = Reader::new(image);
        let mut digest = TDigest::new(reader.number()?).ok_or(Malformed)?;
        digest.compressions = reader.number()?;
        (digest.min, digest.max) = (read_finite(&mut reader)?, read_finite(&mut reader)?);
        let (merged, buffered) = (reader.size()?, reader.size()?);
        // The order is not checked: with huge weights, rounding can move a mean past the next one.
        let (merged, merged_weight) = read_nodes(&mut reader, merged)?;
        let (buffer, buffer_weight) = read_nodes(&mut reader, buffered)?;
        let count = merged_weight.checked_add(buffer_weight).ok_or(Malformed)?;
        let fits = (merged.len() + buffer.len()) as u64 <= digest.capacity();
        if !reader.is_empty() || !fits || count > i64::MAX as u64 {
            return Err(Malformed);
        }
        (digest.merged_weight, digest.buffer_weight) = (merged_weight, buffer_weight);
        (digest.merged, digest.buffer) = (Arc::new(merged), buffer.into_iter().collect());
        Ok(digest)
    }
}

#[cfg(test)]
mod tests;
