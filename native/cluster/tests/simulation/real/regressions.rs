//! Bugs that runs with real stores have found. Their seeds do not survive changes to the engine.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::replica::{FrameInfo, Replication};
use ferric_engine::{Engine, Options, WriteError, tools};
use ferric_runtime::{sim, thread};
use ferric_test_support::Receive;

use crate::common::chains::{self, Change, Lists, Step};
use crate::common::watch::with_lists;
use crate::common::{put, quiet};

/// The test commits the frames itself.
#[derive(Default)]
struct NoPeers {
    last_written: AtomicU64,
}

impl Replication for NoPeers {
    fn sealed(&self, _: FrameInfo) {}

    fn written(&self, number: u64, _: u32) {
        self.last_written.fetch_max(number, SeqCst);
    }
}

fn open(io: &SimIo) -> Arc<Engine> {
    let replication = Some(Arc::new(NoPeers::default()) as _);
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

#[test]
fn a_compaction_outlasts_two_seconds_without_a_commit() {
    let test = || {
        let peers = Arc::new(NoPeers::default());
        let engine = Engine::open(Options {
            replication: Some(Arc::clone(&peers) as _),
            max_undurable: 64 << 10,
            merge_rate: 0,
            ..with_lists(quiet(Arc::new(SimIo::new())))
        })
        .unwrap();
        engine.lead(1).unwrap();
        let commit = || {
            sim::run_until_idle();
            engine.sync();
            engine.commit(peers.last_written.load(SeqCst));
        };
        let fill_log = || {
            let refusal = (0..100).find_map(|key| put(&engine, &[key], &[1; 20 << 10]).err());
            assert_eq!(refusal, Some(WriteError::Busy));
        };
        // A chain among garbage, so that compaction has to write a new base.
        let mut expected = Lists::default();
        let change = Change { key: 0, place: 0, string: vec![2] };
        for step in [
            Step::Put { key: 0, list: vec![vec![1; 1000]; 24], expiry_ms: 0 },
            Step::Write { changes: vec![change], deletes: Vec::new() },
        ] {
            chains::execute(&engine, &step).unwrap();
            expected.apply(&step);
            for _ in 0..4 {
                fill_log();
                commit();
            }
        }

        let (sender, done) = channel();
        engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
        let mut has_stalled = false;
        let outcome = (0..100).find_map(|_| {
            if !has_stalled {
                fill_log();
            }
            thread::sleep(Duration::from_secs(2));
            let marks = sim::probe::take_marks();
            has_stalled |= marks.contains_key("a rewrite outlasts a stalled commit");
            commit();
            done.try_recv().ok()
        });
        assert_eq!((outcome, has_stalled), (Some(Ok(())), true));
        assert!(Lists::read(&engine)? == expected);
        Ok(())
    };
    crate::simulate(1, test).0.unwrap();
}
