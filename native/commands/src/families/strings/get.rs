//! GET and its relatives: one key's string.

use std::ops::RangeInclusive;

use ferric_engine::{Access, Entry, Key};
use ferric_resp::Encoder;
use ferric_values::{ValueChange, string};

use super::expiry::{Expiry, deadline};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, commit_as};

/// Lengths of values that are sent directly from their records. Copying a shorter value is cheaper
/// than ending the batch. The socket accepts too little of a longer one, and the rest would be
/// copied on the event loop.
const SENT_IN_PLACE: RangeInclusive<usize> = 32 << 10..=4 << 20;

/// `GET key`
pub fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    let is_done = lookup.view_inline(access, &key, |entry| {
        let entry = string::check(entry)?;
        if reply.accepts_gap() && entry.is_some_and(|entry| is_sent_in_place(&entry)) {
            return Ok(false);
        }
        reply_with(reply, &lookup, entry).map(|()| true)
    })?;
    if is_done { Ok(()) } else { get_in_place(access, reply, &lookup, &key) }
}

#[inline]
fn reply_with(reply: &mut Encoder, lookup: &Lookup<'_>, entry: Option<Entry<'_>>) -> Outcome {
    match entry {
        Some(entry) => {
            lookup.bound(entry.value.len(), MAX_COPY)?;
            reply.bulk(entry.value);
        }
        None => reply.null(),
    }
    Ok(())
}

#[inline]
fn is_sent_in_place(entry: &Entry<'_>) -> bool {
    SENT_IN_PLACE.contains(&entry.value.len()) && string::check(Some(*entry)).is_ok()
}

/// Pins the value for the sender of the reply, or copies it if it may still change. The first
/// lookup has counted the hit and the access.
#[cold]
fn get_in_place(
    access: &mut Access<'_>,
    reply: &mut Encoder,
    lookup: &Lookup<'_>,
    key: &Key<'_>,
) -> Outcome {
    if let Some(len) = access.pin_value(key, is_sent_in_place) {
        reply.bulk_with_gap(len);
        return Ok(());
    }
    access.read(key, false, |entry| reply_with(reply, lookup, string::check(entry)?))?
}

/// `STRLEN key`
pub fn strlen(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let len = lookup.view(ctx.access, &key, |entry| {
        Ok(string::check(entry)?.map_or(0, |entry| entry.value.len()))
    })?;
    ctx.reply.integer(len as i64);
    Ok(())
}

/// `GETDEL key`
pub fn getdel(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let Some(entry) = lookup.read_string(&mut locked, &key)? else {
        ctx.reply.null();
        return Ok(());
    };
    lookup.bound(entry.value.len(), MAX_COPY)?;
    ctx.reply.bulk(entry.value);
    locked.delete(&key)?;
    ctx.events.note(Class::Generic, "del", &key);
    Ok(())
}

/// `GETEX key [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST]`
pub fn getex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let option = getex_option(&args[2..])?;
    let (key, lookup, now) = (ctx.key(args[1]), Lookup::new(ctx), ctx.now_ms());
    let passed = ctx.expiry_clock_ms();
    let mut locked = ctx.access.acquire(&key)?;
    let max_rewritten = locked.max_rewritten_for_meta();
    let Some(entry) = lookup.read_string(&mut locked, &key)? else {
        ctx.reply.null();
        return Ok(());
    };
    let mut meta = entry.meta;
    match option {
        None | Some(Expiry::Keep) => {}
        Some(Expiry::Persist) => meta.expiry_ms = 0,
        Some(Expiry::At(unit, text)) => {
            meta.expiry_ms = deadline(unit, text, now, ctx.name)?;
        }
    }
    lookup.bound(entry.value.len(), MAX_COPY)?;
    ctx.reply.bulk(entry.value);
    if meta == entry.meta {
        if let Some(Expiry::At(..)) = option {
            // The expiry is unchanged, but Redis counts this as a change anyway.
            locked.claim_change(&key);
            ctx.events.note(Class::Generic, "expire", &key);
        }
        return Ok(());
    }
    if (1..=passed).contains(&meta.expiry_ms) {
        locked.delete(&key)?;
        ctx.events.note(Class::Generic, "del", &key);
        return Ok(());
    }
    let name = if meta.expiry_ms == 0 { "persist" } else { "expire" };
    let change = ValueChange::meta(&entry, meta, max_rewritten);
    commit_as(&mut locked, ctx.events, (Class::Generic, name), key, change)
}

fn getex_option(mut args: Args<'_>) -> Result<Option<Expiry<'_>>, Fault> {
    let mut option = None;
    while !args.is_empty() {
        match Expiry::read(args, option) {
            Some((Expiry::Keep, _)) | None => return Err(SYNTAX),
            Some((read, length)) => {
                option = Some(read);
                args = &args[length..];
            }
        }
    }
    Ok(option)
}
