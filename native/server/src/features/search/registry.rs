//! The indexes of one version of the definitions, by name and by prefix.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::random::HashMap;
use ferric_search::{Definition, Synonyms};

use super::definitions::StoredIndex;
use super::index::LiveIndex;
use super::memory::Memory;

/// An index, or why this release cannot use its definition.
pub(super) type Entry = Result<Arc<LiveIndex>, String>;

#[derive(Default)]
pub struct Registry {
    pub version: u64,
    /// Counts the registries, of which one version has several while predecessors retire.
    pub generation: u64,
    databases: BTreeMap<u16, Database>,
}

#[derive(Default)]
struct Database {
    by_name: HashMap<Vec<u8>, Entry>,
    /// The name of the index of each alias.
    aliases: HashMap<Vec<u8>, Vec<u8>>,
    /// The indexes that `FT.ALTER` has replaced. They stay current, and answer what they can, until
    /// their successors are built.
    predecessors: HashMap<Vec<u8>, Arc<LiveIndex>>,
    /// By the name of the index.
    synonyms: HashMap<Vec<u8>, WithSynonyms>,
    by_prefix: HashMap<Vec<u8>, Vec<Arc<LiveIndex>>>,
    /// The lengths of the prefixes, ascending.
    lengths: Vec<usize>,
}

/// The definition of an index with its synonyms.
#[derive(Clone)]
struct WithSynonyms {
    index_id: u64,
    /// That of their entry in the stored definitions, which every change replaces.
    entry_id: u64,
    definition: Arc<Definition>,
}

impl Database {
    fn add(&mut self, name: Vec<u8>, entry: Entry) {
        entry.iter().for_each(|live| self.cover(live));
        self.by_name.insert(name, entry);
    }

    fn cover(&mut self, live: &Arc<LiveIndex>) {
        for prefix in live.definition.prefixes() {
            self.by_prefix.entry(prefix.clone()).or_default().push(Arc::clone(live));
            if let Err(position) = self.lengths.binary_search(&prefix.len()) {
                self.lengths.insert(position, prefix.len());
            }
        }
    }
}

/// Whether an index is being built or has failed, and does not need its predecessor's memory.
fn is_awaited(live: &LiveIndex) -> bool {
    live.building().is_some() && !live.displaces_predecessor.load(Relaxed)
}

impl Registry {
    /// The registry for other definitions, in a store with this many databases. Indexes that remain
    /// are shared with this one.
    pub(super) fn successor(
        &self,
        version: u64,
        definitions: &[StoredIndex],
        databases: u16,
        memory: &Arc<Memory>,
    ) -> Registry {
        let mut next = Registry { version, generation: self.generation + 1, ..Registry::default() };
        for stored in definitions.iter().filter(|stored| stored.db < databases) {
            let database = next.databases.entry(stored.db).or_default();
            if !stored.is_index() {
                let alias = stored.alias_and_target();
                database.aliases.extend(alias.map(|(name, target)| (name.into(), target.into())));
                continue;
            }
            let entry = match self.get(stored.db, &stored.name) {
                Some(Ok(live)) if live.id == stored.id => Ok(Arc::clone(live)),
                _ => stored.parse().map(|it| Arc::new(LiveIndex::new(stored, it, memory))),
            };
            if let Ok(live) = &entry
                && let Some(predecessor) = self.stand_in(live).filter(|_| is_awaited(live))
            {
                database.cover(predecessor);
                database.predecessors.insert(stored.name.clone(), Arc::clone(predecessor));
            }
            if let Ok(live) = &entry
                && let Some(synonyms) = self.with_synonyms(live, definitions)
            {
                database.synonyms.insert(stored.name.clone(), synonyms);
            }
            database.add(stored.name.clone(), entry);
        }
        next
    }

