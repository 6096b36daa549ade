//! Glob patterns, as KEYS, SCAN, PSUBSCRIBE and ACL take them.
//!
//! The input is a pattern and a text, separated by a 0xff byte.

#![no_main]

use ferric_values::pattern::{matches, matches_ignoring_case};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == 0xff);
    let pattern = parts.next().unwrap_or_default();
    let text = parts.next().unwrap_or_default();
    matches(pattern, text);
    matches_ignoring_case(pattern, text);
    // A text matches its fully escaped form, also as a suffix after a star.
    let literal: Vec<u8> = text.iter().flat_map(|&byte| [b'\\', byte]).collect();
    assert!(matches(&literal, text));
    if !text.is_empty() {
        assert!(matches(&[b"*", &literal[..]].concat(), &[pattern, text].concat()));
    }
});
