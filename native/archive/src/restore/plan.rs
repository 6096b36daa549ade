//! Chooses the timeline and the snapshots for a target, or says why there are none.

use ferric_engine::history::{Flush, Timeline};

use super::Target;
use super::choice::{ambiguous, check_owner_records, name};
use super::overview::{History, Overview, Ownership, Window};
use crate::objects::{Owners, Skew, SnapshotId, TOLERANCE_MS};
use crate::time::show;
use crate::{Archive, Error, Result};

pub(super) struct Plan {
    pub timeline: Timeline,
    /// The snapshots that lead to the target, the best one first.
    pub snapshots: Vec<SnapshotId>,
    /// The restore ends before this frame, or before the first one written from this time on.
    pub end_frame: u64,
    pub end_ms: u64,
    pub skews: Vec<Skew>,
    /// Messages for the user about the choice.
    pub notes: Vec<String>,
}

fn refuse<T>(text: String) -> Result<T> {
    Err(Error::NotRestorable(text))
}

/// The timeline of the latest state, and when it began.
pub(crate) fn latest_timeline(archive: &Archive) -> Result<(Timeline, u64)> {
    let overview = Overview::read(archive)?;
    let timeline = plan(&overview, Target::Latest, false)?.timeline;
    let history = overview.histories.iter().find(|it| it.timeline == timeline);
    Ok((timeline, history.map_or(0, |history| history.started_ms)))
}

pub(super) fn plan_for(
    archive: &Archive,
    timeline: Option<Timeline>,
    target: Target,
) -> Result<Plan> {
    let overview = Overview::read(archive)?;
    let mut plan = match timeline {
        None => plan(&overview, target, false)?,
        Some(timeline) => {
            let Some(named) = overview.find(timeline) else {
                return refuse(format!("the archive has no timeline {timeline}; see --list"));
            };
            let histories = vec![History { ownership: Ownership::Owner, ..named.clone() }];
            plan(&Overview { histories, owners: Owners::default() }, target, true)?
        }
    };
    plan.notes.extend(overview.passed_over(plan.timeline));
    Ok(plan)
}

fn plan(overview: &Overview, target: Target, is_named: bool) -> Result<Plan> {
    let all = &overview.histories;
    if all.iter().all(|history| history.windows.is_empty()) {
        return refuse(match all.first().filter(|_| is_named) {
            Some(it) => format!("timeline {} has no complete snapshot; see --list", it.timeline),
            None => "the archive has no complete snapshot, so nothing can be restored. If it was \
                     copied here, the copy may be unfinished: finish it. Otherwise, if its store \
                     is lost, delete its objects or use another location for a new store"
                .into(),
        });
    }
    check_owner_records(all)?;
    match target {
        Target::Latest => latest(overview.current(u64::MAX)?),
        Target::Time(time_ms) => at_time(overview.current(time_ms)?, time_ms),
        Target::Frame(frame) => {
            let eligible = overview.eligible();
            let mut having = eligible.clone();
            having.retain(|it| it.window_of(frame).is_some());
            // A link's frame is also its parent's.
            let parents: Vec<_> = having.iter().map(|it| it.timeline).collect();
            having.retain(|it| {
                it.spans
                    .last()
                    .is_none_or(|it| it.end != frame + 1 || !parents.contains(&it.timeline))
            });
            match having[..] {
                [history] => at_frame(history, frame),
                [] => refuse(format!("frame {frame} cannot be restored: {}", describe(&eligible))),
                _ => ambiguous(&format!("frame {frame} is in several timelines"), &having),
            }
        }
        Target::BeforeFlush => before_flush(overview),
    }
}

fn describe(all: &[&History]) -> String {
    let windows = all.iter().flat_map(|history| &history.windows);
    let frames: Vec<_> =
        windows.map(|it| format!("{} to {}", it.first_frame, it.last_frame)).collect();
    format!("the archive has the frames {}; see --list", frames.join(", "))
}

fn without_snapshot<T>(history: &History) -> Result<T> {
    refuse(match history.windows.last() {
        Some(Window { last_frame, to_ms, .. }) => format!(
            "the archive has a gap after {}, and no snapshot since. `--timeline {} --frame \
             {last_frame}` restores the last state before it",
            show(*to_ms),
            history.timeline
        ),
        None => format!("timeline {} has no complete snapshot; see --list", name(history)),
    })
}

fn latest(history: &History) -> Result<Plan> {
    let known = history.known_frame;
    match history.windows.last() {
        Some(Window { last_frame, .. }) if *last_frame < known && !history.awaits_snapshot => {
            refuse(format!(
                "the archived log had {known} frames, and has lost its end. `--timeline {} \
                 --frame {last_frame}` restores what is left",
                history.timeline
            ))
        }
        Some(window) if !history.awaits_snapshot => at_frame(history, window.last_frame),
        _ => without_snapshot(history),
    }
}

