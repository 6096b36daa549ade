//! Detects that a node's configuration has changed since its last start.
//!
//! A configuration that merely differs from the catalog means nothing: it may be older than a
//! runtime change. So each node records what it was started with. An item that differs at the next
//! start is *pending*, and the node applies it when it leads, unless
//!
//! - the catalog's item has changed since that start, which is the later decision, or
//! - another node has already applied the same value, as happens in a rolling restart.
//!
//! Both conditions are read from the catalog, so a change that fails to commit stays pending.

use std::collections::{BTreeMap, BTreeSet};

use ferric_fields::{Reader, Writer};

use super::contents::{Catalog, Fingerprint, Items, fingerprint};

/// The record in a backup. It marks the stored catalog as belonging to another cluster.
pub(crate) const RESTORED: &[u8] = b"backup\n";
/// The first field of the encoding.
const FORMAT: u64 = 1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Recorded {
    value: Fingerprint,
    /// The catalog's revision when the change was detected; 0 if none is pending.
    pending_since: u64,
}

/// The configuration of a node's last start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    items: BTreeMap<Vec<u8>, Recorded>,
    /// The revision of a catalog that came with a backup; 0 if there is none.
    restored: u64,
}

impl Record {
    /// The record of a start with `configured`, given the file that the last start wrote.
    pub(super) fn of_start(file: &[u8], configured: &Items, catalog: Option<&Catalog>) -> Record {
        let mut record = Record::default();
        record.update(configured, |_| true);
        let Some(catalog) = catalog else { return record };
        let revision = catalog.header.revision;
        let last = Record::decode(file);
        if file == RESTORED || last.as_ref().is_some_and(|last| last.restored == revision) {
            return Record { restored: revision, ..record };
        }
        // A node that has no record has just joined, and has changed nothing.
        let Some(last) = last else { return record };
        let names: BTreeSet<_> = configured.keys().chain(last.items.keys()).collect();
        for name in names {
            let before = last.items.get(name).copied().unwrap_or_default();
            let value = fingerprint(configured.get(name));
            let pending_since = if value == before.value { before.pending_since } else { revision };
            let recorded = Recorded { value, pending_since };
            if recorded.is_pending(name, catalog) {
                record.items.insert(name.clone(), recorded);
            }
        }
        record
    }

    /// Records the `wanted` items of a configuration as not pending.
    pub(super) fn update(&mut self, configured: &Items, wanted: impl Fn(&[u8]) -> bool) {
        self.items.retain(|name, _| !wanted(name));
        for (name, value) in configured.iter().filter(|(name, _)| wanted(name)) {
            let recorded = Recorded { value: fingerprint(Some(value)), pending_since: 0 };
            self.items.insert(name.clone(), recorded);
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.items.keys()
    }

    /// The names of the items that this node has to apply.
    pub(super) fn pending(&self, catalog: &Catalog) -> Vec<Vec<u8>> {
        let pending = self.items.iter().filter(|(name, it)| it.is_pending(name, catalog));
        pending.map(|(name, _)| name.clone()).collect()
    }

    /// Whether this catalog came with a backup, so that the node's configuration replaces it.
    pub(super) fn replaces(&self, catalog: &Catalog) -> bool {
        self.restored == catalog.header.revision
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.number(FORMAT).number(self.restored).number(self.items.len() as u64);
        for (name, Recorded { value, pending_since }) in &self.items {
            writer.bytes(name).bytes(value).number(*pending_since);
        }
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Option<Record> {
        let mut reader = Reader(bytes);
        reader.number().filter(|format: &u64| *format == FORMAT)?;
        let mut record = Record { restored: reader.number()?, ..Record::default() };
        for _ in 0..reader.number::<u64>()? {
            let (name, value) = (reader.bytes()?, reader.bytes()?.try_into().ok()?);
            record.items.insert(name.to_vec(), Recorded { value, pending_since: reader.number()? });
        }
        Some(record)
    }
}

impl Recorded {
    fn is_pending(&self, name: &[u8], catalog: &Catalog) -> bool {
        self.pending_since != 0
            && !catalog.has_changed_since(name, self.pending_since)
            && !catalog.was_configured_as(name, self.value)
    }
}
