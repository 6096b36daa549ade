//! TS.CREATE and TS.ALTER.

use ferric_engine::{Key, Locked, Meta, Object};
use ferric_values::Collection;
use ferric_values::time_series::{Series, Settings};

use super::change::Changes;
use super::links::Links;
use super::options::Definition;
use super::{NO_KEY, existing};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY};

pub(super) fn new_series(definition: &Definition<'_>) -> Result<Series, Fault> {
    let labels = definition.labels()?.unwrap_or_default();
    Ok(Series::new(definition.settings(Settings::default())?, labels))
}

/// Gives a key that does not exist a series.
pub(super) fn put_new(
    lookup: &Lookup<'_>,
    locked: &mut Locked<'_, '_>,
    key: &Key<'_>,
    series: &Series,
) -> Outcome {
    lookup.bound(series.image_len(), MAX_COPY)?;
    Ok(locked.put(key, series.meta(Meta::default()), &series.encode())?)
}

/// `TS.CREATE key [options] [LABELS [label value ...]]`
pub(super) fn create(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let series = new_series(&Definition::new(&args[2..]))?;
    let key = ctx.key(args[1]);
    let lookup = Lookup::new(ctx);
    let mut locked = ctx.access.acquire(&key)?;
    if locked.exists(&key)? {
        return Err(Fault::error("ERR TSDB: key already exists"));
    }
    put_new(&lookup, &mut locked, &key, &series)?;
    ctx.events.note(Class::Module, "ts.create", &key);
    ctx.reply.ok();
    Ok(())
}

/// `TS.ALTER key [options] [LABELS [label value ...]]`
pub(super) fn alter(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let definition = Definition::new(&args[2..]);
    let labels = definition.labels()?;
    definition.settings(Settings::default())?;
    ctx.bound(labels.as_ref().map_or(0, |it| it.as_bytes().len()), MAX_COPY)?;
    let key = ctx.key(args[1]);
    let lookup = Lookup::new(ctx);
    let mut changes = Changes::new(Links::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    existing(locked.peek(&key)?)?;
    let at = changes.include(&lookup, &mut locked, &key)?.ok_or(NO_KEY)?;
    let old = *changes.series(at).settings();
    // Redis cannot change the encoding either.
    let settings = Settings { is_compressed: old.is_compressed, ..definition.settings(old)? };
    let labels = labels.unwrap_or_else(|| changes.series(at).labels().clone());
    changes.edit(&lookup, &mut locked, |changes, reading| {
        Ok(changes.editor(at).define(settings, labels.clone(), reading)?)
    })?;
    changes.note("ts.alter", at);
    changes.commit(&mut locked, ctx.events, Vec::new())?;
    ctx.reply.ok();
    Ok(())
}
