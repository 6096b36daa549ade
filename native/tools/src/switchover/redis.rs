//! A switchover to a Redis or Valkey replica: the cut-back of a trial.
//!
//! Redis stores nothing of it, so the start of the source's ticket records the progress: 0, then
//! the replication ID and offset at which Redis had the last write, and then [`PROMOTED`] with the
//! ID of Redis's run.

use std::time::{Duration, Instant};

use super::compare::{differences, lasting_keys, libraries, missing_data};
use super::side::{Fields, Side};
use super::{MAX_LAG_MS, POLL_INTERVAL, Promotion, Switchover, say};
use crate::Outcome;
use crate::client::{Connection, text};

/// As for the promotion of a standby.
const MAX_CLOCK_AHEAD_US: u64 = 60_000_000;
/// For how long the numbers of keys may differ, while the writers wait.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// A Redis that takes this long for a read that counts as a write has its clients paused.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const PROMOTED: &str = "promoted";

pub(super) fn switch(run: &mut Switchover, source: &Fields) -> Outcome<()> {
    let successor = format!("redis:{}", run.options.follow.source);
    run.check_source(source, &successor)?;
    let progress = source.get("ticket").split('-').next().unwrap_or_default();
    let replica = run.b.info()?;
    if replica.get("role") == "master" {
        if !std::mem::take(&mut run.may_be_fenced) {
            return Err(format!("{} is not a replica", run.b).into());
        } else if progress.starts_with(PROMOTED) {
            check_restart(run, progress)?;
        } else if !is_promoted_at(&replica, progress) && !has_same_data(run)? {
            return Err(undecided(run, "is a master, but may lack the last writes").into());
        }
        say(&format!("{} accepts writes already.", run.b));
        return if run.options.is_dry_run { Ok(()) } else { finish(run, &successor) };
    } else if progress.starts_with(PROMOTED) && link(run)?.0.is_empty() {
        return Err(undecided(run, "has taken over, but is a replica again").into());
    }
    let is_current = |link: Fields| {
        link.get("state") == "online"
            && link.get("lag_ms").parse().is_ok_and(|it: u64| it < MAX_LAG_MS)
    };
    let was_fenced = run.may_be_fenced;
    if !was_fenced && !run.wait(&mut |run| link(run).map(is_current))? {
        return Err(format!(
            "{} is not a replica that has caught up with {}; see INFO replication there. In a \
             cluster, name the node that it follows",
            run.b, run.a
        )
        .into());
    }
    let mut differences = differences(&mut run.a, &mut run.b)?;
    differences.extend(risks(run)?);
    differences.extend(check_pause(run)?);
    run.report(differences)?;
    check_promotion(&mut run.b)?;
    let [a, b] = [&mut run.a, &mut run.b].map(|it| it.ask(&["INFO", "server"]));
    if is_clock_ahead(&text(&b?), &text(&a?)) {
        let effect = "so keys would expire early; correct the clocks";
        return Err(format!("the clock of {} is over a minute ahead, {effect}", run.b).into());
    }
    if run.options.is_dry_run {
        return Ok(());
    }
    let promote = |run: &mut Switchover, ticket: &str| {
        let link = link(run)?;
        if link.get("ticket") != ticket {
            return Ok(Promotion::Waiting);
        }
        // The ticket proves only that Redis has received the writes.
        let loss = match loss_in(&Fields::split(text(&run.b.ask(&["INFO"])?).lines(), ':')) {
            None => lasting_difference(run)?,
            loss => loss,
        };
        // Its clients may have changed values, which no count shows.
        if loss.is_none() && is_writable(&mut run.b)? && !has_same_data(run)? {
            return Ok(Promotion::Refused(
                "is a writable replica with other data (`verify` names it)".into(),
            ));
        }
        if let Some(why) = loss {
            return Ok(Promotion::Refused(why));
        }
        run.a.step(&["SEAL", &successor, &format!("{}.{}", link.get("id"), link.get("offset"))])?;
        run.b.ask(&["REPLICAOF", "NO", "ONE"]).map(|_| Promotion::Done)
    };
    // Nothing can withdraw a REPLICAOF NO ONE that an earlier run may have on its way.
    let withdraw = |run: &mut Switchover| match !was_fenced && run.b.info()?.get("role") != "master"
    {
        true => Ok(()),
        false => Err(undecided(run, "has not confirmed that it has all writes").into()),
    };
    run.hand_over([&successor, "0"], &promote, &withdraw)?;
    finish(run, &successor)
}

