//! The other ends of a series's rules. A command learns their names only from the value.
//!
//! Each end names the other, and a rule is in force only while both do. So deleting, replacing or
//! restoring one end needs no change of the other.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ferric_engine::{Access, Key, Locked, Op, ReadError};
use ferric_values::Kind;
use ferric_values::time_series::{Name, Rule, Sample, Series, Step, is_linked};

use crate::context::{Args, Caller, Context};
use crate::fault::{Fault, Outcome, Rerun};
use crate::slot::{shard_of, slot_of};

/// How often the links may turn out to have changed before the command starts again.
const MAX_ATTEMPTS: usize = 8;
/// Maximum other ends of a command on a normal scheduler.
const MAX_INLINE_ENDS: usize = 256;

pub(super) const ACROSS_SLOTS: Fault = Fault::error(
    "CROSSSLOT the two keys of a rule need the same slot in a sharded cluster; give them the same \
     hash tag, or remove the rule with TS.DELETERULE",
);

/// Whether a rule from one series to another is in force.
pub fn is_in_force(source: (&[u8], &Series), destination: (&[u8], &Series)) -> bool {
    names_source(destination, source.0) && source.1.rule_for(destination.0).is_some()
}

fn names_source((own, series): (&[u8], &Series), source: &[u8]) -> bool {
    own != source && series.source().is_some_and(|name| **name == *source)
}

/// Whether a series of this key has a rule whose destination has another slot.
pub fn has_rule_across_slots(series: &Series, name: &[u8]) -> bool {
    series.rules().iter().any(|rule| slot_of(&rule.destination) != slot_of(name))
}

/// Refuses a series with such a rule.
///
/// # Errors
/// It has one.
pub fn check_slots(series: &Series, name: &[u8]) -> Outcome {
    if has_rule_across_slots(series, name) { Err(ACROSS_SLOTS) } else { Ok(()) }
}

/// Refuses a key that the user may not read, or else write, through a rule.
pub(super) fn permit(
    caller: &(impl Caller + ?Sized),
    args: Args<'_>,
    name: &[u8],
    writes: bool,
) -> Outcome {
    const DENIED: Fault = Fault::error(
        "NOPERM this user has no permissions to access the key at the other end of a rule",
    );
    if caller.may_use_key(args, name, writes) { Ok(()) } else { Err(DENIED) }
}

/// Finds the keys at the other ends, in the command's database.
#[derive(Clone, Copy)]
pub(super) struct Links {
    db: u16,
    shards: u16,
    is_long: bool,
    pub has_groups: bool,
}

impl Links {
    pub(super) fn new<C: Caller + ?Sized>(ctx: &Context<'_, '_, C>) -> Links {
        let has_groups = ctx.caller.has_groups();
        Links { db: ctx.db, shards: ctx.shards, is_long: ctx.long, has_groups }
    }

