//! RDB files: the reader must not panic or read past the end of the input.

#![no_main]

use ferric_rdb::Discard;
use ferric_rdb::file::{Item, Reader};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    // The header is constant, so the fuzzer need not find it.
    let file = [b"REDIS0012", data].concat();
    let mut reader = Reader::new(&file[..]).expect("a known version");
    while let Ok(Some(item)) = reader.next_item() {
        if let Item::Key(_) = item {
            match reader.whole_value(1000) {
                Ok(Some(raw)) => assert!(raw.len() <= 1000),
                Ok(None) if reader.value(&mut Discard).is_ok() => {}
                _ => break,
            }
        }
        assert!(reader.position() <= file.len() as u64);
    }
});
