//! The directories that hold the temporary copies of running exports.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{AcqRel, Release};

use ferric_engine::TemporaryCopy;

use super::state::MAX_EXPORTS;
use super::summary::Error;
use crate::features::replication::Replication;
use crate::node::server::Server;

/// The right to use a directory, until it is dropped.
pub(super) struct Slot {
    pub dir: PathBuf,
    is_taken: Arc<AtomicBool>,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.is_taken.store(false, Release);
    }
}

/// The directory is in the data directory, because hard links need the store's file system.
fn export_dir(server: &Server, slot: usize) -> PathBuf {
    server.node.settings.path().with_file_name(format!("export-{slot}"))
}

pub(super) fn take_export_slot(server: &Server) -> Result<Slot, Error> {
    let mut slots = Replication::of(server).export_slots.0.iter().enumerate();
    let free = slots.find(|(_, is_taken)| !is_taken.swap(true, AcqRel));
    let busy = || Error::Failed(format!("{MAX_EXPORTS} exports are running; try again later"));
    let (number, is_taken) = free.ok_or_else(busy)?;
    Ok(Slot { dir: export_dir(server, number), is_taken: Arc::clone(is_taken) })
}

/// Removes the copies that a crash has left, which would keep deleted segments on disk.
pub(crate) fn remove_unfinished_exports(server: &Server) {
    for dir in (0..MAX_EXPORTS).map(|slot| export_dir(server, slot)) {
        if let Err(error) = TemporaryCopy::remove(&**server.node.settings.io(), &dir) {
            log::warn!("cannot remove the unfinished export {}: {error}", dir.display());
        }
    }
}
