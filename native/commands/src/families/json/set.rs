//! JSON.SET, JSON.MSET and JSON.MERGE.

use std::collections::BTreeMap;

use ferric_engine::{Key, Locked, Meta};
use ferric_values::ValueChange;
use ferric_values::json::path::Budget;
use ferric_values::json::{Document, Draft, Json, MAX_DEPTH, MemberTable, Step};
use ferric_values::pattern::is_option;

use super::edit::{PathMatch, each, edit};
use super::{
    Limit, NO_KEY, Parser, PathArg, budget, json_only, limit_growth, parse_value, wrong_arity,
};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, commit, commit_as};

const NOT_AT_ROOT: Fault = Fault::error("ERR new objects must be created at the root");

/// The condition of JSON.SET.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Always,
    /// NX
    Missing,
    /// XX
    Present,
}

fn condition(args: Args<'_>) -> Result<Condition, Fault> {
    let mut condition = Condition::Always;
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        condition = match condition {
            Condition::Always if is_option(arg, "NX") => Condition::Missing,
            Condition::Always if is_option(arg, "XX") => Condition::Present,
            _ if is_option(arg, "FORMAT") => {
                let format = args.next().ok_or(SYNTAX)?;
                if !is_option(format, "STRING") && !is_option(format, "JSON") {
                    return Err(SYNTAX);
                }
                condition
            }
            _ => return Err(SYNTAX),
        };
    }
    Ok(condition)
}

/// The keyspace event of JSON.SET.
const JSON_SET: (Class, &str) = (Class::Module, "json.set");

/// `JSON.SET key path value [NX | XX] [FORMAT format]`
pub(super) fn set(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let path = PathArg::parse(args[2])?;
    let condition = condition(&args[4..])?;
    let value = Parser::default().parse(ctx, args[3], path.path.is_root())?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let (mut budget, limit) = (budget(ctx), Limit::new(ctx.long));
    let mut locked = ctx.access.acquire(&key)?;
    let held = lookup.modify_as::<Document>(&mut locked, &key).map_err(json_only)?;
    let forbidden = if held.is_some() { Condition::Missing } else { Condition::Present };
    let change = match held {
        None if !path.path.is_root() && condition != forbidden => return Err(NOT_AT_ROOT),
        _ if path.path.is_root() && condition != forbidden => {
            Some(replacement(value, held.map(|held| held.meta)))
        }
        Some(held) if !path.path.is_root() => {
            let target = Target { path: &path, limit, condition };
            let (delta, done) = held.view.with(|root| {
                let mut draft = target.draft(root, &mut budget)?;
                let done = target.set(&mut draft, root, &value, &mut budget)?;
                Ok::<_, Fault>((draft.into_delta(), done))
            })??;
            limit_growth(&lookup, held.view, &delta)?;
            if !done {
                ctx.reply.null();
                return if delta.is_empty() {
                    Ok(())
                } else {
                    let change = held.change(held.meta, &delta, 1)?;
                    commit_as(&mut locked, ctx.events, JSON_SET, key, change)
                };
            }
            Some(held.change(held.meta, &delta, 1)?)
        }
        _ => None,
    };
    let Some(change) = change else {
        ctx.reply.null();
        return Ok(());
    };
    ctx.reply.ok();
    commit_as(&mut locked, ctx.events, JSON_SET, key, change)
}

/// Replaces a whole document. The key keeps its expiry, as when a part is set.
fn replacement(value: Json, held: Option<Meta>) -> ValueChange {
    ValueChange::put(&Document::new(value), 0, held.map_or(0, |meta| meta.expiry_ms))
}

/// Which values of a document are to be set.
struct Target<'p> {
    path: &'p PathArg<'p>,
    limit: Limit,
    condition: Condition,
}

