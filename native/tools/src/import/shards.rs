//! `import --follow` from a Redis Cluster: each group follows the shard that has its slots.
//!
//! The groups do the work, and refuse a source with other slots. This command starts them, points
//! them to a shard's new master, and checks a cutover.

use std::time::{Duration, Instant};

use ferric_resp::Value;
use ferric_server::replication::Shard;
use ferric_sharding::{GroupId, SlotSet};

use super::follow::{COMMAND, OUTAGE_TIMEOUT, POLL_INTERVAL, Screen, Status, connect, failure};
use super::options::Options;
use crate::Outcome;
use crate::client::groups::{Group, check_coverage};
use crate::client::{Connection, Endpoint, redis_cluster};

/// How often the source is asked for its masters.
const LAYOUT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a cutover waits for the groups to catch up.
const CUTOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// An idle master's offset also grows, by a PING every few seconds.
const MAX_CUTOVER_ROUNDS: usize = 5;

const ABORT: &str = "The groups stay read-only; FERRICSTORE.FOLLOW STOP FORCE ends the migration";

/// A group, and the connection that has chosen it.
struct Follower<'a> {
    options: &'a Options,
    group: &'a Group,
    connection: Connection,
}

impl<'a> Follower<'a> {
    fn connect(options: &'a Options, group: &'a Group) -> Outcome<Follower<'a>> {
        let mut connection = connect(options)?;
        group.choose(&mut connection)?;
        Ok(Follower { options, group, connection })
    }

    /// Waits out a failover or a restart.
    fn status(&mut self, screen: &mut Screen) -> Outcome<Option<Status>> {
        let (began, id) = (Instant::now(), self.group.id);
        loop {
            match Status::ask(&mut self.connection) {
                Err(error) if began.elapsed() < OUTAGE_TIMEOUT => {
                    screen.show("unreachable", &format!("waiting for group {id}: {error}"));
                    std::thread::sleep(POLL_INTERVAL);
                    if let Ok(new) = Follower::connect(self.options, self.group) {
                        *self = new;
                    }
                }
                outcome => return outcome.map_err(|why| format!("group {id}: {why}").into()),
            }
        }
    }

    fn start(&mut self, shard: &Shard, replace: bool) -> Outcome<()> {
        let command = self.options.follow.start_command((&shard.host, shard.port), replace)?;
        self.connection.ask(&command).map(drop).map_err(|why| {
            let why = why.to_string().replace("ERR ", "").replace("REPLACE", "--replace");
            format!("group {}: {why}", self.group.id).into()
        })
    }

    fn check_running(&self, status: &Status) -> Outcome<()> {
        let is_unstarted = status.number("full_syncs") == 0 && !status.text("error").is_empty();
        if status.text("state") == "stopped" || is_unstarted {
            return Err(format!("group {}: {}\n{ABORT}", self.group.id, failure(status)).into());
        }
        Ok(())
    }
}

/// Checks that the groups have the shards' slots. Both are sorted by their first slots.
///
/// # Errors
/// Says which splits would give them those slots.
fn check_match(groups: &[SlotSet], shards: &[Shard]) -> Result<(), String> {
    let wanted = || shards.iter().map(|shard| &shard.slots);
    check_coverage(wanted())
        .map_err(|why| format!("at the source, {}", why.replace("group", "shard")))?;
    if wanted().eq(groups) {
        return Ok(());
    }
    if let Some(slots) = wanted().find(|it| groups.iter().all(|own| !it.without(own).is_empty())) {
        return Err(format!(
            "a shard of the source has the slots {slots}, which are in several groups here. Bring \
             them into one with `ferricstore cluster move`, or use a new cluster"
        ));
    }
    let new = wanted().filter(|it| groups.iter().all(|own| own.first() != it.first()));
    let splits = new.map(|it| format!("\n  ferricstore cluster split NODE... --slots {it} --yes"));
    Err(format!(
        "each of the source's {} shards needs a group with its slots. Start new nodes, and run:{}",
        shards.len(),
        splits.collect::<String>()
    ))
}

/// The splits that a cluster of one group needs, as further lines of a message.
pub(super) fn advice(options: &Options) -> Option<String> {
    let why = check_match(&[SlotSet::all()], &redis_cluster::shards(&options.follow.source).ok()?)
        .err()?;
    Some(format!("\nTo move all shards into a cluster, {why}"))
}

