//! Snapshots that go to the receiver's cloud tier.

use ferric_bucket::{Bucket, SimulatedBucket};
use ferric_engine::{CloudOptions, CloudTier};
use ferric_test_support::Receive;

use super::*;

/// A leader whose keys are nearly all in merged segments.
fn compacted(keys: std::ops::Range<u64>) -> Leader {
    let io = SimIo::new();
    let leader = Leader { engine: open(&io, "/node/store"), io };
    for key in keys {
        (0..2).for_each(|_| leader.write(key..key + 1));
    }
    let (sender, done) = channel();
    leader.engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    done.receive("the compaction").expect("compacted");
    leader
}

struct Receiver {
    io: SimIo,
    bucket: Arc<SimulatedBucket>,
    tier: Arc<CloudTier>,
    snapshots: Snapshots,
}

impl Receiver {
    fn new() -> Receiver {
        let (io, bucket) = (SimIo::new(), Arc::new(SimulatedBucket::new(1)));
        let options = CloudOptions::new(bucket.clone(), dynamic(&io), "/node");
        let timeout = Duration::from_secs(100);
        let tier = CloudTier::new(CloudOptions { local_limit: MIB, timeout, ..options });
        let snapshots = snapshots(&io);
        snapshots.offload.set_tier(Arc::clone(&tier));
        Receiver { io, bucket, tier, snapshots }
    }

    /// Receives a whole snapshot, and installs it if `installs` is true.
    fn receive(&self, leader: &Leader, installs: bool) -> Result<Sent> {
        let (near, far) = sockets();
        std::thread::scope(|scope| {
            scope.spawn(|| self.snapshots.receive(&mut Stream::Plain(far), &store(), |_| installs));
            leader.send(&mut Stream::Plain(near), u64::MAX)
        })
    }

    /// Reads every value, those in the bucket too.
    fn assert_has_keys(&self, count: u64) {
        let mut settings = ferric_engine::tools::Settings::new(dynamic(&self.io));
        settings.cloud = Some(Arc::clone(&self.tier));
        let report = ferric_engine::tools::check(Path::new(RECEIVED), &mut settings);
        let report = report.expect("a store");
        assert!(report.is_intact() && report.live_keys == Some(count), "{report:?}");
    }
}

#[test]
#[ignore = "slow"]
fn segments_that_are_in_the_bucket_are_neither_sent_nor_uploaded_again() {
    let (leader, receiver) = (compacted(0..KEYS), Receiver::new());
    assert!(receiver.receive(&leader, false).is_err());
    let before = receiver.bucket.stats();
    assert!(before.bytes_uploaded > 3 * MIB);
    assert_eq!(receiver.receive(&leader, true).expect("sent").transferred, 0);
    let after = receiver.bucket.stats();
    assert_eq!((after.puts, after.gets), (before.puts, before.gets));
    receiver.assert_has_keys(KEYS);
}

#[test]
#[ignore = "slow"]
fn segments_of_the_same_name_from_another_sender_replace_those_in_the_bucket() {
    let receiver = Receiver::new();
    assert!(receiver.receive(&compacted(100..100 + KEYS), false).is_err());
    receiver.receive(&compacted(0..KEYS), true).expect("sent");
    assert!(receiver.bucket.stats().bytes_downloaded > MIB, "none had the same length");
    receiver.assert_has_keys(KEYS);
}
