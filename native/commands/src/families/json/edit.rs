//! Changing one document.

use std::cmp::Reverse;

use ferric_resp::Encoder;
use ferric_values::json::path::{Budget, Path};
use ferric_values::json::{Document, Draft, Json, Step};

use super::{Limit, budget, event, json_only, limit_growth};
use crate::context::Context;
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, commit_as};

/// A document that is being changed.
pub(super) struct Edit<'e> {
    pub(super) root: &'e Json,
    pub(super) budget: Budget,
    pub(super) reply: &'e mut Encoder,
    pub(super) draft: Draft,
    limit: Limit,
}

/// Changes an existing document. `decide` replies and drafts the change. It returns false if the
/// key is to be deleted.
pub(super) fn edit(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    missing: Fault,
    decide: impl FnOnce(&mut Edit<'_>) -> Result<bool, Fault>,
) -> Outcome {
    let (key, lookup) = (ctx.key(name), Lookup::new(ctx));
    let (budget, limit) = (budget(ctx), Limit::new(ctx.long));
    let mut locked = ctx.access.acquire(&key)?;
    let held = lookup.modify_as::<Document>(&mut locked, &key).map_err(json_only)?;
    let held = held.ok_or(missing)?;
    let reply = &mut *ctx.reply;
    let (delta, stays) = held.view.with(|root| {
        let mut edit = Edit { root, budget, reply, draft: Draft::new(), limit };
        let stays = decide(&mut edit)?;
        Ok::<_, Fault>((edit.draft.into_delta(), stays))
    })??;
    if delta.is_empty() && stays {
        return Ok(());
    }
    if matches!(ctx.name, "json.arrappend" | "json.arrinsert" | "json.strappend" | "json.merge") {
        limit_growth(&lookup, held.view, &delta)?;
    }
    let change = held.change(held.meta, &delta, usize::from(stays))?;
    commit_as(&mut locked, ctx.events, event(ctx.name), key, change)
}

impl Edit<'_> {
    /// Applies `change` to each match of a path, and returns the results in the path's order.
    ///
    /// Nested matches come before those that contain them. This keeps locations valid, and a value
    /// is changed before it is moved or removed.
    pub(super) fn each<T>(
        &mut self,
        path: &Path,
        change: impl FnMut(&mut Draft, &mut Budget, PathMatch<'_>) -> Result<T, Fault>,
    ) -> Result<Vec<T>, Fault> {
        if !path.is_disjoint() {
            // Up to the whole document may be copied.
            self.budget.allows(self.root)?;
            self.draft = Draft::dependent(self.root.clone());
        }
        each(&mut self.draft, self.root, path, &mut self.budget, self.limit, change)
    }
}

/// A value and where it is.
pub(super) struct PathMatch<'p> {
    pub(super) location: &'p [Step<'p>],
    pub(super) value: &'p Json,
}

/// [`Edit::each`], with a draft that suits the path.
pub(super) fn each<T>(
    draft: &mut Draft,
    root: &Json,
    path: &Path,
    budget: &mut Budget,
    limit: Limit,
    mut change: impl FnMut(&mut Draft, &mut Budget, PathMatch<'_>) -> Result<T, Fault>,
) -> Result<Vec<T>, Fault> {
    let mut results: Vec<Option<T>> = Vec::new();
    each_numbered(draft, root, path, budget, limit, &mut |number, draft, budget, place| {
        results.resize_with(results.len().max(number + 1), || None);
        results[number] = Some(change(draft, budget, place)?);
        Ok(())
    })?;
    Ok(results.into_iter().flatten().collect())
}

/// Changes one match, given its index in the path's order.
type ChangeMatch<'c> = dyn FnMut(usize, &mut Draft, &mut Budget, PathMatch<'_>) -> Outcome + 'c;

/// The non-generic part of [`each`], which is compiled only once.
fn each_numbered(
    draft: &mut Draft,
    root: &Json,
    path: &Path,
    budget: &mut Budget,
    limit: Limit,
    change: &mut ChangeMatch<'_>,
) -> Outcome {
    let root = draft.root(root).clone();
    let matches = path.find(&root, budget)?;
    let mut places: Vec<_> = matches.locations().enumerate().collect();
    if !path.is_disjoint() {
        places.sort_by_key(|(_, location)| Reverse(location.len()));
    }
    for (number, location) in places {
        // A match can be missing only if an earlier change has replaced it.
        let Some(value) = draft.at(&root, &location).cloned() else { continue };
        change(number, draft, budget, PathMatch { location: &location, value: &value })?;
        limit.check_draft(draft)?;
    }
    Ok(())
}