/// Returns the output, and whether nothing was skipped.
pub(super) fn run(
    options: &Options,
    groups: &[Group],
    screen: &mut Screen,
) -> Outcome<(String, bool)> {
    let slots: Vec<_> = groups.iter().map(|group| group.slots.clone()).collect();
    check_coverage(slots.iter())?;
    let shards = redis_cluster::shards(&options.follow.source).map_err(|why| {
        format!("{why}. Several groups can only follow a Redis Cluster, or import a file")
    })?;
    check_match(&slots, &shards)?;
    let followers = groups.iter().map(|group| Follower::connect(options, group));
    let mut followers = followers.collect::<Outcome<Vec<_>>>()?;
    let (last, summary) = if !options.follow.cutover {
        start(&mut followers, &shards, screen)?;
        watch(&mut followers, shards, &slots, screen)?
    } else if options.replace || options.follow.has_start_options() {
        return Err("--cutover cannot be used with --replace, --skip or --until-synced".into());
    } else {
        (
            cut_over(&mut followers, &shards, screen)?,
            "all groups have taken over, and accept writes",
        )
    };
    let is_whole = last.iter().all(|status| status.number("skipped") == 0);
    if !options.json {
        let warnings: String = last.iter().map(Status::warnings).collect();
        return Ok((format!("{summary}\n{warnings}"), is_whole));
    }
    let each = groups.iter().zip(last).map(|(group, Status(mut fields))| {
        fields.insert("group".into(), group.id.into());
        fields
    });
    Ok((format!("{}\n", serde_json::json!({ "groups": each.collect::<Vec<_>>() })), is_whole))
}

