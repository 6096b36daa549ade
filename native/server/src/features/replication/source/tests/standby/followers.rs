//! What a source and its standby report of each other.

use std::time::Duration;

use super::*;
use crate::features::replication::replicas::stopping::stop_after_followers;

#[test]
fn a_rotated_password_and_a_changed_setting_are_warned_of() {
    let (source, standby, _) = pair("PING", "PING");
    let change = "CONFIG SET requirepass fresh maxmemory 1gb";
    succeed(&source, change);
    standby.until(|it| it.marked.warning.contains("maxmemory, the default user's password"));
    succeed(&standby, change);
    standby.until(|it| it.marked.warning.is_empty());
}

#[test]
fn an_absent_standby_is_reported_after_a_restart_until_it_is_back() {
    let (source, standby, address) = pair("PING", "PING");
    wait_until!(source.run("FERRICSTORE.CONSUMER LIST").contains("standby:"));
    address.cut(&standby);
    let source = source.restarted();
    succeed(&source, "CONFIG SET serve-replicas yes");
    wait_until!(source.run("INFO replication").contains("absent_replicas:standby:"));
    address.lead_to(&source);
    wait_until!(source.run("INFO ferricstore").contains("replicas_absent:0"));
}

#[test]
fn a_stop_waits_for_a_standby_and_names_one_that_stays_behind() {
    let (source, standby, address) = pair("PING", "PING");
    succeed(&source, &fill("k"));
    let close = || assert_eq!(standby.run("DBSIZE"), format!(":{FILLED_KEYS}\r\n"));
    assert!(stop_after_followers(&source.server, TIMEOUT, &close).is_empty());
    address.set_stalling(true);
    standby.run(RESUME);
    pass(&source, &standby, "PING");
    succeed(&source, &fill("late"));
    let behind = stop_after_followers(&source.server, Duration::from_millis(50), &|| ());
    assert_eq!(behind, [format!("standby:{:016x}", standby.server.engine().timeline().0)]);
}

#[test]
fn an_index_that_does_not_fit_on_the_standby_is_warned_of() {
    let (source, standby, _) = pair("FT.CREATE i SCHEMA t TAG", "PING");
    let engine = standby.server.engine();
    let budget = engine.max_memory();
    engine.set_max_memory(256 << 10);
    let tags = String::from_iter((0..5000).map(|n| format!("{n:040},")));
    pass(&source, &standby, &format!("HSET h t {tags}"));
    standby.until(|it| it.marked.warning.contains("indexes do not fit"));
    engine.set_max_memory(budget);
    pass(&source, &standby, "FT.DROPINDEX i");
    standby.until(|it| it.marked.warning.is_empty());
}
