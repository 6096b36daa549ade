//! HGETALL, HKEYS and HVALS of a large hash, in parts.

use ferric_engine::PageReader;
use ferric_resp::Encoder;
use ferric_values::hash::{Field, Hash, View};

use crate::context::Context;
use crate::fault::Outcome;
use crate::streaming::{Part, Producer, ScanPosition, check, stream};

/// The columns that a reply has for each field.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Columns {
    Names,
    Values,
    Both,
}

impl Columns {
    /// Begins the reply for `len` fields.
    pub(super) fn begin(self, reply: &mut Encoder, len: usize) {
        if self == Columns::Both { reply.map(len) } else { reply.array(len) }
    }

    /// Adds a field to the reply.
    #[inline]
    pub(super) fn put(self, reply: &mut Encoder, name: &[u8], field: Field<'_>) {
        if self != Columns::Values {
            reply.bulk(name);
        }
        if self != Columns::Names {
            reply.bulk(field.value);
        }
    }
}

/// The fields that were unexpired when the command ran.
struct Fields {
    columns: Columns,
    now_ms: u64,
    position: ScanPosition,
}

/// See [`stream`].
#[cold]
pub(super) fn fields(ctx: &mut Context<'_, '_>, key: &[u8], columns: Columns) -> Option<Outcome> {
    let (now_ms, field_expiry, database) = (ctx.expiry_clock_ms(), ctx.field_expiry, ctx.db);
    stream::<Fields>(ctx, key, |view, _, reply| {
        let live = view.live(now_ms);
        if live.count_expired(1) > 0 {
            field_expiry.note(database, key, 0);
        }
        let len = live.len();
        columns.begin(reply, len);
        Ok((len, Fields { columns, now_ms, position: ScanPosition::START }))
    })
}

impl Producer for Fields {
    type Value = Hash;

    fn write(&mut self, view: View<'_>, _: &mut PageReader<'_>, part: &mut Part) -> Outcome {
        let (live, columns) = (view.live(self.now_ms), self.columns);
        if columns == Columns::Names {
            live.skip_values();
        }
        self.position.write(part, |cursor, count, step| {
            let mut put = |name: &[u8], field: Field<'_>| {
                step.put(|reply| columns.put(reply, name, field));
            };
            // A hash that keeps its insertion order has few fields, so it is a single step.
            if live.is_ordered() {
                live.for_each(put);
                return Ok(0);
            }
            let next = live.scan(cursor, count, &mut put);
            check::<Hash>(view).map(|()| next)
        })
    }
}
