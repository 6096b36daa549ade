//! The value of a `PutCompressed` record.
//!
//! ```text
//!  0         4       5        8
//!  ├─────────┼───────┼────────┼─ compressed ─┐
//!  │ raw_len │ codec │ zero   │              │
//!  └─────────┴───────┴────────┴──────────────┘
//! ```
//!
//! The codecs are the LZ4 block format and Zstandard frames (RFC 8878).

use std::io::Read;

use super::u32_at;

/// Length of the header before the compressed bytes.
const HEADER_LEN: usize = 8;
/// Shorter values are not worth compressing.
const MIN_VALUE_LEN: usize = 64;
const LZ4: u8 = 1;
const ZSTD: u8 = 2;
/// Zstandard's own default.
const ZSTD_LEVEL: i32 = 3;
/// Maximum number of bytes that one byte of an LZ4 block expands to.
const LZ4_MAX_RATIO: usize = 255;

/// The codec with which compaction stores compressible values. Reads use the codec in each record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    None,
    /// LZ4 blocks: fast.
    #[default]
    Lz4,
    /// Zstandard: smaller, and slower to write.
    Zstd,
}

/// Compresses values one after another, with one codec.
pub(crate) struct Compressor {
    codec: Codec,
    out: Vec<u8>,
}

enum Codec {
    Lz4,
    Zstd(zstd::bulk::Compressor<'static>),
}

impl Compressor {
    /// `None` if compression is off, or there is no memory for the compressor.
    pub(crate) fn new(compression: Compression) -> Option<Compressor> {
        let codec = match compression {
            Compression::None => return None,
            Compression::Lz4 => Codec::Lz4,
            Compression::Zstd => Codec::Zstd(zstd::bulk::Compressor::new(ZSTD_LEVEL).ok()?),
        };
        Some(Compressor { codec, out: Vec::new() })
    }

    /// The compressed form of `value`, if it is at least 10 % shorter.
    pub(crate) fn compress(&mut self, value: &[u8]) -> Option<&[u8]> {
        let raw_len = u32::try_from(value.len()).ok()?;
        if value.len() < MIN_VALUE_LEN {
            return None;
        }
        let max_len = value.len() - value.len() / 10;
        let bound = match self.codec {
            Codec::Lz4 => lz4_flex::block::get_maximum_output_size(value.len()),
            // Output that does not fit in this bound would save too little.
            Codec::Zstd(_) => max_len,
        };
        self.out.resize(HEADER_LEN + bound, 0);
        let output = &mut self.out[HEADER_LEN..];
        let (codec, len) = match &mut self.codec {
            Codec::Lz4 => (LZ4, lz4_flex::block::compress_into(value, output).ok()?),
            Codec::Zstd(zstd) => (ZSTD, zstd.compress_to_buffer(value, output).ok()?),
        };
        if HEADER_LEN + len > max_len {
            return None;
        }
        self.out[..4].copy_from_slice(&raw_len.to_le_bytes());
        self.out[4..HEADER_LEN].copy_from_slice(&[codec, 0, 0, 0]);
        Some(&self.out[..HEADER_LEN + len])
    }
}

/// Decompresses `stored` to at most `cap` bytes. Memory use is bounded by what the bytes really
/// expand to, regardless of the length that they claim.
///
/// # Errors
/// Says what is wrong with the bytes.
pub(crate) fn decompress(stored: &[u8], cap: usize) -> Result<Vec<u8>, &'static str> {
    let (prefix, packed) =
        stored.split_at_checked(HEADER_LEN).ok_or("truncated compressed value")?;
    let len = u32_at(prefix, 0) as usize;
    if len > cap {
        return Err("compressed value is too long");
    }
    if prefix[5..] != [0; 3] {
        return Err("compressed value has an unknown format");
    }
    let value = match prefix[4] {
        LZ4 if len / LZ4_MAX_RATIO > packed.len() => return Err("compressed value is too short"),
        LZ4 => {
            lz4_flex::block::decompress(packed, len).map_err(|_| "compressed value is corrupt")?
        }
        ZSTD => unpack_zstd(packed, len)?,
        _ => return Err("compressed value has an unknown codec"),
    };
    if value.len() == len { Ok(value) } else { Err("compressed value has the wrong length") }
}

