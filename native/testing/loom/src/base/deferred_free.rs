//! A stand-in for the engine's deferred free queue.

use std::any::Any;
use std::sync::{Arc, Mutex};

use crate::keyspace::index::{Directory, Table};

/// Takes objects that no reader may use any more, and poisons them: tables are emptied, and
/// directories point to an empty table. The memory stays allocated until the model ends.
#[derive(Clone, Default)]
pub(crate) struct DeferredFree(Arc<Mutex<Vec<Arc<dyn Any + Send + Sync>>>>);

impl DeferredFree {
    pub(crate) fn put(&self, thing: Arc<dyn Any + Send + Sync>) {
        if let Some(table) = thing.downcast_ref::<Table>() {
            table.cells().iter().for_each(|cell| cell.clear(true));
        }
        if let Some(directory) = thing.downcast_ref::<Directory>() {
            let nowhere = Arc::new(Table::new(0, 0, 8));
            directory.point(0, &nowhere);
            self.keep(nowhere);
        }
        self.keep(thing);
    }

    fn keep(&self, thing: Arc<dyn Any + Send + Sync>) {
        self.0.lock().expect("one thread at a time runs in a model").push(thing);
    }

    /// The number of objects received, plus the empty tables kept for directories.
    pub(crate) fn len(&self) -> usize {
        self.0.lock().expect("one thread at a time runs in a model").len()
    }
}
