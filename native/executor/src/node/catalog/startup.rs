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
//!
//! A file that was lost also differs. That is not applied where it could open the cluster.

use std::collections::{BTreeMap, BTreeSet};

use ferric_fields::{Reader, Writer};

use super::contents::{Catalog, Fingerprint, Items, fingerprint};
use super::items::{self, PASSWORD, REQUIREPASS};
use crate::state::acl::DEFAULT;
use crate::state::config::Config;

/// The record in a backup. It marks the stored catalog as belonging to another cluster.
pub(crate) const RESTORED: &[u8] = b"backup\n";
/// The first field of the encoding.
const FORMAT: u64 = 1;
/// An entry that says that the password was from the settings file. It is never pending.
const SAVED_PASSWORD: &[u8] = b"saved password";

/// Where a node's configuration has its users from.
#[derive(Clone, Copy)]
pub(super) struct Sources {
    has_acl_file: bool,
    defines_default: bool,
    has_saved_password: bool,
    needs_login: bool,
}

impl Sources {
    pub(super) fn of(config: &Config) -> Sources {
        Sources {
            has_acl_file: config.acl().file().exists(),
            defines_default: config.acl().defines_default(),
            has_saved_password: config.password_line().is_some(),
            needs_login: config.acl().is_closed(),
        }
    }
}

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
    pub(super) fn of_start(
        file: &[u8],
        configured: &Items,
        sources: Sources,
        catalog: Option<&Catalog>,
    ) -> Record {
        let mut record = Record::default();
        record.update(configured, |_| true);
        if sources.has_saved_password {
            record.items.insert(SAVED_PASSWORD.to_vec(), Recorded::default());
        }
        let Some(catalog) = catalog else { return record };
        let revision = catalog.header.revision;
        let last = Record::decode(file);
        if file == RESTORED || last.as_ref().is_some_and(|last| last.restored == revision) {
            return Record { restored: revision, ..record };
        }
        // A node that has no record has just joined, and has changed nothing.
        let Some(last) = last else { return record };
        let names: BTreeSet<_> = configured.keys().chain(last.items.keys()).collect();
        for name in names.into_iter().filter(|name| *name != SAVED_PASSWORD) {
            let before = last.items.get(name).copied().unwrap_or_default();
            let value = fingerprint(configured.get(name));
            let pending_since = if value == before.value { before.pending_since } else { revision };
            let recorded = Recorded { value, pending_since };
            if recorded.is_pending(name, catalog) {
                record.items.insert(name.clone(), recorded);
            }
        }
        if !sources.needs_login {
            record.ignore_losses(&last, sources, catalog);
        }
        record
    }

    /// For a configuration that needs no login: cancels the changes that a lost file explains.
    fn ignore_losses(&mut self, last: &Record, sources: Sources, catalog: &Catalog) {
        let is_deliberate = match last.items.get(REQUIREPASS) {
            _ if last.items.contains_key(SAVED_PASSWORD) => false,
            // Unsetting the variable removes only the password that it had set.
            Some(it) => {
                it.pending_since != 0 || it.value == fingerprint(catalog.items().get(PASSWORD))
            }
            None => sources.defines_default,
        };
        let pending = self.pending(catalog);
        let default = items::user_name(DEFAULT);
        let is_lost = |name: &Vec<u8>| match &name[..] {
            PASSWORD | REQUIREPASS => !is_deliberate,
            _ => *name == default && !sources.defines_default,
        };
        if !pending.iter().any(is_lost) {
            return;
        }
        log::warn!(
            "this node's configuration no longer protects the user default, which the cluster \
             keeps as it is. To remove its password, run `ACL SETUSER default on nopass`"
        );
        self.items.retain(|name, it| {
            let is_removed = it.value == fingerprint(None);
            let was_in_file = !sources.has_acl_file && is_removed && items::is_of_users(name);
            let is_cancelled = is_lost(name) || was_in_file;
            if is_cancelled {
                it.pending_since = 0;
            }
            !(is_cancelled && is_removed)
        });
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
