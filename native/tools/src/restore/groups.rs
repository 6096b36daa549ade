//! `restore` for the archive of a cluster that has been split.
//!
//! A group's ID is its lowest slot, and a restored store knows its slots. So the lowest slot that
//! no restored group has names the next one, and a time before a split restores only the parent.

use std::path::Path;

use ferric_archive::group_location;
use ferric_archive::restore::Target;
use ferric_bucket::Location;
use ferric_server::groups::directory_name;
use ferric_sharding::{GroupId, SlotSet};

use super::{Options, check_empty, execute_one};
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
    check_empty(dir).map_err(|why| format!("{why}. To add one group, use --group"))?;
    let (mut missing, mut restored, mut status) = (SlotSet::all(), Vec::new(), EXIT_OK);
    std::fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    while let Some(id) = missing.first() {
        let path = dir.join(directory_name(id));
        let outcome = execute_one(options, &group_location(root, id), Some(&path));
        let (own_status, slots) = outcome.map_err(|why| match restored.is_empty() {
            true => format!("group {id}: {why}"),
            false => format!("group {id}: {why}. The restored groups lack the slots {missing}"),
        })?;
        let slots = slots.unwrap_or_default();
        if !slots.contains(id) || !slots.without(&missing).is_empty() {
            return Err(format!(
                "group {id} has the slots {slots}, but the others lack {missing}; choose a time \
                 further from the split, or timelines with --group"
            )
            .into());
        }
        (missing, status) = (missing.without(&slots), status.max(own_status));
        restored.push(id);
    }
    let mut text = format!("restored the groups {}, which have all slots\n", list(&restored));
    if restored.len() > 1 {
        text += "Start a cluster on each directory, and join them with `cluster meet`\n";
    }
    let unused: Vec<_> = others.iter().copied().filter(|id| !restored.contains(id)).collect();
    if !unused.is_empty() && options.target.is_none() {
        // The parent's archive may have lost the split, and these would have later writes.
        status = status.max(EXIT_PROBLEM);
        text += &format!(
            "the groups {} have archives too, but the restored groups know of no such split; see \
             --list, and restore them with --group if they have later writes\n",
            list(&unused)
        );
    }
    Ok(print(&text, status))
}

fn list(ids: &[GroupId]) -> String {
    ids.iter().map(GroupId::to_string).collect::<Vec<_>>().join(", ")
}