fn within(history: &History, window: &Window, usable: impl Fn(&SnapshotId) -> bool) -> Plan {
    let frames = window.first_frame + 1..=window.last_frame + 1;
    let snapshots = history.snapshots.iter().rev().filter(|it| frames.contains(&it.frame));
    Plan {
        timeline: history.timeline,
        snapshots: snapshots.copied().filter(usable).collect(),
        end_frame: window.last_frame + 1,
        end_ms: u64::MAX,
        skews: history.skews.clone(),
        notes: Vec::new(),
    }
}

fn at_frame(history: &History, frame: u64) -> Result<Plan> {
    let Some(window) = history.window_of(frame) else {
        let has = describe(&[history]);
        return refuse(format!("frame {frame} cannot be restored: {has}"));
    };
    Ok(Plan { end_frame: frame + 1, ..within(history, window, |it| it.frame <= frame + 1) })
}

fn at_time(history: &History, time_ms: u64) -> Result<Plan> {
    let (windows, time) = (&history.windows, show(time_ms));
    // Rounded up to the first time that can be requested.
    let start = |window: &Window| show(window.from_ms + 999);
    let Some(at) = windows.iter().rposition(|window| window.from_ms <= time_ms) else {
        let Some(first) = windows.first() else { return without_snapshot(history) };
        return refuse(format!(
            "{time} is too early: timeline {} can be restored from {} on",
            history.timeline,
            start(first)
        ));
    };
    let (window, end_ms) = (&windows[at], time_ms / 1000 * 1000);
    let mut plan = Plan { end_ms, ..within(history, window, |it| it.taken_ms <= time_ms) };
    // A snapshot's own time is too early if the server's clock was behind.
    let dated = || history.snapshots.iter().zip(&history.uploaded_ms);
    let is_certain =
        |id: &SnapshotId| dated().any(|it| it.0 == id && *it.1 <= time_ms + TOLERANCE_MS);
    if plan.snapshots.iter().any(is_certain) {
        plan.snapshots.retain(is_certain);
    } else if let Some(skew) = history.skews.iter().find(|skew| {
        let mut usable = dated().filter(|it| plan.snapshots.contains(it.0));
        usable.any(|(id, uploaded_ms)| skew.may_hide(id.taken_ms, *uploaded_ms, time_ms))
    }) {
        return refuse(format!(
            "{time} may be too early for timeline {}, whose server's clock was {skew}; see --list",
            history.timeline
        ));
    }
    match windows.get(at + 1) {
        _ if end_ms <= window.to_ms => {}
        Some(next) => {
            return refuse(format!(
                "{time} is in a gap of the archive, from {} to {}. `--timeline {} --frame {}` \
                 restores the last state before it",
                show(window.to_ms),
                start(next),
                history.timeline,
                window.last_frame
            ));
        }
        None if history.awaits_snapshot => return without_snapshot(history),
        None => plan.notes.push(format!("nothing was archived after {}", show(window.to_ms))),
    }
    Ok(plan)
}

fn before_flush(overview: &Overview) -> Result<Plan> {
    let all = overview.eligible();
    let flushes = || all.iter().flat_map(|it| it.flushes.iter().map(move |flush| (flush, *it)));
    let Some((flush, history)) =
        // Within a timeline the order is that of the frames, whatever the clock said.
        (all.iter().filter_map(|it| Some((it.flushes.last()?, *it))))
            .max_by_key(|(it, of)| (of.by_bucket_clock(it.time_ms), of.started_ms))
    else {
        return refuse("the archive has no FLUSHALL or FLUSHDB that has deleted keys".into());
    };
    let command = if flush.kind == Flush::All { "FLUSHALL" } else { "flush" };
    let what = format!("the {command} of {}", show(flush.time_ms));
    // The flush may belong to a copy that ran at the same time as the store.
    if history.ownership == Ownership::Unrecorded || overview.owners.has_corruption {
        let in_use = overview.current((flush.time_ms + 999).max(history.started_ms))?;
        if in_use.timeline != history.timeline {
            return ambiguous(&format!("two timelines were in use at {what}"), &[history, in_use]);
        }
    }
    let mut plan = at_frame(history, flush.frame - 1)
        .or_else(|why| refuse(format!("the state before {what} is not in the archive: {why}")))?;
    let last_window = history.windows.last();
    if history.awaits_snapshot || last_window.is_some_and(|it| it.first_frame > flush.frame) {
        return refuse(format!(
            "a gap follows {what}, and a later flush may be in it; see --list. `--timeline {} \
             --frame {}` restores the state before {what}",
            history.timeline,
            flush.frame - 1
        ));
    }
    plan.notes.push(format!("this is the state just before {what}"));
    if flushes().count() > 1 {
        plan.notes.push("the archive has earlier flushes too; see --list".into());
    }
    Ok(plan)
}
