//! SET and its relatives: replacing one key's string.

use ferric_values::pattern::is_option;
use ferric_values::string;

use super::compare::Comparison;
use super::expiry::{Expiry, deadline};
use crate::arguments::Unit;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY};

/// The condition for storing a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition<'a> {
    Always,
    /// NX: if the key does not exist.
    Absent,
    /// XX: if the key exists.
    Present,
    /// If the old string compares as required.
    Compared(Comparison<'a>),
}

impl<'a> Condition<'a> {
    /// Parses the condition at the front of `args`, and returns the number of arguments consumed.
    fn read(args: Args<'a>) -> Option<(Condition<'a>, usize)> {
        match *args {
            [arg, ..] if is_option(arg, "NX") => Some((Condition::Absent, 1)),
            [arg, ..] if is_option(arg, "XX") => Some((Condition::Present, 1)),
            [arg, operand, ..] => Some((Condition::Compared(Comparison::parse(arg, operand)?), 2)),
            _ => None,
        }
    }

    /// A condition may be repeated, but not combined with another.
    fn may_follow(self, earlier: Condition<'_>) -> bool {
        match (self, earlier) {
            (Condition::Compared(this), Condition::Compared(earlier)) => this.is_like(earlier),
            _ => earlier == Condition::Always || earlier == self,
        }
    }
}

/// The options of SET and MSETEX.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Options<'a> {
    pub(super) condition: Condition<'a>,
    /// GET: reply with the old string.
    pub(super) get: bool,
    pub(super) expiry: Option<Expiry<'a>>,
}

impl<'a> Options<'a> {
    /// Redis accepts a few contradictions, and logs them. The write took place, so in a replay the
    /// last of such options counts.
    pub(super) fn parse(mut args: Args<'a>, is_replaying: bool) -> Result<Options<'a>, Fault> {
        let mut options = Options { condition: Condition::Always, get: false, expiry: None };
        while let Some(&arg) = args.first() {
            let length;
            if let Some((expiry, taken)) =
                Expiry::read(args, options.expiry.filter(|_| !is_replaying))
            {
                if expiry == Expiry::Persist {
                    return Err(SYNTAX);
                }
                (options.expiry, length) = (Some(expiry), taken);
            } else if is_option(arg, "GET") {
                (options.get, length) = (true, 1);
            } else {
                let read = Condition::read(args)
                    .filter(|it| is_replaying || it.0.may_follow(options.condition));
                (options.condition, length) = read.ok_or(SYNTAX)?;
            }
            args = &args[length..];
        }
        Ok(options)
    }
}

/// `SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
/// [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL]`
pub fn set(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let [_, key, value] = *args else { return set_with_options(ctx, args) };
    store(ctx, key, value, 0)?;
    ctx.reply.ok();
    Ok(())
}

#[inline(never)]
fn set_with_options(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let is_replaying = ctx.caller.is_replaying();
    let options = Options::parse(&args[3..], is_replaying)?;
    let keep = options.expiry == Some(Expiry::Keep);
    let expiry_ms = match options.expiry {
        Some(Expiry::At(unit, text)) => deadline(unit, text, ctx.now_ms(), ctx.name)?,
        _ => 0,
    };
    if options.condition == Condition::Always && !options.get && !keep {
        store(ctx, args[1], args[2], expiry_ms)?;
        ctx.reply.ok();
        return Ok(());
    }
    ctx.bound(args[2].len(), MAX_COPY)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    // A logged comparison held on the source, whose bytes may differ: those of a HyperLogLog do.
    let compares = matches!(options.condition, Condition::Compared(_)) && !is_replaying;
    let mut locked = ctx.access.acquire(&key)?;
    let (old, value) = if options.get {
        lookup.read_string(&mut locked, &key)?.map(|old| (old.meta, old.value)).unzip()
    } else if compares {
        lookup.modify_string(&mut locked, &key)?.map(|old| (old.meta, old.value)).unzip()
    } else {
        (lookup.before_write(&mut locked, &key)?, None)
    };
    let write = match options.condition {
        Condition::Always => true,
        Condition::Absent => old.is_none(),
        Condition::Present => old.is_some(),
        Condition::Compared(comparison) => !compares || comparison.holds(value, &lookup)?,
    };
    let expiry_ms = if keep { old.map_or(0, |old| old.expiry_ms) } else { expiry_ms };
    match value {
        Some(value) if options.get => {
            lookup.bound(value.len(), MAX_COPY)?;
            ctx.reply.bulk(value);
        }
        _ if write && !options.get => ctx.reply.ok(),
        _ => ctx.reply.null(),
    }
    if write {
        locked.put(&key, string::meta(expiry_ms), args[2])?;
        ctx.events.note(Class::String, "set", &key);
        if matches!(options.expiry, Some(Expiry::At(..))) {
            ctx.events.note(Class::Generic, "expire", &key);
        }
    }
    Ok(())
}

/// `SETNX key value`
pub fn setnx(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args[2].len(), MAX_COPY)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    if lookup.before_write(&mut locked, &key)?.is_some() {
        ctx.reply.integer(0);
        return Ok(());
    }
    ctx.reply.integer(1);
    locked.put(&key, string::meta(0), args[2])?;
    ctx.events.note(Class::String, "set", &key);
    Ok(())
}

