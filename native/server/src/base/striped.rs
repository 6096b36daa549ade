//! State that every request writes, in one copy per thread, so that threads share no cache line.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// With more threads than this, some share a copy.
const STRIPES: usize = 32;

/// Several copies of a `T`, which must itself be safe to share.
#[derive(Default)]
pub(crate) struct Striped<T>([Stripe<T>; STRIPES]);

/// Aligned to 128 bytes because processors fetch cache lines in pairs.
#[derive(Default)]
#[repr(align(128))]
struct Stripe<T>(T);

impl<T> Striped<T> {
    /// The calling thread's copy.
    #[inline]
    pub(crate) fn own(&self) -> &T {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static OWN: usize = THREADS.fetch_add(1, Relaxed);
        }
        &self.0[OWN.with(|own| own % STRIPES)].0
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|stripe| &stripe.0)
    }
}
