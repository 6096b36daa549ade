//! A store, alone or with a follower whose frames and commits the test controls.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::Format;
use ferric_engine::io::sim::SimIo;
use ferric_engine::replica::{FrameInfo, Identity, Replication};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::Mutex;
use ferric_test_support::Deadline;

use super::Fixture;
use super::store::{Store, crash_image, manual, open};
use crate::base::options::ServerOptions;

/// The frames that a leader has yet to send.
#[derive(Default)]
pub(crate) struct Outbox {
    pub(crate) frames: Mutex<Vec<FrameInfo>>,
    pub(crate) is_upgraded: bool,
}

impl Replication for Outbox {
    fn sealed(&self, frame: FrameInfo) {
        self.frames.lock().push(frame);
    }

    fn written(&self, _: u64, _: u32) {}

    fn format(&self) -> Format {
        if self.is_upgraded { Format::V4 } else { Format::NEWEST }
    }
}

pub(crate) fn replica(
    (disk, settings): (SimIo, ServerOptions),
    outbox: &Arc<Outbox>,
    start: (Option<Identity>, Option<u64>),
) -> Store {
    Store(Fixture::over_with(disk, settings, |options| {
        manual(options);
        options.replication = Some(Arc::clone(outbox) as _);
        (options.identity, options.last_frame) = start;
    }))
}

pub(crate) struct Follower {
    pub(crate) store: Store,
    /// The follower's outbox and the leader's.
    pub(crate) outboxes: [Arc<Outbox>; 2],
    /// The follower's settings and the leader's.
    settings: [ServerOptions; 2],
    committed: u64,
    term: u32,
}

pub(crate) struct Group {
    pub leader: Store,
    pub(crate) follower: Option<Follower>,
    /// Opens a single server.
    reopen: Box<dyn Fn(SimIo) -> Store>,
}

impl Group {
    pub(crate) fn single(open: impl Fn(SimIo) -> Store + 'static) -> Group {
        Group { leader: open(SimIo::new()), follower: None, reopen: Box::new(open) }
    }

    pub(crate) fn replicated() -> Group {
        Group::replicated_with(Default::default())
    }

    pub(crate) fn replicated_with(settings: [ServerOptions; 2]) -> Group {
        let outboxes: [Arc<Outbox>; 2] = Default::default();
        let leader = replica((SimIo::new(), settings[1].clone()), &outboxes[1], (None, None));
        let identity = leader.server.engine().identity();
        let store =
            replica((SimIo::new(), settings[0].clone()), &outboxes[0], (Some(identity), None));
        leader.server.engine().lead(1).expect("an empty log");
        let follower = Some(Follower { store, outboxes, settings, committed: 0, term: 1 });
        let mut group = Group { leader, follower, reopen: Box::new(open) };
        group.commit();
        group
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.follower.is_some()
    }

    /// Commits everything that has been written.
    pub(crate) fn commit(&mut self) {
        let (engine, written) =
            (self.leader.server.engine(), self.leader.server.engine().written());
        let Some(follower) = &mut self.follower else {
            return self.leader.wait_until_durable(written);
        };
        let other = follower.store.server.engine();
        engine.sync_soon();
        let deadline = Deadline::start();
        while !engine.is_durable(written) {
            assert_eq!(engine.failure(), None);
            let frames = std::mem::take(&mut *follower.outboxes[1].frames.lock());
            for frame in frames {
                other.receive(&engine.read_frame(&frame).expect("a new frame")).expect("the next");
                [engine, other].into_iter().for_each(|engine| engine.commit(frame.number));
                follower.committed = frame.number;
            }
            deadline.check("the write is committed");
            deadline.pause();
        }
    }

    /// Compacts every replica.
    pub(crate) fn compact(&mut self) {
        let engine = Arc::clone(self.leader.server.engine());
        for step in [ferric_engine::Engine::checkpoint, ferric_engine::Engine::compact_now] {
            let (sender, done) = mpsc::channel();
            step(&engine, Box::new(move |outcome| _ = sender.send(outcome)));
            // Compaction waits for its own writes to be committed.
            let deadline = Deadline::start();
            loop {
                deadline.check("compaction has ended");
                self.commit();
                if let Ok(outcome) = recv_timeout(&done, Duration::from_millis(1)) {
                    break outcome.expect("it succeeds");
                }
            }
        }
        self.commit();
        self.follower.iter().for_each(|follower| follower.store.compact());
    }

    /// Cuts the leader's power. It restarts, as a follower if there is one to take over.
    pub(crate) fn crash(&mut self, seed: u64) {
        // A commit after the image was taken could otherwise still reach an archive.
        self.leader.server.engine().abandon("the power is cut");
        assert!(self.leader.server.engine().close().is_err());
        self.restart(crash_image(&self.leader, seed));
    }

    /// Like `crash`, but the disk keeps nothing of what closing the failed store writes.
    pub(crate) fn crash_at_once(&mut self, seed: u64) {
        let image = crash_image(&self.leader, seed);
        self.leader.server.engine().abandon("the power is cut");
        assert!(self.leader.server.engine().close().is_err());
        self.restart(image);
    }

    fn restart(&mut self, image: SimIo) {
        let Some(follower) = &mut self.follower else { return self.leader = (self.reopen)(image) };
        follower.outboxes = [Arc::default(), Arc::clone(&follower.outboxes[0])];
        follower.settings.reverse();
        let node = (image, follower.settings[0].clone());
        let restarted = replica(node, &follower.outboxes[0], (None, Some(follower.committed)));
        self.leader = std::mem::replace(&mut follower.store, restarted);
        follower.term += 1;
        self.leader.server.engine().lead(follower.term).expect("it can lead");
        self.commit();
    }
}
