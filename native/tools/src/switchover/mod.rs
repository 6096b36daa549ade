//! `switchover`: moves the writes from a source to its standby or its Redis replica.
//!
//! The servers store every step, so this keeps no state, and continues wherever it finds them.
//! `FERRICSTORE.FOLLOW SWITCH` describes the steps.

mod compare;
mod options;
mod redis;
mod side;
mod standby;

use std::ffi::OsString;
use std::time::{Duration, Instant};

use crate::import::follow::COMMAND;
use crate::{EXIT_FAILED, EXIT_OK, Outcome, print};
pub(crate) use options::HELP;
use options::Options;
use side::{Fields, Side};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How often the ticket is logged again, for a follower that has reconnected since.
const SEAL_INTERVAL: Duration = Duration::from_secs(1);
/// Writers wait for the follower to catch up, so the fence waits until it is this close.
const MAX_LAG_MS: u64 = 500;

/// What has become of an attempt to promote B.
enum Promotion {
    Waiting,
    Done,
    /// B must not take over. The text continues its name.
    Refused(String),
}

struct Switchover {
    a: Side,
    b: Side,
    options: Options,
    /// From the fence on, a failure may leave neither server writable.
    may_be_fenced: bool,
}

/// Runs the command and returns its exit status.
pub(crate) fn run(args: &[OsString]) -> u8 {
    match options::parse(args).and_then(|options| options.map(switch).transpose()) {
        Ok(None) => print(HELP, EXIT_OK),
        Ok(Some(())) => EXIT_OK,
        Err(error) => {
            eprintln!("ferricstore switchover: {error}");
            EXIT_FAILED
        }
    }
}

fn switch(options: Options) -> Outcome<()> {
    let [a, b] = options.endpoints.each_ref().map(|it| Side::open(it, options.timeout));
    let mut run = Switchover { a: a?, b: b?, options, may_be_fenced: false };
    if !run.a.is_ferricstore {
        return Err(
            format!("{} is not FerricStore; to leave Redis, use `import --follow`", run.a).into()
        );
    }
    let source = run.a.state()?;
    run.may_be_fenced = !source.get("successor").is_empty();
    let outcome = match run.b.is_ferricstore {
        true => standby::switch(&mut run, &source),
        false => redis::switch(&mut run, &source),
    };
    let Switchover { a, b, may_be_fenced, .. } = run;
    outcome.map_err(|error| match may_be_fenced {
        true => format!(
            "{error}\n{a} may be fenced, so run this again. If {b} is lost, keep it from starting, \
             and send FERRICSTORE.FOLLOW STOP FORCE to {a}"
        )
        .into(),
        false => error,
    })
}

/// Prints a line. A closed output must not interrupt the switchover.
fn say(line: &str) {
    print(&format!("{line}\n"), EXIT_OK);
}

impl Switchover {
    /// Polls until `step` returns true. Returns false after the timeout.
    fn wait(&mut self, step: &mut dyn FnMut(&mut Switchover) -> Outcome<bool>) -> Outcome<bool> {
        let began = Instant::now();
        while !step(self)? {
            if began.elapsed() > self.options.timeout {
                return Ok(false);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(true)
    }

    /// Checks that A accepts writes, or is fenced for this successor.
    fn check_source(&mut self, source: &Fields, successor: &str) -> Outcome<()> {
        match source.get("successor") {
            "" if source.get("id") == "0" => Ok(()),
            "" => Err(format!("{} itself follows a server; name the source first", self.a).into()),
            fenced if fenced == successor => Ok(()),
            other => {
                // The usual advice is about B, which is not the server that may accept writes.
                self.may_be_fenced = false;
                let remedy = "finish that switchover, with the addresses that began it. If that \
                    server is lost, or has moved and is still a standby, keep it from taking \
                    over, and send the source FERRICSTORE.FOLLOW STOP FORCE";
                Err(format!("{} is fenced for another server, {other}; {remedy}", self.a).into())
            }
        }
    }

    fn report(&mut self, mut differences: Vec<String>) -> Outcome<()> {
        if self.a.info()?.get("served_replicas").parse().is_ok_and(|count: u64| count > 1) {
            differences.push(format!("the other followers of {} get no more writes", self.a));
        }
        match differences.is_empty() {
            true => say(&format!("No differences found on {}.", self.b)),
            false => say(&format!("Differences on {}:\n  {}", self.b, differences.join("\n  "))),
        }
        Ok(())
    }

    /// The last step, because it may close this connection too. B accepts writes in any case.
    fn release_clients(&mut self) {
        if let Ok(Err(why)) = self.a.call(&[COMMAND, "SWITCH", "RELEASE"]) {
            let remedy = "send CLIENT KILL TYPE normal and CLIENT KILL TYPE pubsub to each node";
            say(&format!("{} cannot close its clients ({why}); {remedy}.", self.a));
        }
    }

    /// The command with which A would follow B.
    fn start_command(&self) -> Outcome<Vec<Vec<u8>>> {
        let follow = &self.options.follow;
        Ok(follow.start_command(follow.source.host_and_port(), false)?)
    }

    /// Fences A, and polls `promote` with the ticket until that decides. After a refusal or the timeout,
    /// it lifts the fence, provided that `withdraw` has made sure that B does not take over.
    fn hand_over(
        &mut self,
        [successor, id]: [&str; 2],
        promote: &dyn Fn(&mut Switchover, &str) -> Outcome<Promotion>,
        withdraw: &dyn Fn(&mut Switchover) -> Outcome<()>,
    ) -> Outcome<()> {
        let mut fence = self.start_command()?;
        fence.splice(1..2, ["SWITCH", "FENCE", successor].map(Vec::from));
        let began = Instant::now();
        self.may_be_fenced = true;
        if let Err(error) = self.a.call(&fence)? {
            let source = self.a.state()?;
            self.check_source(&source, successor)?;
            return Err(format!("{}: {error}", self.a).into());
        }
        let mut ticket = String::new();
        let mut seal_at = began;
        let mut promotion = Promotion::Waiting;
        self.wait(&mut |run| {
            if Instant::now() >= seal_at {
                ticket = run.a.step(&["SEAL", successor, id])?;
                seal_at = Instant::now() + SEAL_INTERVAL;
            }
            promotion = promote(run, &ticket)?;
            Ok(!matches!(promotion, Promotion::Waiting))
        })?;
        let failure = match promotion {
            Promotion::Done => None,
            Promotion::Waiting => Some("has not got the last write in time".into()),
            Promotion::Refused(why) => Some(why),
        };
        if let Some(why) = &failure {
            withdraw(self).map_err(|error| format!("{} {why}\n{error}", self.b))?;
            self.a.step(&["CANCEL", &ticket])?;
        }
        self.may_be_fenced = false;
        let Switchover { a, b, .. } = self;
        if let Some(why) = failure {
            return Err(format!("{b} {why}, so {a} accepts writes again").into());
        }
        let pause_ms = began.elapsed().as_millis();
        say(&format!("{b} accepts writes, {pause_ms} ms after the fence. Move the clients there."));
        Ok(())
    }
}
