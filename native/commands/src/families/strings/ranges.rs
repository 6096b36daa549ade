//! APPEND, GETRANGE and SETRANGE: parts of a string.

use ferric_values::string;

use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, commit_as, overwritten};

/// `APPEND key value`
pub fn append(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup, addition) = (ctx.key(args[1]), Lookup::new(ctx), args[2]);
    let limit = ctx.limits.max_string();
    let mut locked = ctx.access.acquire(&key)?;
    let Some(entry) = lookup.modify_string(&mut locked, &key)? else {
        lookup.bound(addition.len(), MAX_COPY)?;
        ctx.reply.integer(addition.len() as i64);
        locked.put(&key, string::meta(0), addition)?;
        ctx.events.note(Class::String, "append", &key);
        return Ok(());
    };
    let length = checked_length(entry.value.len(), addition.len(), limit)?;
    let change = overwritten(&lookup, Some(entry), entry.value.len(), addition)?;
    ctx.reply.integer(length as i64);
    commit_as(&mut locked, ctx.events, (Class::String, "append"), key, change)
}

/// `SETRANGE key offset value`
pub fn setrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let offset = usize::try_from(parse_i64_or_fault(args[2])?)
        .map_err(|_| Fault::error("ERR offset is out of range"))?;
    let (key, lookup, patch) = (ctx.key(args[1]), Lookup::new(ctx), args[3]);
    let limit = ctx.limits.max_string();
    let mut locked = ctx.access.acquire(&key)?;
    let entry = lookup.modify_string(&mut locked, &key)?;
    let length = entry.map_or(0, |entry| entry.value.len());
    if patch.is_empty() {
        ctx.reply.integer(length as i64);
        return Ok(());
    }
    let end = checked_length(offset, patch.len(), limit)?;
    let change = overwritten(&lookup, entry, offset, patch)?;
    ctx.reply.integer(length.max(end) as i64);
    commit_as(&mut locked, ctx.events, (Class::String, "setrange"), key, change)
}

/// The sum of both lengths, or an error if it exceeds `limit`.
fn checked_length(from: usize, more: usize, limit: usize) -> Result<usize, Fault> {
    from.checked_add(more)
        .filter(|&length| length <= limit)
        .ok_or(Fault::error("ERR string exceeds maximum allowed size (proto-max-bulk-len)"))
}

/// `GETRANGE key start end`, also as `SUBSTR`
pub fn getrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (start, end) = (parse_i64_or_fault(args[2])?, parse_i64_or_fault(args[3])?);
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view(access, &key, |entry| {
        let value = string::check(entry)?.map_or(&b""[..], |entry| entry.value);
        let part = part(value, start, end);
        lookup.bound(part.len(), MAX_COPY)?;
        reply.bulk(part);
        Ok(())
    })
}

/// The bytes from `start` to `end`, both included; negative positions count from the end.
fn part(value: &[u8], start: i64, end: i64) -> &[u8] {
    // Two negative positions in the wrong order give nothing, even if both would be clamped to 0.
    if value.is_empty() || (start < 0 && end < 0 && start > end) {
        return b"";
    }
    let length = value.len() as i64;
    let from_front =
        |position: i64| if position < 0 { (length + position).max(0) } else { position };
    let (start, end) = (from_front(start), from_front(end).min(length - 1));
    if start > end { b"" } else { &value[start as usize..=end as usize] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts() {
        let value = b"This is a string";
        for (start, end, expected) in [
            (0, 3, "This"),
            (-3, -1, "ing"),
            (0, -1, "This is a string"),
            (10, 100, "string"),
            (5, 3, ""),
            (16, 20, ""),
            (-100, -50, "T"),
            (-50, -100, ""),
            (0, -100, "T"),
            (i64::MIN, i64::MAX, "This is a string"),
            (i64::MAX, i64::MIN, ""),
        ] {
            assert_eq!(part(value, start, end), expected.as_bytes(), "{start} {end}");
        }
        assert_eq!(part(b"", 0, -1), b"");
    }

    #[test]
    fn lengths() {
        assert_eq!(checked_length(3, 4, 7), Ok(7));
        assert!(checked_length(3, 4, 6).is_err());
        assert!(checked_length(usize::MAX, 1, usize::MAX).is_err());
    }
}
