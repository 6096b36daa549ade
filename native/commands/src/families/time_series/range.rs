//! TS.RANGE and TS.REVRANGE, and TS.NRANGE and TS.NREVRANGE for several keys.

use ferric_engine::{Keep, Key, PageReader};
use ferric_values::time_series::{Order, Query, Reading, Rows, Sample, Series, Table, View};

use super::links::Links;
use super::options::{Range, natural};
use super::reply::{RowWriter, put_row};
use super::{MAX_SAMPLES, existing, reading};
use crate::context::{Args, Context};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, MAX_KEYS, RESULT_TOO_LARGE, charge_copies};
use crate::streaming::{Part, Producer, stream};

/// The values that are computed at a time.
const BATCH_VALUES: usize = 16 << 10;
/// Maximum rows for buckets without samples. Two samples can be 2^63 buckets apart.
const MAX_EMPTY_ROWS: u64 = 1 << 24;

const TOO_MANY_EMPTY: Fault = Fault::error(
    "ERR TSDB: the result has over 16 million empty buckets; use longer buckets, a shorter range \
     or COUNT",
);

/// `TS.RANGE key fromTimestamp toTimestamp [options]`
pub(super) fn range(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    one_series(ctx, args, Order::Ascending)
}

/// `TS.REVRANGE key fromTimestamp toTimestamp [options]`
pub(super) fn revrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    one_series(ctx, args, Order::Descending)
}

fn one_series(ctx: &mut Context<'_, '_>, args: Args<'_>, order: Order) -> Outcome {
    let key = ctx.key(args[1]);
    let mut range = match Range::parse(ctx.name, &args[2..], order, 1) {
        Ok(range) => range,
        // The key's error comes first.
        Err(fault) => {
            return Lookup::new(ctx).view(ctx.access, &key, |it| existing(it).and(Err(fault)));
        }
    };
    let latest = if range.wants_latest { super::tail::latest(ctx, args, key)? } else { None };
    reply_with_rows(ctx, key, range.queries.swap_remove(0), latest)
}

/// Replies with the rows of a query, in parts if they are many.
pub(super) fn reply_with_rows(
    ctx: &mut Context<'_, '_>,
    key: Key<'_>,
    query: Query,
    extra: Option<Sample>,
) -> Outcome {
    if ctx.long
        && let Some(outcome) = stream(ctx, key.bytes, |view: View<'_>, pages, reply| {
            let (count, producer) = Streamed::begin(&*view.series()?, &query, extra, pages)?;
            reply.array(count);
            Ok((count, producer))
        })
    {
        return outcome;
    }
    let lookup = Lookup::new(ctx);
    lookup.view_paged(ctx.access, &key, |entry, pages| {
        let table = read_all(&*existing(entry)?, &query, extra, &mut reading(&lookup, pages), 0)?;
        RowWriter::new(ctx.reply).table(&table);
        Ok(())
    })
}

fn read_batch(
    rows: &mut Rows,
    (series, query): (&Series, &Query),
    reading: &mut Reading<'_>,
    out: &mut Table,
) -> Outcome {
    rows.read((series, query), reading, BATCH_VALUES / query.width(), out)?;
    if rows.empty_rows() > MAX_EMPTY_ROWS { Err(TOO_MANY_EMPTY) } else { Ok(()) }
}

/// All rows of a query. They are charged to the budget, together with `other_bytes`.
pub(super) fn read_all(
    series: &Series,
    query: &Query,
    extra: Option<Sample>,
    reading: &mut Reading<'_>,
    other_bytes: usize,
) -> Result<Table, Fault> {
    let mut rows = Rows::new(series, query, extra);
    let mut table = Table::default();
    while !rows.is_done() {
        read_batch(&mut rows, (series, query), reading, &mut table)?;
        // A vector may have twice the memory that it uses.
        charge_copies((other_bytes + 2 * table.bytes()) as u64)?;
    }
    Ok(table)
}

/// The rest of a long reply.
struct Streamed {
    query: Query,
    rows: Rows,
    /// Rows that have been computed, of which `written` are in the reply.
    table: Table,
    written: usize,
}

impl Streamed {
    /// Also returns the number of rows. If they are many, that may mean computing them twice.
    fn begin(
        series: &Series,
        query: &Query,
        extra: Option<Sample>,
        pages: &mut PageReader<'_>,
    ) -> Result<(usize, Streamed), Fault> {
        let reading = &mut Reading::new(pages, usize::MAX);
        let mut rows = Rows::new(series, query, extra);
        let mut table = Table::default();
        read_batch(&mut rows, (series, query), reading, &mut table)?;
        let mut count = table.len();
        if let Some(left) = rows.count_left((series, query), reading)? {
            count += left as usize;
        } else {
            let mut rest = rows.clone();
            let mut scratch = Table::default();
            while !rest.is_done() {
                scratch.clear();
                read_batch(&mut rest, (series, query), reading, &mut scratch)?;
                count += scratch.len();
            }
        }
        Ok((count, Streamed { query: query.clone(), rows, table, written: 0 }))
    }
}

