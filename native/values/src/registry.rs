//! Operations on values of any type.

use std::ops::ControlFlow;
use std::sync::Arc;

use ferric_engine::{
    Codec, Conversion, Decoder, Entry, Malformed, Meta, Object, PageId, PageSource,
};

use super::bloom::Bloom;
use super::collection::MAX_PACKED;
use super::count_min::CountMin;
use super::cuckoo::Cuckoo;
use super::hash::{Hash, HashDecoder};
use super::json::Document;
use super::keyed::{self, Copier, ElementReader, ReadFault, Root};
use super::list::{End, List};
use super::page::{PAGED, PageFault};
use super::set::{Set, SetDecoder};
use super::sorted::{SortedSet, SortedSetDecoder};
use super::stream::Stream;
use super::string::{self, StringDecoder};
use super::t_digest::TDigest;
use super::thresholds::Limit;
use super::time_series::Series;
use super::top_k::TopK;
use super::vector_set::{VectorSet, VectorSetDecoder};
use super::{Collection, Kind, StoredValue, ValueError};

/// OBJECT ENCODING.
pub fn encoding(entry: &Entry<'_>) -> &'static str {
    match Kind::of(entry.meta.kind) {
        Some(Kind::String) => string::encoding(entry.meta.flags, entry.value),
        Some(Kind::List) => collection::<List>(entry),
        Some(Kind::Hash) => collection::<Hash>(entry),
        Some(Kind::Set) => collection::<Set>(entry),
        Some(Kind::SortedSet) => collection::<SortedSet>(entry),
        Some(Kind::Stream) => collection::<Stream>(entry),
        Some(Kind::Json) => collection::<Document>(entry),
        Some(Kind::Bloom) => collection::<Bloom>(entry),
        Some(Kind::Cuckoo) => collection::<Cuckoo>(entry),
        Some(Kind::CountMin) => collection::<CountMin>(entry),
        Some(Kind::TopK) => collection::<TopK>(entry),
        Some(Kind::TDigest) => collection::<TDigest>(entry),
        Some(Kind::TimeSeries) => collection::<Series>(entry),
        Some(Kind::VectorSet) => collection::<VectorSet>(entry),
        _ => "unknown",
    }
}

/// Decides which values the engine keeps as objects, and decodes them. Every store that executes
/// commands uses it.
#[derive(Default)]
pub struct ValueCodec {
    /// The length of the pages of collections; 0 lets the engine choose.
    pub page_size: Arc<Limit>,
    /// Returns the number of elements above which a hash, set or sorted set gets pages although it
    /// fits in memory; 0 for none.
    pub max_whole_elements: Option<Box<dyn Fn() -> u64 + Send + Sync>>,
}

/// Whether values of this type can have pages.
#[inline]
fn is_pageable(kind: u8) -> bool {
    (Kind::List as u8..=Kind::Stream as u8).contains(&kind) || kind == Kind::TimeSeries as u8
}

/// Whether a value has pages, or has had some.
#[inline]
pub fn is_paged(meta: Meta) -> bool {
    meta.flags & PAGED != 0 && is_pageable(meta.kind)
}

impl Codec for ValueCodec {
    fn opening(&self, secret: u64) {
        crate::seed::derive_from(secret);
    }

    #[inline]
    fn is_object(&self, meta: Meta, len: usize) -> bool {
        if is_pageable(meta.kind) {
            return len > MAX_PACKED
                || is_paged(meta)
                || meta.kind == Kind::TimeSeries as u8
                || self.fixed_page_len().is_some_and(|page| len > page);
        }
        match meta.kind == Kind::String as u8 {
            true => string::is_object(meta.flags, len),
            // Only deltas spare a replica the matrix of a short set with `REDUCE`.
            false => len > MAX_PACKED || meta.kind == Kind::VectorSet as u8,
        }
    }

    fn takes_deltas(&self, meta: Meta) -> bool {
        Kind::of(meta.kind).is_some()
    }

    fn has_expiring_parts(&self, meta: Meta) -> bool {
        meta.kind == Kind::Hash as u8 && meta.flags & crate::hash::EXPIRING != 0
    }

    fn decoded_bytes(&self, meta: Meta, len: u64) -> u64 {
        match Kind::of(meta.kind) {
            Some(Kind::Json) => 5 * len,
            Some(Kind::Hash | Kind::Set | Kind::SortedSet | Kind::VectorSet) => 2 * len,
            _ => len,
        }
    }

    fn decoder(&self, meta: Meta, len: usize) -> Option<Box<dyn Decoder>> {
        Some(match Kind::of(meta.kind)? {
            _ if is_paged(meta) => return None,
            Kind::String => Box::new(StringDecoder::new(meta.flags, len)),
            Kind::Hash => Box::<HashDecoder>::default(),
            Kind::Set => Box::<SetDecoder>::default(),
            Kind::SortedSet => Box::new(SortedSetDecoder::new(len)),
            Kind::VectorSet => Box::<VectorSetDecoder>::default(),
            _ => return None,
        })
    }

    fn decode(&self, meta: Meta, image: &[u8]) -> Result<Box<dyn Object>, Malformed> {
        decode(meta, image)
    }

    fn paged_flag(&self, kind: u8) -> u8 {
        if is_pageable(kind) { PAGED } else { 0 }
    }

    #[inline]
    fn is_convertible(&self, meta: Meta) -> bool {
        keyed::is_convertible(meta)
    }

    fn conversion(&self, meta: Meta, snapshot: Box<dyn Object>) -> Option<Box<dyn Conversion>> {
        Some(Box::new(Copier::new(meta.kind, snapshot)?))
    }

    fn is_slow_to_decode(&self, object: &dyn Object) -> bool {
        let max = self.max_whole_elements.as_ref().map_or(0, |max| max());
        max > 0 && keyed::element_count(object) > max
    }

    fn empty_root(&self, kind: u8) -> Option<Box<dyn Object>> {
        keyed::is_keyed(kind).then(|| Box::<Root>::default() as _)
    }

    fn root_of_pages(
        &self,
        kind: u8,
        pages: &mut dyn Iterator<Item = (PageId, Vec<u8>)>,
    ) -> Option<Box<dyn Object>> {
        match Kind::of(kind)? {
            Kind::List => Some(Box::new(List::of_pages(pages)?)),
            Kind::Stream => Some(Box::new(Stream::of_pages(pages)?)),
            Kind::TimeSeries => Some(Box::new(Series::of_pages(pages)?)),
            _ => None,
        }
    }

    #[inline]
    fn fixed_page_len(&self) -> Option<usize> {
        Some(self.page_size.size()).filter(|&len| len > 0)
    }
}

/// Decodes the image of a collection or a long string into an object.
///
/// # Errors
/// The image is malformed, or the type is unknown.
pub fn decode(meta: Meta, image: &[u8]) -> Result<Box<dyn Object>, Malformed> {
    match Kind::of(meta.kind) {
        _ if keyed::is_root(meta) => Ok(Box::new(Root::decode(image)?)),
        Some(Kind::String) => {
            let mut decoder = Box::new(StringDecoder::new(meta.flags, image.len()));
            if decoder.take(image)? == image.len() { decoder.finish() } else { Err(Malformed) }
        }
        Some(Kind::List) => object::<List>(image),
        Some(Kind::Hash) => object::<Hash>(image),
        Some(Kind::Set) => object::<Set>(image),
        Some(Kind::SortedSet) => object::<SortedSet>(image),
        Some(Kind::Stream) => object::<Stream>(image),
        Some(Kind::Json) => object::<Document>(image),
        Some(Kind::Bloom) => object::<Bloom>(image),
        Some(Kind::Cuckoo) => object::<Cuckoo>(image),
        Some(Kind::CountMin) => object::<CountMin>(image),
        Some(Kind::TopK) => object::<TopK>(image),
        Some(Kind::TDigest) => object::<TDigest>(image),
        Some(Kind::TimeSeries) => object::<Series>(image),
        Some(Kind::VectorSet) => object::<VectorSet>(image),
        _ => Err(Malformed),
    }
}

fn object<T: Collection>(image: &[u8]) -> Result<Box<dyn Object>, Malformed> {
    Ok(Box::new(T::decode(image)?))
}

fn collection<T: Collection>(entry: &Entry<'_>) -> &'static str {
    StoredValue::<T>::of(*entry).map_or("unknown", |held| T::encoding(held.view, entry.meta.flags))
}

/// Number of elements of a value that SORT accepts.
///
/// # Errors
/// The value has another type.
pub fn len(entry: &Entry<'_>) -> Result<usize, ValueError> {
    match Kind::of(entry.meta.kind) {
        Some(Kind::List) => Ok(StoredValue::<List>::of(*entry)?.view.len()),
        Some(Kind::SortedSet) => Ok(StoredValue::<SortedSet>::of(*entry)?.view.len()),
        Some(Kind::Set) => Ok(StoredValue::<Set>::of(*entry)?.view.len()),
        _ => Err(ValueError::WrongType),
    }
}

/// Passes up to `count` elements, starting at `from`, of a value that SORT accepts to `visit`: a
/// list in its order, a sorted set by score, a set in any order.
///
/// # Errors
/// The value has another type, a page cannot be read, or `visit` fails, which ends the visit.
pub fn elements<E: From<ValueError> + From<PageFault> + From<ReadFault>>(
    entry: &Entry<'_>,
    from: usize,
    count: usize,
    pages: &mut dyn PageSource,
    visit: &mut dyn FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    /// Elements that one reader copies.
    const BATCH: usize = 1024;
    let end = from.saturating_add(count).min(len(entry)?);
    if entry.meta.kind == Kind::List as u8 {
        let view = StoredValue::<List>::of(*entry)?.view;
        let each = |element: &[u8]| visit(element).map(ControlFlow::Continue);
        return view.visit(from..end, End::Left, pages, each);
    }
    let batch = if keyed::is_root(entry.meta) { BATCH } else { usize::MAX };
    for start in (from..end).step_by(batch) {
        let (ranks, mut outcome) = (start..end.min(start.saturating_add(batch)), Ok(()));
        let reader = ElementReader::new(pages, usize::MAX);
        let mut each = |member: &[u8]| {
            outcome = visit(member);
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        if entry.meta.kind == Kind::Set as u8 {
            StoredValue::<Set>::with_reader(*entry, Some(&reader))?.view.visit(ranks, each);
        } else {
            let view = StoredValue::<SortedSet>::with_reader(*entry, Some(&reader))?.view;
            let _ = view.visit(ranks, false, |_, member| each(member));
        }
        reader.finish()?;
        outcome?;
    }
    Ok(())
}

/// The value of a string or, if `field` is given, of a hash field at `now_ms`. `None` for another
/// type or a missing field.
///
/// # Errors
/// The stored value is malformed.
pub fn text<'e>(
    entry: &Entry<'e>,
    field: Option<&[u8]>,
    now_ms: u64,
    reader: Option<&'e ElementReader<'_>>,
) -> Result<Option<&'e [u8]>, ValueError> {
    match (Kind::of(entry.meta.kind), field) {
        (Some(Kind::String), None) => Ok(Some(entry.value)),
        (Some(Kind::Hash), Some(name)) => {
            let live = StoredValue::<Hash>::with_reader(*entry, reader)?.view.live(now_ms);
            Ok(live.get(name).map(|field| field.value))
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::Field;

    fn in_parts(meta: Meta, image: &[u8], part_len: usize) -> Result<Box<dyn Object>, Malformed> {
        let (mut decoder, mut rest) =
            (ValueCodec::default().decoder(meta, image.len()).unwrap(), Vec::new());
        for part in image.chunks(part_len) {
            rest.extend_from_slice(part);
            rest.drain(..decoder.take(&rest)?);
        }
        if rest.is_empty() { decoder.finish() } else { Err(Malformed) }
    }

    #[test]
    fn an_image_is_decoded_in_parts_wherever_they_end() {
        let names: Vec<Vec<u8>> = (0..300).map(|n| format!("name{n:03}").into_bytes()).collect();
        let (mut hash, mut set, mut integers) = (Hash::default(), Set::default(), Set::default());
        for (name, n) in names.iter().zip(0..) {
            hash.set(name, Field { value: name, expiry_ms: n % 3 * 1_000 });
            set.insert(name);
            integers.insert(n.to_string().as_bytes());
        }
        let entries: Vec<_> = names.iter().map(|name| (1.5, &name[..])).collect();
        let sorted = SortedSet::from_entries(&entries).unwrap();
        for (kind, image) in [
            (Kind::Hash, hash.encode()),
            (Kind::Set, set.encode()),
            (Kind::Set, integers.encode()),
            (Kind::SortedSet, sorted.encode()),
        ] {
            let meta = Meta { kind: kind as u8, ..Meta::default() };
            let image_of =
                |object: Box<dyn Object>| Entry::of_object(meta, &*object, 0).image().into_owned();
            let expected = decode(meta, &image).map(image_of);
            assert!(expected.is_ok());
            for part_len in [1, 7, 1_000] {
                assert!(in_parts(meta, &image, part_len).map(image_of) == expected, "{kind:?}");
                assert!(in_parts(meta, &image[..image.len() - 1], part_len).is_err(), "{kind:?}");
                assert!(in_parts(meta, &image.repeat(2), part_len).is_err(), "{kind:?}");
            }
        }
    }
}
