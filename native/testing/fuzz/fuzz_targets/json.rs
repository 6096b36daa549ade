//! JSON documents: arbitrary bytes as images, deltas, texts and paths.
//!
//! The input is a delta, a document's image or text, and a path, separated by 0xff bytes.

#![no_main]

use ferric_engine::Object;
use ferric_values::Collection;
use ferric_values::json::path::{Budget, Path};
use ferric_values::json::{Document, Draft, Json, MAX_DEPTH, text};
use libfuzzer_sys::fuzz_target;

/// Step budget for evaluating a path.
const STEPS: usize = 50_000;

fn root(document: &Document) -> Json {
    document.view().to_json().expect("a structure")
}

/// Checks that a document round-trips through its image and through its text.
fn check_round_trip(document: &Document) {
    let (image, value) = (document.encode(), root(document));
    assert_eq!(image.len(), document.image_len());
    assert!(value.depth() <= MAX_DEPTH);
    let again = Document::decode(&image).expect("an image");
    assert_eq!(root(&again), value);
    let printed = text::print(&value);
    let parsed = text::parse(str::from_utf8(&printed).expect("UTF-8")).expect("JSON");
    assert_eq!(parsed, value);
}

fn find(root: &Json, path: &str) {
    let Ok(path) = Path::parse(path) else { return };
    let Ok(matches) = path.find(root, &mut Budget::short(STEPS)) else { return };
    let draft = Draft::new();
    for (location, value) in matches.locations().zip(matches.values()) {
        let there = draft.at(root, &location).expect("where it was found");
        assert!(std::ptr::eq(there, value));
    }
}

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(3, |byte| *byte == 0xff);
    let delta = parts.next().unwrap_or_default();
    let document = parts.next().unwrap_or_default();
    let path = parts.next().unwrap_or_default();
    let from_text = || text::parse(str::from_utf8(document).ok()?).ok().map(Document::new);
    let Some(mut document) = Document::decode(document).ok().or_else(from_text) else { return };
    check_round_trip(&document);
    if let Ok(path) = str::from_utf8(path) {
        find(&root(&document), path);
    }
    if document.apply(delta).is_ok() {
        check_round_trip(&document);
    }
});
