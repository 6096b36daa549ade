//! Bugs that runs with real stores have found. Their seeds do not survive changes to the engine.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::replica::{FrameInfo, Replication};
use ferric_engine::{Engine, Options, tools};
use ferric_runtime::sim;
use ferric_test_support::Receive;

use crate::common::{put, quiet};

/// The test commits the frames itself.
struct NoPeers;

impl Replication for NoPeers {
    fn sealed(&self, _: FrameInfo) {}

    fn written(&self, _: u64, _: u32) {}
}

fn open(io: &SimIo) -> Arc<Engine> {
    let replication = Some(Arc::new(NoPeers) as _);
    Engine::open(Options { replication, ..quiet(Arc::new(io.clone())) }).unwrap()
}

#[test]
fn a_snapshot_is_intact_after_a_restart_with_a_segment_list_newer_than_the_checkpoint() {
    let test = || {
        let io = SimIo::new();
        let engine = open(&io);
        engine.lead(1).unwrap();
        // The checkpoint waits for frame 1, and lists the segments only when that is committed.
        let (sender, done) = channel();
        engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
        sim::run_until_idle();
        // These fill two segments, and none of their frames states that another one is committed.
        for key in 0..8 {
            put(&engine, &[key], &[key; 20 << 10]).unwrap();
            sim::run_until_idle();
            engine.sync();
        }
        engine.commit(9);
        done.receive("the checkpoint").unwrap();

        let io = io.snapshot();
        let (engine, (sender, done)) = (open(&io), channel());
        let path = Path::new("/snapshot");
        engine.backup_committed(path, Box::new(move |outcome| drop(sender.send(outcome))));
        done.receive("the backup")?;
        let report = tools::check(path, &mut tools::Settings::new(Arc::new(io))).unwrap();
        assert!(report.is_intact(), "{:?}", report.corruptions);
        // Frame 8 begins the last segment, and nothing on disk shows that frame 9 is committed.
        assert_eq!(engine.log_end().committed, 8);
        Ok(())
    };
    crate::simulate(1, test).0.unwrap();
}