impl Target<'_> {
    fn draft(&self, root: &Json, budget: &mut Budget) -> Result<Draft, Fault> {
        if self.path.path.is_disjoint() {
            return Ok(Draft::new());
        }
        budget.allows(root)?;
        Ok(Draft::dependent(root.clone()))
    }

    /// Sets the path's matches, or adds a member. Returns false if any of that was not possible.
    fn set(
        &self,
        draft: &mut Draft,
        root: &Json,
        value: &Json,
        budget: &mut Budget,
    ) -> Result<bool, Fault> {
        let depth = value.depth();
        let condition = self.condition;
        let path = &self.path.path;
        let set = each(draft, root, path, budget, self.limit, |draft, budget, place| {
            if condition == Condition::Missing || place.location.len() + depth > MAX_DEPTH {
                return Ok(false);
            }
            budget.allows(place.value)?;
            draft.put(place.location, value);
            Ok(true)
        })?;
        if !set.is_empty() {
            return Ok(set.into_iter().all(|set| set));
        }
        if condition == Condition::Present {
            return Ok(false);
        }
        self.add(draft, root, value, budget)
    }

    /// RedisJSON's MSET evaluates all paths before it sets anything, and skips locations that no
    /// longer exist afterwards.
    fn set_as_found_in(
        &self,
        original: &Json,
        (draft, root): (&mut Draft, &Json),
        value: &Json,
        budget: &mut Budget,
    ) -> Outcome {
        let path = &self.path.path;
        let matches = path.find(original, budget)?;
        for location in matches.locations() {
            if location.len() + value.depth() <= MAX_DEPTH && draft.at(root, &location).is_some() {
                draft.put(&location, value);
                self.limit.check_draft(draft)?;
            }
        }
        let has_parent = !path.find_parents(original, budget)?.is_empty();
        let is_still_new = path.find(&draft.root(root).clone(), budget)?.is_empty();
        if matches.is_empty() && has_parent && is_still_new {
            self.add(draft, root, value, budget)?;
        }
        Ok(())
    }

    /// Adds a member, if the path leads to an object that does not have it.
    fn add(
        &self,
        draft: &mut Draft,
        root: &Json,
        value: &Json,
        budget: &mut Budget,
    ) -> Result<bool, Fault> {
        let path = &self.path.path;
        if !path.is_static() {
            return Err(Fault::error("ERR wrong static path"));
        }
        let root = draft.root(root).clone();
        let parents = path.find_parents(&root, budget)?;
        let Some((parent, mut location)) = parents.values().zip(parents.locations()).next() else {
            return Ok(false);
        };
        let name = path.last_name().ok_or(Fault::error("ERR array index out of range"))?;
        location.push(Step::Name(name));
        if !matches!(parent, Json::Object(_)) || location.len() + value.depth() > MAX_DEPTH {
            return Ok(false);
        }
        draft.put(&location, value);
        Ok(true)
    }
}

