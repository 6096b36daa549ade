//! A switchover to a standby.

use std::net::TcpStream;
use std::time::Instant;

use super::compare::differences;
use super::options::is_local;
use super::side::{Fields, Side};
use super::{MAX_LAG_MS, Promotion, Switchover, say};
use crate::Outcome;
use crate::client::{Connection, text};
use crate::import::follow::{COMMAND, Status};

pub(super) fn switch(run: &mut Switchover, source: &Fields) -> Outcome<()> {
    let mut standby = run.b.state()?;
    if standby.get("id") == "0" {
        return finish(run, source, &standby);
    }
    run.check_source(source, &successor_name(run, &standby))?;
    if !standby.get("obstacle").is_empty() {
        return Err(refusal(&run.b, standby.get("obstacle")).into());
    } else if standby.get("followed") != source.get("history") {
        return Err(format!("{} is not a standby of the data on {}", run.b, run.a).into());
    }
    check_login(run, &standby)?;
    check_way_back(run, &standby)?;
    // A source that is fenced already gets its writes back only by the timeout below.
    let status = match run.may_be_fenced {
        true => run.b.status()?,
        false => await_current(run, |run| &mut run.b)?,
    };
    let mut lines = differences(&mut run.a, &mut run.b)?;
    // The standby compares only the settings that a cluster replicates.
    let is_complete = !lines.iter().any(|line| line.starts_with("cannot"));
    let warnings = status.text("warning").split_terminator("; ").map(String::from);
    lines.extend(warnings.filter(|it| !(is_complete && it.starts_with("these settings differ"))));
    run.report(lines)?;
    if run.options.is_dry_run {
        return Ok(());
    }
    if !run.may_be_fenced {
        run.b.step(&["CLAIM"])?;
        standby = run.b.state()?;
        // The standby reconnects, which writers should not wait for.
        await_current(run, |run| &mut run.b)?;
    }
    let promote = |run: &mut Switchover, ticket: &str| match run.b.call(&[
        COMMAND,
        "SWITCH",
        "ACCEPT",
        ticket,
        source.get("name"),
    ])? {
        Ok(_) => Ok(Promotion::Done),
        Err(error) if error.starts_with("TRYAGAIN") => Ok(Promotion::Waiting),
        Err(error) => Err(refusal(&run.b, &error).into()),
    };
    let withdraw = |run: &mut Switchover| run.b.ask(&[COMMAND, "RESUME"]).map(drop);
    run.hand_over([&successor_name(run, &standby), standby.get("id")], &promote, &withdraw)?;
    await_reversal(run)
}

/// A copy of the standby's directory from after its claim looks like the standby after a crash.
/// Only their addresses tell them apart: the one in this command, and the one that A follows.
fn successor_name(run: &Switchover, standby: &Fields) -> String {
    let mut addresses = vec![run.b.to_string(), run.options.follow.source.to_string()];
    addresses.dedup();
    let name = format!("{}@{}", standby.get("name"), addresses.join(","));
    name.replace(|it: char| !it.is_ascii_graphic(), "_")
}

/// A promotion's refusal offers STOP FORCE, which here would leave both servers writable.
fn refusal(standby: &Side, error: &str) -> String {
    match error.split_once("; ").filter(|(_, remedy)| remedy.contains("STOP FORCE")) {
        Some((cause, _)) => format!("{standby}: {cause}; correct that, and run this again"),
        None => format!("{standby}: {error}"),
    }
}

/// Continues where B accepts writes.
fn finish(run: &mut Switchover, source: &Fields, standby: &Fields) -> Outcome<()> {
    run.may_be_fenced = false;
    let Switchover { a, b, .. } = run;
    let ticket = source.get("ticket");
    let is_accepted = !ticket.is_empty() && ticket == standby.get("accepted");
    if !is_accepted && source.get("followed") != standby.get("history") {
        return Err(format!(
            "{b} accepts writes, and has not taken over from {a} by a switchover; make one the \
             standby of the other with `import --follow`"
        )
        .into());
    }
    say(&format!("{b} accepts writes already."));
    if run.options.is_dry_run {
        return Ok(());
    } else if is_accepted || run.options.follow.is_wanted {
        // The last run may have had a wrong address.
        run.a.ask(&run.start_command()?)?;
    }
    await_reversal(run)
}

