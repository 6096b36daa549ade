//! Payloads of the Redis Stack module types that this store supports.
//!
//! The formats are documented by the modules' source code: RedisBloom, RedisJSON, and valkey-json,
//! which writes RedisJSON's versions 0 and 3. Those of time series and vector sets follow observed
//! payloads.

mod json;
pub(super) mod time_series;
pub(super) mod vector_set;
mod write;

use ferric_engine::{Entry, Meta};
use ferric_rdb::encode::Writer;
use ferric_rdb::module::{Data, ModuleType};
use ferric_rdb::{Error, payload};
use ferric_values::bloom::{self, Bloom};
use ferric_values::count_min::{self, CountMin};
use ferric_values::cuckoo::{self, Cuckoo};
use ferric_values::t_digest::{Node, TDigest};
use ferric_values::top_k::{self, TopK};
use ferric_values::vector_set::VectorSet;
use ferric_values::{Collection, Kind};

use super::build::Built;
pub(super) use write::{table_bytes, write};

const MALFORMED: Error = Error::Malformed("a module's value is malformed");

/// Required option bits. Only obsolete versions wrote filters with power-of-two sizes or 32-bit
/// hashes.
const BLOOM_OPTIONS: u64 = 1 | 4;
/// Option bit: the filter has only one layer.
const BLOOM_FIXED: u64 = 8;

/// The error rate halves with each layer, and a double can be halved only so often.
const BLOOM_MAX_LAYERS: u64 = 1075;

/// First Bloom filter version that stores the growth factor.
const BLOOM_GROWTH: u16 = 4;
/// First cuckoo filter version that stores its parameters.
const CUCKOO_SHAPE: u16 = 4;

/// Size of a Top-K item without its text, and the offset of its count, in bytes.
const TOP_K_ITEM: usize = 24;
const TOP_K_COUNT: usize = 16;

