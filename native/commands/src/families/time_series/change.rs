//! Changes several series in one write: those that a command names, and their rules' destinations.

use std::collections::{BTreeMap, BTreeSet};

use ferric_engine::{Keep, Key, Locked, Meta};
use ferric_values::ValueChange;
use ferric_values::page::PageFault;
use ferric_values::time_series::{Derived, Editor, Name, Reading, Series};
use smallvec::SmallVec;

use super::links::{Links, is_series, permit};
use super::{MAX_SAMPLES, reading};
use crate::context::{Args, Caller, Context};
use crate::fault::{Fault, Outcome};
use crate::notifications::{Class, Events};
use crate::stored::{Lookup, commit};

/// Each series adds the time of decoding so many samples to the work that is done under the locks.
const SAMPLES_PER_SERIES: usize = 64;

#[derive(Clone)]
struct Member {
    name: Name,
    meta: Meta,
    has_new_expiry: bool,
    editor: Editor,
}

/// Snapshots of locked series, with their changes so far.
#[derive(Clone)]
pub(super) struct Changes {
    links: Links,
    members: Vec<Member>,
    by_name: BTreeMap<Name, usize>,
    /// Keyspace events, with the index of their series.
    events: Vec<(&'static str, usize)>,
    /// The series whose rules have yet to be corrected for late samples.
    pub unsettled: BTreeSet<usize>,
}

impl Changes {
    pub(super) fn new(links: Links) -> Changes {
        let (members, by_name, events, unsettled) = Default::default();
        Changes { links, members, by_name, events, unsettled }
    }

    /// The index of a key's series, which is added if necessary. `None` if it has none.
    pub(super) fn include(
        &mut self,
        lookup: &Lookup<'_>,
        locked: &mut Locked<'_, '_>,
        key: &Key<'_>,
    ) -> Result<Option<usize>, Fault> {
        if let Some(at) = self.by_name.get(key.bytes) {
            return Ok(Some(*at));
        } else if !is_series(locked, key)? {
            return Ok(None);
        }
        let Some(entry) = lookup.modify(locked, key)? else { return Ok(None) };
        let name = Name::from(key.bytes);
        let editor = Editor::new(Series::of(entry)?.into_owned());
        self.by_name.insert(name.clone(), self.members.len());
        self.members.push(Member { name, meta: entry.meta, has_new_expiry: false, editor });
        Ok(Some(self.members.len() - 1))
    }

    /// Removes the links of a series that are not in force, and adds the destinations of the
    /// others. Their keys must be [locked](Links::lock).
    pub(super) fn follow_links(
        &mut self,
        lookup: &Lookup<'_>,
        locked: &mut Locked<'_, '_>,
        at: usize,
    ) -> Outcome {
        let Member { name, editor, .. } = &self.members[at];
        if editor.series().links().next().is_none() {
            return Ok(());
        }
        let name = name.clone();
        let series = editor.series().clone();
        for step in self.links.removals(locked, (&name, &series))? {
            self.editor(at).take_step(step)?;
        }
        for rule in 0..self.series(at).rules().len() {
            let destination = self.series(at).rules()[rule].destination.clone();
            let key = self.links.key(locked, &destination);
            self.include(&lookup.again(), locked, &key)?;
        }
        Ok(())
    }