/// `SETEX key seconds value`
pub fn setex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    store_for(ctx, args, Unit::Seconds)
}

/// `PSETEX key milliseconds value`
pub fn psetex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    store_for(ctx, args, Unit::Milliseconds)
}

fn store_for(ctx: &mut Context<'_, '_>, args: Args<'_>, unit: Unit) -> Outcome {
    let expiry_ms = deadline(unit, args[2], ctx.now_ms(), ctx.name)?;
    store(ctx, args[1], args[3], expiry_ms)?;
    ctx.reply.ok();
    Ok(())
}

/// Stores a string without reading the old value. The expiry is absolute, 0 for none.
#[inline(always)]
fn store(ctx: &mut Context<'_, '_>, key: &[u8], value: &[u8], expiry_ms: u64) -> Outcome {
    ctx.bound(value.len(), MAX_COPY)?;
    let key = ctx.key(key);
    ctx.access.acquire(&key)?.put(&key, string::meta(expiry_ms), value)?;
    ctx.events.note(Class::String, "set", &key);
    if expiry_ms != 0 {
        ctx.events.note(Class::Generic, "expire", &key);
    }
    Ok(())
}

/// `GETSET key value`
pub fn getset(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args[2].len(), MAX_COPY)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    match lookup.read_string(&mut locked, &key)? {
        Some(old) => {
            lookup.bound(old.value.len(), MAX_COPY)?;
            ctx.reply.bulk(old.value);
        }
        None => ctx.reply.null(),
    }
    locked.put(&key, string::meta(0), args[2])?;
    ctx.events.note(Class::String, "set", &key);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(args: &[&'static str]) -> Option<Options<'static>> {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        Options::parse(args.leak(), false).ok()
    }

    #[test]
    fn options_in_any_order() {
        let expected = Options {
            condition: Condition::Absent,
            get: true,
            expiry: Some(Expiry::At(Unit::Seconds, b"5")),
        };
        assert_eq!(parse(&["nx", "get", "ex", "5"]), Some(expected));
        let expected =
            Options { condition: Condition::Present, get: false, expiry: Some(Expiry::Keep) };
        assert_eq!(parse(&["KEEPTTL", "XX", "xx"]), Some(expected));
    }

    #[test]
    fn contradictions() {
        for args in [
            &["NX", "XX"][..],
            &["XX", "NX"],
            &["EX", "1", "PX", "1"],
            &["EX", "1", "KEEPTTL"],
            &["PERSIST"],
            &["IFEQ"],
            &["NX", "IFEQ", "a"],
            &["IFEQ", "a", "IFNE", "a"],
            &["EX"],
            &["nonsense"],
            &["GET", "GET", ""],
        ] {
            assert_eq!(parse(args), None, "{args:?}");
        }
    }
}
