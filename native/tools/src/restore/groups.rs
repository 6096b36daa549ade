//! `restore` for the archive of a cluster of several groups.
//!
//! A restored store knows its slots, and the groups that it has made. So the groups are found from
//! the first one on, and a time before a split restores only the parent.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ferric_archive::restore::Target;
use ferric_archive::{group_location, time};
use ferric_bucket::Location;
use ferric_engine::io::{Io, PosixIo};
use ferric_engine::origin::TAKE_OVER_COMMAND;
use ferric_server::archive::restore::{Summary, replace_group_record, set_unfinished};
use ferric_server::groups::{describe, directory_name};
use ferric_sharding::{GroupId, Record, SlotSet, reconcile};

use super::{MEMORY_BUDGET_BYTES, Options, check_empty, execute_one, open_tier};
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
        status = status.max(execute_group(options, root, *id, None)?.0);
    }
    Ok(status)
}

/// Acts on one group's archive. Its messages know of no groups, and may suggest options that are
/// refused without `--group`.
fn execute_group(
    options: &Options,
    root: &Location,
    id: GroupId,
    dir: Option<&Path>,
) -> Outcome<(u8, Option<Summary>)> {
    let outcome = execute_one(options, &group_location(root, id), dir);
    let (status, summary) = outcome.map_err(|why| with_group_advice(why.to_string(), id))?;
    if options.lists || summary.as_ref().is_some_and(|it| needs_group(&it.to_string())) {
        print(&format!("{}\n", group_advice(id)), EXIT_OK);
    }
    Ok((status, summary))
}

fn needs_group(message: &str) -> bool {
    message.contains("--frame") || message.contains("--timeline")
}

fn group_advice(id: GroupId) -> String {
    format!("with `--frame` or `--timeline`, add `--group {id}`")
}

fn with_group_advice(message: String, id: GroupId) -> String {
    if needs_group(&message) { format!("{message} ({})", group_advice(id)) } else { message }
}

fn restore_all(options: &Options, root: &Location, others: &[GroupId], dir: &Path) -> Outcome<u8> {
    check_resumable(dir).map_err(|why| format!("{why}. To add one group, use --group"))?;
    PosixIo.create_dir(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let mut found = Found::default();
    let outcome = restore_each(options, root, others, dir, &mut found);
    let outcome = outcome.and_then(|status| give_each_slot_once(options, &found).map(|()| status));
    let times: BTreeMap<_, _> =
        found.restored.iter().map(|(id, it)| (*id, it.restored.time_ms)).collect();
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
    for (id, why) in &found.failed {
        text += &format!("group {id} was not restored, and has no slots at that point: {why}\n");
        status = status.max(if options.target.is_none() { EXIT_PROBLEM } else { EXIT_OK });
    }
    let unused: Vec<_> = others.iter().copied().filter(|id| found.is_untried(*id)).collect();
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

/// The groups that a restore has come across.
#[derive(Default)]
struct Found {
    restored: BTreeMap<GroupId, Summary>,
    failed: BTreeMap<GroupId, String>,
}

impl Found {
    fn records(&self) -> impl Iterator<Item = &Record> {
        self.restored.values().map(|summary| &summary.group)
    }

    fn is_untried(&self, id: GroupId) -> bool {
        let is_retired = self.records().flat_map(|record| &record.retired).any(|it| it.id == id);
        !is_retired && !self.restored.contains_key(&id) && !self.failed.contains_key(&id)
    }

    fn missing(&self) -> SlotSet {
        self.records().fold(SlotSet::all(), |missing, record| missing.without(&record.slots))
    }

    /// The next group to restore. `others` have archives.
    fn next(&self, others: &[GroupId]) -> Option<GroupId> {
        let named = self.records().flat_map(|record| {
            let partners = [
                record.outgoing.as_ref().map(|it| it.target),
                record.incoming.as_ref().map(|it| it.source),
            ];
            record.children.iter().map(|(id, _)| *id).chain(partners.into_iter().flatten())
        });
        // A split names its group after its lowest slot. Only a group that has been removed would
        // have known of the rest.
        let unnamed = self.missing().first().map(|lowest| [&[lowest], others].concat());
        let archived = named.filter(|id| others.contains(id));
        archived.chain(unnamed.into_iter().flatten()).find(|id| self.is_untried(*id))
    }
}

/// Returns the exit status. The groups' directories stay marked as unfinished, so that an
/// interrupted restore can be run again.
fn restore_each(
    options: &Options,
    root: &Location,
    others: &[GroupId],
    dir: &Path,
    found: &mut Found,
) -> Outcome<u8> {
    let mut status = EXIT_OK;
    while let Some(id) = found.next(others) {
        let path = dir.join(directory_name(id));
        let (own_status, summary) = match execute_group(options, root, id, Some(&path)) {
            Ok(outcome) => outcome,
            Err(why) if id == 0 => return Err(format!("group 0: {why}").into()),
            Err(why) => {
                found.failed.insert(id, why.to_string());
                continue;
            }
        };
        let summary = summary.ok_or("nothing was restored")?;
        set_unfinished(&PosixIo, &path, true)?;
        let Record { origin, id: own_id, .. } = summary.group;
        let is_other = |child: &(GroupId, u64)| child.0 == id && child.1 != origin;
        if origin != 0 && found.records().flat_map(|record| &record.children).any(is_other) {
            return Err(format!(
                "the owner of group {id}'s archive is from an earlier split or `add-group`, which a \
                 restore has undone. Choose the current group with --group and --timeline (see \
                 --list), and run {TAKE_OVER_COMMAND} on it"
            )
            .into());
        } else if own_id != id {
            return Err(format!("group {id} was still part of group {own_id}; {ADVICE}").into());
        }
        found.restored.insert(id, summary);
        status = status.max(own_status);
    }
    Ok(status)
}

const ADVICE: &str = "choose a time further from the split or the move, or timelines with --group";

/// The groups' logs may end on different sides of a handover.
fn give_each_slot_once(options: &Options, found: &Found) -> Outcome<()> {
    let mut records: Vec<Record> = found.records().cloned().collect();
    reconcile(&mut records).map_err(|why| {
        let failure =
            found.failed.iter().min_by_key(|(id, _)| Some(**id) != found.missing().first());
        match failure {
            Some((id, why)) => {
                format!("group {id}: {why}. The restored groups lack the slots {}", found.missing())
            }
            None => format!("{why}; {ADVICE}"),
        }
    })?;
    for (summary, record) in
        found.restored.values().zip(&records).filter(|(it, record)| it.group != **record)
    {
        let mut engine = ferric_engine::Options::new(&summary.dir, Arc::new(PosixIo));
        engine.cloud = open_tier(options, &summary.dir)?.map(|(tier, _)| tier as _);
        engine.max_memory = MEMORY_BUDGET_BYTES;
        replace_group_record(summary, engine, record)?;
        if record.slots != summary.group.slots {
            print(
                &format!("a move was in progress, so {}\n", describe(record.id, &record.slots)),
                EXIT_OK,
            );
        }
    }
    Ok(())
}

fn list(ids: &[GroupId]) -> String {
    ids.iter().map(GroupId::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::with_group_advice;

    #[test]
    fn a_hint_that_needs_a_group_names_it() {
        for hint in ["`--frame 3` may be before that time too", "Choose one with --timeline"] {
            let message = with_group_advice(hint.into(), 7);
            assert!(message.starts_with(hint) && message.contains("`--group 7`"), "{message}");
        }
        assert_eq!(with_group_advice("there is no archive".into(), 7), "there is no archive");
    }
}
