//! A node's own catalog work: at startup, as a follower, as a new leader, at finalization and for a
//! backup.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::{Access, Attachment, Engine};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::thread;

use super::contents::{Catalog, Items};
use super::copied::copies_catalog;
use super::pushed::follows_pushed_catalog;
use super::startup::{RESTORED, Record, Sources};
use super::{
    KEY, Stored, UNREADABLE, catalog_items, disconnect_revoked, has_catalog, items, read_catalog,
    write_catalog,
};
use crate::base::clock::{wall_clock_us, with_steady_clock};
use crate::node::context::{Fault, Rerun};
use crate::node::opening::Current;
use crate::node::server::Server;
use crate::state::config::Config;
use crate::state::sidecars;

/// How often a node checks its store for a new catalog.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// How long finalization waits for the catalog to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// This node's own configuration.
#[derive(Default)]
pub(super) struct Startup {
    configured: Items,
    pub(super) record: Record,
    /// The node has applied its pending changes since it became the leader.
    is_applied: bool,
}

impl Server {
    /// Blocks the calling thread until the log is committed up to `position`.
    pub fn wait_for_commit(&self, position: u64) -> Result<(), String> {
        let engine = self.engine();
        if engine.is_durable(position) {
            return Ok(());
        }
        engine.sync_soon();
        let (sender, receiver) = mpsc::channel();
        let is_committed =
            match engine.wait_durable(position, Box::new(move |it| _ = sender.send(it))) {
                None => matches!(recv_timeout(&receiver, COMMIT_TIMEOUT), Ok(Ok(_))),
                Some(_) => engine.wait_failure().is_none(),
            };
        if is_committed { Ok(()) } else { Err("a majority of nodes did not store them".into()) }
    }

