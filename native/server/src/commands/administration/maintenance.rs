//! FERRICSTORE.*: engine maintenance commands for operators.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::families::help;
use ferric_engine::DamagedKey;
use ferric_sharding::Phase;
use ferric_values::pattern::is_option;

use crate::base::clock::steady_ms;
use crate::features::replication::commands::sync::refuse_partial_copy;
use crate::node::catalog::has_catalog;
use crate::node::catalog::node::catalog_files;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, engine_stats};
use crate::state::groups::listing;
use crate::state::sidecars;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.backup", backup),
    ("ferricstore.checkpoint", checkpoint),
    ("ferricstore.damaged", damaged),
    ("ferricstore.hotkeys", hot_keys),
    ("ferricstore.merge|help", merge_help),
    ("ferricstore.merge|now", compact_now),
    ("ferricstore.merge|pause", pause_compaction),
    ("ferricstore.merge|resume", merge_resume),
    ("ferricstore.merge|status", merge_status),
];

/// Default number of damaged keys listed.
const DEFAULT_DAMAGED_COUNT: usize = 1_000;
/// Default number of hot keys listed.
const DEFAULT_HOT_COUNT: usize = 10;

const MERGE_HELP: &[&str] = &[
    "NOW",
    "    Compact all sealed segments that contain garbage, and reply when done.",
    "PAUSE",
    "    Pause compaction until RESUME or a restart.",
    "RESUME",
    "    Resume compaction.",
    "STATUS",
    "    Show the state and statistics of compaction.",
];

/// `FERRICSTORE.BACKUP path`
fn backup(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let path = Path::new(OsStr::from_bytes(args[1]));
    if !path.is_absolute() || args[1].contains(&0) {
        return Err(Fault::error("ERR the path of a backup must be absolute"));
    }
    let server = ctx.caller.server;
    let own_files = vec![
        (server.acl().file().path().to_owned(), sidecars::USERS),
        (server.node.settings.path().to_owned(), sidecars::SETTINGS),
    ];
    let (files, mut attachments) = if has_catalog(server) {
        ctx.move_to_worker()?;
        (Vec::new(), catalog_files(server.config()))
    } else {
        (own_files, Vec::new())
    };
    let routes = server.groups().routes.load_full();
    let is_part = routes.is_sharded && !ctx.caller.session.is_per_group();
    let group = routes.record.id();
    let mut path = PathBuf::from(path);
    if ctx.caller.session.job().is_none() {
        refuse_partial_copy(server, ctx.access)?;
        // Restored, such a record would lead to the original cluster's new group.
        if routes.record.split.as_ref().is_some_and(|it| matches!(it.phase, Phase::HandedOver(_))) {
            return Err(format!("TRYAGAIN group {group} is finishing a split").into());
        }
        if is_part {
            ctx.move_to_worker()?;
            let created = server.node.settings.io().create_dir(&path);
            created.map_err(|error| format!("ERR group {group}: {}: {error}", path.display()))?;
            path.push(listing::directory_name(group));
        }
    }
    let alone = server.groups().alone.get().map(|(id, slots)| (*id, slots));
    if let Some((id, slots)) = routes.is_sharded.then_some((group, &routes.record.slots)).or(alone)
    {
        let all: Vec<_> = routes.map.groups().iter().map(|it| it.id).zip(&routes.slots).collect();
        attachments.push((sidecars::GROUP_LIST, listing::text(id, slots, &all)));
    }
    ctx.caller.job(|engine, done| {
        engine.backup_with(
            &path,
            files,
            attachments,
            Box::new(move |outcome| done(outcome.and_then(expect_usable))),
        );
    })?;
    let stats = engine_stats(ctx);
    match (stats.damaged_keys, stats.corrupt_files) {
        (0, 0) => ctx.reply.ok(),
        // Of the groups' replies, only an error is certain to reach the client.
        _ if is_part => {
            let advice = "run `ferricstore check` on it";
            return Err(format!("ERR the backup of group {group} has corruption: {advice}").into());
        }
        (0, count) => ctx.reply.simple(&format!(
            "OK, but {count} of the store's files are corrupt: run `ferricstore check` on the backup"
        )),
        (count, _) => ctx.reply.simple(&format!(
            "OK, but {count} damaged keys are in it: FERRICSTORE.DAMAGED lists them"
        )),
    }
    Ok(())
}

