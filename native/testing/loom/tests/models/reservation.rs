//! Models of writers at the end of the log.

use ferric_models::reservation_models as models;

#[test]
#[ignore = "slow"]
fn a_frame_is_taken_when_its_records_are_there() {
    models::a_frame_is_taken_when_its_records_are_there();
}

#[test]
fn a_sealed_record_is_not_overwritten() {
    models::a_sealed_record_is_not_overwritten();
}

#[test]
#[ignore = "slow"]
fn only_the_last_record_becomes_longer() {
    models::only_the_last_record_becomes_longer();
}

#[test]
#[ignore = "slow"]
fn records_stay_in_their_segment() {
    models::records_stay_in_their_segment();
}

#[test]
#[ignore = "slow"]
fn every_record_wakes_the_committer() {
    models::every_record_wakes_the_committer();
}
