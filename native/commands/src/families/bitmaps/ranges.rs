//! BITCOUNT and BITPOS: counting and finding bits.

use ferric_values::{bitmap, string};

use super::{MAX_SCAN, Range, is_bit_unit};
use crate::RedisVersion;
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::Lookup;

/// BITPOS searches this far before it considers the length of its range.
const NEAR_BYTES: u64 = 128 << 10;

/// `BITCOUNT key [start end [BYTE | BIT]]`
pub fn bitcount(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    // Redis 7.0 parses the range only if the key exists.
    if ctx.limits.redis_version() != RedisVersion::V7_0 {
        count_range(&args[2..])?;
        args.get(4).copied().map(is_bit_unit).transpose()?;
    }
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let ones = lookup.view(ctx.access, &key, |entry| {
        let Some(entry) = string::check(entry)? else { return Ok(0) };
        let range = count_range(&args[2..])?;
        let Some((first, last)) = range.and_then(|range| range.bits_in(entry.value.len())) else {
            return Ok(0);
        };
        lookup.bound(((last - first) / 8) as usize, MAX_SCAN)?;
        Ok(bitmap::count_range(entry.value, first, last))
    })?;
    ctx.reply.integer(ones as i64);
    Ok(())
}

/// Parses BITCOUNT's range. Returns `None`, without parsing the unit, if the range is empty for
/// every string.
fn count_range(args: Args<'_>) -> Result<Option<Range>, Fault> {
    let (start, end, unit) = match *args {
        [] => return Ok(Some(Range { start: 0, end: -1, bits: false })),
        [start, end] => (start, end, None),
        [start, end, unit] => (start, end, Some(unit)),
        _ => return Err(SYNTAX),
    };
    let (start, end) = (parse_i64_or_fault(start)?, parse_i64_or_fault(end)?);
    if start < 0 && end < 0 && start > end {
        return Ok(None);
    }
    let bits = unit.map_or(Ok(false), is_bit_unit)?;
    Ok(Some(Range { start, end, bits }))
}

/// `BITPOS key bit [start [end [BYTE | BIT]]]`
pub fn bitpos(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let bit = match parse_i64_or_fault(args[2])? {
        0 => false,
        1 => true,
        _ => return Err(Fault::error("ERR The bit argument must be 1 or 0.")),
    };
    if ctx.limits.redis_version() != RedisVersion::V7_0 {
        search_range(&args[3..])?;
    }
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let position = lookup.view(ctx.access, &key, |entry| {
        // A missing key counts as an endless run of zeros.
        let Some(entry) = string::check(entry)? else { return Ok(if bit { -1 } else { 0 }) };
        let (range, open) = search_range(&args[3..])?;
        let Some((first, last)) = range.bits_in(entry.value.len()) else { return Ok(-1) };
        // Only a search that does not end early is worth moving to a worker.
        let near = last.min(first + 8 * NEAR_BYTES);
        let mut found = bitmap::position(entry.value, bit, first, near);
        if found.is_none() && near < last {
            lookup.bound(((last - first) / 8) as usize, MAX_SCAN)?;
            found = bitmap::position(entry.value, bit, near + 1, last);
        }
        // If no end was given, the string counts as followed by zeros.
        let beyond = if open && !bit { last as i64 + 1 } else { -1 };
        Ok(found.map_or(beyond, |at| at as i64))
    })?;
    ctx.reply.integer(position);
    Ok(())
}

/// BITPOS's range, and whether it was given no end.
fn search_range(args: Args<'_>) -> Result<(Range, bool), Fault> {
    let number =
        |arg: Option<&&[u8]>, missing| arg.map_or(Ok(missing), |arg| parse_i64_or_fault(arg));
    if args.len() > 3 {
        return Err(SYNTAX);
    }
    let start = number(args.first(), 0)?;
    let bits = args.get(2).map_or(Ok(false), |unit| is_bit_unit(unit))?;
    let end = number(args.get(1), -1)?;
    Ok((Range { start, end, bits }, args.len() < 2))
}
