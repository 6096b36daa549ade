//! Drives a process's archiver, whose own threads a simulation cannot schedule.

use std::path::Path;
use std::sync::Arc;

use ferric_archive::restore::{Request, Target};
use ferric_archive::{Archive, Archiver, Role, Settings, Workers};
use ferric_bucket::SimulatedBucket;
use ferric_engine::origin::{ARCHIVE_MARKER, Marker};
use ferric_engine::{Options, SystemClock};
use ferric_test_support::Deadline;

use crate::clock;
use crate::files::DIR;
use crate::machine::Machine;
use crate::model::DATABASES;
use crate::process::Process;

const RESTORE_MEMORY_BYTES: u64 = 256 << 20;

pub struct Archiving {
    pub archiver: Archiver,
    workers: Workers,
    bucket: Arc<SimulatedBucket>,
}

impl Archiving {
    pub fn prepare(machine: &Machine, engine: &mut Options) -> Archiving {
        let segment_bytes = machine.plan.segment_bytes;
        let settings = Settings {
            spaces: DATABASES.into(),
            interval_ms: 0,
            chunk_bytes: segment_bytes as usize,
            snapshot_log_bytes: 8 * segment_bytes,
            max_backlog: 16 * segment_bytes,
            retention_ms: clock::DEADLINE_INTERVAL_MS,
            verify_rate: 0,
            boot_id: 1,
            ..Settings::default()
        };
        let bucket = Arc::clone(&machine.archive);
        let marker = Marker::new(machine.io(), Path::new(DIR), ARCHIVE_MARKER);
        let archiver = Archiver::new(Archive::new(bucket.clone()), settings, marker);
        archiver.prepare(engine);
        Archiving { workers: archiver.workers(), archiver, bucket }
    }

    /// Returns whether more can be done at once.
    pub fn step(&mut self) -> bool {
        self.bucket.set_time(clock::now_ms());
        let Workers { coordinator, uploader, snapshotter, .. } = &mut self.workers;
        coordinator.step() | uploader.step() | snapshotter.step()
    }
}

/// Archives all writes, and checks that the store owns the archive.
pub fn catch_up(process: &mut Process) {
    assert!(process.sync());
    let last_frame = process.engine().committed().frame - 1;
    let archiving = process.archiving.as_mut().expect("an archive");
    let deadline = Deadline::start();
    loop {
        let is_busy = archiving.step();
        let status = archiving.archiver.status();
        assert!(status.role != Role::Copy, "the store has lost its archive: {status:?}");
        if status.role == Role::Owner && status.is_restorable && status.frame >= last_frame {
            return;
        }
        assert!(!deadline.has_passed(), "frame {last_frame} is not archived: {status:?}");
        clock::pass(if is_busy { 1 } else { 1000 });
    }
}

/// Restores the latest state to a new machine.
pub fn restore(from: &Machine) -> Machine {
    let target = Machine::new(&from.plan);
    let request = Request {
        target: Target::Latest,
        timeline: None,
        io: target.io(),
        dir: Path::new(DIR),
        tier: None,
        clock: Arc::new(SystemClock),
        succeeds: 0,
        progress: &mut |_| Ok(()),
    };
    let archive = Archive::new(from.archive.clone());
    ferric_server::archive::restore::restore(
        &archive,
        request,
        RESTORE_MEMORY_BYTES,
        ferric_server::replication::is_incomplete_store,
    )
    .expect("the archive is restored");
    target
}
