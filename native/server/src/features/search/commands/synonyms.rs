//! FT.SYNUPDATE and FT.SYNDUMP.

use ferric_search::{Synonyms, UNKNOWN_INDEX};
use ferric_values::pattern::is_option;

use super::{change_definitions, permit, permit_stored};
use crate::features::search::definitions::{self, StoredIndex, resolve};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[("ft.synupdate", update), ("ft.syndump", dump)];

/// `FT.SYNUPDATE index group [SKIPINITIALSCAN] word ...`
fn update(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    // Queries apply the synonyms, so there is no scan with or without the option.
    let words = &args[3 + usize::from(is_option(args[3], "SKIPINITIALSCAN"))..];
    change_definitions(ctx, |ctx, stored| {
        let index = resolve(stored, ctx.db, args[1]).ok_or(Fault::error(UNKNOWN_INDEX))?.clone();
        permit_stored(ctx, args, &index)?;
        definitions::require_finalized(ctx.access.format(), "FT.SYNUPDATE")?;
        let mut pairs = definitions::synonyms(stored, ctx.db, &index.name).to_vec();
        Synonyms::add(&mut pairs, args[2], words).map_err(|error| error.to_string())?;
        stored.retain(|it| it.synonyms_of(ctx.db, &index.name).is_none());
        if !pairs.is_empty() {
            stored.push(StoredIndex::synonyms(ctx.db, &index.name, pairs));
        }
        Ok(())
    })?;
    ctx.reply.ok();
    Ok(())
}

/// `FT.SYNDUMP index`
fn dump(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let stored = definitions::read(ctx.access)?;
    let index = resolve(&stored, ctx.db, args[1]).ok_or(Fault::error(UNKNOWN_INDEX))?;
    permit(ctx, args, &*index.parse()?, false)?;
    Synonyms::of_pairs(definitions::synonyms(&stored, ctx.db, &index.name)).write(ctx.reply);
    Ok(())
}