impl Producer for Streamed {
    type Value = Series;
    /// A sample can take one bit, and an empty bucket takes nothing.
    const MAX_UNSTREAMED_BYTES: u64 = 0;

    fn write(&mut self, view: View<'_>, pages: &mut PageReader<'_>, part: &mut Part) -> Outcome {
        let series = view.series()?;
        let reading = &mut Reading::new(pages, usize::MAX);
        let text = &mut Vec::new();
        loop {
            for row in self.table.rows().skip(self.written) {
                self.written += 1;
                if part.put(|reply| put_row(reply, text, row)).is_break() {
                    return Ok(());
                }
            }
            if self.rows.is_done() {
                return Ok(());
            }
            self.table.clear();
            self.written = 0;
            read_batch(&mut self.rows, (&series, &self.query), reading, &mut self.table)?;
        }
    }
}

/// `TS.NRANGE numkeys key [key ...] fromTimestamp toTimestamp [options]`
pub(super) fn nrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    several_series(ctx, args, Order::Ascending)
}

/// `TS.NREVRANGE numkeys key [key ...] fromTimestamp toTimestamp [options]`
pub(super) fn nrevrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    several_series(ctx, args, Order::Descending)
}

fn several_series(ctx: &mut Context<'_, '_>, args: Args<'_>, order: Order) -> Outcome {
    const WRONG_COUNT: Fault = Fault::error("ERR TSDB: numkeys must be a positive integer");
    let count = natural(args[1]).filter(|count| *count > 0).ok_or(WRONG_COUNT)?;
    let split = usize::try_from(count).ok().and_then(|count| args[2..].split_at_checked(count));
    let (names, rest) = split.ok_or_else(|| wrong_arity(ctx.name))?;
    let range = Range::parse(ctx.name, rest, order, names.len())?;
    ctx.bound(names.len(), MAX_KEYS)?;
    let query_of = |at: usize| range.queries.get(at).unwrap_or(&range.queries[0]);
    let keys: Vec<Key<'_>> = names.iter().map(|name| ctx.key(name)).collect();
    let lookup = Lookup::new(ctx);
    let links = Links::new(ctx);
    let tables = links.lock(ctx.access, &keys, |locked| {
        let mut all = Vec::new();
        for key in &keys {
            let series = existing(lookup.read(locked, key)?)?.into_owned();
            let latest = match range.wants_latest {
                true => links.latest(locked, (ctx.caller, args), (key.bytes, &series))?,
                false => None,
            };
            all.push((series, latest));
        }
        let read = |reading: &mut Reading<'_>| {
            let mut bytes = 0;
            let tables = all.iter().enumerate().map(|(at, (series, latest))| {
                let table = read_all(series, query_of(at), *latest, reading, bytes)?;
                bytes += 2 * table.bytes();
                Ok(table)
            });
            tables.collect::<Result<Vec<Table>, Fault>>()
        };
        if lookup.is_long() {
            let mut pages = locked.blocking_page_reader();
            return locked
                .suspend(&keys, Keep::Pages, move || read(&mut reading(&lookup, &mut pages)))?;
        }
        let mut pages = locked.page_reader();
        let tables = read(&mut reading(&lookup, &mut pages));
        locked.note_pages(&pages);
        tables
    })?;
    let widths: Vec<usize> = (0..names.len()).map(|at| query_of(at).width()).collect();
    let width: usize = widths.iter().sum();
    ctx.bound(width.saturating_mul(tables.iter().map(Table::len).sum()), MAX_SAMPLES / 8)?;
    join(&mut RowWriter::new(ctx.reply), &tables, &widths, query_of(0))
}

/// Writes one row for each time that any of the tables has.
fn join(out: &mut RowWriter<'_>, tables: &[Table], widths: &[usize], query: &Query) -> Outcome {
    let rank = |time_ms: u64| if query.order == Order::Ascending { time_ms } else { !time_ms };
    let mut rows: Vec<_> = tables.iter().map(|table| table.rows().peekable()).collect();
    let start = out.reply.begin_deferred();
    let mut count = 0;
    while (count as u64) < query.max_rows
        && let Some(time_ms) =
            rows.iter_mut().filter_map(|it| Some(it.peek()?.0)).min_by_key(|it| rank(*it))
    {
        if out.reply.is_overflown() {
            return Err(RESULT_TOO_LARGE);
        }
        out.reply.array(2);
        out.reply.integer(time_ms.cast_signed());
        out.reply.array(widths.iter().sum());
        for (rows, width) in rows.iter_mut().zip(widths) {
            match rows.next_if(|row| row.0 == time_ms) {
                Some((_, values)) => values.iter().for_each(|value| out.value(*value)),
                None => (0..*width).for_each(|_| out.value(f64::NAN)),
            }
        }
        count += 1;
    }
    out.reply.end_deferred_array(start, count);
    Ok(())
}
