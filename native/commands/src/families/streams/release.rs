//! XNACK: giving pending entries back, so that any consumer can claim them at once.

use std::collections::BTreeMap;

use ferric_values::Collection;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;
use ferric_values::stream::{Delta, Id, Stream};

use super::ids::parse;
use super::pending::MAX_DELIVERIES;
use super::reply::{fault, no_group};
use super::require_format_5;
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::families::as_c_string;
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, MAX_KEYS, tend};

/// How an entry's delivery count changes.
#[derive(Clone, Copy)]
enum Count {
    /// SILENT: the last delivery is not counted.
    Decrement,
    /// FAIL.
    Keep,
    /// FATAL or RETRYCOUNT.
    Set(u64),
}

struct Release {
    count: Count,
    ids: Vec<Id>,
    /// FORCE: entries that are not pending become pending.
    force: bool,
}

impl Release {
    fn parse(mode: &[u8], mut args: Args<'_>) -> Result<Release, Fault> {
        let modes = [
            ("SILENT", Count::Decrement),
            ("FAIL", Count::Keep),
            ("FATAL", Count::Set(MAX_DELIVERIES)),
        ];
        let mode = modes.into_iter().find(|(name, _)| is_option(mode, name));
        let (_, mut count) = mode.ok_or(Fault::error("ERR mode must be SILENT, FAIL, or FATAL"))?;
        let (mut ids, mut force) = (None, false);
        while let [arg, rest @ ..] = args {
            args = match rest {
                [number, rest @ ..] if is_option(arg, "IDS") => {
                    let number = parse_i64(number).filter(|it| (1..=i32::MAX.into()).contains(it));
                    let number =
                        number.ok_or(Fault::error("ERR numids must be a positive integer"))?;
                    let (listed, rest) = rest
                        .split_at_checked(number as usize)
                        .ok_or(Fault::error("ERR number of IDs doesn't match numids"))?;
                    ids = Some(listed);
                    rest
                }
                [number, rest @ ..] if is_option(arg, "RETRYCOUNT") => {
                    let negative = Fault::error("ERR Invalid RETRYCOUNT value, must be >= 0");
                    count =
                        Count::Set(parse_i64_or_fault(number)?.try_into().map_err(|_| negative)?);
                    rest
                }
                _ if is_option(arg, "FORCE") => {
                    force = true;
                    rest
                }
                _ => {
                    return Err(fault(&[
                        b"ERR Unrecognized XNACK option '",
                        as_c_string(arg),
                        b"'",
                    ]));
                }
            };
        }
        let ids = ids.ok_or(Fault::error("ERR syntax error, expected IDS keyword"))?;
        let ids = ids.iter().map(|arg| parse(arg)).collect::<Result<_, _>>()?;
        Ok(Release { count, ids, force })
    }
}

/// `XNACK key group SILENT | FAIL | FATAL IDS count id [id ...] [RETRYCOUNT count] [FORCE]`
pub fn xnack(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    require_format_5(&lookup, "XNACK")?;
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.modify_paged::<Stream, _>(&mut locked, &key, |held, pages| {
        let held = held.ok_or_else(|| no_group(args[1], args[2], ""))?;
        let stream = held.view.to_stream()?;
        let group = stream.group(args[2]).ok_or_else(|| no_group(args[1], args[2], ""))?;
        let Release { count, ids, force } = Release::parse(args[3], &args[4..])?;
        let (mut delta, mut released) = (Delta::default(), 0);
        // An ID may be named repeatedly.
        let mut counts = BTreeMap::new();
        let fetched = group.fetch(&ids, pages)?;
        delta.group(args[2]);
        for id in ids {
            let before = counts.get(&id).copied();
            let before = before.or_else(|| fetched.get(id).map(|it| it.deliveries));
            if before.is_none()
                && !(force && stream.view().with_entry(id, pages, |_| ())?.is_some())
            {
                continue;
            }
            let deliveries = match count {
                Count::Decrement => before.unwrap_or(0).saturating_sub(1),
                Count::Keep => before.unwrap_or(0),
                Count::Set(deliveries) => deliveries,
            };
            counts.insert(id, deliveries);
            fetched.unpage(id, &mut delta);
            delta.release(deliveries, &[id]);
            released += 1;
        }
        ctx.reply.integer(released);
        if released == 0 {
            return Ok(None);
        }
        Ok(Some(held.change(held.meta, delta.as_bytes(), 1)?))
    })?;
    change.map_or(Ok(()), |change| tend(&mut locked, &[(key, change)]))
}
