//! `restore` for the archive of a cluster that has been split.
//!
//! A group's ID is its lowest slot, and a restored store knows its slots. So the lowest slot that
//! no restored group has names the next one, and a time before a split restores only the parent.

use std::collections::BTreeMap;
use std::path::Path;

use ferric_archive::restore::Target;
use ferric_archive::{group_location, time};
use ferric_bucket::Location;
use ferric_engine::io::PosixIo;
use ferric_engine::origin::TAKE_OVER_COMMAND;
use ferric_server::archive::restore::{Summary, set_unfinished};
use ferric_server::groups::directory_name;
use ferric_sharding::{GroupId, Record, SlotSet};

use super::{Options, check_empty, execute_one};
use crate::export::group_directories;
use crate::{EXIT_OK, EXIT_PROBLEM, Outcome, print};

/// `others` are the groups besides the first that have ever archived here.
pub(super) fn execute(options: &Options, root: &Location, others: &[GroupId]) -> Outcome<u8> {
    let is_per_log = matches!(options.target, Some(Target::Frame(_) | Target::BeforeFlush));
    if is_per_log || options.timeline.is_some() {
        let ids = list(&[&[0], others].concat());
        return Err(format!(
            "the archive has the groups {ids}, each with its own frames, flushes and timelines; \
             choose one with --group, or restore all with --to"
        )
        .into());
    }
    if let Some(dir) = &options.dir {
        return restore_all(options, root, others, dir);
    }
    let mut status = EXIT_OK;
    for id in [0].iter().chain(others) {
        print(&format!("group {id}:\n"), EXIT_OK);
        status = status.max(execute_one(options, &group_location(root, *id), None)?.0);
    }
    Ok(status)
}

fn restore_all(options: &Options, root: &Location, others: &[GroupId], dir: &Path) -> Outcome<u8> {
    check_resumable(dir).map_err(|why| format!("{why}. To add one group, use --group"))?;
    std::fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let mut times = BTreeMap::new();
    let outcome = restore_each(options, root, dir, &mut times);
    // Also after a failure, because the groups that have been restored are of use.
    for id in times.keys() {
        set_unfinished(&PosixIo, &dir.join(directory_name(*id)), false)?;
    }
    let (mut status, restored) = (outcome?, times.keys().copied().collect::<Vec<_>>());
    let mut text = format!("restored the groups {}, which have all slots\n", list(&restored));
    if restored.len() > 1 {
        for (id, time_ms) in times {
            text += &format!("  group {id} has its writes up to {}\n", time::show(time_ms));
        }
        text += "Start a cluster on each directory, and join them with `cluster meet`\n";
    }
    let unused: Vec<_> = others.iter().copied().filter(|id| !restored.contains(id)).collect();
    if !unused.is_empty() && options.target.is_none() {
        // The parent's archive may have lost the split, and these would have later writes.
        status = status.max(EXIT_PROBLEM);
        text += &format!(
            "the groups {} have archives too, but the restored groups know of no such split; see \
             --list, and restore them with --group if they have later writes, or else \
             delete their folders\n",
            list(&unused)
        );
    }
    Ok(print(&text, status))
}

/// Refuses a directory with anything but the groups of an unfinished restore.
fn check_resumable(dir: &Path) -> Outcome<()> {
    let groups = group_directories(dir);
    let is_resumable = !groups.is_empty()
        && std::fs::read_dir(dir)?.flatten().filter(|it| it.file_name() != "lost+found").count()
            == groups.len()
        && groups.iter().all(|group| check_empty(group).is_ok());
    if is_resumable { Ok(()) } else { check_empty(dir).map(drop) }
}

/// Returns the exit status. `times` gets the time of each restored group's last write. Their
/// directories stay marked as unfinished, so that an interrupted restore can be run again.
fn restore_each(
    options: &Options,
    root: &Location,
    dir: &Path,
    times: &mut BTreeMap<GroupId, u64>,
) -> Outcome<u8> {
    let (mut missing, mut origins, mut status) = (SlotSet::all(), BTreeMap::new(), EXIT_OK);
    while let Some(id) = missing.first() {
        let path = dir.join(directory_name(id));
        let outcome = execute_one(options, &group_location(root, id), Some(&path));
        let (own_status, summary) = outcome.map_err(|why| match times.is_empty() {
            true => format!("group {id}: {why}"),
            false => format!("group {id}: {why}. The restored groups lack the slots {missing}"),
        })?;
        let Summary { group, restored, .. } = summary.ok_or("nothing was restored")?;
        let Record { slots, origin, children, .. } = group;
        set_unfinished(&PosixIo, &path, true)?;
        if origin != 0 && origins.get(&id).is_some_and(|expected| *expected != origin) {
            return Err(format!(
                "the owner of group {id}'s archive is from an earlier split, which a restore has \
                 undone. Choose the current group with --group and --timeline (see --list), and \
                 run {TAKE_OVER_COMMAND} on it"
            )
            .into());
        }
        if !slots.contains(id) || !slots.without(&missing).is_empty() {
            return Err(format!(
                "group {id} has the slots {slots}, but the others lack {missing}; choose a time \
                 further from the split, or timelines with --group"
            )
            .into());
        }
        origins.extend(children);
        times.insert(id, restored.time_ms);
        (missing, status) = (missing.without(&slots), status.max(own_status));
    }
    Ok(status)
}

fn list(ids: &[GroupId]) -> String {
    ids.iter().map(GroupId::to_string).collect::<Vec<_>>().join(", ")
}
