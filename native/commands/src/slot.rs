//! Redis Cluster's key slots: which shard a key belongs to.
//!
//! Source: the Redis Cluster specification, "Key distribution model" and "Hash tags":
//! CRC-16/XMODEM of the key, or of what stands between the first `{` and the next `}` when that is
//! not empty, modulo 16384.

/// Number of slots of the key space.
pub const SLOTS: u16 = 16384;

const POLYNOMIAL: u16 = 0x1021;

/// Bytes processed per step.
const STEP: usize = 8;

/// `TABLES[k][b]`: the CRC of byte `b` followed by `k` zero bytes.
const TABLES: [[u16; 256]; STEP] = tables();

const fn tables() -> [[u16; 256]; STEP] {
    let mut tables = [[0u16; 256]; STEP];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = (byte as u16) << 8;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 0x8000 != 0 { (crc << 1) ^ POLYNOMIAL } else { crc << 1 };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut depth = 1;
    while depth < STEP {
        let mut byte = 0;
        while byte < 256 {
            let before = tables[depth - 1][byte];
            tables[depth][byte] = (before << 8) ^ tables[0][(before >> 8) as usize];
            byte += 1;
        }
        depth += 1;
    }
    tables
}

/// CRC-16/XMODEM, and whether the bytes contain a `{`. The CRC starts at 0, so leading zeros change
/// nothing and can pad an incomplete first step.
fn crc16(bytes: &[u8]) -> (u16, bool) {
    let (first, rest) = bytes.split_at(bytes.len() % STEP);
    let begin = match bytes.first_chunk() {
        _ if first.is_empty() => 0,
        Some(chunk) => u64::from_be_bytes(*chunk) >> (8 * (STEP - first.len())),
        None => short_number(first),
    };
    let (steps, _) = rest.as_chunks::<STEP>();
    let begin = (if first.is_empty() { 0 } else { step(begin) }, has_brace(begin));
    steps.iter().fold(begin, |(crc, found), chunk| {
        let bytes = u64::from_be_bytes(*chunk);
        (step(bytes ^ u64::from(crc) << 48), found | has_brace(bytes))
    })
}

/// Up to eight bytes as a big-endian number.
#[inline]
fn short_number(bytes: &[u8]) -> u64 {
    let word = |bytes: &[u8; 4]| u64::from(u32::from_be_bytes(*bytes));
    match bytes.first_chunk().zip(bytes.last_chunk()) {
        // Where the two words overlap, they have the same bits.
        Some((first, last)) => word(first) << (8 * (bytes.len() - 4)) | word(last),
        None => bytes.iter().fold(0, |number, &byte| number << 8 | u64::from(byte)),
    }
}

/// The CRC of eight bytes. Written out, it takes far fewer instructions than a loop over the
/// tables.
#[inline]
fn step(bytes: u64) -> u16 {
    let crc = |depth: usize| TABLES[depth][usize::from((bytes >> (8 * depth)) as u8)];
    crc(0) ^ crc(1) ^ crc(2) ^ crc(3) ^ crc(4) ^ crc(5) ^ crc(6) ^ crc(7)
}

/// Whether one of eight bytes is a `{`: the one that becomes zero borrows from its top bit
/// (Hacker's Delight, 6-1).
#[inline]
fn has_brace(bytes: u64) -> bool {
    const ONES: u64 = u64::from_ne_bytes([1; STEP]);
    let bytes = bytes ^ (ONES * b'{' as u64);
    bytes.wrapping_sub(ONES) & !bytes & (ONES << 7) != 0
}

/// The hashed part of a key that contains a `{`.
fn tag(key: &[u8]) -> &[u8] {
    let Some(open) = memchr::memchr(b'{', key) else { return key };
    let rest = &key[open + 1..];
    match memchr::memchr(b'}', rest) {
        Some(close) if close > 0 => &rest[..close],
        _ => key,
    }
}

/// The key's slot, 0..16384.
#[inline]
pub fn slot_of(key: &[u8]) -> u16 {
    let (crc, found) = crc16(key);
    // Most keys have no hash tag.
    (if found { crc16(tag(key)).0 } else { crc }) % SLOTS
}

/// The shard that owns the key's slot; shards own equal, contiguous ranges of slots.
#[inline]
pub fn shard_of(key: &[u8], shards: u16) -> u16 {
    if shards == 1 {
        return 0;
    }
    (u32::from(slot_of(key)) * u32::from(shards) / u32::from(SLOTS)) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bitwise(bytes: &[u8]) -> u16 {
        bytes.iter().fold(0, |mut crc, &byte| {
            crc ^= u16::from(byte) << 8;
            for _ in 0..8 {
                crc = if crc & 0x8000 != 0 { (crc << 1) ^ POLYNOMIAL } else { crc << 1 };
            }
            crc
        })
    }

    #[test]
    fn check_value_of_the_specification() {
        assert_eq!(crc16(b"123456789"), (0x31c3, false));
    }

    #[test]
    fn tables_agree_with_the_definition() {
        let bytes: Vec<u8> = (0..=255).cycle().take(1000).collect();
        for len in 0..bytes.len() {
            let expected = (bitwise(&bytes[..len]), bytes[..len].contains(&b'{'));
            assert_eq!(crc16(&bytes[..len]), expected, "length {len}");
        }
    }

    #[test]
    fn a_brace_is_found_anywhere_and_nothing_else() {
        for len in 1..20 {
            for at in 0..len {
                for byte in 0..=255 {
                    let mut key = vec![b'z'; len];
                    key[at] = byte;
                    assert_eq!(crc16(&key).1, byte == b'{', "{key:?}");
                }
            }
        }
    }

    #[test]
    fn hash_tags() {
        assert_eq!(slot_of(b"{user1000}.following"), slot_of(b"user1000"));
        assert_eq!(tag(b"foo{}{bar}"), b"foo{}{bar}");
        assert_eq!(tag(b"foo{{bar}}zap"), b"{bar");
        assert_eq!(tag(b"foo{bar}{zap}"), b"bar");
        assert_eq!(tag(b"foo{bar"), b"foo{bar");
    }

    #[test]
    fn shards_split_the_slots_evenly() {
        let mut counts = [0u32; 5];
        for n in 0..10_000u32 {
            counts[usize::from(shard_of(n.to_string().as_bytes(), 5))] += 1;
        }
        assert!(counts.iter().all(|&c| (1_600..2_400).contains(&c)), "{counts:?}");
    }
}
