//! The features, in their order: each may import only those before it. A feature's folder has its
//! state, threads, handlers and tests, and the server calls it as a
//! [`Feature`](crate::node::features::Feature).

pub mod archive;
pub(crate) mod erasure;
pub(crate) mod feed;
pub(crate) mod groups;
pub(crate) mod replication;
pub(crate) mod search;
pub(crate) mod time_series;

use std::sync::LazyLock;

use crate::node::context::Handlers;
use crate::node::features::{Attached, Features};
use crate::services::metrics::{Metric, OTHER_NUMBERS, STORE_METRICS};

pub(crate) const HANDLERS: &[&[Handlers]] = &[
    search::commands::ALL,
    &[time_series::commands::HANDLERS],
    &[archive::commands::HANDLERS],
    feed::commands::ALL,
    replication::commands::ALL,
    &[groups::commands::HANDLERS],
    &[erasure::commands::HANDLERS],
];

/// All metrics of a store that are one number without labels, in the order of `INFO`.
pub static METRICS: LazyLock<Vec<&Metric>> = LazyLock::new(|| {
    let tables = [
        STORE_METRICS,
        feed::METRICS,
        replication::METRICS,
        search::METRICS,
        time_series::METRICS,
        groups::metrics::METRICS,
        OTHER_NUMBERS,
    ];
    tables.into_iter().flatten().collect()
});

/// The features of a new server. The map of groups is part of every server's state.
pub(crate) fn assemble(archiving: Option<archive::Archiving>) -> Features {
    let all = [
        Some(Attached::new(search::Search::default())),
        Some(Attached::new(time_series::LabelIndexes::default())),
        archiving.map(Attached::new),
        Some(Attached::new(feed::Feed::default())),
        Some(Attached::new(replication::Replication::default())),
        Some(Attached::new(erasure::Requests::default())),
    ];
    all.into_iter().flatten().collect()
}
