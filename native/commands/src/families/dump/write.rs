//! Values as payloads, and as parts of a file.

use std::ops::ControlFlow;

use ferric_engine::sort::sort_by_key;
use ferric_engine::{Entry, Malformed, Meta, PageSource};
use ferric_rdb::encode::{NodeSize, Writer};
use ferric_rdb::payload;
use ferric_resp::{DoubleFormat, DoubleText};
use ferric_values::hash::{self, Hash};
use ferric_values::list::{End, List};
use ferric_values::numbers::parse_i64;
use ferric_values::page::NoPages;
use ferric_values::set::{self, Member, Set};
use ferric_values::sorted::{self, SortedSet};
use ferric_values::stream::Stream;
use ferric_values::thresholds::Thresholds;
use ferric_values::time_series::Series;
use ferric_values::vector_set::VectorSet;
use ferric_values::{Kind, StoredValue, keyed};

use super::target::{Flavor, Loss, Target};
use super::{modules, roots, stream};
use crate::fault::{Fault, Outcome};

/// How values are written.
#[derive(Clone, Copy)]
pub struct Encoding<'k> {
    /// The server that will read the values.
    pub target: Target,
    /// The size of list nodes.
    pub list_node: NodeSize,
    /// Fields that have expired by this time are left out.
    pub now_ms: u64,
    /// The value's key, if it goes into a file or to a replica. Only then does a time series keep
    /// its rules.
    pub key_in_file: Option<&'k [u8]>,
}

/// The payload of a value, given its image.
pub(super) fn payload(
    meta: Meta,
    image: &[u8],
    thresholds: &Thresholds,
    now_ms: u64,
) -> Result<Vec<u8>, Fault> {
    let (mut writer, list_node) = (Writer::default(), NodeSize::of(thresholds.list_max_size.get()));
    let entry = Entry { meta, value: image, object: None, idle_seconds: 0 };
    let encoding = Encoding { target: Target::UNKNOWN, list_node, now_ms, key_in_file: None };
    write_value(&mut writer, entry, &mut NoPages, encoding)?;
    Ok(payload::seal(writer))
}

/// Writes a value, omitting the parts that [`Target::losses`] reports.
///
/// # Errors
/// The value or one of its pages cannot be read. A part of it may have been written.
pub fn write_value(
    writer: &mut Writer,
    entry: Entry<'_>,
    pages: &mut dyn PageSource,
    encoding: Encoding<'_>,
) -> Outcome {
    let Encoding { target, list_node, now_ms, key_in_file } = encoding;
    let (kind, flags) = (Kind::of(entry.meta.kind).ok_or(Malformed)?, entry.meta.flags);
    match kind {
        _ if !target.holds(Loss::Value(kind)) => {}
        _ if keyed::is_root(entry.meta) => roots::write(writer, entry, pages, encoding)?,
        Kind::String => writer.string(&entry.image()),
        Kind::List => {
            let list = StoredValue::<List>::of(entry)?.view;
            if entry.object.is_none() {
                writer.list(list.iter(), list_node);
                return Ok(());
            }
            writer.begin_list(list.len());
            list.visit::<Fault>(0..list.len(), End::Left, pages, |element| {
                writer.element(element);
                Ok(if writer.has_failed() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                })
            })?;
        }
        Kind::Set => write_set(writer, StoredValue::<Set>::of(entry)?.view, flags),
        Kind::Hash => {
            write_hash(writer, StoredValue::<Hash>::of(entry)?.view.live(now_ms), flags, target);
        }
        Kind::SortedSet => {
            write_sorted_set(writer, StoredValue::<SortedSet>::of(entry)?.view, flags);
        }
        Kind::Stream => {
            let stream = StoredValue::<Stream>::of(entry)?.view.to_stream()?;
            stream::write(writer, &stream, pages, target)?;
        }
        Kind::TimeSeries => {
            modules::time_series::write(writer, &*Series::of(entry)?, key_in_file, pages)?;
        }
        Kind::VectorSet => modules::vector_set::write(writer, &*VectorSet::of(entry)?),
        Kind::Json | Kind::Bloom | Kind::Cuckoo | Kind::CountMin | Kind::TopK | Kind::TDigest => {
            modules::write(writer, kind, entry)?;
        }
    }
    Ok(())
}

