//! Both sides of Redis's replication protocol, and the RDB files that it begins with.

pub(crate) mod commands;
pub(crate) mod export;
pub(crate) mod replicas;
pub(crate) mod source;
pub(crate) mod standby;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::sync::Mutex;

use crate::node::features::{Feature, FeatureMemory};
use crate::node::server::Server;
use crate::services::metrics::{Metric, counter, gauge};
use export::state::{Saving, Slots};
use replicas::registry::Replicas;

#[rustfmt::skip]
pub(crate) const METRICS: &[Metric] = &[
    gauge("replicas_connected", "Servers that follow this node with REPLICAOF.",
        |s| Replication::of(s.server).replicas.links().iter().filter(|it| it.is_attached()).count() as u64),
    gauge("replicas_stopped", "Replicas that cannot be served until something is changed.",
        |s| Replication::of(s.server).replicas.stopped().len() as u64),
    gauge("replicas_absent", "Standbys and replicas that have stopped or gone, and are not connected.",
        |s| Replication::of(s.server).replicas.absent().len() as u64),
    gauge("replicas_lag_seconds", "How far the slowest replica is behind.",
        |s| Replication::of(s.server).replicas.max_lag_ms(s.server.engine().written()) / 1000),
    counter("replicas_full_syncs", "Snapshots that were begun for replicas.",
        |s| Replication::of(s.server).replicas.full_syncs.load(Relaxed)),
    counter("replicas_partial_syncs", "Times that a replica resumed without a snapshot.",
        |s| Replication::of(s.server).replicas.partial_syncs.load(Relaxed)),
    counter("replicas_dropped", "Times that a replica was dropped, as for being too slow.",
        |s| Replication::of(s.server).replicas.dropped.load(Relaxed)),
    counter("replicas_resent_values", "Changes for which a replica needed the whole value.",
        |s| Replication::of(s.server).replicas.resent_values.load(Relaxed)),
];

#[derive(Default)]
pub(crate) struct Replication {
    pub export_slots: Slots,
    pub saving: Saving,
    pub replicas: Replicas,
    pub source: Arc<source::state::State>,
    /// Held from reading a standby's [record of copied users](standby::USERS_KEY) until storing it.
    /// Otherwise a copy could put back a user that an erasure has removed meanwhile.
    pub copying_users: Mutex<()>,
}

impl Replication {
    pub fn of(server: &Server) -> &Arc<Replication> {
        server.features().get().expect("every server has it")
    }
}

impl Feature for Replication {
    fn memory(&self) -> FeatureMemory {
        FeatureMemory { derived: 0, kept: self.replicas.memory_bytes() }
    }
}