/// A backup that does not start is an error, although its files are kept for a salvage.
fn expect_usable(summary: ferric_engine::BackupSummary) -> Result<(), String> {
    if summary.refusal.is_some() { Err(summary.to_string()) } else { Ok(()) }
}

/// Parses the arguments of a command whose only option is `COUNT count`.
fn count(args: Args<'_>, default: usize) -> Result<usize, Fault> {
    match args[1..] {
        [] => Ok(default),
        [option, count] if is_option(option, "COUNT") => {
            usize::try_from(parse_i64_or_fault(count)?)
                .ok()
                .filter(|&count| count > 0)
                .ok_or(Fault::error("ERR COUNT must be positive"))
        }
        _ => Err(Fault::error("ERR syntax error")),
    }
}

/// `FERRICSTORE.HOTKEYS [COUNT count]`: each key with its database and commands per second.
fn hot_keys(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let hottest = ctx
        .caller
        .server
        .node
        .observation
        .hot_keys
        .hottest(count(args, DEFAULT_HOT_COUNT)?, steady_ms());
    ctx.reply.array(hottest.len());
    for ((db, key), rate) in hottest {
        ctx.reply.array(3);
        ctx.reply.bulk(&key);
        ctx.reply.integer(db.into());
        ctx.reply.integer(i64::try_from(rate).unwrap_or(i64::MAX));
    }
    Ok(())
}

/// `FERRICSTORE.DAMAGED [COUNT count]`
fn damaged(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let damaged = ctx.caller.server.engine().damaged(count(args, DEFAULT_DAMAGED_COUNT)?);
    ctx.reply.array(damaged.len());
    for DamagedKey { space, key, file, offset, what, since_ms } in damaged {
        ctx.reply.map(6);
        ctx.reply.bulk_str("db");
        match space {
            Some(space) => ctx.reply.integer(i64::from(space)),
            None => ctx.reply.null(),
        }
        ctx.reply.bulk_str("key");
        match key {
            Some(key) => ctx.reply.bulk(&key),
            None => ctx.reply.null(),
        }
        ctx.reply.bulk_str("file");
        ctx.reply.bulk(file.as_os_str().as_bytes());
        ctx.reply.bulk_str("offset");
        ctx.reply.integer(i64::try_from(offset).unwrap_or(i64::MAX));
        ctx.reply.bulk_str("reason");
        ctx.reply.bulk_str(&what);
        ctx.reply.bulk_str("found-at-ms");
        ctx.reply.integer(i64::try_from(since_ms).unwrap_or(i64::MAX));
    }
    Ok(())
}

/// `FERRICSTORE.CHECKPOINT`
fn checkpoint(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.caller.job(|engine, done| engine.checkpoint(done))?;
    ctx.reply.ok();
    Ok(())
}

fn merge_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "FERRICSTORE.MERGE", MERGE_HELP)
}

