//! Chooses the timeline that was in use at a time: the owner's.

use std::cmp::Reverse;

use ferric_engine::history::Timeline;

use super::overview::{History, Overview, Ownership};
use crate::objects::Tenure;
use crate::time::show;
use crate::{Error, Result};

/// Without owner records, a timeline has replaced an older one once it has been written to for
/// this much longer.
const SUPERSEDED_AFTER_MS: u64 = 3_600_000;
/// The maximum number of skipped timelines that a restore names in its notes.
const MAX_NAMED: usize = 5;

pub(super) fn name(history: &History) -> String {
    let (timeline, since) = (history.timeline, show(history.started_ms));
    match history.changed_ms {
        0 if history.is_unchanged() => format!("{timeline} (since {since}, without writes)"),
        0 => format!("{timeline} (since {since})"),
        changed_ms => format!("{timeline} (since {since}, last write {})", show(changed_ms)),
    }
}

/// Says what `other` has, and how to get it.
fn note(other: &History, chosen: &History) -> String {
    let whose = match other.ownership {
        Ownership::Copy => ", a copy's,",
        Ownership::Owner => ", the owner's,",
        Ownership::Former | Ownership::Unrecorded => "",
    };
    let chosen_ms = chosen.by_bucket_clock(chosen.changed_ms.max(chosen.started_ms));
    let has = match other.changed_ms {
        0 => "may have newer writes, which this lacks",
        time_ms if other.by_bucket_clock(time_ms) > chosen_ms => {
            "has newer writes, which this lacks"
        }
        _ => "has writes that this may lack",
    };
    let when = if other.awaits_snapshot { ", once its server has uploaded a snapshot" } else { "" };
    format!(
        "timeline {}{whose} {has}. To get them, restore to another directory with `--timeline \
         {}`{when}",
        name(other),
        other.timeline
    )
}

pub(super) fn ambiguous<T>(why: &str, among: &[&History]) -> Result<T> {
    let names: Vec<_> = among.iter().copied().map(name).collect();
    Err(Error::NotRestorable(format!(
        "{why}: {}. Choose one with --timeline; see --list",
        names.join(" and ")
    )))
}

/// Checks that the owner's timeline can be told from the others.
///
/// # Errors
/// The owner records are missing, and only they would show whether a copy has taken over.
pub fn check_owner_records(all: &[History]) -> Result<()> {
    if all.iter().any(|it| it.lacks_owner_record) && all.iter().any(History::is_copy) {
        let why = "the archive's folder owners/ is missing. If the archive was copied here, finish \
                   copying it. Without that folder, any of these timelines may be the owner's";
        return ambiguous(why, &all.iter().collect::<Vec<_>>());
    }
    Ok(())
}

impl Overview {
    pub(super) fn find(&self, timeline: Timeline) -> Option<&History> {
        self.histories.iter().find(|history| history.timeline == timeline)
    }

    /// The timelines that a restore may choose without `--timeline`.
    pub(super) fn eligible(&self) -> Vec<&History> {
        self.histories.iter().filter(|history| !history.is_copy()).collect()
    }

    fn without_snapshot<T>(&self, timeline: Timeline) -> Result<T> {
        let others: Vec<_> = self.histories.iter().filter(|it| !it.windows.is_empty()).collect();
        ambiguous(&format!("timeline {timeline} has no complete snapshot. Others have"), &others)
    }

