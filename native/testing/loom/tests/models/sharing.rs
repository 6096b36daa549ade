//! Models of the state that requests consult without a common lock.

use ferric_models::sharing_models as models;

#[test]
fn no_call_outlasts_a_drain() {
    models::no_call_outlasts_a_drain();
}

#[test]
fn no_write_outlasts_a_fence() {
    models::no_write_outlasts_a_fence();
}

#[test]
fn a_writer_misses_no_watcher() {
    models::a_writer_misses_no_watcher();
}

#[test]
fn the_size_bound_covers_every_shard() {
    models::the_size_bound_covers_every_shard();
}
