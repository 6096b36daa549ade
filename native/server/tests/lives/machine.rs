//! Everything that outlasts a process: the disk and the buckets.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use ferric_bucket::SimulatedBucket;
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::tools::{self, CheckReport};
use ferric_engine::{CloudOptions, CloudTier, OpenError};

use crate::files::{self, DIR};
use crate::plan::Plan;

/// Of these, the first has no unsynced change, the second all, and the others are torn.
const IMAGES_PER_POWER_CUT: usize = 5;

/// A clone is another handle of the same machine.
#[derive(Clone)]
pub struct Machine {
    pub plan: Arc<Plan>,
    pub disk: SimIo,
    pub tier: Arc<SimulatedBucket>,
    pub archive: Arc<SimulatedBucket>,
}

impl Machine {
    pub fn new(plan: &Arc<Plan>) -> Machine {
        let disk = SimIo::new();
        disk.create_dir(Path::new(DIR)).expect("a directory");
        let bucket = || Arc::new(SimulatedBucket::new(0));
        Machine { plan: Arc::clone(plan), disk, tier: bucket(), archive: bucket() }
    }

    /// An independent machine, as this one would be if its process were killed now.
    pub fn copy(&self) -> Machine {
        Machine {
            plan: Arc::clone(&self.plan),
            disk: self.disk.after_kill(),
            tier: Arc::new(self.tier.fork()),
            archive: Arc::new(self.archive.fork()),
        }
    }

    pub fn after_power_cut(&self, rng: &mut Rng) -> Machine {
        let images = self.disk.crash_images(rng.u64(..), IMAGES_PER_POWER_CUT);
        Machine { disk: rng.choice(images).expect("an image"), ..self.copy() }
    }

    /// A new machine whose store is what `dir` has durably.
    pub fn export(&self, dir: &str) -> Machine {
        let durable = self.disk.crash_images(0, 1).remove(0);
        let target = Machine::new(&self.plan);
        for path in durable.list(Path::new(dir)).expect("a directory") {
            let copy = Path::new(DIR).join(path.file_name().expect("a name"));
            files::replace(&target.disk, &copy, &files::read(&durable, &path));
        }
        target
    }

    pub fn io(&self) -> Arc<dyn Io> {
        Arc::new(self.disk.clone())
    }

    pub fn cloud(&self, local_limit: u64) -> Option<Arc<CloudTier>> {
        self.plan.has_tier.then(|| {
            let options = CloudOptions::new(self.tier.clone(), self.io(), DIR);
            let delete_delay = Duration::from_secs(2);
            CloudTier::new(CloudOptions { local_limit, delete_delay, ..options })
        })
    }

    pub fn tool(&self) -> tools::Settings<'static> {
        let codec = ferric_server::value_codec();
        tools::Settings { codec, cloud: self.cloud(0), ..tools::Settings::new(self.io()) }
    }

    pub fn check(&self) -> Result<CheckReport, OpenError> {
        tools::check(Path::new(DIR), &mut self.tool())
    }
}
