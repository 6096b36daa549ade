//! Observes commands as they run: slow commands always, and all commands while a client monitors.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag};

use super::hot_keys::HotKeys;
use super::key_profile::{Cost, KeyProfile};
use super::latency::{LatencyMonitor, Sample};
use super::monitors::Monitors;
use super::slowlog::SlowLog;
use crate::state::clients::Client;
use crate::state::config::tunables::Tunables;
use crate::state::forward::mesh::Mesh;

/// The logs and monitors that receive the observations.
#[derive(Default)]
pub(crate) struct Observation {
    pub(crate) slowlog: SlowLog,
    pub(crate) latency: LatencyMonitor,
    pub(crate) monitors: Monitors,
    pub(crate) hot_keys: HotKeys,
    pub(crate) key_profile: KeyProfile,
    /// COMMANDLOG's other logs, whose entries have bytes in place of microseconds.
    pub(crate) large_requests: SlowLog,
    pub(crate) large_replies: SlowLog,
}

impl Observation {
    pub(crate) fn new(mesh: &Arc<Mesh>) -> Observation {
        Observation { monitors: Monitors::new(mesh), ..Observation::default() }
    }

    /// Records a command's duration in the slow log and the latency monitor, if it reaches their
    /// thresholds.
    #[inline]
    pub(crate) fn took(
        &self,
        client: &Client,
        call: (&CommandEntry, Args<'_>),
        took: Duration,
        now_us: u64,
        tunables: &Tunables,
    ) {
        let micros = i64::try_from(took.as_micros()).unwrap_or(i64::MAX);
        let slower_than = tunables.slowlog_slower_than.get();
        if slower_than >= 0 && micros >= slower_than {
            self.note_slow(client, call, micros.unsigned_abs(), now_us, tunables);
        }
        let threshold = tunables.latency_threshold.get();
        if threshold > 0 && micros / 1000 >= threshold {
            let event = if call.0.has(Flag::Fast) { "fast-command" } else { "command" };
            let millis = micros.unsigned_abs() / 1000;
            self.latency.add(event, Sample { at_s: now_us / 1_000_000, millis });
        }
    }

    /// Whether to pass commands to [`Observation::measured`].
    #[inline]
    pub(crate) fn wants_sizes(&self, tunables: &Tunables) -> bool {
        self.key_profile.is_on()
            || tunables.request_larger_than.get() >= 0
            || tunables.reply_larger_than.get() >= 0
    }

    /// Records a command's duration and the sizes of its request and reply.
    #[cold]
    pub(crate) fn measured(
        &self,
        client: &Client,
        call: (&CommandEntry, Args<'_>),
        (time, reply): (Duration, usize),
        now_us: u64,
        tunables: &Tunables,
    ) {
        let (request, reply) = (request_len(call.1), reply as u64);
        if self.key_profile.is_on() {
            self.key_profile.count(
                call,
                Cost { time, bytes: request + reply },
                false,
                now_us / 1000,
            );
        }
        for (log, bytes, threshold, limit) in [
            (
                &self.large_requests,
                request,
                &tunables.request_larger_than,
                &tunables.large_request_max_len,
            ),
            (
                &self.large_replies,
                reply,
                &tunables.reply_larger_than,
                &tunables.large_reply_max_len,
            ),
        ] {
            let is_large = u64::try_from(threshold.get()).is_ok_and(|min| bytes >= min);
            if is_large && limit.size() > 0 && !call.0.has(Flag::SkipSlowlog) {
                log.add(client, call, bytes, now_us, limit.size());
            }
        }
    }

    #[cold]
    fn note_slow(
        &self,
        client: &Client,
        call: (&CommandEntry, Args<'_>),
        micros: u64,
        now_us: u64,
        tunables: &Tunables,
    ) {
        let limit = tunables.slowlog_max_len.size();
        if limit > 0 && !call.0.has(Flag::SkipSlowlog) {
            self.slowlog.add(client, call, micros, now_us, limit);
        }
    }
}

/// The length of a command as an array of bulk strings.
pub(crate) fn request_len(args: Args<'_>) -> u64 {
    let header = |len: usize| u64::from(len.checked_ilog10().unwrap_or(0)) + 4;
    args.iter().fold(header(args.len()), |sum, arg| sum + header(arg.len()) + arg.len() as u64 + 2)
}

#[cfg(test)]
mod tests {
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
        let commands = [
            "SELECT 3",
            "set a b",
            "nosuch",
            "get",
            "CONFIG GET x",
            "auth u p",
            "hello 2 auth u p",
        ];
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
            log.newest(9)
                .iter()
                .map(|it| format!("{} {}", it.command, it.micros))
                .collect::<String>()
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
}
