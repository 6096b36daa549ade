//! JSON.DEL (JSON.FORGET) and JSON.CLEAR.

use ferric_values::ValueChange;
use ferric_values::json::{Document, Json, Location};

use super::arrays::ELEMENTS_PER_STEP;
use super::edit::{Edit, edit};
use super::{NO_KEY, PathArg, event, json_only, wrong_arity};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, commit_as};

/// `JSON.DEL key [path]`
pub(super) fn del(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let path = PathArg::at(args, 2)?;
    if path.path.is_root() {
        return delete_key(ctx, args[1]);
    }
    let outcome = edit(ctx, args[1], NO_KEY, |edit| {
        let found = edit.outermost(&path)?;
        for location in found.iter().rev() {
            edit.draft.remove(location);
        }
        edit.reply.integer(found.len() as i64);
        let of_root = found.iter().filter(|location| location.len() == 1).count();
        // If the document becomes empty, its key is deleted.
        Ok(of_root == 0 || of_root < len(edit.root) || edit.budget.dialect.keeps_empty_documents())
    });
    if outcome == Err(NO_KEY) {
        ctx.reply.integer(0);
        return Ok(());
    }
    outcome
}

fn delete_key(ctx: &mut Context<'_, '_>, name: &[u8]) -> Outcome {
    let (key, lookup) = (ctx.key(name), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let exists = lookup.modify_as::<Document>(&mut locked, &key).map_err(json_only)?.is_some();
    ctx.reply.integer(i64::from(exists));
    if !exists {
        return Ok(());
    }
    commit_as(&mut locked, ctx.events, event(ctx.name), key, ValueChange::Delete)
}

fn len(value: &Json) -> usize {
    match value {
        Json::Array(elements) => elements.len(),
        Json::Object(members) => members.len(),
        _ => 0,
    }
}

impl<'e> Edit<'e> {
    /// The locations of the matches that no other match contains, ordered so that removing them
    /// from last to first shifts none of the rest.
    fn outermost(&mut self, path: &PathArg<'_>) -> Result<Vec<Location<'e>>, Fault> {
        let matches = path.path.find(self.root, &mut self.budget)?;
        for value in matches.values() {
            self.budget.allows(value)?;
        }
        let mut found: Vec<Location<'e>> = matches.locations().collect();
        found.sort_unstable();
        found.dedup_by(|inner, outer| inner.starts_with(outer));
        self.spend_on_moves(&found)?;
        Ok(found)
    }

    /// Charges the budget for shifting elements after removals, once per array.
    fn spend_on_moves(&mut self, removed: &[Location<'_>]) -> Result<(), Fault> {
        let mut before = None;
        for location in removed {
            let parent = location.split_last().map(|(_, parent)| parent);
            if parent != before
                && let Some(Json::Array(elements)) =
                    parent.and_then(|parent| self.draft.at(self.root, parent))
            {
                self.budget.spend(elements.len() / ELEMENTS_PER_STEP)?;
            }
            before = parent;
        }
        Ok(())
    }
}

/// `JSON.CLEAR key [path]`
pub(super) fn clear(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args.len() > 3 {
        return Err(wrong_arity(ctx.name));
    }
    let path = PathArg::at(args, 2)?;
    edit(ctx, args[1], NO_KEY, |edit| {
        let cleared = edit.each(&path.path, |draft, budget, place| {
            let Some(empty) = cleared(place.value) else { return Ok(false) };
            budget.allows(place.value)?;
            draft.put(place.location, &empty);
            Ok(true)
        })?;
        let count = cleared.into_iter().filter(|cleared| *cleared).count();
        edit.reply.integer(count as i64);
        Ok(true)
    })
}

/// The cleared form of a value; `None` if clearing does not change it.
fn cleared(value: &Json) -> Option<Json> {
    match value {
        Json::Array(elements) if !elements.is_empty() => Some(Json::array(Vec::new())),
        Json::Object(members) if !members.is_empty() => Some(Json::Object(Default::default())),
        Json::Integer(0) => None,
        Json::Double(number) if *number == 0.0 => None,
        Json::Integer(_) | Json::Unsigned(_) | Json::Double(_) => Some(Json::Integer(0)),
        _ => None,
    }
}
