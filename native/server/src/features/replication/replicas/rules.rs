//! Gives a Redis replica the rules of time series, each with its open bucket.
//!
//! Both ends of a rule name each other, and Redis drops a link when it finds that the other end
//! lacks it. The log has one record for each end, in either order. So a rule is created on the
//! replica once both records have been seen, which is always within one round.
//!
//! A rule that is created later than in the source, or again, would lack samples in its open
//! bucket. Its source is then sent whole instead, in the form that it has in a file. That has the
//! open buckets, and RESTORE accepts it although DUMP does not produce it.

use ferric_runtime::random::HashMap;
use ferric_values::time_series::{Downsampling, Name, Series, Step};
use ferric_values::wire::Reader;

use super::output::{Output, number};
use super::recent::NameRef;
use super::time_series::attempt;

/// Removes the rule that derives a series, whatever its source is.
const DETACH: &[u8] = b"local i=redis.pcall('TS.INFO',KEYS[1]) for n=1,#i,2 do \
    if i[n].ok=='sourceKey' and i[n+1] then redis.pcall('TS.DELETERULE',i[n+1],KEYS[1]) end end";

/// What the current round has said about the ends of rules, by database.
#[derive(Default)]
pub(super) struct Rules(HashMap<u16, Ends>);

#[derive(Default)]
struct Ends {
    /// The source that each destination has named.
    sources: HashMap<Name, Name>,
    /// The new rules of each source.
    added: HashMap<Name, Vec<AddedRule>>,
}

struct AddedRule {
    destination: Name,
    downsampling: Downsampling,
    is_on_replica: bool,
}

impl Ends {
    fn added_rule(&mut self, source: &[u8], destination: &[u8]) -> Option<&mut AddedRule> {
        self.added.get_mut(source)?.iter_mut().find(|it| *it.destination == *destination)
    }
}

impl Rules {
    /// The destinations of those rules of a source that the replica has yet to get.
    pub(super) fn missing(&self, NameRef(db, source): NameRef<'_>) -> impl Iterator<Item = &Name> {
        let added = self.0.get(&db).and_then(|ends| ends.added.get(source));
        added.into_iter().flatten().filter(|it| !it.is_on_replica).map(|it| &it.destination)
    }

    /// The rules of a series whose destinations have named it in this round.
    pub(super) fn named_by_destinations(
        &self,
        NameRef(db, key): NameRef<'_>,
        series: &Series,
    ) -> Vec<(Name, Downsampling)> {
        let Some(ends) = self.0.get(&db) else { return Vec::new() };
        let names_it = |name: &Name| ends.sources.get(name).is_some_and(|source| **source == *key);
        let rules = series.rules().iter().filter(|rule| names_it(&rule.destination));
        rules.map(|rule| (rule.destination.clone(), rule.downsampling)).collect()
    }

    /// The key has been deleted or replaced.
    pub(super) fn forget(&mut self, NameRef(db, key): NameRef<'_>) {
        if !self.0.is_empty()
            && let Some(ends) = self.0.get_mut(&db)
        {
            ends.sources.remove(key);
            ends.added.remove(key);
        }
    }

    /// Gives each database a new number, or none if it has been emptied.
    pub(super) fn rearrange(&mut self, number: impl Fn(u16) -> Option<u16>) {
        self.0 = self.0.drain().filter_map(|(db, ends)| Some((number(db)?, ends))).collect();
    }
}

/// Whether commands can repeat a delta of a series so that its rules get all its samples.
/// `is_renamed` says whether RENAME has given the destination of a rule this name on the replica.
pub(super) fn can_follow(
    delta: &[u8],
    mut lacks_rule: bool,
    is_renamed: impl Fn(usize, &[u8]) -> bool,
) -> bool {
    let mut input = Reader::new(delta);
    let mut is_first = true;
    while !input.is_empty() {
        match Step::read(&mut input) {
            Ok(Step::AddRule(..)) => lacks_rule = true,
            Ok(Step::Put(..) | Step::Delete(_)) if lacks_rule => return false,
            Ok(Step::RedirectRule(at, name, _)) if !(is_first && is_renamed(at, name)) => {
                return false;
            }
            Ok(_) => {}
            Err(_) => return false,
        }
        is_first = false;
    }
    true
}

impl Output {
    fn ends(&mut self) -> &mut Ends {
        self.rules.0.entry(self.db).or_default()
    }

    fn detach(&mut self, destination: &[u8]) {
        self.command(&[b"EVAL", DETACH, b"1", destination]);
    }

    /// The replica must have both series. The record that ends the destination's previous rule may
    /// be yet to come.
    pub(super) fn create_rule(&mut self, source: &[u8], destination: &[u8], rule: Downsampling) {
        let name = rule.aggregator.name().as_bytes();
        let duration = number(rule.buckets.duration_ms());
        let alignment = number(rule.buckets.alignment_ms());
        self.detach(destination);
        let args = [destination, b"AGGREGATION", name, &duration, &alignment];
        attempt(self, "TS.CREATERULE", source, &args);
    }

    /// A source has got a rule.
    pub(super) fn add_rule(&mut self, source: &[u8], name: &[u8], downsampling: Downsampling) {
        let ends = self.ends();
        let is_on_replica = ends.sources.get(name).is_some_and(|it| **it == *source);
        let added = ends.added.entry(source.into()).or_default();
        added.retain(|it| *it.destination != *name);
        added.push(AddedRule { destination: name.into(), downsampling, is_on_replica });
        if is_on_replica {
            self.create_rule(source, name, downsampling);
        }
    }

    /// A source has lost a rule.
    pub(super) fn remove_rule(&mut self, source: &[u8], destination: &[u8]) {
        if let Some(added) = self.ends().added.get_mut(source) {
            added.retain(|it| *it.destination != *destination);
        }
        attempt(self, "TS.DELETERULE", source, &[destination]);
    }

    /// A series that the replica has names a source.
    pub(super) fn set_source(&mut self, destination: &[u8], source: &[u8]) {
        let ends = self.ends();
        ends.sources.insert(destination.into(), source.into());
        if let Some(rule) = ends.added_rule(source, destination).filter(|it| !it.is_on_replica) {
            rule.is_on_replica = true;
            let downsampling = rule.downsampling;
            self.create_rule(source, destination, downsampling);
        }
    }

    /// A series no longer names a source.
    pub(super) fn remove_source(&mut self, destination: &[u8]) {
        let ends = self.ends();
        let source = ends.sources.remove(destination);
        if let Some(rule) = source.and_then(|source| ends.added_rule(&source, destination)) {
            rule.is_on_replica = false;
        }
        self.detach(destination);
    }
}
