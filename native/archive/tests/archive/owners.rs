//! Random histories of an owner among copies, test restores and replacements, with clock steps,
//! corrupt objects and a bucket that fails. Seeds are as in [`crate::simulation`].

use std::collections::BTreeSet;

use ferric_archive::Role;
use ferric_archive::restore::Target;
use ferric_bucket::{Bucket, Faults};
use ferric_test_support::seeds;

use crate::simulation::{FAULTS, value};
use crate::world::{State, World, archived};

const STEPS: u32 = 70;
const MAX_SERVERS: usize = 3;

/// One simulated history. The first server is the one that operators consider the owner.
struct Run {
    world: World,
    random: fastrand::Rng,
    /// The last frame that the first server has reported as archived while it was the owner.
    archived: u64,
    corrupts_objects: bool,
    /// How far the clock is ahead.
    skew_ms: i64,
}

impl Run {
    fn note_archived(&mut self) {
        let status = self.world.servers[0].archiver.status();
        assert_ne!(status.role, Role::Copy, "the owner has lost the archive");
        assert!(self.world.roles()[1..].iter().all(|role| *role != Role::Owner));
        if status.role == Role::Owner {
            self.archived = self.archived.max(status.frame);
        }
    }

    /// A plain restore has every archived write of the owner, or refuses.
    fn check_latest(&mut self) -> Result<(u64, State), String> {
        let (restored, state, _) = self.world.restore_while(Target::Latest, None, |_| {})?;
        assert!(restored.frame >= self.archived, "{restored:?} lacks frame {}", self.archived);
        let had = self.world.servers[0].states.range(..=restored.frame).next_back();
        assert_eq!(had.map(|it| it.1.clone()).unwrap_or_default(), state);
        Ok((restored.frame, state))
    }

    /// No action of a non-owner changes what the owner can read or restore.
    fn check_harmless(&mut self, at: usize) {
        let (before, names) = (self.check_latest().ok(), self.world.names_of_owner());
        for _ in 0..self.random.u32(1..4) {
            self.world.write(at, self.random.u8(..), value(&mut self.random));
            self.world.pass(self.random.u64(1000..4000));
            self.world.work(at);
        }
        let mut after: BTreeSet<String> = self.world.names_of_owner();
        after.retain(|name| !name.contains("/leases/") || names.contains(name));
        assert_eq!((self.check_latest().ok(), after), (before, names));
    }

    /// The archive can be restored whenever it is reported as verified.
    fn check_verified(&mut self) {
        if self.world.verify(0).is_ok() {
            self.note_archived();
            if self.world.servers[0].archiver.status().is_restorable {
                self.check_latest().expect("it was verified");
            }
        }
    }

    fn corrupt_object(&mut self) {
        let names = self.world.bucket.names();
        let name = &names[self.random.usize(..names.len())];
        // The loss of the last object of a series cannot be detected.
        let folder = name.rsplit_once('/').map_or("", |it| it.0);
        let is_last = names.iter().rfind(|it| it.starts_with(folder)) == Some(name);
        // Without the last owner record only an operator can tell which server owns the archive.
        if name.starts_with("owners/") && is_last {
            return;
        }
        if is_last || self.random.bool() {
            let at = self.random.usize(..);
            self.world.bucket.tamper(name, |bytes| {
                let at = at % bytes.len();
                bytes[at] ^= 4;
            });
        } else {
            self.world.bucket.delete(name).expect("deleted");
        }
    }

    /// A replacement starts while the owner runs, has crashed, or is cut off from the bucket.
    fn replace(&mut self) {
        let world = &mut self.world;
        if self.random.bool() {
            world.clear_faults();
            assert!(!world.replace(self.random.u64(1..15)), "a running owner was replaced");
            return;
        }
        // Otherwise the replacement would have nothing to start from.
        self.heal();
        let world = &mut self.world;
        world.write(0, self.random.u8(..), value(&mut self.random));
        world.servers[0].bucket.fail_after(self.random.u64(..12));
        world.run(3);
        self.note_archived();
        let world = &mut self.world;
        world.servers[0].bucket.set_outage(true);
        assert!(world.replace(15));
        let last = world.servers.len() - 1;
        world.servers.swap(0, last);
        assert!(world.servers[0].engine.committed().frame > self.archived);
        world.clear_faults();
        world.run(3);
        self.limit_servers();
    }

    fn limit_servers(&mut self) {
        if self.world.servers.len() > MAX_SERVERS {
            self.world.discard(1);
        }
    }

    /// Once the faults are over, the owner repairs the archive by itself.
    fn heal(&mut self) {
        self.world.clear_faults();
        self.world.run_until_archived(0);
        if self.world.verify(0).is_err() {
            self.world.run_until_archived(0);
            assert_eq!(self.world.verify(0), Ok(()));
        }
        self.world.run_until_archived(0);
        self.note_archived();
        assert_eq!(self.check_latest().map(|it| it.1), Ok(self.world.state(0)));
    }

    fn step(&mut self) {
        let (world, random) = (&mut self.world, &mut self.random);
        let at = random.usize(..world.servers.len());
        match random.u32(..100) {
            0..25 => world.write(at, random.u8(..), value(random)),
            25..27 => world.flush(at),
            27..45 => world.run(random.u64(1..12)),
            45..47 => world.run(70),
            47..51 => world.compact(at),
            51..54 => world.servers[at].bucket.set_outage(true),
            54..60 => world.clear_faults(),
            60..64 => {
                world.servers[at].bucket.fail_after(random.u64(..30));
                world.run(1);
                world.restart(at);
            }
            64..67 => world.add_copy(at),
            67..69 => drop(world.add_restored(Target::Latest)),
            69..71 => {
                // A volume snapshot cannot be distinguished from an original that does not answer.
                world.clear_faults();
                world.run(3);
                world.add_volume_snapshot(0);
                world.run(6);
            }
            71..75 => {
                let step_ms = if self.skew_ms == 0 {
                    random.i64(-7_200_000..7_200_000)
                } else {
                    -self.skew_ms
                };
                world.clock.step(step_ms);
                self.skew_ms += step_ms;
            }
            75..81 if self.corrupts_objects => self.corrupt_object(),
            81..85 => self.replace(),
            85..92 if at > 0 => self.check_harmless(at),
            92..95 => self.check_verified(),
            95..97 if at > 0 => {
                world.clear_faults();
                world.run(3);
                assert_eq!(world.take_over(at), Ok(()));
                world.servers.swap(0, at);
                world.run(3);
                self.archived = 0;
            }
            _ => drop(self.check_latest()),
        }
        self.limit_servers();
        self.world.commit();
        self.note_archived();
        self.world.servers.iter().for_each(|server| server.bucket.set_faults(FAULTS));
    }
}

impl World {
    /// Ends all faults of the bucket.
    fn clear_faults(&self) {
        for server in &self.servers {
            server.bucket.set_outage(false);
            server.bucket.set_faults(Faults::default());
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_owner_among_copies_keeps_the_invariants() {
    for seed in seeds(6) {
        println!("seed {seed}");
        let (world, random) = (archived(World::single(seed)), fastrand::Rng::with_seed(seed));
        let mut run =
            Run { world, random, archived: 0, corrupts_objects: seed % 2 == 0, skew_ms: 0 };
        (0..STEPS).for_each(|_| run.step());
        run.heal();
        if !run.corrupts_objects {
            run.world.check(u64::midpoint);
        }
    }
}