    /// The entry of a successor for the synonyms of an index, if it has any.
    fn with_synonyms(&self, live: &LiveIndex, stored: &[StoredIndex]) -> Option<WithSynonyms> {
        let (entry_id, pairs) =
            stored.iter().find_map(|it| Some((it.id, it.synonyms_of(live.db, &live.name)?)))?;
        if let Some(known) = self.synonyms(live).filter(|known| known.entry_id == entry_id) {
            return Some(known.clone());
        }
        // The results of earlier queries are outdated, as after a write.
        live.writes.fetch_add(1, Relaxed);
        let definition = live.definition.with_synonyms(Synonyms::of_pairs(pairs));
        let definition = Arc::new(definition.expect("these arguments have been parsed before"));
        Some(WithSynonyms { index_id: live.id, entry_id, definition })
    }

    fn synonyms(&self, live: &LiveIndex) -> Option<&WithSynonyms> {
        let known = self.databases.get(&live.db)?.synonyms.get(&live.name);
        known.filter(|known| known.index_id == live.id)
    }

    /// The definition of an index with its synonyms. `None` for an index that has been replaced by
    /// one with synonyms.
    pub(super) fn query_definition(&self, live: &LiveIndex) -> Option<Arc<Definition>> {
        match self.databases.get(&live.db)?.synonyms.get(&live.name) {
            Some(known) => (known.index_id == live.id).then(|| Arc::clone(&known.definition)),
            None => Some(Arc::clone(&live.definition)),
        }
    }

    /// A built index that can stand in for one whose definition extends its own.
    fn stand_in(&self, live: &LiveIndex) -> Option<&Arc<LiveIndex>> {
        let current = self.get(live.db, &live.name).and_then(|entry| entry.as_ref().ok());
        let mut candidates = current.into_iter().chain(self.predecessor(live));
        candidates.find(|it| it.building().is_none() && live.definition.extends(&it.definition))
    }

    pub(super) fn predecessor(&self, live: &LiveIndex) -> Option<&Arc<LiveIndex>> {
        self.databases.get(&live.db)?.predecessors.get(&live.name)
    }

    /// Whether it has a predecessor that its successor would not keep.
    pub(super) fn has_retired(&self) -> bool {
        let mut predecessors = self.databases.values().flat_map(|it| it.predecessors.values());
        predecessors
            .any(|it| !matches!(self.get(it.db, &it.name), Some(Ok(live)) if is_awaited(live)))
    }

    /// The index with this name, or else the one with this alias.
    pub(super) fn resolve(&self, db: u16, name: &[u8]) -> Option<&Entry> {
        self.get(db, name).or_else(|| self.get(db, self.databases.get(&db)?.aliases.get(name)?))
    }

    fn get(&self, db: u16, name: &[u8]) -> Option<&Entry> {
        self.databases.get(&db)?.by_name.get(name)
    }

    pub fn contains(&self, live: &Arc<LiveIndex>) -> bool {
        matches!(self.get(live.db, &live.name), Some(Ok(own)) if Arc::ptr_eq(own, live))
            || self.predecessor(live).is_some_and(|own| Arc::ptr_eq(own, live))
    }

    pub fn live(&self) -> impl Iterator<Item = &Arc<LiveIndex>> {
        self.databases.values().flat_map(|database| {
            database.by_name.values().flatten().chain(database.predecessors.values())
        })
    }

    /// The indexes that cover a key. One with several matching prefixes is repeated.
    pub(super) fn covering(&self, db: u16, key: &[u8]) -> impl Iterator<Item = &Arc<LiveIndex>> {
        self.databases.get(&db).into_iter().flat_map(move |database| {
            let prefixes = database.lengths.iter().map_while(|len| key.get(..*len));
            prefixes.filter_map(|prefix| database.by_prefix.get(prefix)).flatten()
        })
    }

    /// Whether a key that begins with this byte may be covered.
    pub(super) fn first_bytes(&self) -> [bool; 256] {
        let mut is_covered = [false; 256];
        for prefix in self.databases.values().flat_map(|database| database.by_prefix.keys()) {
            match prefix.first() {
                Some(byte) => is_covered[usize::from(*byte)] = true,
                None => return [true; 256],
            }
        }
        is_covered
    }
}
