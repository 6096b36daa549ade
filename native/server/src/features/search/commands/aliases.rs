//! FT.ALIASADD, FT.ALIASUPDATE and FT.ALIASDEL.

use ferric_search::{ALIAS_EXISTS, UNKNOWN_ALIAS};

use super::{accept, change_definitions, check_name, permit_stored, replies_with_part};
use crate::features::search::definitions::{StoredIndex, resolve};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("ft.aliasadd", |ctx, args| set(ctx, args, false)),
    ("ft.aliasupdate", |ctx, args| set(ctx, args, true)),
    ("ft.aliasdel", delete),
    // Redis Stack sends these to its replicas, and writes them into its append-only file.
    ("ft._aliasaddifnx", |ctx, args| {
        set(ctx, args, false).or_else(|it| accept(ctx, it, ALIAS_EXISTS))
    }),
    ("ft._aliasdelifx", |ctx, args| delete(ctx, args).or_else(|it| accept(ctx, it, UNKNOWN_ALIAS))),
];

const UNKNOWN_TARGET: Fault = Fault::error("Unknown index name (or name is an alias itself)");
const EXISTS_DIFFERENTLY: Fault =
    Fault::error("Alias already exists for another index; use FT.ALIASUPDATE");

/// `FT.ALIASADD alias index` and `FT.ALIASUPDATE alias index`
fn set(ctx: &mut Context<'_, '_>, args: Args<'_>, replaces: bool) -> Outcome {
    check_name(args[1])?;
    let (alias, is_part) = (StoredIndex::alias(ctx.db, args[1], args[2]), replies_with_part(ctx));
    change_definitions(ctx, |ctx, stored| {
        let target = stored.iter().find(|it| it.is(ctx.db, args[2])).ok_or(UNKNOWN_TARGET)?;
        permit_stored(ctx, args, target)?;
        // The alias would take the queries of an index with its name once that is dropped.
        let mut namesakes = stored.iter().filter(|it| it.is(ctx.db, args[1]));
        namesakes.try_for_each(|index| permit_stored(ctx, args, index))?;
        match remove(ctx, args, stored)? {
            Some(_) if replaces => {}
            // Another group may lack the alias, and then gets a different one.
            Some(old) if is_part && old.arguments != alias.arguments => {
                return Err(EXISTS_DIFFERENTLY);
            }
            Some(_) => return Err(Fault::error(ALIAS_EXISTS)),
            None => {}
        }
        stored.push(alias.clone());
        Ok(())
    })?;
    ctx.reply.ok();
    Ok(())
}

/// `FT.ALIASDEL alias`
fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    change_definitions(ctx, |ctx, stored| {
        remove(ctx, args, stored)?.ok_or(Fault::error(UNKNOWN_ALIAS))
    })?;
    ctx.reply.ok();
    Ok(())
}

/// Takes out the alias that a command names, if the user may change its index. One whose index has
/// been dropped by a release without aliases counts as missing.
fn remove(
    ctx: &Context<'_, '_>,
    args: Args<'_>,
    stored: &mut Vec<StoredIndex>,
) -> Result<Option<StoredIndex>, Fault> {
    let Some(at) = stored.iter().position(|it| it.is_alias(ctx.db, args[1])) else {
        return Ok(None);
    };
    let alias = stored.remove(at);
    let target = alias.target().and_then(|target| resolve(stored, ctx.db, target));
    target.map(|target| permit_stored(ctx, args, target).map(|()| alias.clone())).transpose()
}
