//! Notes, and the frames that they share with their writes.

use std::sync::Arc;
use std::time::Duration;

use ferric_engine::history::LogPosition;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Access, Engine, Meta, Options};
use ferric_runtime::{sim, thread};

const LABEL: [u8; 24] = [b'l'; 24];

fn open() -> Arc<Engine> {
    let options = Options::new("/store", Arc::new(SimIo::new()));
    Engine::open(Options { segment_size: 1 << 20, maintenance: false, ..options })
        .expect("it opens")
}

fn put(access: &mut Access<'_>, len: usize) {
    let key = access.key(0, 0, b"key");
    access.lock(&key).put(&key, Meta::default(), &vec![1; len]).expect("room");
}

/// The lengths of the notes that are committed within this time.
fn notes_after(engine: &Engine, from: LogPosition, ms: u64) -> Vec<usize> {
    engine.sync_soon();
    thread::sleep(Duration::from_millis(ms));
    let mut notes = Vec::new();
    engine.read_notes(from, &mut |note| notes.push(note.len())).expect("readable");
    notes
}

#[test]
fn a_write_shares_one_frame_with_its_note_also_at_the_end_of_a_segment() {
    sim::run(1, || {
        let engine = open();
        for _ in 0..300 {
            let from = engine.committed();
            let mut access = engine.enter(0);
            access.replace_label(Some(LABEL));
            put(&mut access, 3000);
            assert_eq!(notes_after(&engine, from, 1), [0; 0]);
            assert!(access.append_note([b"a", &[2; 3000]]));
            drop(access);
            assert_eq!(notes_after(&engine, from, 20), [24, 3001]);
            assert_eq!(engine.committed().frame, from.frame + 1);
        }
    });
}

#[test]
fn a_write_that_holds_its_frame_too_long_is_committed_with_its_label_alone() {
    sim::run(1, || {
        let engine = open();
        let from = engine.committed();
        let mut access = engine.enter(0);
        // Without a label, the second write would replace this one in place.
        put(&mut access, 10);
        access.replace_label(Some(LABEL));
        put(&mut access, 10);
        assert_eq!(notes_after(&engine, from, 200), [24]);
        assert!(access.should_release_frame() && access.append_note([b"a", b"b"]));
        assert_eq!(notes_after(&engine, from, 20), [24, 2]);
    });
}
