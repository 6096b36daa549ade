//! The catalog as a value: its items, when each last changed, and its encoding in the log.

use std::collections::BTreeMap;

use ferric_fields::{Reader, Writer};
use sha2::{Digest, Sha256};

use crate::base::clock::wall_clock_us;

/// Users and settings by name; see [`super::items`] for the names.
pub type Items = BTreeMap<Vec<u8>, Vec<u8>>;

/// Identifies the value of an item, or its absence.
pub(super) type Fingerprint = [u8; 32];

/// The first field of the encoding.
const FORMAT: u64 = 1;
/// Maximum number of removed items in the history.
const MAX_REMOVED: usize = 1_000;

/// Name prefix of a history entry that records when a removed item was recreated. Earlier releases
/// treat it like the entry of any removed item.
const RECREATED: &[u8] = b"recreated ";

/// Name prefix of the history of a removed item, whose name an erasure has replaced by its hash.
const ERASED: &[u8] = b"erased ";

fn erased_name(name: &[u8]) -> Vec<u8> {
    [ERASED, &Sha256::digest(name)[..]].concat()
}

pub(super) fn fingerprint(value: Option<&Vec<u8>>) -> Fingerprint {
    value.map_or_else(Fingerprint::default, |value| Sha256::digest(value).into())
}

/// An item's change history, which outlives the item.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct History {
    /// The revision that last changed it.
    revision: u64,
    /// The value that it last took from a node's configuration.
    configured: Option<Fingerprint>,
}

/// The part of a catalog that can be read without decoding the rest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Header {
    /// Grows with every change.
    pub(super) revision: u64,
    /// The catalog was written in a finalized cluster. A node may receive it before learning of the
    /// finalization.
    pub(super) is_final: bool,
}

impl Header {
    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Header> {
        reader.number().filter(|format: &u64| *format == FORMAT)?;
        Some(Header { revision: reader.number()?, is_final: reader.flag()? })
    }
}

/// The users and cluster-wide settings at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    pub(super) header: Header,
    items: Items,
    history: BTreeMap<Vec<u8>, History>,
    /// The last revision that may have changed an item without a history.
    forgotten: u64,
}

impl Catalog {
    /// A catalog of one node's items, in place of the one at revision `after`.
    pub(super) fn import(items: &Items, after: u64) -> Catalog {
        let header = Header { revision: after, is_final: false };
        let mut catalog = Catalog { header, ..Catalog::default() }.next();
        catalog.forgotten = catalog.header.revision;
        for (name, value) in items {
            catalog.set(name, Some(value.clone()));
            catalog.note_configured(name, Some(value));
        }
        catalog
    }

    /// A copy with the next revision. Using the clock prevents reuse of a revision after a
    /// rollback, or after a corrupt catalog is replaced.
    pub(super) fn next(&self) -> Catalog {
        let revision = wall_clock_us().max(self.header.revision.saturating_add(1));
        Catalog { header: Header { revision, ..self.header }, ..self.clone() }
    }

    pub(super) fn items(&self) -> &Items {
        &self.items
    }

    /// Sets or removes an item, and returns whether it existed.
    pub(super) fn set(&mut self, name: &[u8], value: Option<Vec<u8>>) -> bool {
        if let Some(history) = self.history.remove(&erased_name(name)) {
            self.history.entry(name.to_vec()).or_insert(history);
        }
        if value.is_some() && self.history.contains_key(name) && !self.items.contains_key(name) {
            self.set(&[RECREATED, name].concat(), None);
        }
        self.history.entry(name.to_vec()).or_default().revision = self.header.revision;
        match value {
            Some(value) => self.items.insert(name.to_vec(), value),
            None => self.items.remove(name),
        }
        .is_some()
    }

    /// Notes that a node's configuration has been applied to an item that was just set.
    pub(super) fn note_configured(&mut self, name: &[u8], value: Option<&Vec<u8>>) {
        if let Some(history) = self.history.get_mut(name) {
            history.configured = Some(fingerprint(value));
        }
    }

    /// Whether the item last took this value from a node's configuration.
    pub(super) fn was_configured_as(&self, name: &[u8], value: Fingerprint) -> bool {
        self.history_of(name).is_some_and(|history| history.configured == Some(value))
    }

    /// Whether the item may have changed after a revision.
    pub(super) fn has_changed_since(&self, name: &[u8], revision: u64) -> bool {
        self.history_of(name).map_or(self.forgotten, |history| history.revision) > revision
    }

