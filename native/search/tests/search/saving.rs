//! Saved indexes. `model.rs` and `graphs.rs` check that loaded ones answer correctly.

use std::io::ErrorKind;

use ferric_search::{Index, Stamp};

use crate::support::{Fixture, definition};

const SCHEMA: &str = "SCHEMA t TEXT n NUMERIC";

#[test]
fn stamps_and_failures_survive() {
    let mut index = Fixture::new(SCHEMA, &["bad n x"]);
    let stamp = Stamp { version: 7, expires_at_ms: Some(8), refresh_at_ms: Some(0) };
    index.put("k t words", stamp);
    let info = index.info(0);
    index.reload();
    assert_eq!(index.index.stamp(b"k"), Some(stamp));
    assert_eq!(index.index.due(0).count(), 1);
    // Both are recognized as unchanged, so neither is counted again.
    index.put("bad n x", Stamp::default());
    index.put("k t words", stamp);
    assert_eq!(index.info(0), info);
}

#[test]
fn every_truncation_or_changed_byte_is_detected() {
    let index = Fixture::new(SCHEMA, &["a t `some words` n 1", "b n 2"]);
    let error = |bytes: &[u8]| {
        Index::load(index.index.definition().clone(), &mut &*bytes).err().map(|error| error.kind())
    };
    let saved = index.saved();
    assert_eq!(error(&saved), None);
    for at in 0..saved.len() {
        assert_eq!(error(&saved[..at]), Some(ErrorKind::InvalidData), "cut at {at}");
        let mut changed = saved.clone();
        changed[at] ^= 1;
        assert_eq!(error(&changed), Some(ErrorKind::InvalidData), "changed at {at}");
    }
}

#[test]
fn index_of_another_definition_is_refused() {
    let saved = Fixture::new(SCHEMA, &[]).saved();
    let other = definition("SCHEMA t TEXT NOSTEM n NUMERIC").unwrap();
    let error = Index::load(other, &mut &saved[..]).err().unwrap();
    assert_eq!(error.to_string(), "invalid search data: another definition");
}

#[test]
fn value_larger_than_a_block_is_loaded_and_later_bytes_are_left() {
    let long = "x".repeat(700_000);
    let mut index = Fixture::new("SCHEMA g TAG", &[&format!("k g {long}")]);
    let bytes = [index.saved(), b"rest".to_vec()].concat();
    let mut input = &bytes[..];
    index.index = Index::load(index.index.definition().clone(), &mut input).unwrap();
    assert_eq!(input, b"rest");
    assert_eq!(index.keys(&format!("@g:{{{long}}}")), ["k"]);
}

#[test]
fn index_saved_by_release_0_4_0_is_rebuilt_only_if_it_may_have_chinese_text() {
    let error = |language: &str, mut saved: &[u8]| {
        let definition = definition(&format!("LANGUAGE {language} SCHEMA t TEXT")).unwrap();
        Index::load(definition, &mut saved).err().map(|error| error.to_string())
    };
    assert_eq!(error("english", include_bytes!("saved-0.4.0-english.bin")), None);
    let refusal = error("chinese", include_bytes!("saved-0.4.0-chinese.bin"));
    assert_eq!(refusal.as_deref(), Some("invalid search data: another format version"));
}