fn unpack_zstd(packed: &[u8], len: usize) -> Result<Vec<u8>, &'static str> {
    let decoder = zstd::stream::read::Decoder::with_buffer(packed);
    let decoder = decoder.map_err(|_| "no memory to decompress a value")?;
    let mut value = Vec::new();
    // Read one extra byte to detect a value that is too long.
    let outcome = decoder.single_frame().take(len as u64 + 1).read_to_end(&mut value);
    outcome.map(|_| value).map_err(|_| "compressed value is corrupt")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::MAX_VALUE;
    use proptest::prelude::*;

    const CODECS: [Compression; 2] = [Compression::Lz4, Compression::Zstd];

    fn compressor(codec: Compression) -> Compressor {
        Compressor::new(codec).expect("a codec")
    }

    #[test]
    fn values_are_compressed_only_if_that_saves_a_tenth() {
        assert!(Compressor::new(Compression::None).is_none());
        for codec in CODECS {
            let mut compressor = compressor(codec);
            assert!(compressor.compress(&[7; MIN_VALUE_LEN - 1]).is_none());
            assert!(compressor.compress(&[7; MIN_VALUE_LEN]).is_some());
            let mut state = 1u64;
            let noise: Vec<u8> = std::iter::repeat_with(|| {
                state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                (state >> 56) as u8
            })
            .take(10_000)
            .collect();
            assert!(compressor.compress(&noise).is_none());
            // A fifth of the value is zeros.
            let some = [&noise[..8_000], &[0; 2_000]].concat();
            let stored = compressor.compress(&some).expect("it pays").len();
            assert!(stored <= 9_000, "{stored}");
        }
    }

    #[test]
    fn a_decompression_bomb_is_bounded_by_the_cap() {
        for codec in CODECS {
            let mut compressor = compressor(codec);
            let mut stored = compressor.compress(&vec![0; 1 << 20]).expect("zeros").to_vec();
            assert!(decompress(&stored, (1 << 20) - 1).is_err());
            assert_eq!(decompress(&stored, 1 << 20), Ok(vec![0; 1 << 20]));
            for claimed in [0u32, 1, (1 << 20) - 1, (1 << 20) + 1, 1 << 28, u32::MAX] {
                stored[..4].copy_from_slice(&claimed.to_le_bytes());
                assert!(decompress(&stored, MAX_VALUE).is_err(), "{codec:?}, {claimed}");
            }
        }
    }

    proptest! {
        #[test]
        fn compressed_values_round_trip(
            pattern in proptest::collection::vec(any::<u8>(), 1..40), times in 1usize..200, zstd: bool,
        ) {
            let value = pattern.repeat(times);
            let mut compressor = compressor(CODECS[usize::from(zstd)]);
            if let Some(stored) = compressor.compress(&value) {
                prop_assert!(stored.len() * 10 <= value.len() * 9 + 9);
                prop_assert_eq!(decompress(stored, value.len()), Ok(value.clone()));
                prop_assert!(decompress(stored, value.len() - 1).is_err());
                for cut in 0..stored.len() {
                    prop_assert_ne!(decompress(&stored[..cut], MAX_VALUE).ok(), Some(value.clone()));
                }
            }
        }

        #[test]
        fn any_bytes_are_read_without_panic(
            mut bytes in proptest::collection::vec(any::<u8>(), 0..200), codec in 0u8..4, len in 0u32..100_000,
        ) {
            if bytes.len() >= HEADER_LEN {
                bytes[..4].copy_from_slice(&len.to_le_bytes());
                bytes[4..HEADER_LEN].copy_from_slice(&[codec, 0, 0, 0]);
            }
            if let Ok(value) = decompress(&bytes, 50_000) {
                prop_assert!(value.len() == len as usize && value.len() <= 50_000);
            }
        }

        #[test]
        fn a_flipped_bit_does_not_panic(
            pattern in proptest::collection::vec(any::<u8>(), 1..40), zstd: bool, bit in 0usize..10_000,
        ) {
            let mut compressor = compressor(CODECS[usize::from(zstd)]);
            if let Some(stored) = compressor.compress(&pattern.repeat(100)) {
                let mut stored = stored.to_vec();
                let bit = bit % (stored.len() * 8);
                stored[bit / 8] ^= 1 << (bit % 8);
                let _ = decompress(&stored, MAX_VALUE);
            }
        }
    }
}