    /// Runs an operation, retrying after cold reads and contention. Blocks the calling thread.
    /// It expires no key while the clock has yet to settle.
    pub fn with_access<T>(
        &self,
        mut operation: impl FnMut(&mut Access<'_>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut result = None;
        retry(self.engine(), &mut |access| operation(access).map(|it| result = Some(it)))?;
        Ok(result.expect("the operation has succeeded"))
    }
}

/// The loop of [`Server::with_access`]. Not generic, so that its callers share this code.
fn retry(
    engine: &Engine,
    operation: &mut dyn FnMut(&mut Access<'_>) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut access = engine.enter(wall_clock_us() / 1000);
    let outcome = access.retry_while(Fault::is_cold_or_contended, |access| {
        with_steady_clock(access, |access, _| operation(access))
    });
    outcome.map_err(|it| if it.is_cold_or_contended() { Fault::Rerun(Rerun::Busy) } else { it })
}

/// Installs the catalog of a cluster node, and keeps it current on a thread that ends with the
/// server. Call it after [`Server::set_gate`], before the node takes part in the cluster.
pub fn follow_catalog(server: &Arc<Server>) {
    open_catalog(server);
    server.acl().warn_of_open_access();
    let server = server.current();
    let thread = thread::Builder::named("ferric-catalog");
    if let Err(error) = thread.spawn(move || poll(&server)) {
        log::error!("cannot start the thread that follows users and settings: {error}");
    }
}

/// Compares the configuration with that of the last start, and installs the catalog.
pub fn open_catalog(server: &Server) {
    let configured = items::capture(server.acl(), server.config());
    let sources = Sources::of(server.config());
    let stored = server.with_access(|access| read_catalog(server, access));
    let catalog = match &stored {
        Ok(Stored::Installed(catalog)) => Some(&**catalog),
        _ => None,
    };
    let file = server.node.catalog.record_file.read().unwrap_or_default();
    let record = Record::of_start(&file, &configured, sources, catalog);
    if let Some(pending) = catalog.map(|it| record.pending(it)).filter(|it| !it.is_empty()) {
        let names = list(&pending);
        log::info!("this node's configuration has changed, and applies when it leads: {names}");
    }
    // Without the catalog a change cannot be dated, so it is left for the next start.
    if record.encode() != file && !matches!(stored, Err(_) | Ok(Stored::Unreadable)) {
        write_record(server, &record);
    }
    *server.node.catalog.startup.lock() = Startup { configured, record, is_applied: false };
}

/// A failure only means that the next start detects the same changes again.
fn write_record(server: &Server, record: &Record) {
    let file = &server.node.catalog.record_file;
    if let Err(error) = file.write(&record.encode()) {
        log::warn!("cannot write {}: {error}", file.path().display());
    }
}

/// The configuration that a restart would read now.
pub(super) fn read_configuration(server: &Server) -> Result<Items, String> {
    let users = server.acl().file().path().to_owned();
    let config = Config::read(server.config().options(), users, &server.node.settings)?;
    Ok(items::capture(config.acl(), &config))
}

/// Gives `config`, as a node's start has read it, the users and settings that are in effect once
/// that node leads. `record` is the file of its last start. `None` if the catalog is corrupt.
pub fn predict(config: &Config, stored: &[u8], record: &[u8]) -> Option<()> {
    let mut catalog = Catalog::decode(stored)?;
    let configured = items::capture(config.acl(), config);
    let record = Record::of_start(record, &configured, Sources::of(config), Some(&catalog));
    if !record.replaces(&catalog) {
        for name in record.pending(&catalog) {
            catalog.set(&name, configured.get(&name).cloned());
        }
        items::install(config.acl(), config, &configured, catalog.items());
    }
    Some(())
}

/// Keeps the next start from treating these configuration items as changed.
pub(super) fn record_configuration(server: &Server, configured: &Items, wanted: fn(&[u8]) -> bool) {
    let mut startup = server.node.catalog.startup.lock();
    startup.record.update(configured, wanted);
    write_record(server, &startup.record);
}

/// Brings the catalog up to date before a new leader serves clients.
pub fn lead_catalog(server: &Server) -> Result<(), String> {
    server.node.catalog.startup.lock().is_applied = false;
    // The installed catalog may never have been committed.
    server.node.catalog.is_suspect.store(true, SeqCst);
    refresh_catalog(server, true).map_err(explain)
}

/// Installs the stored catalog. A leader also creates it, or applies its pending changes.
pub fn refresh_catalog(server: &Server, leads: bool) -> Result<(), Fault> {
    server.with_access(|access| {
        let stored = read_catalog(server, access)?;
        if matches!(stored, Stored::Unreadable) {
            return Err(UNREADABLE);
        }
        if !leads || server.node.catalog.startup.lock().is_applied || !has_catalog(server) {
            return Ok(());
        } else if copies_catalog(server) {
            server.node.catalog.startup.lock().is_applied = true;
            return Ok(());
        }
        if let Some((catalog, what)) = with_own_configuration(server, &stored)? {
            disconnect_revoked(server, &write_catalog(server, access, &stored, catalog)?);
            server.engine().sync_soon();
            log::info!("applying this node's configuration to the cluster: {what}");
        }
        server.node.catalog.startup.lock().is_applied = true;
        Ok(())
    })
}

/// The catalog with this node's configuration applied, and a description of the changes. `None`
/// if there are none.
fn with_own_configuration(
    server: &Server,
    stored: &Stored,
) -> Result<Option<(Catalog, String)>, Fault> {
    let import =
        |items| Some((Catalog::import(items, stored.revision()), "users and settings".into()));
    let catalog = match stored {
        Stored::Installed(catalog) => catalog,
        // The cluster was finalized after the catalog was read.
        Stored::Adopted(_) => return Err(Fault::Rerun(Rerun::Contended)),
        _ => return Ok(import(&catalog_items(server))),
    };
    let startup = server.node.catalog.startup.lock();
    if startup.record.replaces(catalog) {
        return Ok(import(&startup.configured));
    }
    let pending = startup.record.pending(catalog);
    let mut next = catalog.next();
    for name in &pending {
        let value = startup.configured.get(name);
        next.set(name, value.cloned());
        next.note_configured(name, value);
    }
    Ok((!pending.is_empty()).then(|| (next, list(&pending))))
}

/// Commits the catalog that takes effect when the cluster is finalized. It replaces that of an
/// earlier attempt, but not one that is in effect. Waits for the disks of a majority.
///
/// # Errors
/// This node is not the leader, the items are incomplete, or they could not be committed.
pub fn adopt_catalog(server: &Server, items: &Items) -> Result<(), String> {
    if !server.serves() {
        return Err("this node is not the leader".into());
    }
    if items::user(items, crate::state::acl::DEFAULT).is_none() {
        return Err("the default user is missing".into());
    }
    let written = server.with_access(|access| {
        let stored = read_catalog(server, access)?;
        if !matches!(stored, Stored::Installed(_)) {
            let catalog = Catalog::import(items, stored.revision());
            disconnect_revoked(server, &write_catalog(server, access, &stored, catalog)?);
        }
        Ok(access.depends_on())
    });
    server.wait_for_commit(written.map_err(explain)?)
}

/// Removes the names of deleted users from the leader's catalog, for an erasure.
pub fn erase_removed_names(server: &Server) -> Result<(), Fault> {
    server.with_access(|access| {
        let stored = read_catalog(server, access)?;
        let Stored::Installed(catalog) = &stored else { return Ok(()) };
        let mut next = catalog.next();
        if next.erase_removed_names() {
            access.set_adds_data(false);
            disconnect_revoked(server, &write_catalog(server, access, &stored, next)?);
        }
        Ok(())
    })
}

/// Deletes the catalog from the store of a single server. That server keeps its users in files,
/// so the catalog would be out of date if it became a cluster again.
pub fn discard_catalog(server: &Server) {
    let deleted = server.with_access(|access| {
        let key = access.reserved_key(KEY);
        let mut locked = access.acquire(&key)?;
        if locked.value_info(&key)?.is_some() {
            locked.delete(&key)?;
        }
        Ok(())
    });
    if let Err(why) = deleted.map_err(explain) {
        log::warn!("cannot delete the users and settings of this store's cluster: {why}");
    }
}

/// The files that a backup gets in place of this node's own, which may be out of date.
pub fn catalog_files(config: &Config) -> Vec<Attachment> {
    vec![
        (sidecars::USERS, config.acl().to_text()),
        (sidecars::SETTINGS, config.changes().into_bytes()),
        (sidecars::STARTUP, RESTORED.to_vec()),
    ]
}

/// Like `catalog_files`, for an encoded catalog. `None` if it is corrupt.
pub fn files_of(stored: &[u8]) -> Option<Vec<Attachment>> {
    let (catalog, config) = (Catalog::decode(stored)?, Config::detached());
    items::install(config.acl(), &config, &items::capture(config.acl(), &config), catalog.items());
    Some(catalog_files(&config))
}

/// Polls the store for a new catalog. Followers authenticate clients even before a link has
/// delivered the leader's catalog.
fn poll(server: &Current) {
    let mut last = Ok(());
    loop {
        thread::sleep(POLL_INTERVAL);
        let Some(server) = server.get() else { return };
        if !server.is_open() || follows_pushed_catalog(&server) {
            continue;
        }
        let outcome = match refresh_catalog(&server, server.serves()) {
            // The store is about to be reopened.
            Err(Fault::Failed) => continue,
            outcome => outcome.map_err(explain),
        };
        if let Err(why) = &outcome
            && outcome != last
        {
            log::error!("cannot update users and settings: {why}");
        }
        last = outcome;
    }
}

pub fn explain(fault: Fault) -> String {
    match fault {
        Fault::Error(text) => text.trim_start_matches("ERR ").to_owned(),
        Fault::Ended(text) => text.split_once(' ').map_or(text, |(_code, reason)| reason).into(),
        Fault::Full => "the disk is full".into(),
        Fault::Rerun(_) => "the store is busy".into(),
        _ => "the store has failed or is closed".into(),
    }
}

/// Names of items for the log.
fn list(names: &[Vec<u8>]) -> String {
    const MAX_SHOWN: usize = 20;
    let shown: Vec<_> =
        names.iter().take(MAX_SHOWN).map(|it| it.escape_ascii().to_string()).collect();
    shown.join(", ") + if names.len() > MAX_SHOWN { ", …" } else { "" }
}
