//! Full copies: what they may replace, and how that comes back.

use ferric_engine::io::Io;

use super::*;
use crate::features::replication::Replication;
use crate::features::replication::source::status::UNKNOWN_LAG_MS;

const START: &str = "FERRICSTORE.FOLLOW START";

fn keeps_replaced(rig: &Rig) -> bool {
    rig.disk.list("store/replaced".as_ref()).is_ok()
}

/// Begins to replace the data of a store by that of a new one, and stalls halfway.
fn half_replace(rig: &Rig) -> (Rig, Address) {
    let source = Rig::new();
    succeed(&source, &fill("new"));
    let address = Address::of(rig, &source);
    address.set_stalling(true);
    assert_eq!(rig.follow(START, "REPLACE"), OK);
    rig.until(|it| it.data.is_partial());
    commit(rig);
    (source, address)
}

#[test]
fn the_data_that_an_incomplete_copy_has_replaced_comes_back_after_a_crash() {
    let rig = Rig::new();
    succeed(&rig, "SELECT 3, SET k old; ONCE id 3600 INCR n; FT.CREATE i SCHEMA t TAG; HSET h t x");
    succeed(&rig, &format!("CONFIG SET page-size 256; RPUSH l{}", " element".repeat(500)));
    let before = rig.run("DEBUG DIGEST");
    let _source = half_replace(&rig);
    let rig = rig.restarted();
    assert_ne!(rig.run("DEBUG DIGEST"), before);
    assert!(rig.run(PROMOTE).contains(ROLLBACK));
    assert_eq!(rig.run(ROLLBACK), OK);
    assert_eq!(rig.run("DEBUG DIGEST"), before);
    assert_eq!(rig.run("DEL h"), READ_ONLY);
    assert!(rig.run(ROLLBACK).contains("nothing to roll back"));
    assert_eq!(rig.run("REPLICAOF NO ONE, ONCE id 3600 INCR n"), ":1\r\n");
    assert_eq!(rig.run("FT.SEARCH i @t:{x} LIMIT 0 0"), "*1\r\n:1\r\n");
    wait_until!(!keeps_replaced(&rig));
}

#[test]
fn a_standby_that_is_rolled_back_continues_at_its_cursor() {
    let (source, standby, address) = pair(&fill("k"), "PING");
    address.set_stalling(true);
    standby.run(RESYNC);
    standby.until(|it| it.data.is_partial());
    address.set_stalling(false);
    succeed(&standby, &format!("{ROLLBACK}; {RESUME}"));
    pass(&source, &standby, "DEL k1");
    assert_eq!(standby.run("DEBUG DIGEST"), source.run("DEBUG DIGEST"));
    assert_eq!(standby.until(|_| true).full_syncs, 2);
}

#[test]
fn an_incomplete_copy_has_no_lag_and_no_backup_until_it_is_complete() {
    let rig = Rig::new();
    succeed(&rig, "SET k old");
    let (source, address) = half_replace(&rig);
    assert_eq!(rig.until(|_| true).lag_ms, UNKNOWN_LAG_MS);
    assert!(rig.run("FERRICSTORE.BACKUP /backup").contains("incomplete"));
    wait_until!(Replication::of(&source.server).replicas.links()[0].acked().is_some());
    let info = source.run("INFO replication");
    assert!(info.contains("state=syncing") && !info.contains("lag_bytes=0"), "{info}");
    assert!(keeps_replaced(&rig));
    address.set_stalling(false);
    rig.run(RESUME);
    pass(&source, &rig, "PING");
    wait_until!(!keeps_replaced(&rig));
    assert_eq!(rig.run("FERRICSTORE.BACKUP /backup"), OK);
}

#[test]
fn the_lag_is_unknown_before_the_source_has_answered() {
    let rig = Rig::new();
    rig.follow(START, "");
    assert_eq!(rig.until(|_| true).lag_ms, UNKNOWN_LAG_MS);
}

#[test]
#[ignore = "slow"]
fn a_copy_that_does_not_fit_beside_the_data_needs_discard() {
    let (source, standby, _) = pair("PING", "PING");
    // Besides its reserve, the disk holds the data once, but not twice.
    standby.disk.disk_full_after(48 << 20);
    let mut random = fastrand::Rng::with_seed(1);
    let value = String::from_iter((0..500_000).map(|_| random.alphanumeric()));
    (0..50).for_each(|n| pass(&source, &standby, &format!("SET {n} {value}")));
    let engine = standby.server.engine();
    wait_until!(engine.spare_disk_bytes() < engine.stats().data_bytes);
    standby.run(RESYNC);
    assert_stops(&standby, "cannot hold both");
    assert_eq!(standby.until(|_| true).data, Data::Copy);
    succeed(&standby, "FERRICSTORE.FOLLOW RESUME DISCARD");
    pass(&source, &standby, "PING");
    assert_eq!(standby.run("DBSIZE"), ":50\r\n");
    assert!(!standby.until(|_| true).may_discard);
}

#[test]
fn a_copy_into_a_source_does_not_reach_its_standby() {
    let (source, standby, _) = pair("SET k good", "PING");
    let _other = half_replace(&source);
    assert_eq!(source.run(FORCE), OK);
    assert_stops(&standby, "another store");
    assert_eq!(standby.run("KEYS *"), "*1\r\n$1\r\nk\r\n");
}

#[test]
fn a_rolled_back_source_that_has_compacted_is_known_to_lack_writes() {
    let (source, standby, address) = pair("SET k old", "PING");
    let older = on(source.disk.snapshot());
    pass(&source, &standby, "SET k new");
    succeed(&older, "CONFIG SET feed-retention 1mb");
    churn(&older);
    address.cut(&standby);
    // Nobody has told this operator of the writes that the copy would drop.
    standby.run(RESYNC);
    address.lead_to(&older);
    assert_stops(&standby, "lacks writes");
    standby.follow("REPLICAOF", "");
    assert_stops(&standby, "lacks writes");
    assert_eq!(standby.run("GET k"), "$3\r\nnew\r\n");
    standby.run(RESYNC);
    wait_until!(standby.run("GET k") == "$3\r\nold\r\n");
}

#[test]
fn consent_applies_only_to_the_store_that_has_caused_the_stop() {
    let (_source, standby, address) = pair("SET k 1", "PING");
    let [first, second] = [Rig::new(), Rig::new()];
    address.lead_to(&first);
    assert_stops(&standby, "another store");
    address.lead_to(&second);
    standby.run(RESYNC);
    assert_stops(&standby, "keys here: 2");
    standby.run(RESYNC);
    wait_until!(standby.run("DBSIZE") == ":0\r\n");
}

#[test]
fn only_a_store_with_data_of_its_own_has_a_backup_before_its_first_copy() {
    let rig = Rig::new();
    rig.follow(START, "");
    assert!(rig.run("FERRICSTORE.BACKUP /backup").contains("incomplete"));
    rig.follow(&format!("{FORCE}, SET own 1, {START}"), "REPLACE");
    assert_eq!(rig.run("FERRICSTORE.BACKUP /backup"), OK);
}