type Build = fn(u16, &mut Data<'_>) -> Result<Built, Error>;

/// The builder for each module type.
const TYPES: [(&str, Build); 8] = [
    ("MBbloom--", bloom),
    ("MBbloomCF", cuckoo),
    ("CMSk-TYPE", count_min),
    ("TopK-TYPE", top_k),
    ("TDIS-TYPE", t_digest),
    ("ReJSON-RL", json::build),
    ("TSDB-TYPE", time_series::build),
    ("vectorset", vector_set::build),
];

/// Whether RESTORE supports this module type.
pub fn is_known(module_type: &ModuleType) -> bool {
    TYPES.iter().any(|(name, _)| *name == module_type.name)
}

/// The value of a payload that a module has written.
pub(super) fn build(value: payload::Value<'_>) -> Result<Built, Error> {
    let (module_type, mut data) = Data::of(value)?;
    let (_, build) = TYPES
        .iter()
        .find(|(name, _)| *name == module_type.name)
        .ok_or_else(|| Error::Unsupported(module_type.to_string()))?;
    let built = build(module_type.version, &mut data)?;
    data.end()?;
    Ok(built)
}

/// A canonical form that is equal for equal values, whichever server wrote the payload. `None`
/// unless the payload is of a supported module type.
pub fn comparable(payload: &[u8]) -> Option<Vec<u8>> {
    let Built { kind, image, .. } = build(payload::open(payload)?).ok()?;
    if kind == Kind::TDigest {
        // Its centroids depend on when it was compressed, which even a read can cause.
        let digest = TDigest::decode(&image).ok()?;
        let sum: f64 = digest.centroids().iter().map(|node| node.mean * node.weight as f64).sum();
        let exact = (digest.compression(), digest.count(), digest.min(), digest.max());
        return Some(format!("{exact:?} {sum:.6e}").into_bytes());
    }
    if kind == Kind::VectorSet {
        // Each server builds a graph of its own.
        let mut bytes = Vec::with_capacity(image.len());
        VectorSet::decode(&image).ok()?.describe(&mut |part| bytes.extend_from_slice(part));
        return Some(bytes);
    }
    let (meta, mut writer) = (Meta { kind: kind as u8, ..Meta::default() }, Writer::default());
    write(&mut writer, kind, Entry { meta, value: &image, object: None, idle_seconds: 0 }).ok()?;
    Some(writer.finish())
}

fn built<T: Collection>(value: Result<T, ferric_engine::Malformed>) -> Result<Built, Error> {
    value.map(|value| Built::of_image(T::KIND, value.encode())).map_err(|_| MALFORMED)
}

fn small<T: TryFrom<u64>>(number: u64) -> Result<T, Error> {
    T::try_from(number).map_err(|_| MALFORMED)
}

fn bloom(version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    let (_items, count, options) = (data.unsigned()?, data.unsigned()?, data.unsigned()?);
    let growth = if version < BLOOM_GROWTH { 2 } else { small(data.unsigned()?)? };
    if options & !BLOOM_FIXED != BLOOM_OPTIONS || count > BLOOM_MAX_LAYERS {
        return Err(MALFORMED);
    }
    let mut layers = Vec::new();
    for _ in 0..count {
        let (capacity, error, hashes) = (data.unsigned()?, data.double()?, data.unsigned()?);
        // Skip the bits per item, the total bits, and a field that is 0 unless the total is a power
        // of two.
        data.double()?;
        data.unsigned()?;
        data.unsigned()?;
        let (bits, items) = (data.string()?, data.unsigned()?);
        let (bytes, hashes) = (bits.len() as u64, small(hashes)?);
        layers.push((bloom::Layer { capacity, error, bytes, hashes, items }, bits));
    }
    built(Bloom::of_layers(if options & BLOOM_FIXED == 0 { growth } else { 0 }, layers))
}

fn cuckoo(version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    if version < CUCKOO_SHAPE {
        return Err(MALFORMED);
    }
    let (count, buckets) = (data.unsigned()?, data.unsigned()?);
    let (items, deletes) = (data.unsigned()?, data.unsigned()?);
    let bucket_size = small(data.unsigned()?)?;
    let (max_iterations, expansion) = (small(data.unsigned()?)?, small(data.unsigned()?)?);
    let shape = cuckoo::Shape { buckets, bucket_size, max_iterations, expansion };
    if count > cuckoo::MAX_LAYERS as u64 {
        return Err(MALFORMED);
    }
    let mut layers = Vec::new();
    for _ in 0..count {
        data.unsigned()?;
        layers.push(data.string()?);
    }
    built(Cuckoo::of_layers(shape, (items, deletes), &layers))
}

fn count_min(_version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    let (width, depth, total) = (data.unsigned()?, data.unsigned()?, data.unsigned()?);
    let (shape, counters) = (count_min::Shape::new(width, depth), data.string()?);
    let shape = shape.ok_or(MALFORMED)?;
    let (counters, rest) = counters.as_chunks::<4>();
    if counters.len() != shape.counters() || !rest.is_empty() {
        return Err(MALFORMED);
    }
    let counters = counters.iter().map(|bytes| u32::from_le_bytes(*bytes));
    built(Ok(CountMin::with_counters(shape, total as i64, counters)))
}

fn top_k(_version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    let (kept, width, depth) = (data.unsigned()?, data.unsigned()?, data.unsigned()?);
    let shape = top_k::Shape { kept, width, depth, decay: data.double()? };
    let (table, heap) = (data.string()?, data.string()?);
    let (heap, rest) = heap.as_chunks::<TOP_K_ITEM>();
    if !shape.is_valid() || heap.len() as u64 != kept || !rest.is_empty() {
        return Err(MALFORMED);
    }
    let mut items = Vec::new();
    for place in heap {
        let mut text = data.string()?;
        // Drop the terminating NUL.
        text.pop();
        let count =
            place[TOP_K_COUNT..].first_chunk().map_or(0, |bytes| u32::from_le_bytes(*bytes));
        items.push((count, text));
    }
    built(TopK::of_parts(shape, &table, items))
}

fn t_digest(_version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    let (compression, ends) = (data.double()?, (data.double()?, data.double()?));
    // The node capacity, and the numbers of merged and unmerged nodes.
    let (_, count, others) = (data.signed()?, data.signed()?, data.signed()?);
    let compressions = u64::try_from(data.signed()?).map_err(|_| MALFORMED)?;
    data.double()?;
    data.double()?;
    let count = usize::try_from(count).map_err(|_| MALFORMED)?;
    let means = (0..count).map(|_| data.double()).collect::<Result<Vec<_>, _>>()?;
    let weights = (0..count).map(|_| data.double()).collect::<Result<Vec<_>, _>>()?;
    // RedisBloom does not merge a single number, and saves it only as the minimum and maximum.
    if (count, others) == (0, 1) && ends.0 == ends.1 && compression.fract() == 0.0 {
        let only = vec![Node { mean: ends.0, weight: 1 }];
        return built(TDigest::of_nodes(compression as u64, ends, compressions, only));
    }
    if others != 0 || compression.fract() != 0.0 || weights.iter().any(|it| it.fract() != 0.0) {
        return Err(MALFORMED);
    }
    let nodes = means.iter().zip(weights);
    let nodes = nodes.map(|(mean, weight)| Node { mean: *mean, weight: weight as u64 }).collect();
    built(TDigest::of_nodes(compression as u64, ends, compressions, nodes))
}
