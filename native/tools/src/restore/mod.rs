//! `restore`: makes a data directory from an archive, and lists or verifies an archive.

mod groups;
pub(crate) mod listing;
mod moment;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_archive::restore::{Request, Target, histories, verify};
use ferric_archive::{Archive, group_location};
use ferric_bucket::Location;
use ferric_config::parse_size;
use ferric_engine::history::Timeline;
use ferric_engine::io::PosixIo;
use ferric_engine::origin::TAKE_OVER_COMMAND;
use ferric_engine::{Clock, CloudTier, OWNERSHIP_FILES, SystemClock, tools};
use ferric_server::archive::restore::{MARKER, Summary, restore};
use ferric_server::replication::is_incomplete_store;
use ferric_sharding::GroupId;
use lexopt::{Parser, ValueExt};

use crate::arguments::{Arg, next_arg, value_of};
use crate::progress::Display;
use crate::variables::bucket_settings;
use crate::{EXIT_FAILED, EXIT_OK, EXIT_PROBLEM, Outcome, print, text_report};

pub(crate) const HELP: &str = "\
restore [--to TIME | --frame N | --before-flush] [--verify] ARCHIVE DIR
restore --list ARCHIVE
restore --verify ARCHIVE

Makes the data directory DIR, which must be empty or not exist, from an archive. ARCHIVE is a
directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix. For these URLs, the
variables FERRICSTORE_S3_*, FERRICSTORE_GCS_* and FERRICSTORE_AZURE_* apply. Without an option
it restores the latest state of the archive's owner. A server may be archiving meanwhile.

    --to TIME        the state at that time: `2026-11-20 14:30`, `2026-11-20T13:30:00Z`, `14:30`,
                     `yesterday 18:00`, `10 minutes ago` or Unix time. Without a zone it is local
    --frame N        the state after that frame of the log
    --before-flush   the state just before the last FLUSHALL or FLUSHDB that deleted keys
    --timeline ID    use this timeline instead of the owner's
    --group ID       only this group of a cluster that has been split. Otherwise DIR gets a data
                     directory group-ID for each group that existed at that time
    --local-limit SIZE
                     keep about SIZE in DIR, and put the rest into the cloud tier
    --bucket URL     that cloud tier; by default FERRICSTORE_CLOUD_TIER, or else ARCHIVE
    --list           show the timelines, their times, gaps, flushes and last verification
    --verify         download and check every object; with DIR, check the restored store.
                     Only a restore to DIR shows that a whole group is missing
    --progress       show progress on the standard error even if it is not a terminal

Exit status: 0 = done, 1 = --verify has found damage, or DIR lacks groups or has an incomplete
full sync, 2 = nothing was restored or checked.
";

/// The memory budget for opening the restored store. Its index may exceed that.
const MEMORY_BUDGET_BYTES: u64 = 512 << 20;
const MIN_LOCAL_LIMIT: u64 = 16 << 20;

#[derive(Debug, Default, PartialEq)]
struct Options {
    archive: String,
    dir: Option<PathBuf>,
    target: Option<Target>,
    timeline: Option<Timeline>,
    group: Option<GroupId>,
    local_limit: Option<u64>,
    bucket: Option<String>,
    lists: bool,
    verifies: bool,
    shows_progress: bool,
}

/// Runs the command and returns its exit status.
pub(crate) fn run(args: &[OsString]) -> u8 {
    let outcome = parse(args, SystemClock.now_ms())
        .and_then(|options| options.map_or_else(|| Ok(print(HELP, EXIT_OK)), |it| execute(&it)));
    outcome.unwrap_or_else(|error| {
        eprintln!("ferricstore restore: {error}");
        EXIT_FAILED
    })
}

