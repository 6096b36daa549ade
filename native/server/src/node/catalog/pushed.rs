//! The catalog on the forwarding links. A follower's store may lag, but a client that has changed
//! a user must see that on its own node at once.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::Catalog;
use crate::node::server::Server;

impl Server {
    /// The encoded catalog, if it has changed since `version`, which is then updated.
    pub(crate) fn catalog_since(&self, version: &mut u64) -> Option<Vec<u8>> {
        let current = self.catalog().version.load(SeqCst);
        if std::mem::replace(version, current) == current {
            return None;
        }
        let catalog = self.catalog().installed.lock().clone()?;
        Some(catalog.encode())
    }

    /// Makes the leader's catalog take effect, unless this node has become the leader.
    pub(crate) fn install_from_leader(&self, catalog: &Arc<Catalog>) {
        let mut installed = self.catalog().installed.lock();
        let is_installed = installed.as_ref().is_some_and(|it| Arc::ptr_eq(it, catalog));
        if is_installed || self.opening().has_led.load(SeqCst) {
            return;
        }
        self.catalog().is_pushed.store(true, SeqCst);
        let changed = self.install_over(&mut installed, catalog);
        drop(installed);
        self.disconnect_revoked(&changed);
    }

    /// Whether the store's catalog is to be ignored.
    pub(super) fn follows_pushed_catalog(&self) -> bool {
        self.catalog().is_pushed.load(SeqCst) && !self.opening().has_led.load(SeqCst)
    }

    /// The revision of the installed catalog, or 0.
    pub(crate) fn catalog_revision(&self) -> u64 {
        self.catalog().installed.lock().as_ref().map_or(0, |catalog| catalog.header.revision)
    }
}