    fn history_of(&self, name: &[u8]) -> Option<&History> {
        self.history.get(name).or_else(|| self.history.get(&erased_name(name)))
    }

    /// Replaces the names of removed items by their hashes. Returns whether there were any.
    pub(super) fn erase_removed_names(&mut self) -> bool {
        let has_removed_name = |name: &Vec<u8>, _: &mut History| {
            let item = name.strip_prefix(RECREATED).unwrap_or(name);
            !name.starts_with(ERASED) && !self.items.contains_key(item)
        };
        let removed: Vec<_> = self.history.extract_if(.., has_removed_name).collect();
        // The next creation of an item notes again that it was recreated.
        let kept = removed.iter().filter(|(name, _)| !name.starts_with(RECREATED));
        self.history.extend(kept.map(|(name, history)| (erased_name(name), *history)));
        !removed.is_empty()
    }

    /// The items that were removed and then set again after a revision.
    pub(super) fn recreated_since(&self, revision: u64) -> impl Iterator<Item = &[u8]> {
        let later = self.history.iter().filter(move |(_, history)| history.revision > revision);
        later.filter_map(|(name, _)| name.strip_prefix(RECREATED))
    }

    /// Forgets the items that were removed longest ago, if there are too many.
    pub(super) fn trim_history(&mut self) {
        let removed = self.history.iter().filter(|(name, _)| !self.items.contains_key(*name));
        let mut removed: Vec<_> = removed.map(|(name, it)| (it.revision, name.clone())).collect();
        removed.sort_unstable();
        removed.truncate(removed.len().saturating_sub(MAX_REMOVED));
        for (revision, name) in removed {
            self.history.remove(&name);
            self.forgotten = self.forgotten.max(revision);
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.number(FORMAT).number(self.header.revision).number(self.header.is_final);
        writer.number(self.forgotten);
        for (name, History { revision, configured }) in &self.history {
            writer.bytes(name).number(*revision);
            writer.optional(configured.as_ref().map(Fingerprint::as_slice));
            writer.optional(self.items.get(name).map(Vec::as_slice));
        }
        writer.finish()
    }

    pub fn decode(bytes: &[u8]) -> Option<Catalog> {
        let mut reader = Reader(bytes);
        let (header, forgotten) = (Header::read(&mut reader)?, reader.number()?);
        let mut catalog = Catalog { header, forgotten, ..Catalog::default() };
        while !reader.0.is_empty() {
            let (name, revision) = (reader.bytes()?, reader.number()?);
            let configured = reader.optional()?.map(Fingerprint::try_from).transpose().ok()?;
            catalog.history.insert(name.to_vec(), History { revision, configured });
            catalog.items.extend(reader.optional()?.map(|value| (name.to_vec(), value.to_vec())));
        }
        Some(catalog)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clock::wall_clock_us;

    #[test]
    fn an_erased_name_keeps_its_history() {
        let first = Catalog::import(&Items::from([(b"ann".to_vec(), b"1".to_vec())]), 0);
        let mut catalog = first.next();
        for value in [None, Some(b"2".to_vec()), None] {
            catalog.set(b"ann", value);
        }
        assert!(catalog.erase_removed_names() && !catalog.erase_removed_names());
        assert!(!catalog.encode().windows(3).any(|it| it == b"ann"));
        assert!(catalog.has_changed_since(b"ann", first.header.revision));
        assert!(!catalog.has_changed_since(b"bob", first.header.revision));
        catalog.set(b"ann", Some(b"3".to_vec()));
        assert_eq!(catalog.recreated_since(first.header.revision).collect::<Vec<_>>(), [b"ann"]);
    }

    #[test]
    fn the_history_is_bounded_and_errs_on_the_side_of_a_change() {
        let first =
            Catalog::import(&Items::from([(b"a".to_vec(), b"1".to_vec())]), wall_clock_us());
        let mut catalog = first.next();
        catalog.set(b"a", None);
        catalog = catalog.next();
        (0..MAX_REMOVED).for_each(|number| _ = catalog.set(&number.to_le_bytes(), None));
        let before = catalog.encode().len();
        catalog.trim_history();
        assert!(catalog.encode().len() < before);
        assert!(catalog.has_changed_since(b"a", first.header.revision));
        assert_eq!(Catalog::decode(&catalog.encode()), Some(catalog));
    }
}
