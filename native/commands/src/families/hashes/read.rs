//! Reading fields.

use ferric_resp::Encoder;
use ferric_values::hash::{Field, HASHTABLE, Hash, Live, View};
use ferric_values::rng::SampleRng;

use super::streamed::{self, Columns};
use super::view;
use crate::context::{Args, Context};
use crate::families::element_scan::{self, ElementScan};
use crate::families::sampling::{Count, MAX_PAGED_DRAWS, Population, sample_within};
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, max_result_bytes};

/// `HGET key field`
pub fn hget(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |live, reply, lookup| {
        match live.get(args[2]) {
            Some(field) => {
                lookup.bound(field.value.len(), MAX_COPY)?;
                reply.bulk(field.value);
            }
            None => reply.null(),
        }
        Ok(())
    })
}

/// `HMGET key field [field ...]`
pub fn hmget(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    view(ctx, args[1], |live, reply, lookup| {
        live.prefetch(args[2..].iter().copied());
        reply.array(args.len() - 2);
        let start = reply.len();
        for name in &args[2..] {
            match live.get(name) {
                Some(field) => {
                    lookup.bound(reply.len() - start + field.value.len(), MAX_COPY)?;
                    reply.bulk(field.value);
                }
                None => reply.null(),
            }
        }
        Ok(())
    })
}

/// `HEXISTS key field`
pub fn hexists(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |live, reply, _| {
        reply.integer(i64::from(live.head(args[2]).is_some()));
        Ok(())
    })
}

/// `HSTRLEN key field`
pub fn hstrlen(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |live, reply, _| {
        reply.integer(live.get(args[2]).map_or(0, |field| field.value.len()) as i64);
        Ok(())
    })
}

/// `HLEN key`
pub fn hlen(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    view(ctx, args[1], |live, reply, lookup| {
        lookup.bound(live.count_expired(MAX_KEYS + 1), MAX_KEYS)?;
        reply.integer(live.len() as i64);
        Ok(())
    })
}

/// `HGETALL key`
pub fn hgetall(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    all_fields(ctx, args[1], Columns::Both)
}

/// `HKEYS key`
pub fn hkeys(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    all_fields(ctx, args[1], Columns::Names)
}

/// `HVALS key`
pub fn hvals(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    all_fields(ctx, args[1], Columns::Values)
}

fn all_fields(ctx: &mut Context<'_, '_>, key: &[u8], columns: Columns) -> Outcome {
    if ctx.long
        && let Some(outcome) = streamed::fields(ctx, key, columns)
    {
        return outcome;
    }
    let put_all = |live: Live<'_>, reply: &mut Encoder, lookup: &Lookup<'_>| {
        lookup.bound(live.stored(), MAX_KEYS)?;
        lookup.bound(live.bytes(), MAX_COPY)?;
        columns.begin(reply, live.len());
        if columns == Columns::Names {
            live.skip_values();
        }
        live.for_each(|name, field| columns.put(reply, name, field));
        Ok(())
    };
    // A table would take longer to build than the reply, and as much memory as the record.
    let lookup = Lookup::new(ctx);
    let stored = ctx.key(key);
    let in_place = lookup.view_undecoded(ctx.access, &stored, |entry| {
        let image = Some(entry.value).filter(|image| image.len() <= MAX_COPY)?;
        Some(put_all(View::of_record(entry.meta, image)?.live(0), ctx.reply, &lookup))
    });
    in_place.unwrap_or_else(|| view(ctx, key, put_all))
}

/// `HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]`
pub fn hscan(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let cursor = element_scan::parse_cursor(args[2])?;
    let (key, lookup, now_ms) = (ctx.key(args[1]), Lookup::new(ctx), ctx.expiry_clock_ms());
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<Hash, _>(access, &key, |held| {
        let Some(held) = held else {
            element_scan::reply_nothing(reply);
            return Ok(());
        };
        let live = held.view.live(now_ms);
        let scan = ElementScan::parse(cursor, &args[3..], Some("NOVALUES"))?;
        if !scan.values {
            live.skip_values();
        }
        scan.reply(
            reply,
            &lookup,
            (live.stored(), held.scan_fingerprint()),
            |cursor, count, visit| {
                // Redis returns a listpack at once, in its order.
                if held.meta.flags & HASHTABLE == 0 && live.is_ordered() {
                    live.for_each(|name, field| visit(name, (name, field)));
                    return 0;
                }
                live.scan(cursor, count, &mut |name, field| visit(name, (name, field)))
            },
            |reply, (name, field): (&[u8], Field<'_>)| {
                reply.bulk(name);
                if scan.values {
                    reply.bulk(field.value);
                }
            },
        )
    })
}

/// `HRANDFIELD key [count [WITHVALUES]]`
pub fn hrandfield(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let mut rng = SampleRng::new(ctx.seed);
    let (count, with_values) = match args[2..] {
        [] => {
            return view(ctx, args[1], |live, reply, _| {
                match live.random(&mut rng) {
                    Some((name, _)) => reply.bulk(name),
                    None => reply.null(),
                }
                Ok(())
            });
        }
        [count, ref rest @ ..] => Count::parse_with(count, rest, "WITHVALUES")?,
    };
    let max_bytes = max_result_bytes(&ctx.access.page_reader());
    view(ctx, args[1], |live, reply, lookup| {
        lookup.bound(live.count_expired(MAX_KEYS + 1), MAX_KEYS)?;
        let len = count.of(live.len());
        lookup.bound(len, if live.has_pages() { MAX_PAGED_DRAWS } else { MAX_KEYS })?;
        lookup.bound(live.bytes().saturating_mul(len) / live.stored().max(1), MAX_COPY)?;
        if !with_values {
            live.skip_values();
        }
        let (pairs, resp3) = (with_values, reply.protocol() == ferric_resp::Protocol::Resp3);
        reply.array(if pairs && !resp3 { len.saturating_mul(2) } else { len });
        sample_within(
            live.has_pages().then_some(max_bytes),
            &live,
            count,
            &mut rng,
            |(name, field)| {
                let start = reply.len();
                if pairs && resp3 {
                    reply.array(2);
                }
                reply.bulk(name);
                if pairs {
                    reply.bulk(field.value);
                }
                reply.len() - start
            },
        )
    })
}

impl<'a> Population<(&'a [u8], Field<'a>)> for Live<'a> {
    type Identity = &'a [u8];

    fn size(&self) -> usize {
        Live::len(self)
    }

    fn draws(&self) -> impl Fn(&mut SampleRng) -> Option<(&'a [u8], Field<'a>)> {
        |rng| Live::random(self, rng)
    }

    fn prefers_pass(&self, draws: usize) -> bool {
        draws > 1 && self.is_mostly_expired()
    }

    fn for_each(&self, mut visit: impl FnMut((&'a [u8], Field<'a>))) {
        Live::for_each(self, |name, field| visit((name, field)));
    }

    fn select(
        &self,
        is_chosen: impl FnMut() -> bool,
        mut visit: impl FnMut((&'a [u8], Field<'a>)),
    ) {
        Live::select(self, is_chosen, |name, field| visit((name, field)));
    }

    fn identity((name, _): &(&'a [u8], Field<'a>)) -> &'a [u8] {
        name
    }
}
