//! MONITOR, the slow log and hot keys.

use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::sim::Simulation;

use crate::testing::{Fixture, local_peer};

/// The lines that a monitor receives while another client runs these commands.
fn shown(fixture: &mut Fixture, commands: &[&str]) -> Vec<String> {
    let mut watcher = fixture.server.connect(local_peer(7)).expect("accepted");
    let mut out = Vec::new();
    fixture.server.execute(&mut watcher, b"monitor\r\n", &mut out, true);
    commands.iter().for_each(|command| drop(fixture.run(command)));
    fixture.server.execute(&mut watcher, b"", &mut out, true);
    let text = String::from_utf8(out).expect("text");
    let lines = text.lines().skip(1).map(|line| line.split_once(' ').expect("a time").1);
    lines.map(str::to_owned).collect()
}

#[test]
fn monitors_see_what_is_run_and_no_secrets() {
    let mut fixture = Fixture::new();
    let commands =
        ["SELECT 3", "set a b", "nosuch", "get", "CONFIG GET x", "auth u p", "hello 2 auth u p"];
    let expected = [
        r#"[3 127.0.0.1:5555] "SELECT" "3""#,
        r#"[3 127.0.0.1:5555] "set" "a" "b""#,
        r#"[3 127.0.0.1:5555] "auth" "(redacted)" "(redacted)""#,
        r#"[3 127.0.0.1:5555] "hello" "2" "auth" "(redacted)" "(redacted)""#,
    ];
    assert_eq!(shown(&mut fixture, &commands), expected);
    assert!(!fixture.server.node.observation.monitors.any(), "the watcher has gone");
}

#[test]
fn monitors_see_a_transaction_once_it_is_run() {
    let lines =
        shown(&mut Fixture::new(), &["multi", "set a b", "exec", "multi", "get a", "discard"]);
    let args: Vec<&str> =
        lines.iter().map(|line| line.split('"').nth(1).expect("a word")).collect();
    assert_eq!(args, ["multi", "set", "exec", "multi", "discard"]);
}

#[test]
fn monitors_see_a_script_before_its_commands() {
    let lines = shown(&mut Fixture::new(), &["EVAL redis.call('incr',KEYS[1]) 1 n"]);
    let expected = [
        r#"[0 127.0.0.1:5555] "EVAL" "redis.call('incr',KEYS[1])" "1" "n""#,
        r#"[0 lua] "incr" "n""#,
    ];
    assert_eq!(lines, expected);
}

#[test]
fn large_requests_and_replies_are_logged_with_their_length() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("CONFIG SET commandlog-request-larger-than 53 commandlog-reply-larger-than 31");
    fixture.run("COMMANDLOG RESET large-request");
    for command in ["SET abc aaaaaaaaaaaaaaaaaaaaaaaa", "GET abc", "SET abc short", "GET abc"] {
        fixture.run(command);
    }
    let observation = &fixture.server.node.observation;
    let logged = [&observation.large_requests, &observation.large_replies].map(|log| {
        log.newest(9).iter().map(|it| format!("{} {}", it.command, it.micros)).collect::<String>()
    });
    assert_eq!(logged, ["set 53", "get 31"]);
    assert!(fixture.run("COMMANDLOG GET -1 large-reply").contains(":31\r\n*2\r\n$3\r\nGET"));
    assert!(fixture.run("COMMANDLOG LEN other").starts_with("-ERR type should be one of"));
}

#[test]
fn slow_commands_are_kept_without_secrets_and_shortened() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3");
    fixture.run("CONFIG SET requirepass secret");
    fixture.run(&format!("SADD s {}", "x ".repeat(40).trim_end()));
    fixture.run(&format!("GET {}", "k".repeat(130)));
    fixture.run("CONFIG SET slowlog-log-slower-than -1");
    let newest = fixture.server.node.observation.slowlog.newest(9);
    let args = |at: usize| {
        let args: Vec<_> = newest[at].args.iter().map(|w| String::from_utf8_lossy(w)).collect();
        args.join(" ")
    };
    assert_eq!(newest.iter().map(|slow| slow.id).collect::<Vec<_>>(), [3, 2, 1]);
    assert_eq!(args(0), format!("GET {}... (2 more bytes)", "k".repeat(128)));
    assert_eq!(args(1), format!("SADD s {}... (11 more arguments)", "x ".repeat(29)));
    assert_eq!(args(2), "CONFIG SET requirepass (redacted)");
    assert_eq!(newest[0].address, "127.0.0.1:5555");
}

#[test]
fn commands_in_transactions_count_as_well() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run("FERRICSTORE.HOTKEYS"), "*0\r\n");
    for _ in 0..300 {
        ["GET alone", "MULTI", "GET queued", "EXEC"]
            .iter()
            .for_each(|line| drop(fixture.run(line)));
    }
    let reply = fixture.run("FERRICSTORE.HOTKEYS COUNT 5");
    assert!(
        reply.starts_with("*2\r\n") && reply.contains("alone") && reply.contains("queued"),
        "{reply}"
    );
}

#[test]
fn the_latency_monitor_lists_commits_from_its_threshold_on() {
    let _simulation = Simulation::start(1);
    let mut fixture = Fixture::new();
    fixture.disk.set_latency(Arc::new(|_| Duration::from_millis(7)));
    for (threshold, is_listed) in [(0, false), (50, false), (5, true)] {
        fixture.run(&format!("CONFIG SET latency-monitor-threshold {threshold}"));
        fixture.run("SET a 1");
        fixture.wait_until_durable(fixture.server.engine().written());
        let latest = fixture.run("LATENCY LATEST");
        assert_eq!(latest.contains("commit"), is_listed, "{latest}");
    }
}
