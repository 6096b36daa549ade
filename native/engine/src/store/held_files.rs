//! The files that snapshots keep open, so that the disk budget can take them away.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use ferric_io::File;
use ferric_runtime::random::HashSet;
use ferric_runtime::sync::Mutex;

use crate::log::Files;
use crate::log::remote_view::whole_file;
use crate::store::core::Core;

/// An open file, until the disk budget revokes it.
pub(crate) type Slot = Mutex<Option<Arc<dyn File>>>;

/// The files that snapshots of a store keep open.
#[derive(Default)]
pub(crate) struct Snapshots(Mutex<Vec<(PathBuf, Weak<Slot>)>>);

impl Snapshots {
    pub(crate) fn hold(&self, path: PathBuf, file: Arc<dyn File>) -> Arc<Slot> {
        let slot = Arc::new(Mutex::new(Some(file)));
        self.0.lock().push((path, Arc::downgrade(&slot)));
        slot
    }

    pub(crate) fn forget_released(&self) {
        self.0.lock().retain(|(_, slot)| slot.strong_count() > 0);
    }

    /// Redirects snapshots to a segment's copy in the cloud tier, so that its local file is freed.
    pub(crate) fn follow_to_tier(&self, path: &Path, remote: &Arc<dyn File>) {
        let held = self.0.lock();
        let slots = held.iter().filter(|(it, _)| it == path).filter_map(|(_, slot)| slot.upgrade());
        for slot in slots {
            slot.lock().iter_mut().for_each(|file| *file = whole_file(Arc::clone(remote)));
        }
    }

    /// Closes the files that are no longer part of the store. False if there are none.
    pub(crate) fn revoke_removed(&self, core: &Core, files: &Files) -> bool {
        self.forget_released();
        let mut held = self.0.lock();
        if held.is_empty() {
            return false;
        }
        let (states, checkpoints) = (core.log.segments.states(), files.listing());
        let checkpoints = checkpoints.map(|listing| listing.checkpoints).unwrap_or_default();
        let segments = states.iter().map(|state| files.path_of(state.number));
        let present: HashSet<PathBuf> =
            segments.chain(checkpoints.iter().map(|id| files.checkpoint_path(*id))).collect();
        let removed = held.extract_if(.., |(path, _)| !present.contains(path));
        removed.filter_map(|(_, slot)| slot.upgrade()?.lock().take()).count() > 0
    }
}
