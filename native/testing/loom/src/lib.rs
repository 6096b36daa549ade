//! The engine's lock-free code over model-checked atomics; README.md has the overview.
//!
//! The modules have the names they have in the engine, since the engine's files refer to each other
//! by them. Each model is a function that a test calls.
// Some of the engine's items are not needed by any model.
#![allow(dead_code, unused_imports)]

mod base;
#[path = "../../../executor/src/node/forward/calls.rs"]
mod calls;
pub mod fence_models;
mod format;
mod forward;
pub mod handover_models;
pub mod index_models;
mod keyspace;
mod log;
pub mod reservation_models;
pub mod sharing_models;

/// Explores every interleaving of `model` with at most `preemptions` preemptions.
fn explore(preemptions: usize, model: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(preemptions);
    builder.max_branches = 100_000;
    builder.check(model);
}