/// `None` means that help was requested.
fn parse(args: &[OsString], now_ms: u64) -> Outcome<Option<Options>> {
    let (mut options, mut others) = (Options::default(), Vec::new());
    let mut parser = Parser::from_args(args);
    while let Some(arg) = next_arg(&mut parser)? {
        let option = match arg {
            Arg::Other(other) => {
                others.push(other);
                continue;
            }
            Arg::Option(option) => option,
        };
        let mut target = None;
        match &*option {
            "--help" | "-h" => return Ok(None),
            "--to" => {
                let text = parser.value()?.string()?;
                target = Some(Target::Time(moment::parse(&text, now_ms, &moment::local_offset)?));
            }
            "--frame" => target = Some(Target::Frame(value_of(&option, &mut parser)?)),
            "--before-flush" => target = Some(Target::BeforeFlush),
            "--timeline" => options.timeline = Some(value_of(&option, &mut parser)?),
            "--local-limit" => options.local_limit = Some(local_limit(&parser.value()?.string()?)?),
            "--group" => options.group = Some(value_of(&option, &mut parser)?),
            "--bucket" => options.bucket = Some(parser.value()?.string()?),
            "--list" => options.lists = true,
            "--verify" => options.verifies = true,
            "--progress" => options.shows_progress = true,
            _ => return Err(format!("unknown option {option}; see --help").into()),
        }
        if target.is_some() && std::mem::replace(&mut options.target, target).is_some() {
            return Err("give only one of --to, --frame and --before-flush".into());
        }
    }
    let only_reads = (options.lists || options.verifies) && options.target.is_none();
    match &others[..] {
        [_] if only_reads => {}
        [_, dir] if !options.lists => options.dir = Some(std::path::absolute(dir)?),
        _ if options.lists => return Err("--list takes only ARCHIVE; see --help".into()),
        [_, _, _, ..] => {
            return Err("expected ARCHIVE DIR; put a time with spaces in quotes".into());
        }
        _ => return Err("expected ARCHIVE DIR; see --help".into()),
    }
    if options.bucket.is_some() && options.local_limit.is_none() {
        return Err("--bucket needs --local-limit".into());
    }
    if options.local_limit.is_some() && options.dir.is_none() {
        return Err("--local-limit needs DIR".into());
    }
    options.archive = others.swap_remove(0).string()?;
    Ok(Some(options))
}

/// Accepts the same values as the server's setting, except for "no limit".
fn local_limit(text: &str) -> Outcome<u64> {
    let limit = parse_size(text).filter(|bytes| *bytes >= MIN_LOCAL_LIMIT);
    Ok(limit.ok_or_else(|| format!("--local-limit takes a size of at least 16mb, not {text:?}"))?)
}

/// The cloud tier for a restore to `dir`, and its location, if there is a local limit.
fn open_tier(options: &Options, dir: &Path) -> Outcome<Option<(Arc<CloudTier>, Location)>> {
    let Some(limit) = options.local_limit else { return Ok(None) };
    let of_server = || std::env::var("FERRICSTORE_CLOUD_TIER").ok().filter(|it| !it.is_empty());
    let bucket = options.bucket.clone().or_else(of_server);
    let location = Location::parse(bucket.as_ref().unwrap_or(&options.archive))?;
    if matches!(&location, Location::Directory(path) if path.starts_with(dir)) {
        return Err("the cloud tier cannot be inside the data directory".into());
    }
    // Probe now, so that a bad bucket does not fail hours later or in the restored server.
    crate::cloud_tier::probe(&location, &bucket_settings()?.bucket_options()?)?;
    Ok(Some((crate::cloud_tier::open(&location, dir, limit)?, location)))
}

/// Opens an archive that exists.
fn open(location: &Location) -> Outcome<Archive> {
    if let Location::Directory(_) = location {
        return Ok(Archive::new(location.open(&Default::default())?));
    }
    let bucket = location.open(&bucket_settings()?.bucket_options()?)?;
    Ok(Archive::new(bucket).with_retries(|message| eprintln!("ferricstore restore: {message}")))
}

fn execute(options: &Options) -> Outcome<u8> {
    let root = Location::parse(&options.archive)?;
    let others = match options.group {
        None => open(&root)?.other_groups()?,
        Some(_) => Vec::new(),
    };
    if !others.is_empty() {
        return groups::execute(options, &root, &others);
    }
    let location = group_location(&root, options.group.unwrap_or(0));
    let (status, summary) = execute_one(options, &location, options.dir.as_deref())?;
    // The first group has been split, and the others have archived nothing here.
    if options.group.is_none()
        && summary.is_some_and(|it| it.group.is_sharded() && it.group.id() == 0)
    {
        return Ok(print(
            "the archive has no other group; restore those from theirs\n",
            EXIT_PROBLEM,
        ));
    }
    Ok(status)
}

