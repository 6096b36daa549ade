use std::sync::Arc;

use ferric_runtime::sync::Mutex;

use crate::base::options::ServerOptions;
use crate::node::gate::Gate;
use crate::testing::{CapturedLog, Fixture, encode};

const OK: &str = "+OK\r\n";
const REFUSED: &str = "-NOREPLICAS Not enough good replicas to write.\r\n";

/// A leader, with each follower's time since last contact in milliseconds.
struct Leader(Mutex<Vec<u64>>);

impl Gate for Leader {
    fn serves(&self) -> bool {
        true
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn replicas_within(&self, max_idle_ms: u64) -> usize {
        self.0.lock().iter().filter(|idle_ms| **idle_ms <= max_idle_ms).count()
    }
}

fn requiring_one_replica() -> Fixture {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run("SET key 1"), OK);
    assert_eq!(fixture.run("CONFIG SET min-replicas-to-write 1"), OK);
    fixture
}

fn leading(idle_ms: &[u64]) -> (Fixture, Arc<Leader>) {
    let (fixture, leader) =
        (requiring_one_replica(), Arc::new(Leader(Mutex::new(idle_ms.to_vec()))));
    fixture.server.set_gate(Arc::clone(&leader) as _);
    (fixture, leader)
}

fn eval(fixture: &mut Fixture, script: &str) -> String {
    let (digest, _) = fixture.feed(&encode(&[b"SCRIPT", b"LOAD", script.as_bytes()]));
    let digest = String::from_utf8_lossy(&digest[5..45]).into_owned();
    fixture.run(&format!("EVALSHA {digest} 1 key"))
}

#[test]
fn a_single_server_refuses_writes_until_either_setting_is_zero() {
    for setting in ["min-replicas-to-write", "min-slaves-to-write", "min-slaves-max-lag"] {
        let mut fixture = requiring_one_replica();
        for write in ["SET key 2", "DEL key", "FLUSHALL", "ONCE id 60 INCR key"] {
            assert_eq!(fixture.run(write), REFUSED, "{write}");
        }
        assert_eq!(fixture.run("GET key"), "$1\r\n1\r\n");
        assert_eq!(fixture.run("PUBLISH channel message"), ":0\r\n");
        assert!(fixture.run("INFO replication").contains("\nmin_slaves_good_slaves:0\r\n"));
        assert_eq!(fixture.run(&format!("CONFIG SET {setting} 0")), OK);
        assert_eq!(fixture.run("ONCE id 60 INCR key"), ":2\r\n");
        assert!(!fixture.run("INFO replication").contains("min_slaves_good_slaves"));
    }
}

#[test]
fn a_single_server_that_starts_with_the_setting_warns_and_refuses_writes() {
    let log = CapturedLog::start();
    let parameters = vec![("min-replicas-to-write".to_owned(), "1".to_owned())];
    let mut fixture = Fixture::with(ServerOptions { parameters, ..Default::default() }, |_| {});
    assert_eq!(fixture.run("SET key 1"), REFUSED);
    assert!(!log.lines_with("a single server has no replicas").is_empty());
}

#[test]
fn a_leader_counts_the_followers_within_the_maximum_lag() {
    let (mut fixture, _) = leading(&[0, 10_999, 11_000]);
    assert!(fixture.run("INFO replication").contains("\nmin_slaves_good_slaves:2\r\n"));
    for (wanted, max_lag, reply) in [(2, 10, OK), (3, 10, REFUSED), (3, 11, OK), (2, 9, REFUSED)] {
        let settings = format!("min-replicas-to-write {wanted} min-replicas-max-lag {max_lag}");
        assert_eq!(fixture.run(&format!("CONFIG SET {settings}")), OK);
        assert_eq!(fixture.run("SET key 2"), reply, "{settings}");
    }
}

#[test]
fn a_transaction_is_discarded_if_a_replica_is_lost_before_exec() {
    let (mut fixture, leader) = leading(&[0]);
    fixture.run("MULTI");
    assert_eq!(fixture.run("INCR key"), "+QUEUED\r\n");
    leader.0.lock().clear();
    let aborted = format!("-EXECABORT Transaction discarded because of: {}", &REFUSED[1..]);
    assert_eq!(fixture.run("EXEC"), aborted);
    fixture.run("MULTI");
    assert_eq!(fixture.run("INCR key"), REFUSED);
    assert!(fixture.run("EXEC").starts_with("-EXECABORT"));
    fixture.run("MULTI");
    fixture.run("GET key");
    assert_eq!(fixture.run("EXEC"), "*1\r\n$1\r\n1\r\n");
}

#[test]
fn a_transaction_that_has_begun_is_not_refused_in_the_middle() {
    let mut fixture = Fixture::new();
    for command in ["MULTI", "INCR key", "CONFIG SET min-replicas-to-write 1", "INCR key"] {
        fixture.run(command);
    }
    assert_eq!(fixture.run("EXEC"), "*3\r\n:1\r\n+OK\r\n:2\r\n");
}

#[test]
fn a_script_is_refused_if_its_flags_allow_writes_or_else_at_its_first_write() {
    let mut fixture = requiring_one_replica();
    let read = "return(redis.call('GET','key'))";
    assert_eq!(eval(&mut fixture, read), "$1\r\n1\r\n");
    assert_eq!(eval(&mut fixture, &format!("#!lua flags=no-writes\n{read}")), "$1\r\n1\r\n");
    assert_eq!(eval(&mut fixture, &format!("#!lua\n{read}")), REFUSED);
    assert!(eval(&mut fixture, "redis.call('INCR','key')").starts_with(REFUSED.trim_end()));
    assert_eq!(fixture.run("GET key"), "$1\r\n1\r\n");
}

#[test]
fn a_restored_cluster_refuses_writes_until_it_has_a_second_voter() {
    struct Restored(Mutex<bool>);

    impl Gate for Restored {
        fn serves(&self) -> bool {
            true
        }

        fn leader(&self) -> Option<String> {
            None
        }

        fn awaits_second_voter(&self) -> bool {
            *self.0.lock()
        }
    }

    let (mut fixture, gate) = (Fixture::new(), Arc::new(Restored(Mutex::new(true))));
    fixture.server.set_gate(Arc::clone(&gate) as _);
    assert_eq!(fixture.run("SET key 1"), REFUSED);
    assert!(eval(&mut fixture, "return redis.call('SET', KEYS[1], 1)").contains("NOREPLICAS"));
    assert_eq!(fixture.run("GET key"), "$-1\r\n");
    *gate.0.lock() = false;
    assert_eq!(fixture.run("SET key 1"), OK);
}
