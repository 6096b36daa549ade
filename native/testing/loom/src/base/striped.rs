//! The server's `Striped` with two copies, which its users get in turn.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Default)]
pub(crate) struct Striped<T>([T; 2], AtomicUsize);

impl<T> Striped<T> {
    pub(crate) fn own(&self) -> &T {
        &self.0[self.1.fetch_add(1, Relaxed) % 2]
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }
}
