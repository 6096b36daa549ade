//! The catalog: the users and cluster-wide settings of a cluster.
//!
//! It is one value in the reserved key space, so it is replicated, snapshotted and recovered like
//! data. A node *installs* it by making its `Acl` and `Config` match. That happens only with the
//! key's shard locked, so installations follow the order of the log.
//!
//! A single server has no catalog, and a cluster uses none until it is finalized.

pub mod changes;
mod contents;
pub mod copied;
mod items;
pub mod libraries;
pub mod node;
pub mod pushed;
mod startup;
pub mod users;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use ferric_engine::{Access, Key, Locked, Op, ReadError};
use ferric_fields::Reader;
use ferric_runtime::sync::{Mutex, RwLock, RwLockReadGuard};
use ferric_values::string;

use crate::base::clock::steady_ms;
use crate::node::context::{Fault, Rerun};
use crate::node::disconnect::disconnect_revoked;
use crate::node::server::Server;
use crate::state::acl::{Account, File};
use contents::Header;
use node::Startup;
use pushed::follows_pushed_catalog;

pub use contents::Catalog;
pub use contents::Items;
pub(crate) use libraries::PeerLibraries;
pub use node::{adopt_catalog, follow_catalog};
pub use node::{erase_removed_names, explain, files_of, predict};

pub const KEY: &[u8] = b"catalog";
/// Maximum size of the encoded catalog. Every change rewrites all of it.
const MAX_BYTES: usize = 64 << 20;

const TOO_LARGE: Fault =
    Fault::error("ERR the users of a cluster cannot exceed 64 MiB; remove some with ACL DELUSER");
const UNREADABLE: Fault = Fault::error(
    "ERR the cluster's users and settings cannot be read on this node; transfer leadership, or \
     replace them with ACL LOAD",
);

const FROZEN: Fault =
    Fault::error("TRYAGAIN users and settings cannot be changed while `cluster finalize` runs");

/// A server's part in replicating the catalog.
pub struct State {
    installed: Mutex<Option<Arc<Catalog>>>,
    startup: Mutex<Startup>,
    /// Holds the [`startup::Record`].
    record_file: File,
    /// Counts the installations.
    version: AtomicU64,
    /// The installed catalog was pushed by the leader, and may be newer than the stored one.
    is_pushed: AtomicBool,
    /// The installed catalog may differ from a stored one of the same revision.
    is_suspect: AtomicBool,
    /// Until when, by [`steady_ms`], this node's own users and settings must not change.
    frozen_until_ms: RwLock<u64>,
}

impl State {
    pub fn new(record_file: File) -> State {
        State {
            installed: Mutex::default(),
            startup: Mutex::default(),
            record_file,
            version: AtomicU64::new(0),
            is_pushed: AtomicBool::new(false),
            is_suspect: AtomicBool::new(false),
            frozen_until_ms: RwLock::new(0),
        }
    }

    /// To be held during a change that does not go through the catalog.
    pub fn begin_local_change(&self) -> Result<RwLockReadGuard<'_, u64>, Fault> {
        let until_ms = self.frozen_until_ms.try_read().ok_or(FROZEN)?;
        if steady_ms() < *until_ms { Err(FROZEN) } else { Ok(until_ms) }
    }

    /// The encoded catalog, if it has changed since `version`, which is then updated.
    pub fn catalog_since(&self, version: &mut u64) -> Option<Vec<u8>> {
        let current = self.version.load(SeqCst);
        if std::mem::replace(version, current) == current {
            return None;
        }
        let catalog = self.installed.lock().clone()?;
        Some(catalog.encode())
    }

    /// Changes whenever a catalog is installed.
    pub fn catalog_version(&self) -> u64 {
        self.version.load(SeqCst)
    }

    /// The revision of the installed catalog, or 0.
    pub(crate) fn catalog_revision(&self) -> u64 {
        self.installed.lock().as_ref().map_or(0, |catalog| catalog.header.revision)
    }
}

/// The state of the catalog in the store.
enum Stored {
    Nothing,
    Unreadable,
    /// A catalog of this revision for a finalization that has not completed.
    Adopted(u64),
    Installed(Arc<Catalog>),
}

impl Stored {
    fn revision(&self) -> u64 {
        match self {
            Stored::Nothing | Stored::Unreadable => 0,
            Stored::Adopted(revision) => *revision,
            Stored::Installed(catalog) => catalog.header.revision,
        }
    }
}

