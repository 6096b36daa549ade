//! RDB values: no type byte may cause a panic. The same bytes also make an LZF round trip, and are
//! decompressed as they are.

#![no_main]

use ferric_rdb::lzf::{Compressor, decompress};
use ferric_rdb::{Discard, payload};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    // Errors are fine; only a panic fails.
    let _ = payload::read(data, &mut Discard);
    let _ = payload::verify(data);
    let sealed = payload::seal_bytes(data.to_vec());
    assert_eq!(payload::verify(&sealed), Some(data));

    let mut compressed = Vec::new();
    if Compressor::default().compress(data, data.len(), &mut compressed) {
        let again = decompress(&compressed, data.len() as u64).expect("what was just compressed");
        assert_eq!(again, data);
    }
    if let Ok(out) = decompress(data, 4 * data.len() as u64) {
        assert_eq!(out.len(), 4 * data.len());
    }
});
