//! The notes that writers take for a running [listing](crate::Access::list_keys).

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::{Mutex, MutexGuard};

use crate::format::meta::End;

/// The most memory that the notes for one listing take.
const MAX_NOTED_BYTES: usize = 64 << 20;
const BYTES_PER_NOTE: usize = 64;

/// Whether a listing wants a name. It is called under the lock of the key's shard.
pub type NameFilter = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// The expiry of each changed key, or `None` for a deleted one.
type Changes = HashMap<Box<[u8]>, Option<End>>;

/// One listing.
pub(crate) struct Lister {
    filter: NameFilter,
    changes: Mutex<Option<Changes>>,
    bytes: AtomicUsize,
}

impl Lister {
    pub(crate) fn new(filter: &NameFilter) -> Lister {
        let changes = Mutex::new(Some(Changes::default()));
        Lister { filter: Arc::clone(filter), changes, bytes: AtomicUsize::new(0) }
    }

    /// `None` if there were too many.
    pub(crate) fn changes(&self) -> MutexGuard<'_, Option<Changes>> {
        self.changes.lock()
    }

    fn note(&self, name: &[u8], end: Option<End>) {
        if !(self.filter)(name) {
            return;
        }
        let mut changes = self.changes();
        let is_new = changes.as_mut().is_some_and(|it| it.insert(name.into(), end).is_none());
        if is_new && self.bytes.fetch_add(name.len() + BYTES_PER_NOTE, Relaxed) > MAX_NOTED_BYTES {
            *changes = None;
        }
    }
}

/// The listings of one key space of a shard: at most one for each thread.
#[derive(Default)]
pub(crate) struct Listers(Mutex<Vec<Weak<Lister>>>);

impl Listers {
    pub(crate) fn add(&self, lister: &Arc<Lister>) {
        let mut listers = self.0.lock();
        listers.retain(|other| other.strong_count() > 0);
        listers.push(Arc::downgrade(lister));
    }

    #[inline]
    pub(crate) fn are_any(&mut self) -> bool {
        !self.0.get_mut().is_empty()
    }

    /// Notes that a key has got this expiry, or has been deleted.
    #[cold]
    pub(crate) fn note(&mut self, name: &[u8], end: Option<End>) {
        self.0.get_mut().retain(|lister| lister.upgrade().map(|it| it.note(name, end)).is_some());
    }
}
