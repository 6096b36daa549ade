//! Values whose newest root cannot be read. Each gets an older root if that is recent enough, and
//! is otherwise rebuilt from the pages that the store has not deleted.

use ferric_runtime::random::HashSet;

use super::{Copier, Root, write_failed};
use crate::format::error::OpenError;
use crate::format::meta::Meta;
use crate::keyspace::object::Object;
use crate::keyspace::paged::PageId;
use crate::store::pages::{Draft, keys};
use crate::tools::report::KeyLoss;

/// An older root is kept if it lacks at most the family's pages divided by this, or the minimum.
/// Unlike the pages, it is a state that existed, and has what was not in pages yet.
const MISSING_DIVISOR: usize = 8;
const MIN_MISSING_PAGES: usize = 2;

/// A value whose newest root cannot be read.
pub(super) struct Rootless {
    /// That of its newest record.
    pub meta: Meta,
    /// The newest root that can be read, if there is one.
    pub older: Option<Root>,
}

impl Copier<'_, '_> {
    /// Writes the best version of such a value, once all pages and other values are written.
    pub(super) fn write_rootless(
        &mut self,
        (space, key): (u32, Vec<u8>),
        Rootless { meta, older }: Rootless,
    ) -> Result<(), OpenError> {
        let number = self.numbering.number(space).filter(|number| *number < self.numbering.count);
        let Some(number) = number else { return Ok(()) };
        let changes = self.report.changed.iter();
        let mut changes = changes.filter(|it| it.space == Some(number) && it.key == key);
        if older.is_none() && !changes.any(|it| it.loss == KeyLoss::Dropped) {
            // It has reverted to a version without pages.
            return Ok(());
        }
        let rebuilt = match self.family_to_rebuild(&key, older.as_ref()) {
            Some(family) => self.rebuild(&key, meta.kind, family)?,
            None => None,
        };
        let Some(object) = rebuilt else {
            return older.map_or(Ok(()), |older| self.write_intact_part(older));
        };
        let kept = object.paged().map_or(0, |it| it.element_count());
        self.report.changed.retain(|it| it.space != Some(number) || it.key != key);
        self.note_change(space, &key, KeyLoss::Rebuilt { kept });
        self.write_image(&Root { space, key, meta, object })
    }

    fn family_to_rebuild(&self, key: &[u8], older: Option<&Root>) -> Option<u64> {
        // Another database may have a key of the same name.
        let is_free = |family| !self.used_families.contains(&(family, key.to_vec()));
        let older = older.and_then(|root| root.object.paged());
        let known = older.map(|it| it.footprint().family).filter(|family| *family != 0);
        let family = known.or_else(|| self.families.newest_of(key, is_free))?;
        let Some(older) = older else { return Some(family) };
        let mut named = Vec::new();
        older.page_numbers(&mut named);
        let (named, live) =
            (named.into_iter().collect::<HashSet<_>>(), self.families.pages(family));
        let missing = live.iter().filter(|page| !named.contains(&page.number)).count();
        (missing > (live.len() / MISSING_DIVISOR).max(MIN_MISSING_PAGES)).then_some(family)
    }

    /// A root with the contents of a family, whose pages are written. `None` if it would be empty.
    fn rebuild(
        &mut self,
        key: &[u8],
        kind: u8,
        family: u64,
    ) -> Result<Option<Box<dyn Object>>, OpenError> {
        let (core, layout) = (self.engine.core(), self.layout);
        let pages = self.families.pages(family).iter().filter_map(move |page| {
            Some((PageId { family, number: page.number }, layout.record(page.record)?.1))
        });
        let Some(empty) = self.codec.empty_root(kind) else {
            let Some(root) = self.codec.root_of_pages(kind, &mut pages.clone()) else {
                return Ok(None);
            };
            if let Some(holder) = core.holder_key(family, key) {
                self.write(core.page_space(), &holder, Meta::default(), &[])?;
            }
            for (id, page) in pages {
                self.write(core.page_space(), &keys::of_page(id), Meta::default(), &page)?;
            }
            return Ok(Some(root));
        };
        let mut draft = Draft::new(core, key, empty, 0).map_err(write_failed)?;
        for (_, page) in pages {
            let root = draft.root().paged();
            match root.and_then(|root| root.replay_page(kind, &page, &mut draft.reader())) {
                Some(delta) => draft.apply(&delta).map_err(write_failed)?,
                None => self.report.unreadable += 1,
            }
        }
        draft.finish().map_err(write_failed)?;
        let is_empty = draft.root().paged().is_none_or(|root| root.element_count() == 0);
        Ok(draft.root().snapshot().filter(|_| !is_empty))
    }
}