/// `FERRICSTORE.MERGE NOW`
fn compact_now(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.caller.job(|engine, done| engine.compact_now(done))?;
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.MERGE PAUSE`
fn pause_compaction(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.caller.server.engine().pause_compaction(true);
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.MERGE RESUME`
fn merge_resume(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.caller.server.engine().pause_compaction(false);
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.MERGE STATUS`
fn merge_status(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let stats = engine_stats(ctx);
    let fields = [
        ("merges", stats.merges),
        ("merged-bytes", stats.merged_bytes),
        ("written-bytes", stats.merge_bytes),
        ("live-bytes", stats.live_bytes),
        ("dead-bytes", stats.dead_bytes),
        ("disk-bytes", stats.disk_bytes),
    ];
    ctx.reply.map(fields.len() + 1);
    ctx.reply.bulk_str("state");
    ctx.reply.bulk_str(stats.merge_state);
    for (name, value) in fields {
        ctx.reply.bulk_str(name);
        ctx.reply.integer(i64::try_from(value).unwrap_or(i64::MAX));
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use ferric_engine::Options;
    use ferric_test_support::Receive;

    use crate::base::options::ServerOptions;
    use crate::base::progress::Next;
    use crate::testing::{Fixture, encode, local_peer};

    /// Runs a command that may wait for a job.
    pub(crate) fn run(fixture: &mut Fixture, args: &[&[u8]]) -> String {
        let mut input = encode(args);
        loop {
            let (out, progress) = fixture.feed(&input);
            input.clear();
            if progress.next == Next::Read {
                return String::from_utf8(out).expect("text");
            }
            assert_eq!((progress.next, out.len()), (Next::Waiting, 0));
            let (sender, receiver) = std::sync::mpsc::channel();
            let wake = Box::new(move || sender.send(()).expect("the receiver is waiting"));
            if fixture.session.wait_for_job(wake).is_none() {
                receiver.receive("the job");
            }
        }
    }

    #[test]
    fn a_checkpoint_is_taken_and_counted() {
        let mut fixture = Fixture::new();
        fixture.run("SET a 1");
        fixture.run("SET b 1");
        let changes = |fixture: &mut Fixture, count: u32| {
            let info = fixture.run("INFO persistence");
            assert!(info.contains(&format!("\nrdb_changes_since_last_save:{count}\r\n")), "{info}");
        };
        changes(&mut fixture, 2);
        assert_eq!(run(&mut fixture, &[b"ferricstore.checkpoint"]), "+OK\r\n");
        changes(&mut fixture, 0);
        assert_eq!(fixture.server.engine().stats().checkpoints, 1);
        assert_eq!(fixture.run("GET a"), "$1\r\n1\r\n");
    }

    #[test]
    fn a_backup_goes_to_an_absolute_path() {
        let mut fixture = Fixture::new();
        fixture.run("SET a 1");
        for path in [&b"relative"[..], b"", b"/a\0b"] {
            let reply = run(&mut fixture, &[b"FERRICSTORE.BACKUP", path]);
            assert_eq!(reply, "-ERR the path of a backup must be absolute\r\n");
        }
    }

    #[test]
    fn a_backup_has_the_saved_users_and_settings() {
        let mut fixture = Fixture::new();
        fixture.run("SET a 1");
        fixture.run("ACL SETUSER bob on >secret +@all ~*");
        fixture.run("CONFIG SET timeout 77");
        for command in [&[&b"ACL"[..], b"SAVE"], &[b"CONFIG", b"REWRITE"]] {
            assert_eq!(run(&mut fixture, command), "+OK\r\n");
        }
        assert_eq!(run(&mut fixture, &[b"FERRICSTORE.BACKUP", b"/copy"]), "+OK\r\n");
        let mut options = Options::new("/copy", Arc::new(fixture.disk.clone()));
        (options.shards, options.segment_size) = (3, 1 << 20);
        let server = crate::open(options, ServerOptions::default()).expect("it opens");
        let mut session = server.connect(local_peer(1)).expect("accepted");
        let mut out = Vec::new();
        for args in [&[&b"AUTH"[..], b"bob", b"secret"][..], &[b"CONFIG", b"GET", b"timeout"]] {
            server.execute(&mut session, &encode(args), &mut out, true);
        }
        let expected = "+OK\r\n*2\r\n$7\r\ntimeout\r\n$2\r\n77\r\n";
        assert_eq!(String::from_utf8_lossy(&out), expected);
    }

    #[test]
    fn compaction_is_paused_and_resumed() {
        let mut fixture = Fixture::new();
        for (command, state) in [("PAUSE", "paused"), ("RESUME", "idle"), ("NOW", "idle")] {
            let args = ["FERRICSTORE.MERGE".as_bytes(), command.as_bytes()];
            assert_eq!(run(&mut fixture, &args), "+OK\r\n", "{command}");
            let status = fixture.run("FERRICSTORE.MERGE STATUS");
            let expected = format!("*14\r\n$5\r\nstate\r\n${}\r\n{state}\r\n", state.len());
            assert!(status.starts_with(&expected), "{status}");
        }
    }
}
