//! CRC-32C of records, most of which are short.

/// From this length on, the library's three interleaved streams outweigh its setup, which takes
/// over a hundred instructions.
#[cfg(target_arch = "x86_64")]
const MIN_INTERLEAVED_BYTES: usize = 768;

/// Continues `crc`, which is 0 at first, over `bytes`.
#[inline]
pub(crate) fn append(crc: u32, bytes: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() < MIN_INTERLEAVED_BYTES && is_x86_feature_detected!("sse4.2") {
        // SAFETY: the processor has SSE 4.2, as just checked.
        return unsafe { append_short(crc, bytes) };
    }
    crc32c::crc32c_append(crc, bytes)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "sse4.2")]
fn append_short(crc: u32, mut bytes: &[u8]) -> u32 {
    use std::arch::x86_64::{_mm_crc32_u8, _mm_crc32_u32, _mm_crc32_u64};
    let mut wide = u64::from(!crc);
    while let Some((word, rest)) = bytes.split_first_chunk() {
        (wide, bytes) = (_mm_crc32_u64(wide, u64::from_le_bytes(*word)), rest);
    }
    let mut crc = wide as u32;
    if let Some((word, rest)) = bytes.split_first_chunk() {
        (crc, bytes) = (_mm_crc32_u32(crc, u32::from_le_bytes(*word)), rest);
    }
    for &byte in bytes {
        crc = _mm_crc32_u8(crc, byte);
    }
    !crc
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_length_and_alignment_matches_the_library() {
        let bytes: Vec<u8> = (0..800u32).map(|n| (n * n / 7) as u8).collect();
        for start in 0..8 {
            for end in start..bytes.len() {
                let (crc, bytes) = ((end - start) as u32 * 5_000_011, &bytes[start..end]);
                assert_eq!(super::append(crc, bytes), crc32c::crc32c_append(crc, bytes));
            }
        }
    }
}
