//! Samples, rows and labels in replies.

use ferric_resp::{Encoder, Protocol};
use ferric_values::numbers::format_scientific;
use ferric_values::time_series::{Sample, Table};

/// Writes rows. Over RESP2 a value is a simple string.
pub(super) struct RowWriter<'r> {
    pub reply: &'r mut Encoder,
    text: Vec<u8>,
}

impl<'r> RowWriter<'r> {
    pub(super) fn new(reply: &'r mut Encoder) -> RowWriter<'r> {
        RowWriter { reply, text: Vec::new() }
    }

    #[inline]
    pub(super) fn value(&mut self, value: f64) {
        put_value(self.reply, &mut self.text, value);
    }

    /// An array of rows.
    pub(super) fn table(&mut self, table: &Table) {
        self.reply.array(table.len());
        table.rows().for_each(|row| put_row(self.reply, &mut self.text, row));
    }

    /// One row, or an empty array.
    pub(super) fn sample(&mut self, sample: Option<Sample>) {
        match sample {
            Some(it) => put_row(self.reply, &mut self.text, (it.time_ms, &[it.value])),
            None => self.reply.array(0),
        }
    }
}

/// `text` is a buffer.
#[inline]
pub(super) fn put_row(reply: &mut Encoder, text: &mut Vec<u8>, (time_ms, values): (u64, &[f64])) {
    reply.array(1 + values.len());
    reply.integer(time_ms.cast_signed());
    values.iter().for_each(|value| put_value(reply, text, *value));
}

#[inline]
fn put_value(reply: &mut Encoder, text: &mut Vec<u8>, value: f64) {
    if reply.protocol() == Protocol::Resp3 {
        return reply.double(if value.is_nan() { f64::NAN } else { value });
    }
    text.clear();
    format_scientific(value, text);
    reply.simple_bytes(text);
}

/// A map, or over RESP2 an array of pairs.
pub(super) fn put_labels<'l>(
    reply: &mut Encoder,
    labels: impl Iterator<Item = (&'l [u8], Option<&'l [u8]>)> + Clone,
) {
    let is_map = reply.protocol() == Protocol::Resp3;
    let count = labels.clone().count();
    if is_map {
        reply.map(count)
    } else {
        reply.array(count)
    }
    for (name, value) in labels {
        if !is_map {
            reply.array(2);
        }
        reply.bulk(name);
        reply.bulk_or_null(value);
    }
}