/// The payload of a hash, set or sorted set with pages.
pub(super) fn root(
    entry: Entry<'_>,
    pages: &mut dyn PageSource,
    now_ms: u64,
) -> Result<Vec<u8>, Fault> {
    let (mut writer, list_node) = (Writer::default(), NodeSize::of(0));
    roots::write(
        &mut writer,
        entry,
        pages,
        Encoding { target: Target::UNKNOWN, list_node, now_ms, key_in_file: None },
    )?;
    Ok(payload::seal(writer))
}

/// The payload of a stream.
pub(super) fn stream(stream: &Stream, pages: &mut dyn PageSource) -> Result<Vec<u8>, Fault> {
    let mut writer = Writer::default();
    stream::write(&mut writer, stream, pages, Target::UNKNOWN)?;
    Ok(payload::seal(writer))
}

/// The payload of a time series.
pub(super) fn time_series(series: &Series, pages: &mut dyn PageSource) -> Result<Vec<u8>, Fault> {
    let mut writer = Writer::default();
    modules::time_series::write(&mut writer, series, None, pages)?;
    Ok(payload::seal(writer))
}

/// The payload of a vector set.
pub(super) fn vector_set(set: &VectorSet) -> Vec<u8> {
    let mut writer = Writer::default();
    modules::vector_set::write(&mut writer, set);
    payload::seal(writer)
}

fn write_set(writer: &mut Writer, set: set::View<'_>, flags: u8) {
    if flags & set::HASHTABLE != 0 {
        writer.begin_set(set.len());
        return set.iter().for_each(|member| member.with(|member| writer.element(member)));
    }
    let integer = |member| match member {
        Member::Integer(number) => Some(number),
        Member::Text(text) => parse_i64(text),
    };
    let mut integers: Vec<i64> = set.iter().filter_map(integer).collect();
    integers.sort_unstable();
    writer.intset(&integers);
}

fn write_hash(writer: &mut Writer, hash: hash::Live<'_>, flags: u8, target: Target) {
    let mut fields = Vec::with_capacity(hash.len());
    hash.for_each(|name, field| fields.push((name, field.value, field.expiry_ms)));
    let earliest = fields.iter().map(|(_, _, expiry)| *expiry).filter(|expiry| *expiry > 0).min();
    let is_table = flags & hash::HASHTABLE != 0;
    let plain = fields.iter().map(|(name, value, _)| (*name, *value));
    match (earliest.filter(|_| target.holds(Loss::FieldExpiry)), is_table) {
        (Some(_), _) if target.flavor == Flavor::Valkey => {
            let signed = |expiry: u64| if expiry == 0 { -1 } else { expiry as i64 };
            writer.valkey_hash(fields.iter().map(|&(name, value, at)| (name, value, signed(at))));
        }
        (None, true) => writer.hash(plain.len(), plain),
        (None, false) => writer.small_hash(plain),
        (Some(earliest), true) => writer.expiring_hash(fields.len(), earliest, fields),
        (Some(earliest), false) => {
            // Fields without an expiry sort last.
            sort_by_key(&mut fields, |(_, _, expiry)| expiry.wrapping_sub(1));
            writer.small_expiring_hash(earliest, fields);
        }
    }
}

fn write_sorted_set(writer: &mut Writer, set: sorted::View<'_>, flags: u8) {
    let is_table = flags & sorted::SKIPLIST != 0;
    let mut entries = Vec::with_capacity(set.len());
    set.each(0..set.len(), is_table, |score, member| entries.push((member, score)));
    if is_table {
        writer.sorted_set(entries.len(), entries);
    } else {
        // The bytes of a dump do not depend on the reported version.
        let text = |(member, score)| {
            (member, DoubleText::new(score, DoubleFormat::SeventeenDigits).as_bytes().to_vec())
        };
        writer.small_sorted_set(entries.into_iter().map(text));
    }
}