/// `JSON.MSET key path value [key path value ...]`
pub(super) fn mset(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (triplets, rest) = args[1..].as_chunks::<3>();
    if !rest.is_empty() {
        return Err(wrong_arity(ctx.name));
    }
    ctx.bound(triplets.len(), MAX_KEYS)?;
    ctx.bound(args.iter().map(|arg| arg.len()).sum(), super::MAX_TEXT)?;
    let mut by_key: BTreeMap<&[u8], Vec<(PathArg<'_>, Json)>> = BTreeMap::new();
    let mut parser = Parser::default();
    for [name, path, value] in triplets {
        let path = PathArg::parse(path)?;
        let value = parser.parse(ctx, value, path.path.is_root())?;
        by_key.entry(name).or_default().push((path, value));
    }
    let settings: Vec<_> =
        by_key.into_iter().map(|(name, settings)| (ctx.key(name), settings)).collect();
    let keys: Vec<Key<'_>> = settings.iter().map(|(key, _)| *key).collect();
    let (lookup, mut budget, limit) = (Lookup::new(ctx), budget(ctx), Limit::new(ctx.long));
    let mut locked = ctx.access.acquire_all(&keys)?;
    let (mut changes, mut all_done) = (Vec::with_capacity(keys.len()), true);
    for (key, settings) in settings {
        let (change, done) = set_many(&mut locked, lookup, key, settings, &mut budget, limit)?;
        changes.extend(change.map(|change| (key, change)));
        all_done &= done;
    }
    if all_done {
        ctx.reply.ok();
    } else {
        ctx.reply.null();
    }
    commit(&mut locked, &changes)?;
    changes.iter().for_each(|(key, _)| ctx.events.note(Class::Module, "json.mset", key));
    Ok(())
}

/// The change to one key of JSON.MSET, and whether all its values could be set.
fn set_many(
    locked: &mut Locked<'_, '_>,
    lookup: Lookup<'_>,
    key: Key<'_>,
    settings: Vec<(PathArg<'_>, Json)>,
    budget: &mut Budget,
    limit: Limit,
) -> Result<(Option<ValueChange>, bool), Fault> {
    let held = lookup.modify_as::<Document>(locked, &key).map_err(json_only)?;
    let mut root = held.as_ref().map(|held| held.view.to_json()).transpose()?;
    let (mut draft, mut replaced, mut all_done) = (None, false, true);
    let several = settings.len() > 1;
    let original = root.clone().filter(|_| several && budget.dialect.is_module());
    for (path, value) in settings {
        if path.path.is_root() {
            (root, draft, replaced) = (Some(value), None, true);
            continue;
        }
        let root = root.as_ref().ok_or(NOT_AT_ROOT)?;
        let target = Target { path: &path, limit, condition: Condition::Always };
        let draft = match &mut draft {
            Some(draft) => draft,
            none if several || !path.path.is_disjoint() => {
                budget.allows(root)?;
                none.insert(Draft::dependent(root.clone()))
            }
            none => none.insert(Draft::new()),
        };
        match &original {
            Some(original) => target.set_as_found_in(original, (draft, root), &value, budget)?,
            None => all_done &= target.set(draft, root, &value, budget)?,
        }
    }
    let change = match (held, root, draft) {
        (held, Some(root), draft) if replaced => {
            let root = draft.map_or(root.clone(), |draft| draft.root(&root).clone());
            Some(replacement(root, held.map(|held| held.meta)))
        }
        (Some(held), _, Some(draft)) if !draft.is_empty() => {
            let delta = draft.into_delta();
            limit_growth(&lookup, held.view, &delta)?;
            Some(held.change(held.meta, &delta, 1)?)
        }
        _ => None,
    };
    Ok((change, all_done))
}

/// `JSON.MERGE key path value`
pub(super) fn merge(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args.len() > 4 {
        return Err(wrong_arity(ctx.name));
    }
    let path = PathArg::parse(args[2])?;
    let patch = parse_value(ctx, args[3])?;
    // Unlike RFC 7396, RedisJSON keeps the nulls of a patch that has no existing value to apply to.
    let keeps_nulls = ctx.caller.json_dialect().is_module();
    let created = || if keeps_nulls { patch.clone() } else { without_nulls(&patch) };
    let key = ctx.key(args[1]);
    if path.path.is_root() {
        let (lookup, mut locked) = (Lookup::new(ctx), ctx.access.acquire(&key)?);
        let held = lookup.modify_as::<Document>(&mut locked, &key).map_err(json_only)?;
        if held.is_none() {
            ctx.reply.ok();
            let event = (Class::Module, "json.merge");
            return commit_as(&mut locked, ctx.events, event, key, replacement(created(), None));
        }
    }
    let depth = patch.depth();
    let limit = Limit::new(ctx.long);
    let outcome = edit(ctx, args[1], NO_KEY, |edit| {
        let merged = edit.each(&path.path, |draft, budget, place| {
            if place.location.len() + depth > MAX_DEPTH {
                return Ok(false);
            }
            budget.allows(place.value)?;
            merge_into(draft, &place, &patch);
            Ok(true)
        })?;
        let done = if merged.is_empty() {
            let target = Target { path: &path, limit, condition: Condition::Always };
            target.add(&mut edit.draft, edit.root, &created(), &mut edit.budget)?
        } else {
            merged.into_iter().all(|merged| merged)
        };
        if done {
            edit.reply.ok();
        } else {
            edit.reply.null();
        }
        Ok(true)
    });
    outcome.map_err(|fault| if fault == NO_KEY { NOT_AT_ROOT } else { fault })
}

/// Merges a patch into a value (RFC 7396, §2).
fn merge_into(draft: &mut Draft, place: &PathMatch<'_>, patch: &Json) {
    let (Json::Object(patch), Json::Object(members)) = (patch, place.value) else {
        draft.put(place.location, &without_nulls(patch));
        return;
    };
    for (name, patch) in patch.iter() {
        let mut location = place.location.to_vec();
        location.push(Step::Name(name));
        match (patch, members.get(name)) {
            (Json::Null, Some(_)) => draft.remove(&location),
            (Json::Null, None) => (),
            (patch, Some(value)) => {
                merge_into(draft, &PathMatch { location: &location, value }, patch);
            }
            (patch, None) => draft.put(&location, &without_nulls(patch)),
        }
    }
}

/// The result of applying a patch to a missing value: null members of its objects are dropped.
fn without_nulls(patch: &Json) -> Json {
    let Json::Object(members) = patch else { return patch.clone() };
    let mut kept = MemberTable::default();
    for (name, value) in members.iter().filter(|(_, value)| !matches!(value, Json::Null)) {
        kept.insert(name, without_nulls(value));
    }
    Json::Object(kept.into())
}
