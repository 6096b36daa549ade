use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_io::sim::SimIo;
use ferric_test_support::wait_until;

use super::progress::Progress;
use super::worker::rate_for;
use crate::{Engine, ManualClock, Meta, Options};

const SEGMENT: u64 = 64 << 10;
const NOW: u64 = 1_000_000;

fn open(io: &SimIo, scrub_interval: Duration) -> Arc<Engine> {
    let options = Options::new("/store", Arc::new(io.clone()));
    let clock = Arc::new(ManualClock::new(NOW));
    Engine::open(Options { segment_size: SEGMENT, scrub_interval, clock, ..options }).unwrap()
}

#[test]
fn an_interrupted_pass_resumes_after_a_restart_and_is_then_not_due() {
    let io = SimIo::new();
    let engine = open(&io, Duration::ZERO);
    for n in 0..8u8 {
        let (mut access, name) = (engine.enter(NOW), [n]);
        let key = access.key(0, 0, &name);
        access.lock(&key).put(&key, Meta::default(), &[n; 50_000]).unwrap();
    }
    engine.close().unwrap();
    assert_eq!(engine.scrub_status().bytes, 0);
    let interrupted = Progress { began_ms: NOW, below: 2, ..Progress::default() };
    interrupted.write(engine.files()).unwrap();
    assert!(engine.stats().segments >= 8);

    // The clock stands still, so the interval never passes.
    let engine = open(&io, Duration::from_millis(1));
    wait_until!(engine.scrub_status().completed_s != 0, engine.scrub_status());
    engine.close().unwrap();
    let bytes = engine.scrub_status().bytes;
    assert!((100_000..3 * SEGMENT).contains(&bytes), "{bytes} bytes for two segments");
    let expected = Progress { completed_ms: NOW, below: 0, ..interrupted };
    assert_eq!(Progress::read(engine.files()), Some(expected));

    io.corrupt(Path::new("/store/SCRUB"), 20, 1).unwrap();
    assert_eq!(Progress::read(engine.files()), None);
}

#[test]
fn the_rate_follows_the_size_of_the_store_within_its_bounds() {
    let day = Duration::from_secs(86_400);
    assert_eq!(rate_for(1 << 30, day), 4 << 20);
    assert_eq!(rate_for(86_400 * (5 << 20), day), 10 << 20);
    assert_eq!(rate_for(1 << 46, day), 64 << 20);
}
