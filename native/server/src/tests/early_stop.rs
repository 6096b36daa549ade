//! A store that is stopped before it has followed the records of all its values.

use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_runtime::sim::{self, probe};

use crate::testing::store::{manual, open, open_with};

/// The length of a list whose first records are in a segment of garbage, after such a stop.
fn length_after_early_stop(is_broken: bool) -> String {
    sim::run(1, || {
        let mut store = open(SimIo::new());
        store.write(&format!("RPUSH list {}; RPUSH list b", "a".repeat(5000)));
        store.fill(8);
        store.write("RPUSH list c");
        store.server.engine().close().expect("it closes");

        probe::set_broken("skipped chains count as resolved", is_broken);
        probe::set_delays(Some(Box::new(|place| match place {
            "before chains are resolved" => Some(Duration::from_secs(1)),
            "while the threads are being stopped" => Some(Duration::from_secs(10)),
            _ => None,
        })));
        let store = open_with(store.disk.clone(), |options| {
            manual(options);
            options.maintenance = true;
        });
        store.server.engine().close().expect("it closes");
        probe::set_delays(None);
        open(store.disk.clone()).say("LLEN list")
    })
}

#[test]
fn a_stop_right_after_a_start_compacts_no_record_that_is_needed() {
    assert!(length_after_early_stop(true).contains("damaged"));
    assert_eq!(length_after_early_stop(false), "3");
}
