//! A Redis server over a store. One executor runs all commands, for sockets, the embedded API and
//! tests alike. The data commands are in `ferric_commands`; the commands about the server, its
//! clients and its users are here.
//!
//! The layers are, from the bottom: the crate `ferric_state`; `node` and `execution` in
//! `ferric_executor`; and `services`, `features`, `commands` and `startup`. Each imports only those
//! below it. The public paths do not follow the layers.

mod commands;
mod features;
mod services;
mod startup;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use ferric_executor::{execution, node};
use ferric_state::{self as state, base};

pub use crate::services::{tokens, versions};
pub use base::codec::value_codec;
pub use base::control::Control;
pub use base::options::ServerOptions;
pub use base::progress::{Exclusive, Next, PinnedReply, Progress};
pub use base::redaction::has_secrets;
pub use base::{clock, control, errors, job, listeners, machine, options, platform};
pub use execution::memory::TOO_LARGE_TEXT;
pub use features::archive;
pub use features::erasure::run_erasures;
pub use node::buffers::{charge_bodies, charge_collected};
pub use node::overhead::{Overhead, Overheads};
pub use node::server::Server;
pub use node::session::Session;
pub use node::{
    catalog, context, disconnect, discovery, gate, memory_use, opening, server, session,
};
pub use startup::dry_run::DryRun;
pub use startup::{begin_leading, open};
pub use state::groups::violations::ViolationReport;
pub use state::pubsub::{MailCallback, MailEvent};
pub use state::{acl, audit, clients, pubsub, sidecars, statistics, tracking};

/// The running configuration, and the checks of a start.
pub mod config {
    pub use crate::startup::check as startup;
    pub use crate::state::config::*;
}

/// The table of metrics.
pub mod metrics {
    pub use crate::features::METRICS;
    pub use crate::services::metrics::{Metric, Reader, Sources};
}

/// The results of [`Server::execute`] and [`Server::call`].
pub mod executor {
    pub use crate::base::progress::*;
}

/// Exports of a store as an RDB file.
pub mod export {
    pub use crate::features::replication::export::summary::{Error, Summary};
    pub use crate::features::replication::export::*;
    pub use crate::state::redis_files::RedisFiles;
}

/// The groups of a sharded cluster: their splits and moves, and their data directories.
pub mod groups {
    pub use crate::features::groups::capacity::{
        Demand, Verdict, allow_eviction, check_capacity, demand_of,
    };
    pub use crate::features::groups::map::{
        group_to_replace, load_group_map, merge_group_map, take_over_group,
    };
    pub use crate::features::groups::moving::{MoveStep, Moves};
    pub use crate::features::groups::record::{
        change_group, check_change, group_record, stored_group_record,
    };
    pub use crate::features::groups::seed::{reserve_group, seed_split, write_first_store};
    pub use crate::features::groups::start::{await_other_groups, load_reminder};
    pub use crate::features::groups::survey::{Measurement, measure_slots};
    pub use crate::features::groups::{tend_groups, trim::trim_group};
    pub use crate::state::groups::Groups;
    pub use crate::state::groups::listing::{describe, describe_directory, directory_name};
    pub use crate::state::groups::saved::Announcement;
}

/// The links over which cluster nodes forward commands to their leader.
pub mod forward {
    pub use crate::node::forward::lanes::MAX_LANES;
    pub use crate::node::forward::{Busy, Drain};
    pub use crate::services::forward::inbound::{Greeting, Inbound, Spawn, Trunk};
    pub use crate::services::forward::outbound::{Outbound, WantedLane};
    pub use crate::services::forward::{Endpoint, HEARTBEAT_MS};
    pub use crate::state::forward::{LinkError, Wake};
}

/// Following a source, and serving replicas.
pub mod replication {
    pub use crate::features::replication::replicas::stopping::stop_after_followers;
    pub use crate::features::replication::source::*;
    pub use crate::features::replication::standby::is_incomplete_store;
}
