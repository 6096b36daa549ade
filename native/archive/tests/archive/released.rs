//! An archive that release 8adf7f8a has written: a change of its format must fail here.
//!
//! Its server set `before` to 1, ran FLUSHALL, set `after` to 2 and was stopped. A second one was
//! then started on a backup from before the FLUSHALL, and was not written to.

use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use ferric_archive::Archive;
use ferric_archive::restore::{Request, Target, download, histories, verify};
use ferric_bucket::{Bucket, SimulatedBucket};
use ferric_engine::history::Timeline;
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, Options, SystemClock};

const OBJECTS: &[u8] = include_bytes!("8adf7f8a.tar.zst");

fn archive() -> Archive {
    let (bucket, packed) = (SimulatedBucket::new(0), zstd::decode_all(OBJECTS).expect("unpacked"));
    for entry in tar::Archive::new(&packed[..]).entries().expect("listed") {
        let (mut entry, mut bytes) = (entry.expect("an entry"), Vec::new());
        entry.read_to_end(&mut bytes).expect("read");
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        bucket.create(&name, Arc::new(bytes)).expect("created");
    }
    Archive::new(Arc::new(bucket))
}

/// The keys of a state.
fn restore(target: Target, timeline: Option<Timeline>) -> Result<Vec<String>, String> {
    let (io, dir): (Arc<dyn Io>, _) = (Arc::new(SimIo::new()), Path::new("/store"));
    io.create_dir(dir).expect("a directory");
    let (clock, progress) = (Arc::new(SystemClock), &mut |_| Ok(()));
    let mut request = Request {
        target,
        timeline,
        io: Arc::clone(&io),
        dir,
        tier: None,
        clock,
        succeeds: 0,
        progress,
    };
    let restored = download(&archive(), &mut request, &|_| unreachable!("there is no cloud tier"));
    let spaces = restored.map_err(|error| error.to_string())?.spaces;
    let engine =
        Engine::open(Options { spaces, ..Options::new(dir, io) }).expect("the store opens");
    let (mut access, mut names, mut cursor) = (engine.enter(1), Vec::new(), 0);
    access.set_blocking(true);
    loop {
        let mut add = |name: &[u8], _| names.push(String::from_utf8_lossy(name).into_owned());
        cursor = access.scan_names(0, cursor, 100, &mut add).expect("scanned");
        if cursor == 0 {
            return Ok(names);
        }
    }
}

#[test]
fn an_archive_without_owner_records_is_verified_and_restored() {
    assert_eq!(verify(&archive(), None, &mut |_| Ok(())).expect("verified").problems, [""; 0]);
    assert!(restore(Target::Latest, None).is_err_and(|why| why.contains("--timeline")));
    let original = Some(histories(&archive()).expect("listed")[0].timeline);
    assert_eq!(restore(Target::Latest, original), Ok(vec!["after".into()]));
    assert_eq!(restore(Target::BeforeFlush, original), Ok(vec!["before".into()]));
}
