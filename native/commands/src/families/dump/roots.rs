//! Writes hashes, sets and sorted sets that have pages, a part at a time.

use ferric_engine::{Entry, PageSource};
use ferric_rdb::encode::Writer;
use ferric_values::Kind;
use ferric_values::hash::Hash;
use ferric_values::keyed::in_parts;
use ferric_values::set::Set;
use ferric_values::sorted::SortedSet;

use super::target::{Flavor, Loss, earliest_expiry};
use super::write::Encoding;
use crate::fault::{Fault, Outcome};

/// Writes a root. It stops early if the writer has failed.
pub(super) fn write(
    writer: &mut Writer,
    entry: Entry<'_>,
    pages: &mut dyn PageSource,
    encoding: Encoding,
) -> Outcome {
    match Kind::of(entry.meta.kind) {
        Some(Kind::Hash) => write_hash(writer, entry, pages, encoding),
        Some(Kind::Set) => in_parts::<Set, _>(entry, pages, |set, cursor, count| {
            if cursor == 0 {
                writer.begin_set(set.len());
            }
            let next = set.scan(cursor, count, &mut |member| member.with(|it| writer.element(it)));
            if writer.has_failed() { 0 } else { next }
        }),
        _ => in_parts::<SortedSet, _>(entry, pages, |set, written, count| {
            if written == 0 {
                writer.begin_sorted_set(set.len());
            }
            let end = set.len() - written as usize;
            let start = end.saturating_sub(count);
            set.each(start..end, true, |score, member| writer.scored_member(member, score));
            if start == 0 || writer.has_failed() { 0 } else { (set.len() - start) as u64 }
        }),
    }
}

fn write_hash(
    writer: &mut Writer,
    entry: Entry<'_>,
    pages: &mut dyn PageSource,
    Encoding { target, now_ms, .. }: Encoding<'_>,
) -> Outcome {
    let earliest =
        earliest_expiry(entry, pages, now_ms)?.filter(|_| target.holds(Loss::FieldExpiry));
    let is_valkey = target.flavor == Flavor::Valkey;
    in_parts::<Hash, Fault>(entry, pages, |hash, cursor, count| {
        let live = hash.live(now_ms);
        match earliest {
            _ if cursor != 0 => {}
            None => writer.begin_hash(live.len()),
            Some(_) if is_valkey => writer.begin_valkey_hash(live.len()),
            Some(earliest) => writer.begin_expiring_hash(live.len(), earliest),
        }
        let next = live.scan(cursor, count, &mut |name, field| match (earliest, field.expiry_ms) {
            (None, _) => [name, field.value].into_iter().for_each(|it| writer.element(it)),
            (Some(_), 0) if is_valkey => writer.valkey_field(name, field.value, -1),
            (Some(_), at) if is_valkey => writer.valkey_field(name, field.value, at as i64),
            (Some(earliest), at) => writer.expiring_field(earliest, name, field.value, at),
        });
        if writer.has_failed() { 0 } else { next }
    })
}