    /// [`Changes::follow_links`] before the series's samples change, if the user may do that.
    pub(super) fn prepare_rules(
        &mut self,
        lookup: &Lookup<'_>,
        locked: &mut Locked<'_, '_>,
        (caller, args): (&dyn Caller, Args<'_>),
        at: usize,
    ) -> Outcome {
        self.follow_links(lookup, locked, at)?;
        let mut rules = self.series(at).rules().iter();
        rules.try_for_each(|rule| permit(caller, args, &rule.destination, true))
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn series(&self, at: usize) -> &Series {
        self.members[at].editor.series()
    }

    pub(super) fn editor(&mut self, at: usize) -> &mut Editor {
        &mut self.members[at].editor
    }

    pub(super) fn note(&mut self, event: &'static str, at: usize) {
        self.events.push((event, at));
    }

    /// Makes the changes that the rules of a series have derived.
    pub(super) fn derive(&mut self, at: usize, reading: &mut Reading<'_>) -> Result<(), PageFault> {
        for (name, change) in self.editor(at).take_derived() {
            let destination = self.by_name[&name];
            self.editor(destination).derive(change, reading)?;
            if matches!(change, Derived::Closed(_)) {
                self.note("ts.add:dest", destination);
            }
        }
        Ok(())
    }

    /// Makes the corrections that late samples have left open.
    pub(super) fn settle(&mut self, reading: &mut Reading<'_>) -> Result<(), PageFault> {
        while let Some(at) = self.unsettled.pop_first() {
            self.editor(at).settle(reading)?;
            self.derive(at, reading)?;
        }
        Ok(())
    }

    /// Runs `work`, which may read the pages of all its series. It is first tried under the locks.
    pub(super) fn edit<R>(
        &mut self,
        lookup: &Lookup<'_>,
        locked: &mut Locked<'_, '_>,
        work: impl Fn(&mut Changes, &mut Reading<'_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        let unchanged = lookup.is_long().then(|| self.clone());
        let mut pages = locked.page_reader();
        let max_samples = MAX_SAMPLES + SAMPLES_PER_SERIES * self.len();
        let outcome = work(self, &mut Reading::new(&mut pages, max_samples));
        let Some(unchanged) = unchanged.filter(|_| matches!(outcome, Err(Fault::Rerun(_)))) else {
            locked.note_pages(&pages);
            return outcome;
        };
        drop(pages);
        *self = unchanged;
        let names: Vec<Name> = self.members.iter().map(|it| it.name.clone()).collect();
        let keys: Vec<Key<'_>> = names.iter().map(|name| self.links.key(locked, name)).collect();
        let mut pages = locked.blocking_page_reader();
        locked.suspend(&keys, Keep::Keys, move || work(self, &mut reading(lookup, &mut pages)))?
    }

    /// Writes all changes after `first`, and records the events.
    pub(super) fn commit(
        self,
        locked: &mut Locked<'_, '_>,
        events: &Events<'_>,
        first: Vec<(Key<'_>, ValueChange)>,
    ) -> Outcome {
        let names: Vec<Name> = self.members.iter().map(|it| it.name.clone()).collect();
        let keys: Vec<Key<'_>> = names.iter().map(|name| self.links.key(locked, name)).collect();
        let mut changes = first;
        for (Member { meta, has_new_expiry, editor, .. }, key) in
            self.members.into_iter().zip(&keys)
        {
            let meta = editor.series().meta(meta);
            if editor.has_redefined() {
                locked.announce(key);
            }
            let delta = SmallVec::from_vec(editor.into_delta());
            if !delta.is_empty() || has_new_expiry {
                changes.push((*key, ValueChange::Patch { meta, delta }));
            }
        }
        if !changes.is_empty() {
            commit(locked, &changes)?;
        }
        self.events.iter().for_each(|(event, at)| events.note(Class::Module, event, &keys[*at]));
        Ok(())
    }
}

/// Applies another store's delta to its copy of a series, without running the rules. Returns false
/// if the key has no series.
///
/// # Errors
/// The delta does not fit, or the command has to run again.
pub fn repeat<C: Caller + ?Sized>(
    ctx: &mut Context<'_, '_, C>,
    key: Key<'_>,
    expiry_ms: u64,
    delta: &[u8],
) -> Result<bool, Fault> {
    let lookup = Lookup::new(ctx);
    let mut changes = Changes::new(Links::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let Some(at) = changes.include(&lookup, &mut locked, &key)? else { return Ok(false) };
    let member = &mut changes.members[at];
    member.has_new_expiry = std::mem::replace(&mut member.meta.expiry_ms, expiry_ms) != expiry_ms;
    changes.edit(&lookup, &mut locked, |changes, reading| {
        Ok(changes.editor(at).repeat(delta, reading)?)
    })?;
    changes.commit(&mut locked, ctx.events, Vec::new()).map(|()| true)
}
