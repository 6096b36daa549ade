//! State that every request writes, in one copy per thread, so that threads share no cache line.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// With more threads than this, some share a copy.
const STRIPES: usize = 64;

/// Several copies of a `T`, which must itself be safe to share.
pub(crate) struct Striped<T>([Stripe<T>; STRIPES]);

impl<T: Default> Default for Striped<T> {
    fn default() -> Striped<T> {
        Striped(std::array::from_fn(|_| Stripe::default()))
    }
}

/// Aligned to 128 bytes because processors fetch cache lines in pairs.
#[derive(Default)]
#[repr(align(128))]
struct Stripe<T>(T);

/// The number under which the calling thread finds its copies.
#[inline]
pub(crate) fn thread_number() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static OWN: usize = THREADS.fetch_add(1, Relaxed);
    }
    OWN.with(|own| *own)
}

impl<T> Striped<T> {
    /// The calling thread's copy.
    #[inline]
    pub(crate) fn own(&self) -> &T {
        self.of(thread_number())
    }

    /// The copy for the number of a thread or client.
    #[inline]
    pub(crate) fn of(&self, number: usize) -> &T {
        &self.0[number % STRIPES].0
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|stripe| &stripe.0)
    }
}
