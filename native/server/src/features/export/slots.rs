//! The directories that hold the temporary copies of running exports.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{AcqRel, Release};

use ferric_engine::TemporaryCopy;

use crate::node::server::Server;
use crate::state::export::MAX_EXPORTS;
use crate::state::export::summary::Error;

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

impl Server {
    /// The directory is in the data directory, because hard links need the store's file system.
    fn export_dir(&self, slot: usize) -> PathBuf {
        self.settings_path().with_file_name(format!("export-{slot}"))
    }

    pub(super) fn take_export_slot(&self) -> Result<Slot, Error> {
        let mut slots = self.export_slots().0.iter().enumerate();
        let free = slots.find(|(_, is_taken)| !is_taken.swap(true, AcqRel));
        let busy = || Error::Failed(format!("{MAX_EXPORTS} exports are running; try again later"));
        let (number, is_taken) = free.ok_or_else(busy)?;
        Ok(Slot { dir: self.export_dir(number), is_taken: Arc::clone(is_taken) })
    }

    /// Removes the copies that a crash has left, which would keep deleted segments on disk.
    pub(crate) fn remove_unfinished_exports(&self) {
        for dir in (0..MAX_EXPORTS).map(|slot| self.export_dir(slot)) {
            if let Err(error) = TemporaryCopy::remove(&**self.settings_file().io(), &dir) {
                log::warn!("cannot remove the unfinished export {}: {error}", dir.display());
            }
        }
    }
}
