//! What a user's open connections receive, on the leader and on other nodes.

use super::behaviour::start;

const WRITES: &str = "SET hidden 1; SELECT 1; SET shown 1";

#[test]
fn notifications_and_invalidations_leave_out_other_databases() {
    for (node, rules) in [(0, "+@all &* db=1"), (1, "+@all &* ~* db=1"), (1, "(+@all &* db=1)")] {
        let (mut world, [mut admin, mut subscriber, mut cache]) = start([0, node, node]);
        let setup = format!("ACL SETUSER u on >p {rules}; CONFIG SET notify-keyspace-events E$");
        assert_eq!(admin.run(&mut world, &setup), "OK; OK");
        subscriber.run(&mut world, "AUTH u p; PSUBSCRIBE *");
        cache.run(&mut world, "HELLO 3 AUTH u p; CLIENT TRACKING ON BCAST");
        admin.run(&mut world, WRITES);
        let event = "[pmessage * __keyevent@1__:set shown]; (waiting)";
        assert_eq!(subscriber.receive(&mut world, 2), event, "{rules}");
        assert_eq!(cache.receive(&mut world, 2), "[invalidate [shown]]; (waiting)", "{rules}");
    }
}

#[test]
fn a_user_reads_and_resets_only_the_slow_log_of_its_databases() {
    let (mut world, [mut admin, mut user]) = start([0, 0]);
    admin.run(&mut world, "ACL SETUSER u on >p +@all db=1; CONFIG SET slowlog-log-slower-than 0");
    admin.run(&mut world, WRITES);
    let logs = user.run(&mut world, "AUTH u p; SLOWLOG GET -1; COMMANDLOG GET -1 SLOW");
    assert_eq!((logs.matches("shown").count(), logs.contains("hidden")), (2, false), "{logs}");
    assert_eq!(user.run(&mut world, "SLOWLOG RESET; SLOWLOG LEN"), "OK; 0");
    assert!(admin.run(&mut world, "SLOWLOG GET -1").contains("hidden"));
}
