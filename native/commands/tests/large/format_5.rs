//! Records that format 5 has added, in a stored log: a change of their encoding must fail here.

use ferric_engine::history::{Flush, frames};

use crate::meter;
use crate::packed::{files, unpack};
use crate::store::Store;

/// An archived server that was killed after [`history`].
const FILES: &[u8] = include_bytes!("format-5.zst");

/// Idempotence records expire by the time in their entry's ID, so with this one they never do.
const FUTURE: u64 = 1 << 50;

/// `deltas` is long enough to be changed by deltas, and `image` is written whole.
fn history() -> Vec<String> {
    let text = "x".repeat(20_000);
    let commands = format!(
        "SET all 1, SELECT 1, SET all 1, FLUSHALL, SET one 1, FLUSHDB, SELECT 0, \
         XADD deltas 1 f {text}, XADD deltas 2 f v, XADD deltas 3 f v, XGROUP CREATE deltas g 0, \
         XREADGROUP GROUP g alice STREAMS deltas >, XNACK deltas g FAIL IDS 1 3, \
         XNACK deltas g SILENT IDS 1 2, XCFGSET deltas IDMP-DURATION 500 IDMP-MAXSIZE 7, \
         XIDMPRECORD deltas old a 1, XADD deltas {FUTURE} f v, XADD deltas IDMP p a * f v, \
         XADD deltas IDMPAUTO q * f v, XADD deltas IDMP p a * f v, COPY deltas image"
    );
    commands.split(", ").map(String::from).collect()
}

#[test]
fn stored_released_entries_and_idempotence_records_are_read() {
    let _shared = meter::shared();
    let (mut stored, mut fresh) = (Store::over(unpack(FILES)), Store::new());
    history().iter().for_each(|command| assert!(!fresh.run(command).starts_with('-')));
    assert_eq!(stored.run("DBSIZE"), ":2");
    for key in ["deltas", "image"] {
        let info = stored.run(&format!("XINFO STREAM {key}"));
        assert!(info.contains("idmp-maxsize :7 $12 pids-tracked :2 $12 iids-tracked :2"), "{key}");
        assert!(info == fresh.run(&format!("XINFO STREAM {key}")), "{key}");
        for (token, seq) in [("IDMP p a", 1), ("IDMPAUTO q", 2), ("IDMP old a", 3)] {
            let id = stored.run(&format!("XADD {key} {token} * f v"));
            assert!(id.ends_with(&format!(" {FUTURE}-{seq}")), "{key}, {token}: {id}");
        }
        let released = stored.run(&format!("XPENDING {key} g 2 + 9"));
        assert_eq!(released, "*2 *4 $3 2-0 $0  :-1 :0 *4 $3 3-0 $0  :-1 :1", "{key}");
        let first = stored.run(&format!("XREADGROUP GROUP g bob COUNT 1 CLAIM 0 STREAMS {key} >"));
        assert!(first.contains(" 3-0 "), "{key}: {first}");
    }
}

#[test]
fn stored_flushes_say_how_much_they_have_emptied() {
    let mut flushes = Vec::new();
    for (_, bytes) in files(FILES).iter().filter(|(name, _)| name.starts_with("segment-")) {
        // Frames are padded on disk, and only an intact header is taken for one.
        let starts = (0..bytes.len()).step_by(8);
        flushes.extend(starts.filter_map(|at| frames(&bytes[at..]).next()?.flush()));
    }
    assert_eq!(flushes, [Flush::All, Flush::Some]);
}
