//! State that every request writes, in one copy per thread, so that threads share no cache line.

use std::cell::{Cell, OnceCell};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// With more threads than this, some share a copy.
const STRIPES: usize = 64;

/// Several copies of a `T`, which must itself be safe to share.
pub struct Striped<T>([Stripe<T>; STRIPES]);

impl<T: Default> Default for Striped<T> {
    fn default() -> Striped<T> {
        Striped(std::array::from_fn(|_| Stripe::default()))
    }
}

/// Aligned to 128 bytes because processors fetch cache lines in pairs.
#[derive(Default)]
#[repr(align(128))]
struct Stripe<T>(T);

/// How many threads have each number.
static USERS: [AtomicUsize; STRIPES] = [const { AtomicUsize::new(0) }; STRIPES];

thread_local! {
    /// It has no destructor, so it is cheap to read, and still readable while the thread ends.
    static NUMBER: Cell<Option<usize>> = const { Cell::new(None) };
    static GUARD: OnceCell<NumberGuard> = const { OnceCell::new() };
}

/// Frees a thread's number when that thread ends.
struct NumberGuard(usize);

impl Drop for NumberGuard {
    fn drop(&mut self) {
        USERS[self.0].fetch_sub(1, Relaxed);
    }
}

/// The number under which the calling thread finds its copies.
///
/// Each connection of a peer has a new thread. It takes over the number of one that has ended,
/// whose copies, such as a Lua interpreter, would otherwise stay in memory unused.
#[inline]
pub(crate) fn thread_number() -> usize {
    NUMBER.get().unwrap_or_else(assign_number)
}

#[cold]
fn assign_number() -> usize {
    let number = loop {
        let counts = USERS.iter().map(|users| users.load(Relaxed)).zip(0..);
        let (fewest, number): (usize, usize) = counts.min().unwrap_or_default();
        if USERS[number].compare_exchange(fewest, fewest + 1, Relaxed, Relaxed).is_ok() {
            break number;
        }
    };
    NUMBER.set(Some(number));
    // A simulation does not control when a thread's destructors run, so its numbers stay taken.
    if !ferric_runtime::sim::is_active() {
        let guard = NumberGuard(number);
        // If the thread is already ending, this frees the number at once.
        let _ = GUARD.try_with(|own| own.set(guard));
    }
    number
}

impl<T> Striped<T> {
    /// The calling thread's copy.
    #[inline]
    pub fn own(&self) -> &T {
        self.of(thread_number())
    }

    /// The copy for the number of a thread or client.
    #[inline]
    pub fn of(&self, number: usize) -> &T {
        &self.0[number % STRIPES].0
    }

    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|stripe| &stripe.0)
    }
}
