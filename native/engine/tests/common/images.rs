//! Opens each distinct crash image once. Consecutive I/O calls leave mostly the same images.

use std::collections::BTreeMap;

use ferric_engine::io::sim::SimIo;
use ferric_runtime::sync::Mutex;

/// The results of opening images, by fingerprint and number of shards. A result must depend on
/// nothing else, so callers compare it with the permitted states each time. Those that always use
/// the same number of shards pass 0.
pub struct OpenedImages<T>(Mutex<BTreeMap<(u128, u16), T>>);

impl<T> Default for OpenedImages<T> {
    fn default() -> Self {
        OpenedImages(Mutex::default())
    }
}

impl<T: Clone> OpenedImages<T> {
    /// The result of `open` for this image, which must have no unsynced changes or faults.
    pub fn get_or_open(
        &self,
        image: &SimIo,
        shards: u16,
        open: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let key = (image.fingerprint(), shards);
        if let Some(known) = self.0.lock().get(&key) {
            return Ok(known.clone());
        }
        let found = open()?;
        self.0.lock().insert(key, found.clone());
        Ok(found)
    }
}