/// Checks all groups first, so that a refusal leaves none of them read-only.
fn start(followers: &mut [Follower<'_>], shards: &[Shard], screen: &mut Screen) -> Outcome<()> {
    for (follower, shard) in followers.iter_mut().zip(shards) {
        let (options, id) = (follower.options, follower.group.id);
        // A master that is down may be replaced soon, but a wrong login is a typing mistake.
        if follower.status(screen)?.is_some() {
            continue;
        }
        redis_cluster::ask(
            &options.follow.source.at(&shard.host, shard.port),
            &["CLUSTER", "NODES"],
        )?;
        if !options.replace && follower.connection.ask(&["DBSIZE"])? != Value::Integer(0) {
            return Err(format!("group {id} is not empty; --replace deletes its data").into());
        }
    }
    followers.iter_mut().zip(shards).try_for_each(|(follower, shard)| {
        let started = follower.start(shard, follower.options.replace);
        started.map_err(|why| format!("{why}\n{ABORT}").into())
    })
}

fn watch(
    followers: &mut [Follower<'_>],
    mut shards: Vec<Shard>,
    slots: &[SlotSet],
    screen: &mut Screen,
) -> Outcome<(Vec<Status>, &'static str)> {
    let (follow, mut asked) = (&followers[0].options.follow, Instant::now());
    let mut last: Vec<Status> = followers.iter().map(|_| Status(Default::default())).collect();
    loop {
        let (mut lines, mut states, mut is_synced) = (Vec::new(), String::new(), true);
        let mut ended = None;
        for (follower, last) in followers.iter_mut().zip(&mut last) {
            let Some(status) = follower.status(screen)? else {
                ended = Some(follower.group.id);
                continue;
            };
            follower.check_running(&status)?;
            lines.push(format!("group {}: {}", follower.group.id, status.line()));
            states += status.text("state");
            is_synced &= status.is_synced();
            *last = status;
        }
        if lines.is_empty() {
            return Ok((last, "the migration has ended, and all groups accept writes"));
        }
        screen.show(&states, &lines.join("; "));
        if let Some(id) = ended.filter(|_| follow.until_synced) {
            return Err(not_following(id).into());
        } else if follow.until_synced && is_synced {
            return Ok((last, "all groups have caught up, and follow until --cutover"));
        }
        // During a cutover, a group that has taken over must not be started again.
        if asked.elapsed() >= LAYOUT_INTERVAL && lines.len() == followers.len() {
            let masters = shards.iter().map(|it| follow.source.at(&it.host, it.port));
            let mut nodes = [follow.source.clone()].into_iter().chain(masters);
            if let Some(current) = nodes.find_map(|node| redis_cluster::shards(&node).ok()) {
                if !current.iter().map(|shard| &shard.slots).eq(slots) {
                    return Err(format!("the source's slots have changed\n{ABORT}").into());
                }
                for (follower, (old, new)) in followers.iter_mut().zip(shards.iter().zip(&current))
                {
                    let has_moved = (&old.host, old.port) != (&new.host, new.port);
                    if has_moved && follower.status(screen)?.is_some() {
                        follower.start(new, false)?;
                    }
                }
                shards = current;
            }
            asked = Instant::now();
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Each master's offset, if it still has its slots and moves none.
fn offsets(source: &Endpoint, shards: &[Shard]) -> Outcome<Vec<u64>> {
    let offset = |shard: &Shard| -> Outcome<u64> {
        let master = source.at(&shard.host, shard.port);
        let own = redis_cluster::shards(&master)?
            .into_iter()
            .find(|it| it.is_own && it.port == shard.port);
        if own.is_none_or(|it| it.slots != shard.slots || it.is_resharding) {
            return Err(format!("the slots of the source {master} are changing").into());
        }
        let info = redis_cluster::ask(&master, &["INFO", "replication"])?;
        let offset =
            info.lines().find_map(|it| it.strip_prefix("master_repl_offset:")?.parse().ok());
        Ok(offset.ok_or_else(|| format!("the source {master} reports no offset"))?)
    };
    shards.iter().map(offset).collect()
}

/// A group keeps no record of where it has stopped following, so nothing shows that it is current.
fn not_following(id: GroupId) -> String {
    format!(
        "group {id} no longer follows its master, and may lack writes. Copy again with --replace \
         --until-synced. After an interrupted cutover, run `verify` and then FERRICSTORE.FOLLOW STOP"
    )
}

/// Takes over once every group has all of its master's writes, and no master has new ones.
fn cut_over(
    followers: &mut [Follower<'_>],
    shards: &[Shard],
    screen: &mut Screen,
) -> Outcome<Vec<Status>> {
    let (source, began) = (&followers[0].options.follow.source, Instant::now());
    let mut wanted = offsets(source, shards)?;
    for _ in 0..MAX_CUTOVER_ROUNDS {
        let mut last = Vec::new();
        for ((follower, shard), offset) in followers.iter_mut().zip(shards).zip(&wanted) {
            last.push(catch_up(
                follower,
                &source.at(&shard.host, shard.port),
                *offset,
                began,
                screen,
            )?);
        }
        if last.iter().all(Option::is_none) {
            return Err("no group follows a source; nothing was changed".into());
        } else if let Some(ended) = last.iter().position(Option::is_none) {
            return Err(not_following(followers[ended].group.id).into());
        }
        // Any steady writer shows in this time.
        std::thread::sleep(POLL_INTERVAL);
        let current = offsets(source, shards)?;
        if current != std::mem::replace(&mut wanted, current.clone()) {
            continue;
        }
        for follower in followers.iter_mut() {
            let id = follower.group.id;
            let stopped = follower.connection.ask(&[COMMAND, "STOP"]);
            stopped.map_err(|why| format!("group {id}: {why}; finish with {COMMAND} STOP"))?;
        }
        return Ok(last.into_iter().flatten().collect());
    }
    Err("the source is still being written to; stop or pause its writers first".into())
}

/// `None` if the group follows no source.
fn catch_up(
    follower: &mut Follower<'_>,
    master: &Endpoint,
    offset: u64,
    began: Instant,
    screen: &mut Screen,
) -> Outcome<Option<Status>> {
    let id = follower.group.id;
    while let Some(status) = follower.status(screen)? {
        follower.check_running(&status)?;
        let followed = status.text("source");
        if followed != master.to_string() {
            let remedy = "run this with --until-synced in place of --cutover first";
            return Err(format!(
                "group {id} follows {followed}, not its master {master}; {remedy}"
            )
            .into());
        } else if status.text("state") == "streaming" && status.number("offset") >= offset {
            return Ok(Some(status));
        } else if began.elapsed() >= CUTOVER_TIMEOUT {
            return Err(format!("group {id} has not caught up: {}", status.line()).into());
        }
        screen.show("cutover", &format!("waiting for group {id}: {}", status.line()));
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(groups: &[&str]) -> Result<(), String> {
        let nodes = "a h:1@2 myself,master - 0 0 1 connected 0-99\n\
                     b h:2@3 master - 0 0 2 connected 100-199 300-16383\n\
                     c h:3@4 master - 0 0 3 connected 200-299";
        let groups: Vec<_> = groups.iter().map(|it| it.parse().expect("slots")).collect();
        check_match(&groups, &Shard::parse_all(nodes).expect("parsed"))
    }

    #[test]
    fn only_the_missing_splits_are_named() {
        assert_eq!(check(&["0-99", "100-199,300-16383", "200-299"]), Ok(()));
        let splits = |groups| {
            let why = check(groups).expect_err("refused");
            why.lines()
                .skip(1)
                .filter_map(|it| it.split(' ').nth_back(1))
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(splits(&["0-16383"]), "100-199,300-16383 200-299");
        assert_eq!(splits(&["0-99", "100-16383"]), "200-299");
        assert!(check(&["0-49", "50-16383"]).is_err_and(|why| why.contains("cluster move")));
    }
}
