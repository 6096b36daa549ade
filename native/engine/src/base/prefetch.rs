//! CPU cache prefetching.

/// Starts loading the cache line at `at`, and the next one, into the processor's caches. A hint:
/// any address will do, and processors without such an instruction ignore it.
#[inline]
pub fn prefetch<T>(at: *const T) {
    #[cfg(target_arch = "x86_64")]
    {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        let at = at.cast::<i8>();
        // SAFETY: prefetching reads nothing that the program can see, and never faults at any
        // address.
        unsafe {
            _mm_prefetch::<_MM_HINT_T0>(at);
            _mm_prefetch::<_MM_HINT_T0>(at.wrapping_add(64));
        }
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = at;
}

/// [`prefetch`] for all of a short slice.
#[inline]
pub fn prefetch_all<T>(items: &[T]) {
    prefetch_range(items.as_ptr().cast(), size_of_val(items));
}

/// [`prefetch`] for `len` bytes.
#[inline]
pub(crate) fn prefetch_range(start: *const u8, len: usize) {
    const TWO_LINES: usize = 128;
    // The range may begin at the end of a line.
    for offset in (0..len + 63).step_by(TWO_LINES) {
        prefetch(start.wrapping_add(offset));
    }
}
