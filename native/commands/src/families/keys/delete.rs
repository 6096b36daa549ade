//! DEL and UNLINK.

use std::collections::HashSet;

use ferric_engine::{Key, Op};

use crate::context::{Args, Context};
use crate::fault::Outcome;
use crate::notifications::Class;
use crate::stored::MAX_KEYS;

/// `DEL key [key ...]`, and `UNLINK`. Both always free the memory later.
pub fn del(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let [arg] = args[1..] else { return del_many(ctx, &args[1..]) };
    let key = ctx.key(arg);
    let mut locked = ctx.access.acquire(&key)?;
    if !locked.exists(&key)? {
        ctx.reply.integer(0);
        return Ok(());
    }
    ctx.reply.integer(1);
    locked.delete(&key)?;
    ctx.events.note(Class::Generic, "del", &key);
    Ok(())
}

fn del_many(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let keys: Vec<Key<'_>> = args.iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    // A key that is named twice is deleted and counted once.
    let mut seen = HashSet::with_capacity(keys.len());
    let mut deletes = Vec::new();
    for key in &keys {
        if locked.exists(key)? && seen.insert(key.bytes) {
            deletes.push(Op::Delete { key: *key });
        }
    }
    ctx.reply.integer(deletes.len() as i64);
    if deletes.is_empty() {
        return Ok(());
    }
    locked.write(&deletes)?;
    deletes.iter().for_each(|delete| ctx.events.note(Class::Generic, "del", delete.key()));
    Ok(())
}
