//! Events as replies. Each is a map whose first field is `event`.

use ferric_engine::Meta;
use ferric_engine::feed::Event;
use ferric_resp::Encoder;
use ferric_sharding::SlotSet;
use ferric_values::{Kind, string, type_name};

use crate::features::feed::handovers::Handover;

/// The key of an event, if it has one.
pub(super) fn key_of<'e>(event: &Event<'e>) -> Option<&'e [u8]> {
    match *event {
        Event::Put { key, .. } | Event::Changed { key, .. } | Event::Delete { key, .. } => {
            Some(key)
        }
        Event::Flush { .. } | Event::Swap { .. } | Event::Nothing => None,
    }
}

/// Writes an event; returns false if there is nothing to report.
pub(super) fn write(out: &mut Encoder, event: &Event<'_>) -> bool {
    match *event {
        Event::Put { space, key, meta, value } if is_plain_string(meta) => {
            begin(out, "set", space, 4);
            describe(out, key, meta);
            out.bulk_str("value");
            out.bulk(value);
        }
        // The images of other values are private encodings.
        Event::Put { space, key, meta, .. } | Event::Changed { space, key, meta } => {
            begin(out, "changed", space, 3);
            describe(out, key, meta);
        }
        Event::Delete { space, key } => {
            begin(out, "delete", space, 1);
            out.bulk_str("key");
            out.bulk(key);
        }
        Event::Flush { space } => begin(out, "flush", space, 0),
        Event::Swap { spaces: (first, second) } => {
            begin(out, "swap", first, 1);
            out.bulk_str("other_db");
            out.integer(second.into());
        }
        Event::Nothing => return false,
    }
    true
}

/// A flush of one group of several, which has emptied only these slots.
pub(super) fn write_flush(out: &mut Encoder, db: u16, slots: &SlotSet) {
    begin(out, "flush", db, 1);
    ["slots", &slots.to_string()].into_iter().for_each(|word| out.bulk_str(word));
}

/// Later changes of these slots are in the feed of a new group, after `first`.
pub(super) fn write_split(out: &mut Encoder, slots: &SlotSet, first: &[u8]) {
    out.map(4);
    ["event", "split", "group"].into_iter().for_each(|word| out.bulk_str(word));
    out.integer(slots.first().unwrap_or(0).into());
    ["slots", &slots.to_string(), "first_cursor"].into_iter().for_each(|word| out.bulk_str(word));
    out.bulk(first);
}

/// Changes of these slots are in the source's feed before its event, and in the target's after its
/// own.
pub(super) fn write_move(out: &mut Encoder, handover: &Handover) {
    let Handover { id, source, target, slots, first_cursor, .. } = handover;
    let (id, slots) = (format!("{id:016x}"), slots.to_string());
    out.map(5 + usize::from(!first_cursor.is_empty()));
    ["event", "move", "id", &id, "slots", &slots].into_iter().for_each(|word| out.bulk_str(word));
    for (name, group) in [("from", *source), ("to", *target)] {
        out.bulk_str(name);
        out.integer(group.into());
    }
    if !first_cursor.is_empty() {
        out.bulk_str("first_cursor");
        out.bulk(first_cursor);
    }
}

/// Marks the end of a frame.
pub(super) fn write_commit(out: &mut Encoder, cursor: &[u8]) {
    out.map(2);
    ["event", "commit", "cursor"].into_iter().for_each(|word| out.bulk_str(word));
    out.bulk(cursor);
}

fn is_plain_string(meta: Meta) -> bool {
    meta.kind == Kind::String as u8 && meta.flags & string::SPARSE == 0
}

fn begin(out: &mut Encoder, name: &str, db: u16, further_fields: usize) {
    out.map(2 + further_fields);
    ["event", name, "db"].into_iter().for_each(|word| out.bulk_str(word));
    out.integer(db.into());
}

fn describe(out: &mut Encoder, key: &[u8], meta: Meta) {
    out.bulk_str("key");
    out.bulk(key);
    ["type", type_name(meta.kind), "expires_at"].into_iter().for_each(|word| out.bulk_str(word));
    match meta.end_ms() {
        0 => out.null(),
        at_ms => out.integer(i64::try_from(at_ms).unwrap_or(i64::MAX)),
    }
}
