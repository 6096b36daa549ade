//! Compaction's part in the cloud tier: it turns the coldest log segments into merged ones, which
//! can be uploaded, and removes retired segments before they take much of the local limit.

use std::collections::BTreeSet;
use std::time::Duration;

use ferric_runtime::time;

use super::Worker;
use crate::maintenance::compaction::{Effort, Goal, Planned};
use crate::store::disk_budget::Budget;
use crate::store::offload::Demand;

/// Minimum time between two checkpoints that only release remote segments.
const RELEASE_INTERVAL: Duration = Duration::from_secs(2);
/// A checkpoint up to this size is taken for any remote garbage.
const CHEAP_CHECKPOINT: u64 = 64 << 20;

impl Worker {
    pub(super) fn cloud_demand(&self, budget: &Budget) -> Demand {
        let core = &*self.shared.core;
        let Some(cloud) = core.storage.remote().offload() else { return Demand::default() };
        let demand = cloud.demand(core, budget);
        core.storage.remote().set_over_limit(demand.is_over_limit);
        Demand { wants_release: demand.wants_release || self.has_remote_garbage(), ..demand }
    }

    /// Whether retired remote segments are worth the checkpoint that allows deleting their objects.
    fn has_remote_garbage(&self) -> bool {
        let (bytes, age) = (self.compactor.retired_remote_bytes(), time::since(self.taken_at));
        bytes > 0
            && age > RELEASE_INTERVAL
            && (age > self.checkpoint_interval
                || self.checkpoint_size() <= bytes.max(CHEAP_CHECKPOINT))
    }

    pub(super) fn plan_demotion(
        &mut self,
        demand: Demand,
        budget: &Budget,
        costly: &BTreeSet<u64>,
    ) -> Planned {
        if demand.to_demote == 0 {
            return Planned::Nothing;
        }
        let effort = Effort::Demote(demand.to_demote);
        self.compactor.plan(&Goal { effort, copy: budget.copy_limits(), only: None, costly })
    }

    /// Resolving chains counts as work too, because compaction begins only after it.
    pub(super) fn has_compaction_work(&self) -> bool {
        self.more_to_compact || self.background && !self.resolver.is_done(&self.shared.core)
    }

    /// Reports the retired segments and `is_compacting` to the cloud tier.
    pub(super) fn inform_cloud(&self, is_compacting: bool) {
        let Some(cloud) = self.shared.core.storage.remote().offload() else { return };
        let checkpoint_bytes = self.checkpointer.stored_bytes().iter().sum();
        cloud.compacted(self.compactor.all_retired(), checkpoint_bytes, is_compacting);
    }

    /// Ends a round that began with the log at `position`. If compaction has no work, writers must
    /// not wait for it, so they get a new grant.
    pub(super) fn finish_cloud_round(&self, position: u64) {
        let (core, has_work) = (&*self.shared.core, self.has_compaction_work());
        self.inform_cloud(has_work);
        let Some(cloud) = core.storage.remote().offload().filter(|_| !has_work) else { return };
        cloud.compaction_idle_at(position);
        if self.background && cloud.active_limit(core).is_some() {
            self.disk.refresh();
        }
    }

    /// Whether writers wait because the store is at its local limit.
    pub(super) fn is_above_ceiling(&self, budget: &Budget) -> bool {
        let core = &*self.shared.core;
        core.storage
            .remote()
            .offload()
            .is_some_and(|cloud| cloud.demand(core, budget).is_above_ceiling)
    }

    /// Whether uploads are about to free local space.
    pub(super) fn expects_uploads(&self) -> bool {
        let core = &*self.shared.core;
        core.storage
            .remote()
            .offload()
            .is_some_and(|cloud| cloud.pace(core, &self.disk.budget()).is_offloading)
    }
}