/// Acts on the archive of one store. Returns the exit status, and what was restored.
fn execute_one(
    options: &Options,
    location: &Location,
    dir: Option<&Path>,
) -> Outcome<(u8, Option<Summary>)> {
    let archive = open(location)?;
    if !archive.is_in_use()? {
        return Err(format!("there is no archive at {location}").into());
    }
    let display = Display::new(options.shows_progress);
    let mut progress = |progress| {
        display.show(progress);
        Ok(())
    };
    let Some(dir) = dir else {
        if options.lists {
            let mut all = histories(&archive)?;
            all.retain(|it| options.timeline.is_none_or(|timeline| timeline == it.timeline));
            print(&listing::show(&all), EXIT_OK);
        }
        if !options.verifies {
            return Ok((EXIT_OK, None));
        }
        let found = verify(&archive, options.timeline, &mut progress)?;
        let status = if found.problems.is_empty() { EXIT_OK } else { EXIT_PROBLEM };
        return Ok((print(&listing::show_verification(&found), status), None));
    };
    let is_new = check_empty(dir)?;
    let (tier, tier_location) = open_tier(options, dir)?.unzip();
    let request = Request {
        target: options.target.unwrap_or(Target::Latest),
        timeline: options.timeline,
        io: Arc::new(PosixIo),
        dir,
        tier: tier.clone(),
        clock: Arc::new(SystemClock),
        succeeds: 0,
        progress: &mut progress,
    };
    let summary = restore(&archive, request, MEMORY_BUDGET_BYTES, is_incomplete_store)
        .inspect_err(|_| {
            // Ignore a failure in favor of the restore's error. A directory that is not empty stays.
            drop(is_new.then(|| std::fs::remove_dir(dir)));
        })?;
    let mut text = format!("{summary}\n");
    if let Some((location, limit)) = tier_location.zip(options.local_limit) {
        text += &format!(
            "{} of it are in the cloud tier: start the server with \
             FERRICSTORE_CLOUD_TIER={location} FERRICSTORE_CLOUD_TIER_LOCAL_LIMIT={limit}\n",
            text_report::size(summary.remote_bytes)
        );
    }
    text += &format!(
        "A server on this directory does not own the archive. If it replaces the original, run \
         {TAKE_OVER_COMMAND} on it\n"
    );
    let status = print(&text, if summary.is_incomplete { EXIT_PROBLEM } else { EXIT_OK });
    if !options.verifies {
        return Ok((status, Some(summary)));
    }
    let mut settings = tools::Settings::new(Arc::new(PosixIo));
    settings.cloud = tier;
    settings.progress = Box::new(|progress| display.show(progress));
    let mut report = tools::check(dir, &mut settings)?;
    crate::companions::verify(&mut report);
    let is_whole = report.is_intact() && !summary.is_incomplete;
    let status = if is_whole { EXIT_OK } else { EXIT_PROBLEM };
    Ok((print(&text_report::check(&report), status), Some(summary)))
}

/// Refuses a directory with anything but an unfinished restore. True if it does not exist.
fn check_empty(dir: &Path) -> Outcome<bool> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(true),
        entries => entries.map_err(|error| format!("{}: {error}", dir.display()))?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    // A restore that has failed leaves the cloud tier's prefix for the next one to clean up.
    let is_harmless =
        |name: &str| ["lost+found", "LOCK"].contains(&name) || OWNERSHIP_FILES.contains(&name);
    match names.iter().find(|name| !is_harmless(name)) {
        Some(name) if !names.iter().any(|name| name == MARKER) => Err(format!(
            "{} is not empty (it has {name}), and a restore never overwrites anything",
            dir.display()
        )
        .into()),
        _ => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<Options, String> {
        let args: Vec<_> = line.split(' ').map(OsString::from).collect();
        parse(&args, 2_000_000_000_000).map(Option::unwrap_or_default).map_err(|it| it.to_string())
    }

    #[test]
    fn a_restore_has_one_target_and_a_directory() {
        let options = parse_line("a --to 2026-01-02T03:04:05Z /d").expect("valid");
        assert_eq!(options.target, Some(Target::Time(1_767_323_045_000)));
        assert_eq!((&*options.archive, options.dir), ("a", Some("/d".into())));
        assert!(parse_line("--list a").is_ok() && parse_line("a --verify").is_ok());
        for line in
            ["a", "a d e", "--list a d", "--verify --frame 3 a", "--frame 1 --before-flush a d"]
        {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }

    #[test]
    fn options_of_the_cloud_tier_are_never_ignored() {
        let options = parse_line("a /d --local-limit 1gb --bucket /b").expect("valid");
        assert_eq!((options.local_limit, options.bucket), (Some(1 << 30), Some("/b".into())));
        for line in ["a d --bucket b", "a d --local-limit 0", "--list a --local-limit 1gb"] {
            assert!(parse_line(line).is_err_and(|it| it.contains("--local-limit")), "{line}");
        }
    }
}
