//! The deferred free queue: frees large allocations in the background, so that this takes no time
//! under a lock or in a command.

use std::any::Any;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The sending end, which takes values to be freed later.
#[derive(Clone)]
pub(crate) struct DeferredFree(Sender<Arc<dyn Any + Send + Sync>>);

/// The receiving end, which frees the values on the thread that drains it.
pub(crate) struct DeferredFreeQueue(Receiver<Arc<dyn Any + Send + Sync>>);

pub(crate) fn deferred_free_channel() -> (DeferredFree, DeferredFreeQueue) {
    let (sender, receiver) = channel();
    (DeferredFree(sender), DeferredFreeQueue(receiver))
}

impl DeferredFree {
    pub(crate) fn put(&self, thing: Arc<dyn Any + Send + Sync>) {
        // Without a receiver the store is closing, and freeing the value here is fine.
        drop(self.0.send(thing));
    }
}

impl DeferredFreeQueue {
    pub(crate) fn empty(&self) {
        while self.0.try_recv().is_ok() {}
    }
}