/// Tries the login that A will use, while a mistake costs nothing.
fn check_login(run: &mut Switchover, standby: &Fields) -> Outcome<()> {
    let mut endpoint = run.options.endpoints[1].clone();
    endpoint.user.clone_from(&run.options.follow.source.user);
    endpoint.password.clone_from(&run.options.follow.source.password);
    let reply = Connection::open(&endpoint).and_then(|mut it| it.ask(&["REPLCONF"]));
    let mut failure = reply.err().map(|why| why.to_string());
    let user = endpoint.user.as_deref().unwrap_or(b"default");
    // The reply is an error only if this connection may not ask, and else names a denial.
    if let Ok(verdict) = run.b.call(&[&b"ACL"[..], b"DRYRUN", user, b"PSYNC", b"?", b"-1"])? {
        failure = failure.or(Some(text(&verdict).into_owned()).filter(|it| it != "OK"));
    }
    if standby.get("disabled-commands").split(',').any(|it| it == "psync") {
        failure = Some("PSYNC is disabled there".into());
    }
    failure.map_or(Ok(()), |why| {
        Err(format!("{} could not follow {}: {why}; see --follow", run.a, run.b).into())
    })
}

/// Refuses an address of `--follow` that is known not to be B's. A may have other routes and
/// certificates than this program, so most failures here prove nothing.
fn check_way_back(run: &mut Switchover, standby: &Fields) -> Outcome<()> {
    let Switchover { a, b, options, .. } = run;
    let address = &options.follow.source;
    if !options.follow.is_wanted {
        return Ok(());
    }
    // A remote A means its own loopback interface.
    let is_same_network = is_local(&options.endpoints[0]) || !is_local(address);
    let opened = is_same_network.then(|| Side::open(address, options.timeout));
    let why = match opened {
        Some(Ok(mut there)) => {
            let is_b = match there.state() {
                Ok(state) => state.get("name") == standby.get("name"),
                // The login needs only the rights of a follower.
                Err(_) => there.is_ferricstore && there.info()?.get("role") == "slave",
            };
            if is_b {
                return Ok(());
            }
            "that is another server"
        }
        Some(Err(_))
            if is_local(address) && TcpStream::connect(address.host_and_port()).is_err() =>
        {
            "nothing listens there"
        }
        _ => {
            say(&format!("This machine cannot check that {a} reaches {b} at {address}."));
            return Ok(());
        }
    };
    Err(format!("{a} could not follow {b} at {address}: {why}; see --follow").into())
}

/// Waits until a standby has a recent state from after this call.
fn await_current(run: &mut Switchover, side: fn(&mut Switchover) -> &mut Side) -> Outcome<Status> {
    let began = Instant::now();
    let is_current = run.wait(&mut |run| {
        let max_lag_ms = MAX_LAG_MS.min(began.elapsed().as_millis() as u64);
        let status = side(run).status()?;
        match status.text("state") {
            "stopped" => Err(format!("{} has {}", side(run), status.line()).into()),
            state => Ok(state == "streaming" && status.number("lag_ms") < max_lag_ms),
        }
    })?;
    let status = side(run).status()?;
    if !is_current {
        return Err(format!("{} has not caught up in time ({})", side(run), status.line()).into());
    }
    Ok(status)
}

fn await_reversal(run: &mut Switchover) -> Outcome<()> {
    let reversal = await_current(run, |run| &mut run.a);
    run.release_clients();
    reversal
        .map_err(|why| format!("{why}\nIt stays read-only. Check --follow, and run this again"))?;
    say(&format!("{} is the standby of {}.", run.a, run.b));
    Ok(())
}
