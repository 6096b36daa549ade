//! Models of waking the committer.

use ferric_models::handover_models as models;

#[test]
fn every_write_is_committed() {
    models::every_write_is_committed();
}

#[test]
fn an_urgent_request_wakes_the_committer() {
    models::an_urgent_request_wakes_the_committer();
}

#[test]
fn a_stop_request_is_not_lost() {
    models::a_stop_request_is_not_lost();
}
