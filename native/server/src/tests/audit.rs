//! The audit log.

use crate::state::audit::MAX_QUEUED_EVENTS;
use crate::testing::Fixture;

fn texts(fixture: &Fixture) -> Vec<String> {
    let events = fixture.server.audit().take();
    events.into_iter().map(|event| event.text).collect()
}

#[test]
fn denials_and_admin_commands_are_audited_without_passwords() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET maxclients 100");
    assert_eq!(texts(&fixture), [""; 0]);
    fixture.server.audit().turn_on();
    for command in [
        "SET a 1",
        "CONFIG SET requirepass secret",
        "ACL SETUSER bob on >secret +acl",
        "FLUSHALL",
        "AUTH bob wrong",
        "AUTH bob secret",
        "GET a",
        "ACL USERS",
        "ACL DRYRUN bob AUTH secret",
    ] {
        fixture.run(command);
    }
    let client = "client=1 addr=127.0.0.1:5555";
    assert_eq!(
        texts(&fixture),
        [
            format!("ran config set \"requirepass\" (redacted) user=\"default\" {client}"),
            format!("ran acl setuser \"bob\" (redacted) user=\"default\" {client}"),
            format!("ran flushall user=\"default\" {client}"),
            format!("denied auth \"AUTH\" user=\"bob\" {client}"),
            format!("denied command \"get\" user=\"bob\" {client}"),
            format!("ran acl users user=\"bob\" {client}"),
            format!("ran acl dryrun \"bob\" \"AUTH\" (redacted) user=\"bob\" {client}"),
        ]
    );
}

#[test]
fn the_event_queue_is_bounded() {
    let mut fixture = Fixture::new();
    fixture.server.audit().turn_on();
    fixture.run("ACL SETUSER bob on nopass");
    fixture.run("AUTH bob x");
    fixture.server.audit().take();
    (0..MAX_QUEUED_EVENTS + 7).for_each(|_| drop(fixture.run("GET a")));
    let texts = texts(&fixture);
    assert_eq!(texts.len(), MAX_QUEUED_EVENTS + 1);
    assert!(texts[MAX_QUEUED_EVENTS].starts_with("7 further events"));
}
