//! Deleting entries with regard to the groups that refer to them: XDELEX and XACKDEL.

use std::collections::BTreeSet;

use ferric_engine::PageSource;
use ferric_values::Collection;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;
use ferric_values::stream::{Delta, Fetched, Id, Stream};

use super::ids::parse;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, commit_as, tend};

/// The replies for an ID.
const NOT_FOUND: i64 = -1;
const DELETED: i64 = 1;
const REFERENCED: i64 = 2;

/// How to treat the groups' references to an entry that is being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum References {
    /// KEEPREF: it stays pending.
    Keep,
    /// DELREF: it is no longer pending in any group.
    Delete,
    /// ACKED: it is only deleted if every group has read and acknowledged it.
    Respect,
}

impl References {
    /// The option with this name, if any.
    pub fn parse(arg: &[u8]) -> Option<References> {
        let names = [("KEEPREF", Self::Keep), ("DELREF", Self::Delete), ("ACKED", Self::Respect)];
        names.into_iter().find(|(name, _)| is_option(arg, name)).map(|(_, option)| option)
    }
}

/// Parses `[KEEPREF | DELREF | ACKED] IDS count id [id ...]`, in any order.
fn parse_options(mut args: Args<'_>) -> Result<(References, Args<'_>), Fault> {
    const MISMATCH: Fault =
        Fault::error("ERR The `numids` parameter must match the number of arguments");
    let (mut references, mut ids) = (None, None);
    while let [arg, rest @ ..] = args {
        args = match (References::parse(arg), rest) {
            (Some(option), _) if references.is_none() => {
                references = Some(option);
                rest
            }
            (None, [count, rest @ ..]) if is_option(arg, "IDS") => {
                let count = parse_i64(count).filter(|count| *count > 0);
                let count =
                    count.ok_or(Fault::error("ERR Number of IDs must be a positive integer"))?;
                let (listed, rest) = rest.split_at_checked(count as usize).ok_or(MISMATCH)?;
                ids = Some(listed);
                rest
            }
            _ => return Err(SYNTAX),
        };
    }
    let ids = ids.ok_or(Fault::error("ERR IDS option is required"))?;
    Ok((references.unwrap_or(References::Keep), ids))
}

/// `XDELEX key [KEEPREF | DELREF | ACKED] IDS count id [id ...]`
pub fn xdelex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    delete(ctx, args[1], None, &args[2..])
}

/// `XACKDEL key group [KEEPREF | DELREF | ACKED] IDS count id [id ...]`
pub fn xackdel(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    delete(ctx, args[1], Some(args[2]), &args[3..])
}

/// Deletes entries; with a group, those that are pending in it, after acknowledging them.
fn delete(ctx: &mut Context<'_, '_>, key: &[u8], group: Option<&[u8]>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(key), Lookup::new(ctx));
    lookup.bound(args.len(), MAX_KEYS)?;
    let mut locked = ctx.access.acquire(&key)?;
    if group.is_some() {
        lookup.read(&mut locked, &key)?;
    }
    let made = lookup.modify_paged::<Stream, _>(&mut locked, &key, |held, pages| {
        let (references, ids) = parse_options(args)?;
        ctx.reply.array(ids.len());
        let stream = held.as_ref().map(|held| held.view.to_stream()).transpose()?;
        let stream = stream.filter(|stream| group.is_none_or(|name| stream.group(name).is_some()));
        let (Some(held), Some(stream)) = (&held, stream) else {
            ids.iter().for_each(|_| ctx.reply.integer(NOT_FOUND));
            return Ok(None);
        };
        if references != References::Keep {
            lookup.bound(ids.len() * stream.groups().len(), 8 * MAX_KEYS)?;
        }
        let ids = ids.iter().map(|arg| parse(arg)).collect::<Result<Vec<_>, _>>()?;
        let (own, acknowledged, deleted, referenced) = Default::default();
        let mut deletion =
            Deletion { stream: &stream, group, references, own, referenced, acknowledged, deleted };
        deletion.look_up(&ids, pages)?;
        for id in ids {
            ctx.reply.integer(deletion.add(id, pages)?);
        }
        let (delta, count) = deletion.finish(pages)?;
        if delta.is_empty() {
            return Ok(None);
        }
        Ok(Some((held.change(held.meta, delta.as_bytes(), 1)?, count)))
    })?;
    match made {
        None => Ok(()),
        Some((change, 0)) => tend(&mut locked, &[(key, change)]),
        Some((change, _)) => {
            commit_as(&mut locked, ctx.events, (Class::Stream, "xdel"), key, change)
        }
    }
}

/// The decisions made so far. An ID may be named repeatedly.
struct Deletion<'a> {
    stream: &'a Stream,
    group: Option<&'a [u8]>,
    references: References,
    /// The pending entries of `group`.
    own: Option<Fetched<'a>>,
    /// With ACKED, the IDs that a group has not read, or that are pending in another one.
    referenced: BTreeSet<Id>,
    acknowledged: BTreeSet<Id>,
    /// Includes IDs without an entry, which may still be pending.
    deleted: BTreeSet<Id>,
}

impl Deletion<'_> {
    /// Finds the groups' references to the IDs, a group at a time so that each page is read once.
    fn look_up(&mut self, ids: &[Id], pages: &mut dyn PageSource) -> Outcome {
        let own = self.group.and_then(|name| self.stream.group(name));
        self.own = own.map(|group| group.fetch(ids, pages)).transpose()?;
        if self.references != References::Respect {
            return Ok(());
        }
        for (name, group) in self.stream.groups() {
            let is_other = self.group != Some(&**name);
            let fetched = is_other.then(|| group.fetch(ids, pages)).transpose()?;
            let is_pending = |id| fetched.as_ref().is_some_and(|it| it.get(id).is_some());
            self.referenced.extend(ids.iter().filter(|&&id| group.last < id || is_pending(id)));
        }
        Ok(())
    }

    /// Decides about an ID, and returns the reply for it.
    fn add(&mut self, id: Id, pages: &mut dyn PageSource) -> Result<i64, Fault> {
        if let Some(own) = &self.own
            && (own.get(id).is_none() || !self.acknowledged.insert(id))
        {
            return Ok(NOT_FOUND);
        }
        if self.referenced.contains(&id) {
            return Ok(REFERENCED);
        }
        let is_first = self.deleted.insert(id);
        let is_found = self.group.is_some()
            || is_first && self.stream.view().with_entry(id, pages, |_| ())?.is_some();
        Ok(if is_found { DELETED } else { NOT_FOUND })
    }

    /// The change, and how many entries it deletes.
    fn finish(self, pages: &mut dyn PageSource) -> Result<(Delta, usize), Fault> {
        let deleted = Vec::from_iter(self.deleted);
        let (mut delta, count) = self.stream.view().delete(&deleted, pages)?;
        if self.references == References::Delete {
            self.stream.dereference(&deleted, pages, &mut delta)?;
        } else if let Some((name, own)) = self.group.zip(self.own)
            && !self.acknowledged.is_empty()
        {
            delta.group(name);
            own.unpage_all(&mut delta);
            delta.acknowledge(&Vec::from_iter(self.acknowledged));
        }
        Ok((delta, count))
    }
}