/// Whether changes to users and cluster-wide settings go through the catalog.
pub fn has_catalog(server: &Server) -> bool {
    server.gate().is_finalized() || server.node.catalog.installed.lock().is_some()
}

/// Refuses changes to this node's own users and cluster-wide settings for `duration_ms`,
/// because `cluster finalize` is about to replace them with those it has read. Waits for a
/// change in progress.
pub fn freeze_catalog_items(server: &Server, duration_ms: u64) {
    *server.node.catalog.frozen_until_ms.write() = steady_ms().saturating_add(duration_ms);
}

/// Reads the catalog, and installs it if it is new.
fn read_catalog(server: &Server, access: &mut Access<'_>) -> Result<Stored, Fault> {
    let key = access.reserved_key(KEY);
    read_locked(server, &mut access.acquire(&key)?, &key)
}

fn read_locked(
    server: &Server,
    locked: &mut Locked<'_, '_>,
    key: &Key<'_>,
) -> Result<Stored, Fault> {
    let bytes = match locked.get(key) {
        Ok(Some(entry)) => entry.image(),
        Ok(None) => return Ok(Stored::Nothing),
        Err(ReadError::Damaged) => return Ok(Stored::Unreadable),
        Err(error) => return Err(error.into()),
    };
    let Some(header) = Header::read(&mut Reader(&bytes)) else {
        return Ok(Stored::Unreadable);
    };
    let installed = server.node.catalog.installed.lock().clone();
    let is_suspect = server.node.catalog.is_suspect.swap(false, SeqCst);
    if let Some(catalog) = installed.filter(|catalog| catalog.header == header && !is_suspect) {
        return Ok(Stored::Installed(catalog));
    }
    if !header.is_final && !server.gate().is_finalized() {
        return Ok(Stored::Adopted(header.revision));
    }
    let Some(catalog) = Catalog::decode(&bytes).map(Arc::new) else {
        return Ok(Stored::Unreadable);
    };
    let mut installed = server.node.catalog.installed.lock();
    if !follows_pushed_catalog(server) {
        let changed = install_over(server, &mut installed, &catalog);
        drop(installed);
        disconnect_revoked(server, &changed);
    }
    Ok(Stored::Installed(catalog))
}

/// Replaces `before` by `catalog`, and returns the users that were created or changed.
fn write_catalog(
    server: &Server,
    access: &mut Access<'_>,
    before: &Stored,
    mut catalog: Catalog,
) -> Result<Vec<Arc<Account>>, Fault> {
    catalog.header.is_final = has_catalog(server);
    catalog.trim_history();
    let bytes = catalog.encode();
    if bytes.len() > MAX_BYTES {
        return Err(TOO_LARGE);
    }
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    if read_locked(server, &mut locked, &key)?.revision() != before.revision() {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    locked.write(&[Op::Put { key, meta: string::meta(0), value: &bytes }])?;
    Ok(if catalog.header.is_final { install(server, &Arc::new(catalog)) } else { Vec::new() })
}

fn install(server: &Server, catalog: &Arc<Catalog>) -> Vec<Arc<Account>> {
    install_over(server, &mut server.node.catalog.installed.lock(), catalog)
}

fn install_over(
    server: &Server,
    installed: &mut Option<Arc<Catalog>>,
    catalog: &Arc<Catalog>,
) -> Vec<Arc<Account>> {
    let install = |old: &Items| items::install(server.acl(), server.config(), old, catalog.items());
    server.node.catalog.version.fetch_add(1, SeqCst);
    server.node.mesh.wake_inbound();
    match installed.replace(Arc::clone(catalog)) {
        Some(old) => {
            // This node may have skipped the revision in which a user did not exist.
            let mut remaining = Cow::Borrowed(old.items());
            for name in catalog.recreated_since(old.header.revision) {
                if items::removable_user(name).and_then(|it| server.acl().remove(it)).is_some() {
                    remaining.to_mut().remove(name);
                }
            }
            install(&remaining)
        }
        None => install(&items::capture(server.acl(), server.config())),
    }
}

/// The users and cluster-wide settings that are in effect on this node. Passwords are hashes.
pub fn catalog_items(server: &Server) -> Items {
    match &*server.node.catalog.installed.lock() {
        Some(catalog) => catalog.items().clone(),
        None => items::capture(server.acl(), server.config()),
    }
}
