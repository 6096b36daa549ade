//! MGET, MSET, MSETNX and MSETEX: several keys' strings.

use ferric_engine::{Key, Op};
use ferric_values::numbers::parse_i64;
use ferric_values::string;

use super::expiry::{Expiry, deadline};
use super::set::{Condition, Options};
use crate::context::{Args, Context};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome, SYNTAX, WRONG_TYPE};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS};

/// `MGET key [key ...]`
pub fn mget(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let lookup = Lookup::new(ctx);
    let keys: Vec<Key<'_>> = args[1..].iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    let mut copied = 0;
    ctx.reply.array(keys.len());
    for key in &keys {
        match lookup.read_string(&mut locked, key) {
            Ok(Some(entry)) => {
                copied += entry.value.len();
                lookup.bound(copied, MAX_COPY)?;
                ctx.reply.bulk(entry.value);
            }
            Ok(None) => ctx.reply.null(),
            // A value of another type counts as missing.
            Err(fault) if fault == WRONG_TYPE => ctx.reply.null(),
            Err(fault) => return Err(fault),
        }
    }
    Ok(())
}

/// `MSET key value [key value ...]`
pub fn mset(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let pairs = pairs(ctx, &args[1..])?;
    let mut locked = ctx.access.acquire_all(pairs.iter().map(|(key, _)| key))?;
    ctx.reply.ok();
    locked.write(&puts(&pairs))?;
    pairs.iter().for_each(|(key, _)| ctx.events.note(Class::String, "set", key));
    Ok(())
}

/// `MSETNX key value [key value ...]`
pub fn msetnx(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let pairs = pairs(ctx, &args[1..])?;
    let lookup = Lookup::new(ctx);
    let mut locked = ctx.access.acquire_all(pairs.iter().map(|(key, _)| key))?;
    for (key, _) in &pairs {
        if lookup.before_write(&mut locked, key)?.is_some() {
            ctx.reply.integer(0);
            return Ok(());
        }
    }
    ctx.reply.integer(1);
    locked.write(&puts(&pairs))?;
    pairs.iter().for_each(|(key, _)| ctx.events.note(Class::String, "set", key));
    Ok(())
}

/// `MSETEX numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds |
/// EXAT seconds | PXAT milliseconds | KEEPTTL]`
pub fn msetex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = parse_i64(args[1]).filter(|count| (1..=i64::from(i32::MAX)).contains(count));
    let count = count.ok_or(Fault::error("ERR invalid numkeys value"))? as usize;
    let (data, options) = args[2..]
        .split_at_checked(2 * count)
        .ok_or(Fault::error("ERR wrong number of key-value pairs"))?;
    let Options { condition, get, expiry } = Options::parse(options, ctx.caller.is_replaying())?;
    if get || matches!(condition, Condition::Compared(_)) {
        return Err(SYNTAX);
    }
    let expiry_ms = match expiry {
        Some(Expiry::At(unit, text)) => deadline(unit, text, ctx.now_ms(), ctx.name)?,
        _ => 0,
    };
    let (pairs, lookup) = (pairs(ctx, data)?, Lookup::new(ctx));
    let keeps = expiry == Some(Expiry::Keep);
    let mut locked = ctx.access.acquire_all(pairs.iter().map(|(key, _)| key))?;
    let mut puts = Vec::with_capacity(pairs.len());
    for &(key, value) in &pairs {
        let needs_old = keeps || condition != Condition::Always;
        let old = if needs_old { lookup.before_write(&mut locked, &key)? } else { None };
        if condition != Condition::Always && old.is_some() != (condition == Condition::Present) {
            ctx.reply.integer(0);
            return Ok(());
        }
        let expiry_ms = old.filter(|_| keeps).map_or(expiry_ms, |old| old.expiry_ms);
        puts.push(Op::Put { key, meta: string::meta(expiry_ms), value });
    }
    ctx.reply.integer(1);
    locked.write(&puts)?;
    for (key, _) in &pairs {
        if expiry_ms != 0 {
            ctx.events.note(Class::Generic, "expire", key);
        }
        ctx.events.note(Class::String, "set", key);
    }
    Ok(())
}

/// Alternating keys and values.
fn pairs<'a>(ctx: &Context<'_, '_>, args: Args<'a>) -> Result<Vec<(Key<'a>, &'a [u8])>, Fault> {
    let (pairs, rest) = args.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(wrong_arity(ctx.name));
    }
    ctx.bound(pairs.len(), MAX_KEYS)?;
    ctx.bound(pairs.iter().map(|[_, value]| value.len()).sum(), MAX_COPY)?;
    Ok(pairs.iter().map(|[key, value]| (ctx.key(key), *value)).collect())
}

/// The writes in the order given, so the last value of a repeated key wins.
fn puts<'a>(pairs: &[(Key<'a>, &'a [u8])]) -> Vec<Op<'a>> {
    pairs.iter().map(|&(key, value)| Op::Put { key, meta: string::meta(0), value }).collect()
}
