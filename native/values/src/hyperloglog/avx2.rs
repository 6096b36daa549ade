//! Converts and counts registers, 32 at a time.

use std::arch::x86_64::{
    __m256i, _mm256_and_si256, _mm256_cmpeq_epi8, _mm256_madd_epi16, _mm256_maddubs_epi16,
    _mm256_max_epu8, _mm256_or_si256, _mm256_permutevar8x32_epi32, _mm256_set1_epi8,
    _mm256_set1_epi16, _mm256_set1_epi32, _mm256_setr_epi32, _mm256_shuffle_epi8,
    _mm256_slli_epi32, _mm256_sub_epi8,
};
use std::mem::transmute;

use super::{Histogram, RANKS};

/// The index for which a shuffle gives 0.
const ZERO: u8 = 0x80;

fn vector(low: [u8; 16], high: [u8; 16]) -> __m256i {
    // SAFETY: the sizes are equal, and any bits are a valid vector.
    unsafe { transmute([low, high]) }
}

fn halves(vector: __m256i) -> [[u8; 16]; 2] {
    // SAFETY: the sizes are equal, and a vector has no padding.
    unsafe { transmute(vector) }
}

/// See [`super::dense::merge_into`].
#[target_feature(enable = "avx2")]
pub(super) fn merge_into(registers: &mut [u8], dense: &[u8]) {
    // Gives each three bytes a word. The halves overlap, so that nothing is read past the end.
    let spread = vector(
        [0, 1, 2, ZERO, 3, 4, 5, ZERO, 6, 7, 8, ZERO, 9, 10, 11, ZERO],
        [4, 5, 6, ZERO, 7, 8, 9, ZERO, 10, 11, 12, ZERO, 13, 14, 15, ZERO],
    );
    let groups = registers.as_chunks_mut::<16>().0.as_chunks_mut::<2>().0;
    for (ours, theirs) in groups.iter_mut().zip(dense.as_chunks::<24>().0) {
        let [low @ .., _, _, _, _, _, _, _, _] = *theirs;
        let [_, _, _, _, _, _, _, _, high @ ..] = *theirs;
        let words = _mm256_shuffle_epi8(vector(low, high), spread);
        let byte = |words, at: u32| _mm256_and_si256(words, _mm256_set1_epi32(0x3f << (8 * at)));
        let mut theirs = byte(words, 0);
        theirs = _mm256_or_si256(theirs, byte(_mm256_slli_epi32::<2>(words), 1));
        theirs = _mm256_or_si256(theirs, byte(_mm256_slli_epi32::<4>(words), 2));
        theirs = _mm256_or_si256(theirs, byte(_mm256_slli_epi32::<6>(words), 3));
        *ours = halves(_mm256_max_epu8(vector(ours[0], ours[1]), theirs));
    }
}

/// See [`super::dense::pack_into`].
#[target_feature(enable = "avx2")]
pub(super) fn pack_into(dense: &mut [u8], registers: &[u8]) {
    let gather = [0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, ZERO, ZERO, ZERO, ZERO];
    let groups = registers.as_chunks::<16>().0.as_chunks::<2>().0;
    for (out, &[low, high]) in dense.as_chunks_mut::<24>().0.iter_mut().zip(groups) {
        // Joins neighbours to 12 bits and then to 24, and closes the gaps.
        let pairs = _mm256_maddubs_epi16(vector(low, high), _mm256_set1_epi16(0x4001));
        let words = _mm256_madd_epi16(pairs, _mm256_set1_epi32(0x1000_0001));
        let bytes = _mm256_shuffle_epi8(words, vector(gather, gather));
        let joined = _mm256_permutevar8x32_epi32(bytes, _mm256_setr_epi32(0, 1, 2, 4, 5, 6, 3, 7));
        out.copy_from_slice(&halves(joined).as_flattened()[..24]);
    }
}

/// How many registers, of one byte each, have each value. It takes a pass for each value up to the
/// highest, which is still less work than a counter in memory for each register.
#[target_feature(enable = "avx2")]
pub(super) fn histogram(registers: &[u8]) -> Histogram {
    /// Few enough for counters of one byte.
    const VECTORS: usize = 128;
    let mut histogram = [0; RANKS];
    for block in registers.as_chunks::<16>().0.as_chunks::<2>().0.as_chunks::<VECTORS>().0 {
        let mut left = size_of_val(block) as u32;
        for (value, total) in (0..).zip(&mut histogram) {
            let wanted = _mm256_set1_epi8(value);
            let mut counts = _mm256_set1_epi8(0);
            for &[low, high] in block {
                // A match is -1.
                counts = _mm256_sub_epi8(counts, _mm256_cmpeq_epi8(vector(low, high), wanted));
            }
            let found: u32 = halves(counts).as_flattened().iter().copied().map(u32::from).sum();
            *total += found;
            left -= found;
            if left == 0 {
                break;
            }
        }
    }
    histogram
}
