//! Replaces the functions whose default symbol version is newer than the oldest supported glibc.
//!
//! A binary that imports one cannot be loaded there. `scripts/check glibc` finds such imports.

/// glibc 2.35 has a new version of this function, which the crate `geo` calls through `f64::hypot`.
// SAFETY: it has the signature and the meaning of C's `hypot`, so it suits every caller of that.
#[unsafe(no_mangle)]
extern "C" fn hypot(x: f64, y: f64) -> f64 {
    libm::hypot(x, y)
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    #[test]
    fn hypot_neither_overflows_nor_underflows() {
        for scale in [1.0, f64::from(1 << 20), f64::MIN_POSITIVE, 1.0 / f64::MIN_POSITIVE / 8.0] {
            assert_eq!(black_box(3.0 * scale).hypot(black_box(-4.0 * scale)), 5.0 * scale);
        }
    }
}
