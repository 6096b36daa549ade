//! EXISTS, TOUCH and TYPE.

use ferric_engine::{Key, Locked, ReadError};
use ferric_values::type_name;

use crate::context::{Args, Context};
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_KEYS};

/// `EXISTS key [key ...]`
pub fn exists(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    count(ctx, args, |lookup, locked, key| lookup.exists(locked, key))
}

/// `TOUCH key [key ...]`
pub fn touch(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    // TOUCH updates the access time even under CLIENT NO-TOUCH.
    count(ctx, args, |lookup, locked, key| Ok(lookup.exists(locked, key)? && locked.touch(key)?))
}

/// Replies with how many of the keys named pass the test.
fn count(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    test: impl Fn(&Lookup<'_>, &mut Locked<'_, '_>, &Key<'_>) -> Result<bool, ReadError>,
) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let lookup = Lookup::new(ctx);
    let found = if let [_, arg] = *args {
        let key = ctx.key(arg);
        usize::from(test(&lookup, &mut ctx.access.acquire(&key)?, &key)?)
    } else {
        let keys: Vec<Key<'_>> = args[1..].iter().map(|arg| ctx.key(arg)).collect();
        let mut locked = ctx.access.acquire_all(&keys)?;
        let mut found = 0;
        for key in &keys {
            found += usize::from(test(&lookup, &mut locked, key)?);
        }
        found
    };
    ctx.reply.integer(found as i64);
    Ok(())
}

/// `TYPE key`
pub fn type_of(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let value_info = lookup.look(ctx.access, &key)?;
    let name = value_info.map_or("none", |value_info| type_name(value_info.meta.kind));
    ctx.reply.simple(name);
    Ok(())
}
