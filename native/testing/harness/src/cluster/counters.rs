//! Counters that must stay exact while leaders are killed, because their clients retry with ONCE.
//!
//! Each client has a counter of its own, so it knows every reply in advance: a request that ran
//! twice, or a stored reply that was lost, shows at once.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use ferric_resp::Value;

use super::Failure;
use super::caller::{Answer, Caller};
use super::network::Network;
use super::nodes::Nodes;
use crate::rng::Rng;

/// Minimum number of requests answered between two kills, however slow the machine is.
const BETWEEN_KILLS: u64 = 100;
/// Longer than any outage, and short enough for a long run to stay below `once-max-ids`.
const ID_SECONDS: &str = "120";
const SCRIPT: &str = "return redis.call('INCR', KEYS[1])";

/// The test's parameters.
pub struct Plan<'a> {
    /// The directory of the release.
    pub release: &'a Path,
    /// How often the leader is killed.
    pub kills: u64,
    /// The number of clients.
    pub clients: usize,
    /// False to check the test: retries without ONCE must be noticed.
    pub uses_once: bool,
}

#[derive(Default)]
struct Progress {
    is_stopped: AtomicBool,
    answered: AtomicU64,
    /// Attempts whose outcome was unknown.
    in_doubt: AtomicU64,
}

/// Runs the test, with files below `dir`.
///
/// # Errors
/// A counter is wrong, or the test could not continue.
pub fn run(plan: &Plan<'_>, network: Network, dir: &Path, rng: &mut Rng) -> Result<(), Failure> {
    let settings = [("ELECTION_MS", "500")];
    let mut nodes = Nodes::found(network, plan.release, dir, Nodes::data_in(dir), &settings, None)?;
    let (addresses, progress) = (nodes.addresses(), &Progress::default());
    thread::scope(|scope| {
        let start = |number| {
            let caller = Caller::new(&addresses, rng.fork());
            scope.spawn(move || {
                let outcome = count(plan, caller, number, progress);
                progress.is_stopped.store(true, Relaxed);
                outcome
            })
        };
        let clients: Vec<_> = (0..plan.clients).map(start).collect();
        let killed = kill_leaders(&mut nodes, plan.kills, progress);
        progress.is_stopped.store(true, Relaxed);
        for client in clients {
            client.join().unwrap_or(Err("a client panicked".into())).map_err(Failure::Broken)?;
        }
        killed
    })?;
    let [answered, in_doubt] = [&progress.answered, &progress.in_doubt].map(|it| it.load(Relaxed));
    println!("{answered} increments are exact after {} leader kills", plan.kills);
    println!("{in_doubt} attempts were retried because their outcome was unknown");
    nodes.stop().map(drop)
}

fn kill_leaders(nodes: &mut Nodes, kills: u64, progress: &Progress) -> Result<(), Failure> {
    let await_requests = |nodes: &Nodes| {
        let goal = progress.answered.load(Relaxed) + BETWEEN_KILLS;
        nodes.wait_until("clients are served", || {
            progress.answered.load(Relaxed) >= goal || progress.is_stopped.load(Relaxed)
        })
    };
    for _ in 0..kills {
        await_requests(nodes)?;
        if progress.is_stopped.load(Relaxed) {
            return Ok(());
        }
        let leader = nodes.await_leader()?;
        nodes.each[leader].kill();
        nodes.each[leader].start()?;
        nodes.wait_until_serving()?;
    }
    await_requests(nodes)
}

/// Increments one counter until the test ends, by commands, scripts and transactions in turn.
fn count(
    plan: &Plan<'_>,
    mut caller: Caller,
    client: usize,
    progress: &Progress,
) -> Result<(), String> {
    let (key, mut value) = (format!("counter:{client}"), 0);
    while !progress.is_stopped.load(Relaxed) {
        value += 1;
        let id = format!("{client}:{value}");
        let once = if plan.uses_once { vec!["ONCE", &id, ID_SECONDS] } else { Vec::new() };
        let commands = increment(once, &key, value);
        let Some(reply) = retry(&mut caller, &commands, progress) else {
            // The last attempt may have run, so only a completed retry gives the final value.
            return finish(&mut caller, &commands, &key, value);
        };
        check(&key, &reply, value)?;
        progress.answered.fetch_add(1, Relaxed);
    }
    let stored = caller.read(vec!["INCRBY", &key, "0"])?;
    check(&key, &stored, value)
}

/// The commands that raise a counter to `value`. `once` is the prefix that identifies them.
pub(super) fn increment<'a>(once: Vec<&'a str>, key: &'a str, value: i64) -> Vec<Vec<&'a str>> {
    let mut commands = match value % 3 {
        0 => vec![[&once[..], &["INCR", key]].concat()],
        1 => vec![[&once[..], &["EVAL", SCRIPT, "1", key]].concat()],
        _ => vec![vec!["MULTI"], once, vec!["INCR", key], vec!["EXEC"]],
    };
    commands.retain(|command| !command.is_empty());
    commands
}

/// The last reply to the commands; `None` if the test has ended before there was one.
fn retry(caller: &mut Caller, commands: &[Vec<&str>], progress: &Progress) -> Option<Value> {
    loop {
        match caller.ask(commands) {
            Answer::Done(mut replies) => return replies.pop(),
            Answer::Unknown => _ = progress.in_doubt.fetch_add(1, Relaxed),
            Answer::Refused => {}
        }
        if progress.is_stopped.load(Relaxed) {
            return None;
        }
    }
}

fn finish(
    caller: &mut Caller,
    commands: &[Vec<&str>],
    key: &str,
    value: i64,
) -> Result<(), String> {
    caller.read(vec!["PING"])?;
    match caller.ask(commands) {
        Answer::Done(replies) => check(key, replies.last().unwrap_or(&Value::Null), value),
        _ => Err(format!("{key} was not answered without any fault: {:?}", caller.refusals)),
    }
}

pub(super) fn check(key: &str, reply: &Value, expected: i64) -> Result<(), String> {
    let last = if let Value::Array(replies) = reply { replies.last() } else { Some(reply) };
    if last == Some(&Value::Integer(expected)) {
        return Ok(());
    }
    Err(format!("{key} is {reply:?} after {expected} increments"))
}