    pub(super) fn key<'k>(self, locked: &Locked<'_, '_>, name: &'k [u8]) -> Key<'k> {
        locked.key(self.db, shard_of(name, self.shards), name)
    }

    /// Whether another group may have the one key, if this group has the other. Such a rule is not
    /// in force, or the cluster would not have been split.
    pub(super) fn is_out_of_reach(self, one: &[u8], other: &[u8]) -> bool {
        self.has_groups && slot_of(one) != slot_of(other)
    }

    /// Locks keys together with those that their series name, and brings all of them into memory.
    pub(super) fn lock<R>(
        self,
        access: &mut Access<'_>,
        keys: &[Key<'_>],
        run: impl FnOnce(&mut Locked<'_, '_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        let mut known = BTreeSet::<Name>::new();
        for _ in 0..MAX_ATTEMPTS {
            let key = |name| access.key(self.db, shard_of(name, self.shards), name);
            let ends: Vec<Key<'_>> = known.iter().map(|name| key(name)).collect();
            let mut locked = access.acquire_all(keys.iter().chain(&ends))?;
            load(&mut locked, keys)?;
            let mut unknown = Vec::new();
            for key in keys {
                if let Some(entry) = locked.peek(key)?.filter(|entry| is_linked(entry.meta)) {
                    let series = Series::of(entry)?;
                    unknown.extend(series.links().filter(|it| !known.contains(*it)).cloned());
                }
                if !self.is_long && known.len() + unknown.len() > MAX_INLINE_ENDS {
                    return Err(Fault::Rerun(Rerun::Long));
                }
            }
            if unknown.is_empty() {
                load(&mut locked, &ends)?;
                return run(&mut locked);
            }
            drop(locked);
            known.extend(unknown);
        }
        Err(Fault::Rerun(Rerun::Contended))
    }

    /// The series that one with the key `own` names, if there is one.
    fn other_end<'l>(
        self,
        locked: &'l mut Locked<'_, '_>,
        own: &[u8],
        name: &[u8],
    ) -> Result<Option<Cow<'l, Series>>, Fault> {
        if self.is_out_of_reach(own, name) {
            return Ok(None);
        }
        let key = self.key(locked, name);
        if !is_series(locked, &key)? {
            return Ok(None);
        }
        Ok(locked.peek(&key)?.map(Series::of).transpose()?)
    }

    /// A snapshot of the destination of one of the source's rules, if that is in force.
    pub(super) fn destination(
        self,
        locked: &mut Locked<'_, '_>,
        source: &[u8],
        name: &[u8],
    ) -> Result<Option<Series>, Fault> {
        let found = self.other_end(locked, source, name)?;
        Ok(found.filter(|it| names_source((name, it), source)).map(Cow::into_owned))
    }

    /// A snapshot of the series from which a rule in force derives this one.
    pub(super) fn source(
        self,
        locked: &mut Locked<'_, '_>,
        destination: (&[u8], &Series),
    ) -> Result<Option<Series>, Fault> {
        let Some(name) = destination.1.source() else { return Ok(None) };
        let found = self.other_end(locked, destination.0, name)?;
        Ok(found.filter(|it| is_in_force((name, it), destination)).map(Cow::into_owned))
    }

    /// The steps that remove those of a series's links that are not in force.
    pub(super) fn removals<'s>(
        self,
        locked: &mut Locked<'_, '_>,
        (name, series): (&[u8], &'s Series),
    ) -> Result<Vec<Step<'s>>, Fault> {
        let mut steps = Vec::new();
        if series.source().is_some() && self.source(locked, (name, series))?.is_none() {
            steps.push(Step::SetSource(None));
        }
        for Rule { destination, .. } in series.rules() {
            let found = self.other_end(locked, name, destination)?;
            if !found.is_some_and(|it| names_source((destination, &it), name)) {
                steps.push(Step::RemoveRule(destination));
            }
        }
        Ok(steps)
    }

    /// The result so far of the open bucket of the rule that derives a series.
    pub(super) fn latest(
        self,
        locked: &mut Locked<'_, '_>,
        (caller, args): (&(impl Caller + ?Sized), Args<'_>),
        destination: (&[u8], &Series),
    ) -> Result<Option<Sample>, Fault> {
        let Some((name, source)) = destination.1.source().zip(self.source(locked, destination)?)
        else {
            return Ok(None);
        };
        permit(caller, args, name, false)?;
        Ok(source.rule_for(destination.0).and_then(|rule| rule.latest()))
    }
}

/// Removes the links of a series that are not in force, which have the names of deleted keys.
///
/// # Errors
/// A key cannot be read now, or the store cannot be written.
pub fn remove_dead_links(access: &mut Access<'_>, db: u16, shards: u16, name: &[u8]) -> Outcome {
    let links = Links { db, shards, is_long: true, has_groups: false };
    let key = access.key(db, shard_of(name, shards), name);
    links.lock(access, &[key], |locked| {
        let Some(entry) = locked.peek(&key)?.filter(|it| is_linked(it.meta)) else { return Ok(()) };
        let (meta, series) = (entry.meta, Series::of(entry)?.into_owned());
        let (mut after, mut delta) = (series.clone(), Vec::new());
        for step in links.removals(locked, (name, &series))? {
            step.put(&mut delta);
            after.take_step(step)?;
        }
        if !delta.is_empty() {
            locked.write(&[Op::Patch { key, meta: after.meta(meta), delta: &delta }])?;
        }
        Ok(())
    })
}

pub(super) fn is_series(locked: &mut Locked<'_, '_>, key: &Key<'_>) -> Result<bool, ReadError> {
    Ok(locked.value_info(key)?.is_some_and(|it| it.meta.kind == Kind::TimeSeries as u8))
}

/// Looks up all series among the keys, so that those on disk are fetched together.
pub(super) fn load(locked: &mut Locked<'_, '_>, keys: &[Key<'_>]) -> Outcome {
    /// No more would be fetched at a time.
    const MAX_COLD: usize = 256;
    let mut cold = 0;
    for key in keys {
        let found = is_series(locked, key);
        match found.and_then(|it| if it { locked.peek(key).map(drop) } else { Ok(()) }) {
            Err(ReadError::Cold) if cold < MAX_COLD => cold += 1,
            outcome => outcome?,
        }
    }
    if cold == 0 { Ok(()) } else { Err(Fault::Rerun(Rerun::Cold)) }
}