/// Refuses to call a switchover done if Redis has come back with an older file.
fn check_restart(run: &mut Switchover, progress: &str) -> Outcome<()> {
    if progress != promoted(&mut run.b)? {
        let (own, found) = (lasting_keys(&mut run.a)?, lasting_keys(&mut run.b)?);
        if found < own {
            let Switchover { a, b, .. } = run;
            return Err(format!(
                "{b} has taken over, but has restarted since, and has {found} keys without a TTL \
                 where {a} has {own}. If the others were deleted or evicted there, nothing remains \
                 to be done. To give up the writes on {b} instead, keep clients away from it, and \
                 send {a} FERRICSTORE.FOLLOW STOP FORCE"
            )
            .into());
        }
    }
    Ok(())
}

fn promoted(redis: &mut Side) -> Outcome<String> {
    Ok(format!("{PROMOTED}.{}", redis.section("server")?.get("run_id")))
}

/// What the operator should know of Redis before the fence.
fn risks(run: &mut Switchover) -> Outcome<Vec<String>> {
    let mut lines = Vec::new();
    if run.b.section("persistence")?.get("aof_enabled") == "0" {
        lines.push("it has no append-only file, so a crash loses what it has not saved".into());
    }
    if is_writable(&mut run.b)? {
        lines
            .push("it has replica-read-only off, so writes wait while all data is compared".into());
    }
    if let Err(why) = libraries(&mut run.a)?.and(libraries(&mut run.b)?) {
        lines.push(format!("cannot compare the function libraries: {why}"));
    }
    Ok(lines)
}

fn is_writable(replica: &mut Side) -> Outcome<bool> {
    Ok(replica.info()?.get("slave_read_only") == "0")
}

/// Refuses a paused Redis, or returns a line for the report if it cannot tell. Redis 7 shows a pause
/// nowhere, but suspends PFCOUNT like a write, and a replica allows that.
fn check_pause(run: &Switchover) -> Outcome<Option<String>> {
    let mut probe = Connection::open(&run.options.endpoints[1])?;
    probe.set_timeout(Some(PROBE_TIMEOUT))?;
    let began = Instant::now();
    match probe.ask(&["PFCOUNT", "ferricstore switchover"]) {
        Err(_) if began.elapsed() >= PROBE_TIMEOUT / 2 => {
            Err(format!("{} would hold writes back; send it CLIENT UNPAUSE", run.b).into())
        }
        reply => Ok(reply.err().map(|why| format!("cannot check for a pause: {why}"))),
    }
}

/// For when Redis's positions prove nothing, as after its restart.
fn has_same_data(run: &Switchover) -> Outcome<bool> {
    say(&format!("Comparing the data of {} with that of {}.", run.b, run.a));
    crate::verify::are_equal(&run.options.endpoints)
}

