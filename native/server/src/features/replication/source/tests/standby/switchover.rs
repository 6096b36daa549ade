//! The steps of a switchover. test/scenarios runs the tool that takes them.

use super::*;

const SWITCH: &str = "FERRICSTORE.FOLLOW SWITCH";

pub(super) fn state(rig: &Rig, name: &str) -> String {
    let reply = rig.run(&format!("{SWITCH} STATUS"));
    reply.lines().skip_while(|line| *line != name).nth(2).expect(&reply).into()
}

fn fence(source: &Rig, standby: &Rig) -> String {
    source.follow(&format!("{SWITCH} FENCE {}", state(standby, "name")), "")
}

fn seal(source: &Rig, standby: &Rig) -> String {
    succeed(source, &format!("{SWITCH} SEAL {} {}", state(standby, "name"), state(standby, "id")));
    state(source, "ticket")
}

fn accept(source: &Rig, standby: &Rig, ticket: &str) -> String {
    standby.run(&format!("{SWITCH} ACCEPT {ticket} {}", state(source, "name")))
}

/// Takes the first of the three steps.
pub(super) fn switch(source: &Rig, standby: &Rig, steps: usize) {
    assert_eq!(fence(source, standby), OK);
    if steps > 1 {
        standby.until(|it| it.link == Link::Streaming);
        let ticket = seal(source, standby);
        standby.until(|it| it.marked.ticket == ticket);
        if steps > 2 {
            assert_eq!(accept(source, standby, &ticket), OK);
        }
    }
}

#[test]
fn the_roles_turn_around_without_a_copy_whichever_step_a_crash_follows() {
    for steps in 1..=3 {
        let (old, new, to_old) = pair("INCR n", "PING");
        let to_new = Address::of(&old, &new);
        succeed(&old, "ONCE id 3600 INCR n");
        switch(&old, &new, steps);
        let [old, new] = [old.restarted(), new.restarted()];
        assert_eq!(old.run("INCR n"), READ_ONLY);
        to_old.lead_to(&old);
        to_new.lead_to(&new);
        if steps < 3 {
            assert_eq!(new.run("INCR n"), READ_ONLY);
            assert!(old.run(PROMOTE).contains("fenced"));
            switch(&old, &new, 3);
        }
        pass(&new, &old, "ONCE id 3600 INCR n; INCR n");
        assert_eq!(old.until(|_| true).full_syncs, 0);
        switch(&new, &old, 3);
        assert_eq!(old.run("INCR n"), ":4\r\n");
    }
}

#[test]
fn a_standby_without_the_last_write_does_not_take_over() {
    let (source, standby, address) = pair("PING", "CONFIG SET serve-replicas yes");
    address.cut(&standby);
    succeed(&source, "SET last 1");
    fence(&source, &standby);
    assert!(accept(&source, &standby, &seal(&source, &standby)).starts_with("-TRYAGAIN"));
    assert!(fence(&source, &Rig::new()).contains("does not fit"));
}

#[test]
fn a_standby_on_a_full_volume_is_no_successor_before_a_write_has_failed() {
    let (_source, standby, _address) = pair("PING", "CONFIG SET serve-replicas yes");
    assert_eq!(state(&standby, "obstacle"), "");
    standby.disk.disk_full_after(0);
    ferric_test_support::eventually("it is refused", || {
        state(&standby, "obstacle").contains("its disk is full")
    });
}

#[test]
fn a_cancelled_switchover_cannot_be_accepted_later() {
    let (source, standby, address) = pair("PING", "CONFIG SET serve-replicas yes");
    switch(&source, &standby, 2);
    address.cut(&standby);
    let ticket = state(&source, "ticket");
    succeed(&standby, RESUME);
    assert!(source.run(&format!("{SWITCH} CANCEL other")).contains("does not fit"));
    succeed(&source, &format!("{SWITCH} CANCEL {ticket}; SET k 1"));
    assert!(accept(&source, &standby, &ticket).contains("does not fit"));
}

#[test]
fn a_fenced_store_does_not_follow_a_standby_that_was_promoted_without_its_last_write() {
    let (source, standby, address) = pair("PING", "PING");
    address.cut(&standby);
    succeed(&source, "SET last 1");
    fence(&source, &standby);
    seal(&source, &standby);
    succeed(&standby, PROMOTE);
    Address::of(&source, &standby);
    source.until(|it| it.error.contains("has not taken over"));
    assert_eq!(source.run(&format!("{FORCE}, INCR last")), ":2\r\n");
}

#[test]
fn no_write_that_races_with_the_fence_is_lost() {
    let (source, standby, _) = pair("PING", "CONFIG SET serve-replicas yes");
    // A rig splits commands at spaces, so comments separate the words.
    let script = "EVAL for--[[]]i=1,30000--[[]]do--[[]]end--[[]]return(redis.call('INCR','n')) 0";
    thread::scope(|scope| {
        for write in ["INCR n", script] {
            let source = &source;
            let repeat = move || wait_until!(source.run(write).starts_with("-READONLY"));
            thread::Builder::named("writer").spawn_scoped(scope, repeat).expect("a thread");
        }
        wait_until!(standby.run("EXISTS n") == ":1\r\n");
        switch(&source, &standby, 3);
    });
    assert_eq!(standby.run("GET n"), source.run("GET n"));
}

#[test]
fn a_fence_for_a_standby_does_not_admit_a_copy_of_its_directory() {
    let (source, standby, _) = pair("PING", "CONFIG SET serve-replicas yes");
    commit(&standby);
    let copy = on(standby.disk.volume_snapshot());
    let claim = format!("{SWITCH} CLAIM");
    succeed(&standby, &claim);
    succeed(&copy, &claim);
    assert_eq!(fence(&source, &standby), OK);
    assert!(fence(&source, &copy).contains("does not fit"));
    succeed(&standby, &format!("{claim}; {RESUME}"));
    assert_eq!(fence(&source, &standby.restarted()), OK);
}

#[test]
fn a_copy_from_after_a_cancelled_switchover_does_not_share_the_next_name() {
    let (source, standby, _) = pair("PING", "CONFIG SET serve-replicas yes");
    succeed(&standby, &format!("{SWITCH} CLAIM; {RESUME}"));
    commit(&standby);
    let copy = on(standby.disk.volume_snapshot());
    succeed(&standby, &format!("{SWITCH} CLAIM"));
    assert_eq!(fence(&source, &standby), OK);
    assert!(fence(&source, &copy).contains("does not fit"));
}
