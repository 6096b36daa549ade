//! A switchover to a Redis or Valkey replica: the cut-back of a trial.
//!
//! Redis stores nothing of it, so the start of the source's ticket records the progress: 0, then
//! the replication ID and offset at which Redis had the last write, and then [`PROMOTED`].

use super::side::{Fields, Side};
use super::{MAX_LAG_MS, Switchover, say};
use crate::Outcome;
use crate::client::{items, text};

/// The settings that both servers have, and that applications notice.
const SETTINGS: [&str; 6] = [
    "databases",
    "maxmemory",
    "maxmemory-policy",
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "timeout",
];

/// As for the promotion of a standby.
const MAX_CLOCK_AHEAD_US: u64 = 60_000_000;
const PROMOTED: &str = "promoted";

pub(super) fn switch(run: &mut Switchover, source: &Fields) -> Outcome<()> {
    let successor = format!("redis:{}", run.options.follow.source);
    run.check_source(source, &successor)?;
    let progress = source.get("ticket").split('-').next().unwrap_or_default();
    let replica = run.b.info()?;
    if replica.get("role") == "master" {
        if !std::mem::take(&mut run.may_be_fenced) {
            return Err(format!("{} is not a replica", run.b).into());
        } else if progress != PROMOTED && !is_promoted_at(&replica, progress) {
            return Err(undecided(run, "is a master, but may lack the last writes").into());
        }
        say(&format!("{} accepts writes already.", run.b));
        return if run.options.is_dry_run { Ok(()) } else { finish(run, &successor) };
    } else if progress == PROMOTED && link(run)?.0.is_empty() {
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
    let differences = differences(run)?;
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
            return Ok(false);
        }
        run.a.step(&["SEAL", &successor, &format!("{}.{}", link.get("id"), link.get("offset"))])?;
        run.b.ask(&["REPLICAOF", "NO", "ONE"]).map(|_| true)
    };
    // Nothing can withdraw a REPLICAOF NO ONE that an earlier run may have on its way.
    let withdraw = |run: &mut Switchover| match !was_fenced && run.b.info()?.get("role") != "master"
    {
        true => Ok(()),
        false => Err(undecided(run, "has not confirmed the last write in time").into()),
    };
    run.hand_over([&successor, "0"], &promote, &withdraw)?;
    finish(run, &successor)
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
    if let Ok(settings) = side.call(&["CONFIG", "GET", "min-replicas-*"])? {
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
    if let Err(why) = run.a.step(&["SEAL", successor, PROMOTED]) {
        say(&format!("The switchover is complete, but that cannot be stored: {why}"));
    }
    say(&format!("{} keeps its data, and stays read-only.", run.a));
    Ok(())
}

fn differences(run: &mut Switchover) -> Outcome<Vec<String>> {
    type Read = fn(&mut Side) -> Outcome<Result<Fields, String>>;
    let subjects: [(&str, Read); 3] =
        [("users or their passwords", users), ("settings", settings), ("search indexes", indexes)];
    let mut lines = Vec::new();
    for (subject, read) in subjects {
        match (read(&mut run.a)?, read(&mut run.b)?) {
            (Ok(a), Ok(b)) => {
                let names = a.0.iter().filter(|(name, value)| b.0.get(*name) != Some(value));
                let names = Vec::from_iter(names.map(|(name, _)| name.as_str())).join(", ");
                lines.extend(
                    (!names.is_empty())
                        .then(|| format!("these {subject} differ from the source's: {names}")),
                );
            }
            (Err(why), _) | (_, Err(why)) => {
                lines.push(format!("cannot compare the {subject}: {why}"))
            }
        }
    }
    Ok(lines)
}

/// The rules of each user, without those that releases show differently.
fn users(side: &mut Side) -> Outcome<Result<Fields, String>> {
    let user = |line| {
        let line = text(line);
        let mut words = line.split(' ').skip(1);
        let name = words.next().unwrap_or_default().to_owned();
        let is_implied =
            |word: &&str| matches!(*word, "sanitize-payload" | "resetchannels" | "alldbs");
        let mut rules: Vec<_> = words.filter(|word| !is_implied(word)).collect();
        rules.sort_unstable();
        (name, rules.join(" "))
    };
    let list = side.call(&["ACL", "LIST"])?;
    Ok(list.as_ref().map(|it| Fields(items(it).iter().map(user).collect())).map_err(String::clone))
}

fn settings(side: &mut Side) -> Outcome<Result<Fields, String>> {
    Ok(side.call(&[&["CONFIG", "GET"], &SETTINGS[..]].concat())?.map(|it| Fields::of_map(&it)))
}

fn indexes(side: &mut Side) -> Outcome<Result<Fields, String>> {
    Ok(match side.call(&["FT._LIST"])? {
        Err(why) if why.starts_with("ERR unknown command") => Ok(Fields::default()),
        list => list.map(|it| {
            Fields(items(&it).iter().map(|name| (text(name).into(), String::new())).collect())
        }),
    })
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