/// A hash whose last field expires makes the numbers of keys differ for a moment.
fn lasting_difference(run: &mut Switchover) -> Outcome<Option<String>> {
    let began = Instant::now();
    loop {
        let difference = missing_data(&mut run.a, &mut run.b)?;
        if difference.is_none() || began.elapsed() > COUNT_TIMEOUT {
            return Ok(difference.map(|it| format!("{it} (`verify` names them)")));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// What a replica's INFO says about writes that it has not kept.
fn loss_in(info: &Fields) -> Option<String> {
    let counters =
        [("unexpected_error_replies", "skipped commands"), ("evicted_keys", "evicted keys")];
    let (name, what) =
        counters.into_iter().find(|(name, _)| !matches!(info.get(name), "" | "0"))?;
    Some(format!(
        "has {what} ({name} in its INFO). If `verify` finds no difference, send it CONFIG \
         RESETSTAT; otherwise give it a new full copy first"
    ))
}

/// Whether a master was a replica up to this replication ID and offset.
fn is_promoted_at(master: &Fields, progress: &str) -> bool {
    let Some((id, offset)) = progress.split_once('.') else { return false };
    let next = master.get("second_repl_offset").parse::<u64>().ok();
    master.get("master_replid2") == id && next > offset.parse().ok()
}

/// Compares the clocks in two replies to INFO.
fn is_clock_ahead(replica: &str, source: &str) -> bool {
    let time = |info: &str| Fields::split(info.lines(), ':').get("server_time_usec").parse::<u64>();
    matches!((time(replica), time(source)), (Ok(b), Ok(a)) if b > a + MAX_CLOCK_AHEAD_US)
}

/// The error when either server may have writes that the other lacks.
fn undecided(run: &mut Switchover, state: &str) -> String {
    run.may_be_fenced = false;
    let Switchover { a, b, .. } = run;
    format!(
        "{b} {state}, and {a} stays fenced. If {b} is still catching up, run this again. \
         Otherwise compare them with `verify`, and keep the data of one:\n  \
         {b}: send it REPLICAOF NO ONE and CONFIG REWRITE\n  \
         {a}: keep clients away from {b}, and send {a} FERRICSTORE.FOLLOW STOP FORCE"
    )
}

/// Refuses a replica that cannot be promoted, or would then evict keys or refuse writes.
fn check_promotion(side: &mut Side) -> Outcome<()> {
    // Redis checks the command's name and the user's rights before it rejects the port.
    if let Err(why) = side.call(&["REPLICAOF", "", "none"])?
        && (why.starts_with("NOPERM") || why.starts_with("ERR unknown"))
    {
        return Err(format!("{side} does not allow REPLICAOF: {why}").into());
    }
    let mut fields = Fields::split(text(&side.ask(&["INFO"])?).lines(), ':');
    // The report has already said so if the settings cannot be read.
    if let Ok(settings) =
        side.call(&["CONFIG", "GET", "min-replicas-*", "stop-writes-*", "save"])?
    {
        fields.0.extend(Fields::of_map(&settings).0);
    }
    let number = |name| fields.get(name).parse::<u64>().unwrap_or(0);
    let used = number("used_memory").saturating_sub(number("mem_not_counted_for_evict"));
    if (1..used).contains(&number("maxmemory")) {
        let effect = "so it would evict keys or refuse writes; raise that";
        Err(format!("{side} uses {used} bytes, which exceeds its maxmemory, {effect}").into())
    } else if number("min-replicas-max-lag") != 0
        && number("min-replicas-to-write") > number("connected_slaves")
    {
        Err(format!("{side} would refuse writes; lower its min-replicas-to-write").into())
    } else if fields.get("aof_last_write_status") == "err"
        || fields.get("rdb_last_bgsave_status") == "err"
            && fields.get("stop-writes-on-bgsave-error") != "no"
            && fields.0.get("save").is_none_or(|points| !points.is_empty())
    {
        Err(format!("{side} would refuse writes, because it cannot save; see its log").into())
    } else if let Some(why) = loss_in(&fields) {
        Err(format!("{side} {why}").into())
    } else {
        Ok(())
    }
}

/// The line of A's INFO about B. Unlike its address, its replication ID is its own.
fn link(run: &mut Switchover) -> Outcome<Fields> {
    let replica = run.b.info()?;
    let is_up = replica.get("master_link_status") == "up";
    let source = run.a.info()?;
    let mut links = source.0.values().map(|line| Fields::split(line.split(','), '='));
    Ok(links.find(|it| is_up && it.get("id") == replica.get("master_replid")).unwrap_or_default())
}

fn finish(run: &mut Switchover, successor: &str) -> Outcome<()> {
    if let Err(why) = run.b.call(&["CONFIG", "REWRITE"])? {
        say(&format!(
            "Make sure that {} does not restart as a replica. CONFIG REWRITE: {why}",
            run.b
        ));
    }
    if let Err(why) = promoted(&mut run.b).and_then(|id| run.a.step(&["SEAL", successor, &id])) {
        say(&format!("The switchover is complete, but that cannot be stored: {why}"));
    }
    say(&format!("{} keeps its data, and stays read-only.", run.a));
    run.release_clients();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clock_that_is_over_a_minute_ahead_prevents_a_cut_back() {
        let info = |seconds| format!("# Server\r\nserver_time_usec:{seconds}000000\r\n");
        let verdicts = [1, 160, 161].map(|it| is_clock_ahead(&info(it), &info(100)));
        assert_eq!(verdicts, [false, false, true]);
    }
}
