//! JSON documents and sketches, as RedisJSON and RedisBloom save them.

use ferric_engine::Entry;
use ferric_rdb::encode::{ModuleWriter, Writer};
use ferric_rdb::module::ModuleType;
use ferric_values::bloom::{self, Bloom};
use ferric_values::count_min::{self, CountMin};
use ferric_values::cuckoo::{self, Cuckoo};
use ferric_values::json::{Document, text};
use ferric_values::t_digest::TDigest;
use ferric_values::top_k::{self, TopK};
use ferric_values::{Collection, Kind, StoredValue, cells};

use super::{BLOOM_FIXED, BLOOM_GROWTH, BLOOM_OPTIONS, CUCKOO_SHAPE, TOP_K_COUNT, TOP_K_ITEM};
use crate::fault::{Fault, Outcome};

/// The version in which a document is its text. Both RedisJSON and valkey-json read it.
const JSON_TEXT: u16 = 3;

fn view<T: Collection>(entry: Entry<'_>) -> Result<T::View<'_>, Fault> {
    Ok(StoredValue::<T>::of(entry)?.view)
}

/// Writes a value whose type belongs to a module.
pub(in super::super) fn write(writer: &mut Writer, kind: Kind, entry: Entry<'_>) -> Outcome {
    let version = match kind {
        Kind::Json => JSON_TEXT,
        Kind::Bloom => BLOOM_GROWTH,
        Kind::Cuckoo => CUCKOO_SHAPE,
        _ => 0,
    };
    let mut out = writer.module(&ModuleType { name: kind.name().into(), version });
    match kind {
        Kind::Json => out.string(&view::<Document>(entry)?.with(text::print)?),
        Kind::Bloom => bloom(&mut out, view::<Bloom>(entry)?),
        Kind::Cuckoo => cuckoo(&mut out, &view::<Cuckoo>(entry)?.parts()?),
        Kind::CountMin => count_min(&mut out, view::<CountMin>(entry)?),
        Kind::TopK => top_k(&mut out, &view::<TopK>(entry)?.parts()?),
        _ => t_digest(&mut out, view::<TDigest>(entry)?.digest()?.into_owned()),
    }
    out.end();
    Ok(())
}

/// Bytes of a sketch's tables. Its image leaves out their zeros, but a payload has them all.
pub(in super::super) fn table_bytes(entry: Entry<'_>) -> Result<u64, Fault> {
    Ok(match Kind::of(entry.meta.kind) {
        Some(Kind::Bloom) => view::<Bloom>(entry)?.layers().iter().map(|layer| layer.bytes).sum(),
        Some(Kind::Cuckoo) => view::<Cuckoo>(entry)?.parts()?.bytes(),
        Some(Kind::CountMin) => view::<CountMin>(entry)?.table().len() as u64,
        Some(Kind::TopK) => view::<TopK>(entry)?.parts()?.table().len() as u64,
        _ => 0,
    })
}

fn table(out: &mut ModuleWriter<'_>, cells: cells::View<'_>) {
    out.string_in_chunks(cells.len(), |at, len, piece| cells.copy_to(at, len, piece));
}

fn bloom(out: &mut ModuleWriter<'_>, filter: bloom::View<'_>) {
    let (growth, layers) = filter.parts();
    let items = layers.iter().map(|(layer, _)| layer.items).fold(0, u64::saturating_add);
    // RedisBloom keeps its default factor in a filter that does not grow.
    let (fixed, growth) = if growth == 0 { (BLOOM_FIXED, 2) } else { (0, growth) };
    out.unsigned([items, layers.len() as u64, BLOOM_OPTIONS | fixed, growth.into()]);
    for (layer, bits) in layers {
        out.unsigned([layer.capacity]);
        out.doubles([layer.error]);
        out.unsigned([layer.hashes.into()]);
        out.doubles([bloom::bits_per_item(layer.error)]);
        out.unsigned([layer.bytes * 8, 0]);
        table(out, bits);
        out.unsigned([layer.items]);
    }
}

fn cuckoo(out: &mut ModuleWriter<'_>, filter: &cuckoo::Parts<'_>) {
    let cuckoo::Shape { buckets, bucket_size, max_iterations, expansion } = filter.shape;
    out.unsigned([filter.layers() as u64, buckets, filter.items, filter.deletes]);
    out.unsigned([bucket_size.into(), max_iterations.into(), expansion.into()]);
    for prints in filter.tables() {
        out.unsigned([prints.len() as u64 / u64::from(bucket_size)]);
        table(out, *prints);
    }
}

fn count_min(out: &mut ModuleWriter<'_>, sketch: count_min::View<'_>) {
    out.unsigned([sketch.shape.width, sketch.shape.depth, sketch.total as u64]);
    table(out, sketch.table());
}

fn top_k(out: &mut ModuleWriter<'_>, top: &top_k::Parts<'_>) {
    out.unsigned([top.shape.kept, top.shape.width, top.shape.depth]);
    out.doubles([top.shape.decay]);
    table(out, top.table());
    // An array of C structures: fingerprint, length, a pointer that is ignored, and count.
    let mut heap = vec![0; top.shape.kept as usize * TOP_K_ITEM];
    for (place, (item, count)) in heap.as_chunks_mut::<TOP_K_ITEM>().0.iter_mut().zip(top.heap()) {
        if count > 0 || !item.is_empty() {
            place[..4].copy_from_slice(&top_k::fingerprint(item).to_le_bytes());
            place[4..8].copy_from_slice(&(item.len() as u32).to_le_bytes());
            place[TOP_K_COUNT..][..4].copy_from_slice(&count.to_le_bytes());
        }
    }
    out.string(&heap);
    top.heap().for_each(|(item, _)| out.string(&[item, b"\0"].concat()));
}

fn t_digest(out: &mut ModuleWriter<'_>, mut digest: TDigest) {
    // The format cannot store unmerged nodes.
    digest.compress();
    let (min, max) = (digest.min().unwrap_or(f64::MAX), digest.max().unwrap_or(-f64::MAX));
    let nodes = digest.centroids();
    out.doubles([digest.compression() as f64, min, max]);
    out.unsigned([digest.capacity(), nodes.len() as u64, 0, digest.compressions()]);
    out.doubles([digest.count() as f64, 0.0]);
    out.doubles(nodes.iter().map(|node| node.mean));
    out.doubles(nodes.iter().map(|node| node.weight as f64));
}
