//! Seeded runs with outages, lost replies, late writes, crashes and copied directories. No answer
//! may be wrong, no outage may be reported as corruption, and no object may be deleted early or
//! leaked.

use ferric_bucket::Faults;
use ferric_runtime::sync::Mutex;

use super::*;
use crate::common::{first_seed, rounds, simulated};

const KEYS: u64 = 120;
const FAULTS: Faults = Faults { lost_request: 0.05, lost_reply: 0.1, late_write: 0.1 };

#[test]
#[ignore = "slow"]
fn a_crash_at_any_step_of_upload_and_download_loses_nothing() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(30), Model::new());
    let options = CloudOptions { delete_delay: Duration::ZERO, ..node.cloud(0) };
    let tier = CloudTier::new(options);
    let options = Options { cloud: Some(tier.clone()), ..node.options(0) };
    let engine = Engine::open(options).expect("open");
    fill(&engine, &mut model, 0..20, 0);
    let images = Arc::new(Mutex::new(Vec::new()));
    let (taken, bucket) = (Arc::clone(&images), Arc::clone(&node.bucket));
    node.io.on_call(Box::new(move |io, call| {
        let disks = io.crash_images(call, 2).into_iter();
        taken.lock().extend(disks.map(|disk| Node::of(disk, bucket.fork())));
    }));
    tier.set_local_limit(TINY);
    eventually("a segment has left", || cloud(&engine).remote_segments > 0);
    tier.set_local_limit(0);
    eventually("it is back", || engine.stats().cloud.is_none());
    node.io.on_call(Box::new(|_, _| {}));
    assert_eq!(node.objects(), [""; 0]);

    let images = std::mem::take(&mut *images.lock());
    assert!(images.iter().filter(|image| !image.objects().is_empty()).count() > 10);
    for image in images {
        let engine = Engine::open(Options { maintenance: false, ..image.options(TINY) });
        verify(&engine.expect("open"), &model);
    }
}

/// One copy of the store.
struct Replica {
    node: Node,
    engine: Arc<Engine>,
    model: Model,
}

impl Replica {
    fn open(io: SimIo, bucket: SimulatedBucket, model: Model) -> Replica {
        bucket.set_faults(FAULTS);
        let node = Node::of(io, bucket);
        Replica { engine: node.open(TINY), node, model }
    }

    /// Opens a crash image of this store.
    fn image(&self, seed: u64) -> Replica {
        assert!(wait(&self.engine, self.engine.written()));
        let mut disks = self.node.io.crash_images(seed, 4);
        let disk = disks.swap_remove(seed as usize % disks.len());
        Replica::open(disk, self.node.bucket.new_client(), self.model.clone())
    }

    fn step(&mut self, rng: &mut Rng) {
        let number = rng.below(KEYS);
        match rng.below(100) {
            0..30 => fill(&self.engine, &mut self.model, number..number + 8, rng.below(1000)),
            30..45 => {
                change(&self.engine, &name(number), None).expect("deleted");
                self.model.remove(&name(number));
            }
            45..80 => match read(&self.engine, &name(number)) {
                Err(ReadError::Unavailable) => assert!(self.model.contains_key(&name(number))),
                found => assert!(found == Ok(self.model.get(&name(number)).cloned())),
            },
            80..83 => self.node.bucket.set_outage(true),
            83..85 => self.node.bucket.fail_after(rng.below(8)),
            85..92 => self.node.bucket.set_outage(false),
            92..95 => self.node.bucket.deliver_late_writes(),
            95..99 => self.node.clock.set(self.node.clock.now_ms() + LONG_MS),
            _ => {
                flush(&self.engine);
                self.model.clear();
            }
        }
    }

    /// Waits until the store owns a prefix, and has a hold on every other one that it needs.
    fn await_claim(&self, is_done: impl Fn(&CloudStats) -> bool) {
        self.node.bucket.set_outage(false);
        eventually("a claim", || Some(cloud(&self.engine)).is_some_and(|it| is_done(&it)));
    }
}

/// The part of a location that is within the bucket.
fn folder(location: &str) -> &str {
    location.split_once('/').map_or("", |(_, prefix)| prefix)
}

fn simulate(seed: u64) {
    let mut rng = Rng(seed);
    let mut replicas = vec![Replica::open(SimIo::new(), SimulatedBucket::new(seed), Model::new())];
    let is_claimed = |stats: &CloudStats| stats.state == "ok";
    for phase in 0..6 {
        for _ in 0..40 {
            let at = rng.below(replicas.len() as u64) as usize;
            replicas[at].step(&mut rng);
        }
        let at = rng.below(replicas.len() as u64) as usize;
        let old = &replicas[at];
        if phase % 2 == 1 {
            old.await_claim(|stats| stats.remote_segments > 0 || old.model.len() < 40);
        }
        if phase != 3 {
            // A crash ends the old process's requests.
            old.node.bucket.set_outage(true);
            replicas[at] = old.image(rng.below(1000));
            continue;
        }
        // The original notices the copy within the delete delay: no clock advances meanwhile.
        old.await_claim(|stats| is_claimed(stats) && stats.foreign_segments == 0);
        let prefix = cloud(&old.engine).location;
        // No crash has made the store mistake itself for a copy.
        let is_own = |name: &String| name.starts_with(folder(&prefix));
        assert!(old.node.objects().iter().all(is_own));
        let copy = old.image(rng.below(1000));
        copy.await_claim(is_claimed);
        // The copy takes a new prefix if the original has uploaded meanwhile.
        let has_moved = cloud(&copy.engine).location != prefix;
        old.await_claim(|stats| is_claimed(stats) && (has_moved || stats.location != prefix));
        replicas.push(copy);
    }
    for replica in &replicas {
        replica.node.bucket.set_faults(Faults::default());
        replica.await_claim(|stats| is_claimed(stats) && stats.foreign_segments == 0);
    }
    let bucket = &replicas[0].node.bucket;
    bucket.deliver_late_writes();
    // A hold whose request arrives after its removal has to be deleted by the operator.
    for hold in bucket.names().iter().filter(|name| name.contains("/holds/")) {
        bucket.delete(hold).expect("deleted");
    }
    for replica in &replicas {
        eventually("orphans are collected", || {
            replica.node.clock.set(replica.node.clock.now_ms() + LONG_MS);
            let stats = cloud(&replica.engine);
            let prefix = folder(&stats.location);
            let own = replica.node.objects().into_iter().filter(|it| it.starts_with(prefix));
            own.count() as u64 == stats.remote_segments
        });
    }
    for Replica { node, engine, model } in &mut replicas {
        verify(engine, model);
        let percent = rng.below(100);
        delete(engine, model, (0..KEYS).filter(|_| rng.below(100) < percent));
        bring_all_back(node, engine, model);
    }
}

#[test]
#[ignore = "slow"]
fn seeded_faults_and_two_owners() {
    let _simulation = simulated();
    for seed in (first_seed()..).take(rounds(2) as usize) {
        println!("seed {seed}");
        simulate(seed);
    }
}
