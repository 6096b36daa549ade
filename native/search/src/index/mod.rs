//! An index: a table that numbers the documents, and a structure for each field.
//!
//! Every field keeps each document's values as well as the inverted index. A document can thus be
//! removed without its old contents, and a saved index holds only the values.

mod dictionary;
mod field;
mod info;
mod ordered;
mod save;
mod shapes;
mod statistics;
mod table;
mod terms;

use std::sync::Arc;

use crate::document::Document;
use crate::schema::{Definition, Field};
pub(crate) use dictionary::{Postings, TermId};
pub(crate) use field::{FieldData, FieldIndex};
pub(crate) use ordered::OrderedIndex;
pub use statistics::Progress;
pub use table::Stamp;
use table::Table;
pub(crate) use terms::TermIndex;

/// The documents of one definition.
pub struct Index {
    definition: Arc<Definition>,
    pub(crate) table: Table,
    /// In the order of the schema.
    pub(crate) fields: Vec<FieldIndex>,
    failures: Failures,
}

/// The documents that were left out because a value did not fit its field.
#[derive(Clone, Default)]
struct Failures {
    count: u64,
    last_cause: Vec<u8>,
    last_key: Vec<u8>,
}

impl Index {
    /// An empty index.
    pub fn new(definition: Arc<Definition>) -> Index {
        let of_field = |field: &Field| FieldIndex::new(&field.kind, definition.stemming(field));
        let fields = definition.fields.iter().map(of_field).collect();
        Index { definition, table: Table::default(), fields, failures: Failures::default() }
    }

    /// Its definition.
    pub fn definition(&self) -> &Arc<Definition> {
        &self.definition
    }

    /// Adds or replaces a key's document, which must come from this index's definition. If the
    /// indexed fields are unchanged, only the stamp is updated.
    pub fn put(&mut self, key: &[u8], document: Document, stamp: Stamp) {
        let Some(id) = self.table.put(key, document.fingerprint, stamp) else { return };
        match document.values {
            Ok(values) => {
                self.table.indexed.insert(id);
                self.fields.iter_mut().zip(values).for_each(|(field, value)| field.set(id, value));
                document.converted.iter().for_each(|at| _ = self.fields[*at].converted.insert(id));
            }
            Err(cause) => {
                self.table.indexed.remove(id);
                self.fields.iter_mut().for_each(|field| field.set(id, None));
                self.failures = Failures {
                    count: self.failures.count + 1,
                    last_cause: cause.to_string().into_bytes(),
                    last_key: key.to_vec(),
                };
            }
        }
    }

    /// Leaves out a key that the `FILTER` rejects. If one of its hash fields expires before it does,
    /// the filter may then accept it, so it is kept for [`Index::due`].
    pub fn exclude(&mut self, key: &[u8], stamp: Stamp) {
        const NO_FINGERPRINT: u128 = 0;
        if stamp.refresh_at_ms == stamp.expires_at_ms {
            self.remove(key);
        } else if let Some(id) = self.table.put(key, NO_FINGERPRINT, stamp) {
            self.table.indexed.remove(id);
            self.fields.iter_mut().for_each(|field| field.set(id, None));
        }
    }

    /// Removes a key. Returns whether it was present.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        let Some(id) = self.table.remove(key) else { return false };
        self.fields.iter_mut().for_each(|field| field.set(id, None));
        if self.table.is_empty() {
            // Releases the slots, which are otherwise kept for reuse.
            let (failures, table) = (std::mem::take(&mut self.failures), self.table.successor());
            *self = Index { failures, table, ..Index::new(self.definition.clone()) };
        }
        true
    }

    /// The stamp of a key, also if its document failed.
    pub fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.table.stamp(key)
    }

    /// All keys with their versions, including those whose document failed.
    pub fn versions(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.table.entries().map(|(_, entry)| (&*entry.key, entry.stamp.version))
    }

    /// The keys of the indexed documents, for `FT.DROPINDEX DD`.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.table.indexed.iter().map(|id| &*self.table.entry(id).key)
    }

    /// About `count` random keys from which to evict, in the order of their last changes. With
    /// `expiring`, only keys that expire count, and there are some unless no key does.
    pub fn sample_keys(&self, count: usize, expiring: bool) -> Vec<Arc<[u8]>> {
        let mut ids = self.table.sample(count, expiring);
        ids.sort_unstable_by_key(|id| self.table.sequence(*id));
        ids.dedup();
        ids.into_iter().map(|id| self.table.entry(id).key.clone()).collect()
    }

    /// The keys whose [`Stamp::refresh_at_ms`] is at or before `now_ms`.
    pub fn due(&self, now_ms: u64) -> impl Iterator<Item = &[u8]> {
        self.table.due(now_ms).map(|id| &*self.table.entry(id).key)
    }

    /// Number of indexed documents, including expired ones that have not been removed.
    pub fn document_count(&self) -> usize {
        self.table.indexed.len() as usize
    }

    /// Number of keys, including those whose document failed.
    pub fn key_count(&self) -> usize {
        self.table.len()
    }

    /// Estimated heap memory in bytes. The cost does not depend on the number of documents.
    ///
    /// The slots of removed documents count as free, because later documents take them. A
    /// removed vector's node counts until [`Index::maintain`] has rebuilt the graph.
    pub fn memory_bytes(&self) -> usize {
        let field_bytes = |field: &FieldIndex| field.memory_bytes(self.table.len());
        self.table.memory_bytes() + self.fields.iter().map(field_bytes).sum::<usize>()
    }

    /// [`Index::memory_bytes`], and what the vectors that are not in their graphs yet will add.
    pub fn reserved_bytes(&self) -> usize {
        let vectors = self.fields.iter().filter_map(FieldIndex::vectors);
        self.memory_bytes() + vectors.map(|index| index.unlinked_bytes()).sum::<usize>()
    }

    /// Keeps all that is left of removed and replaced documents out of later saves. A graph with
    /// dead nodes is not saved until maintenance has replaced it.
    pub fn erase_removed(&mut self) {
        if self.failures.count > 0 {
            self.failures.last_cause = b"N/A".into();
            self.failures.last_key = b"N/A".into();
        }
        for field in &mut self.fields {
            if let FieldData::Vectors(vectors) = &mut field.data {
                vectors.erase_removed();
            }
        }
    }

    /// Makes `FT.INFO` show why the index as a whole has failed.
    pub fn set_failure(&mut self, cause: &str) {
        self.failures = Failures { count: 1, last_cause: cause.into(), last_key: b"N/A".into() };
    }

    /// Whether [`Index::maintain`] has work to do.
    pub fn needs_maintenance(&self) -> bool {
        self.fields.iter().filter_map(FieldIndex::vectors).any(|index| index.needs_maintenance())
    }

    /// Links up to `steps` vectors of each field into its graph, at about a millisecond each.
    /// Returns whether work remains. Queries compare unlinked vectors exactly.
    pub fn maintain(&mut self, steps: usize) -> bool {
        for field in &mut self.fields {
            if let FieldData::Vectors(vectors) = &mut field.data {
                vectors.maintain(steps, &field.present);
            }
        }
        self.needs_maintenance()
    }
}