    /// The timeline that was in use at a time. It has a snapshot.
    pub(super) fn current(&self, time_ms: u64) -> Result<&History> {
        if self.owners.has_corruption && self.histories.len() > 1 {
            let all: Vec<_> = self.histories.iter().collect();
            return ambiguous("the record of the archive's owner is damaged", &all);
        }
        let tenures: Vec<_> = self.owners.owner.iter().flat_map(|it| it.tenures()).collect();
        // Expired tenures are not candidates, but the current tenure always is.
        let has_objects =
            |at: &usize| *at + 1 == tenures.len() || self.find(tenures[*at].timeline).is_some();
        let known = || (0..tenures.len()).filter(has_objects);
        let by_server = known().rfind(|at| tenures[*at].since_ms <= time_ms);
        let by_bucket = known().rfind(|at| {
            let Tenure { timeline, since_ms, .. } = *tenures[*at];
            self.find(timeline).map_or(since_ms, |it| it.by_bucket_clock(since_ms)) <= time_ms
        });
        let find = |at: Option<usize>| self.find(tenures[at?].timeline);
        if let Some((one, other)) = find(by_bucket).zip(find(by_server))
            && one.timeline != other.timeline
        {
            let why = "a server's clock was wrong. By the bucket's clock the first of these \
                       timelines was in use, and by the servers' clocks the second";
            return ambiguous(why, &[one, other]);
        }
        let chosen = match by_server.or(by_bucket) {
            Some(at) => {
                let Some(owner) = self.find(tenures[at].timeline) else {
                    return self.without_snapshot(tenures[at].timeline);
                };
                // A directory that was moved is in use before it takes over.
                let next = tenures.get(at + 1).and_then(|it| self.find(it.timeline));
                let has_begun = |it: &History| {
                    let from_ms = it.windows.first().map(|window| window.from_ms);
                    from_ms.is_some_and(|from| from.max(it.by_bucket_clock(from)) <= time_ms)
                };
                next.filter(|it| has_begun(it) && owner.changed_ms <= it.started_ms)
                    .unwrap_or(owner)
            }
            None if self.eligible().is_empty() => {
                let all: Vec<_> = self.histories.iter().collect();
                return ambiguous("only copies have written to this archive", &all);
            }
            None => by_activity(&self.eligible(), time_ms)?,
        };
        if chosen.windows.is_empty() { self.without_snapshot(chosen.timeline) } else { Ok(chosen) }
    }

    /// Whether links show that `chosen` began with all that `other` has.
    fn includes(&self, chosen: &History, other: &History) -> bool {
        let end = other.windows.last().map(|window| window.last_frame + 1);
        let parent = |it: &&History| self.find(it.spans.first()?.timeline);
        let ancestors = std::iter::successors(Some(chosen), parent).take(self.histories.len());
        let mut spans = ancestors.flat_map(|history| &history.spans);
        !other.awaits_snapshot
            && spans.any(|it| it.timeline == other.timeline && Some(it.end) >= end)
    }

    /// Names every timeline that may have writes which `chosen` lacks. Only links rule that out.
    /// Clocks decide the order and the wording, and frame numbers of two timelines are unrelated.
    pub(super) fn passed_over(&self, chosen: Timeline) -> Vec<String> {
        let Some(chosen) = self.find(chosen) else { return Vec::new() };
        let mut others: Vec<_> = self.histories.iter().rev().collect();
        others.retain(|it| {
            it.timeline != chosen.timeline && !it.is_unchanged() && !self.includes(chosen, it)
        });
        others.sort_by_key(|it| Reverse(it.by_bucket_clock(it.changed_ms.max(it.started_ms))));
        let mut notes: Vec<String> = others.iter().map(|other| note(other, chosen)).collect();
        if notes.len() > MAX_NAMED {
            let more = notes.split_off(MAX_NAMED).len();
            notes.push(format!("{more} more timelines may have such writes too; see --list"));
        }
        notes
    }
}

/// The timeline that was last begun or written to, for the time before an archive had owner
/// records. The choice is ambiguous if a newer timeline has writes too, if an older one was still
/// written to shortly before, or if the chosen one is only an older state of another.
fn by_activity<'h>(all: &[&'h History], time_ms: u64) -> Result<&'h History> {
    let changed = |it: &History| it.changed_ms.min(time_ms);
    let activity = |it: &History| changed(it).max(it.started_ms);
    // A server that was stopped at once has nothing that its parent lacks.
    let counts = |it: &&History| !it.windows.is_empty() || it.changed_ms > 0;
    let begun = || all.iter().copied().filter(counts).filter(|it| it.started_ms <= time_ms);
    let oldest = || all.iter().copied().find(counts).unwrap_or(all[0]);
    let chosen = begun().max_by_key(|it| (activity(it), it.started_ms)).unwrap_or_else(oldest);
    let last_frame = |it: &History| it.windows.last().map(|window| window.last_frame);
    let is_ahead = |it: &History| {
        let is_opened_only = chosen.changed_ms == 0 && chosen.ownership == Ownership::Unrecorded;
        is_opened_only && it.changed_ms > 0 && last_frame(it) > last_frame(chosen)
    };
    let is_candidate = |it: &&History| match it.started_ms > chosen.started_ms {
        _ if it.timeline == chosen.timeline || is_ahead(it) => true,
        true => it.changed_ms > 0,
        false => {
            changed(it) > chosen.started_ms && changed(it) + SUPERSEDED_AFTER_MS > activity(chosen)
        }
    };
    match &begun().filter(is_candidate).collect::<Vec<_>>()[..] {
        [] | [_] => Ok(chosen),
        candidates => ambiguous("several timelines may be the one that was in use", candidates),
    }
}
