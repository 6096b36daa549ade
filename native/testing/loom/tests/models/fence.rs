//! Models of the fences between lanes.

use ferric_models::fence_models as models;

#[test]
fn a_waiting_lane_is_woken() {
    models::a_waiting_lane_is_woken();
}

#[test]
fn a_reply_follows_a_notification_that_is_being_released() {
    models::a_reply_follows_a_notification_that_is_being_released();
}

#[test]
fn a_fence_covers_what_was_queued_before_it() {
    models::a_fence_covers_what_was_queued_before_it();
}

#[test]
fn every_lane_sends_the_mark_of_a_published_message() {
    models::every_lane_sends_the_mark_of_a_published_message();
}
