//! The replies of `FT.SEARCH` and `FT.AGGREGATE`, in RESP2 and RESP3.

use ferric_resp::{Encoder, Protocol};
use ferric_values::numbers::format_general;

use crate::rank::{Hit, SortKey};
use crate::request::{Output, Request};
use crate::row::{Cell, Row};

/// The result of a request.
pub struct Reply {
    request: Request,
    total: usize,
    /// One for each row of a search, and none for an aggregation.
    hits: Vec<Hit>,
    rows: Vec<Row>,
}

impl Reply {
    pub(super) fn new(request: Request, total: usize, hits: Vec<Hit>, rows: Vec<Row>) -> Reply {
        Reply { request, total, hits, rows }
    }

    /// The number of matches, or of the rows that have passed the last filter or grouping.
    pub fn total(&self) -> usize {
        self.total
    }

    /// The hits of a search, in order.
    pub fn hits(&self) -> &[Hit] {
        &self.hits
    }

    /// Number of rows.
    pub fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Writes the reply in the encoder's protocol.
    pub fn write(&self, out: &mut Encoder) {
        let plan = &*self.request.plan;
        let (names, with_key, with_content): (Vec<&[u8]>, _, _) = match &plan.output {
            Output::Documents { with_content, .. } => {
                (plan.columns.iter().map(|column| &column.name[..]).collect(), true, *with_content)
            }
            Output::Rows { names, .. } => (names.iter().map(Vec::as_slice).collect(), false, true),
        };
        let with_score = with_key && plan.returns_scores;
        let parts = usize::from(with_key)
            + usize::from(with_score)
            + usize::from(with_content)
            + usize::from(plan.returns_payloads)
            + usize::from(plan.returns_sort_keys);
        let is_resp3 = out.protocol() == Protocol::Resp3;
        let label = |out: &mut Encoder, label: &str| {
            if is_resp3 {
                out.simple(label);
            }
        };
        self.write_head(parts, out);
        for (position, row) in self.rows.iter().enumerate() {
            if is_resp3 {
                out.map(parts + 1);
            }
            if let Some(hit) = self.hits.get(position) {
                label(out, "id");
                out.bulk(&hit.key);
                if with_score {
                    label(out, "score");
                    out.double(hit.score);
                }
                // No index has a `PAYLOAD_FIELD`.
                if plan.returns_payloads {
                    label(out, "payload");
                    out.null();
                }
                if plan.returns_sort_keys {
                    label(out, "sortkey");
                    write_sort_key(hit.sort_key.as_ref(), out);
                }
            }
            if with_content {
                label(out, "extra_attributes");
                write_fields(&names, row, out);
            }
            if is_resp3 {
                write_empty_list("values", out);
            }
        }
        if is_resp3 {
            write_empty_list("warning", out);
        }
    }

    fn write_head(&self, parts_per_row: usize, out: &mut Encoder) {
        if out.protocol() == Protocol::Resp2 {
            out.array(1 + parts_per_row * self.rows.len());
            return out.integer(self.total as i64);
        }
        out.map(5);
        write_empty_list("attributes", out);
        out.simple("total_results");
        out.integer(self.total as i64);
        out.simple("format");
        out.simple("STRING");
        out.simple("results");
        out.array(self.rows.len());
    }
}

/// The first character tells a number from a text.
fn write_sort_key(key: Option<&SortKey>, out: &mut Encoder) {
    match key {
        None | Some(SortKey::Null) => out.null(),
        Some(SortKey::Number(number)) => {
            out.bulk(format!("#{}", format_general::<17>(*number)).as_bytes());
        }
        Some(SortKey::Text(text)) => out.bulk(&[b"$", &**text].concat()),
    }
}

fn write_empty_list(label: &str, out: &mut Encoder) {
    out.simple(label);
    out.array(0);
}

pub(crate) fn write_fields(names: &[&[u8]], row: &Row, out: &mut Encoder) {
    let cells = names.iter().zip(&row.cells).filter(|(_, cell)| !matches!(cell, Cell::Missing));
    out.map(cells.clone().count() + row.rest.len());
    for (name, cell) in cells {
        out.bulk(name);
        cell.write(out);
    }
    for (name, value) in &row.rest {
        out.bulk(name);
        out.bulk(value);
    }
}
