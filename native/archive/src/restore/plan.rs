//! Chooses the timeline and the snapshots for a target, or says why there are none.

use ferric_engine::history::{Flush, Timeline};

use super::Target;
use super::overview::{History, Window};
use crate::objects::SnapshotId;
use crate::time::show;
use crate::{Error, Result};

/// A timeline has replaced an older one once it has been written to for this much longer.
const RIVALRY_MS: u64 = 3_600_000;

pub(super) struct Plan {
    pub timeline: Timeline,
    /// The snapshots that lead to the target, the best one first.
    pub snapshots: Vec<SnapshotId>,
    /// The restore ends before this frame, or before the first one written from this time on.
    pub end_frame: u64,
    pub end_ms: u64,
    /// What the user should know about the choice.
    pub notes: Vec<String>,
}

fn refuse<T>(text: String) -> Result<T> {
    Err(Error::NotRestorable(text))
}

pub(super) fn plan(
    mut all: Vec<History>,
    timeline: Option<Timeline>,
    target: Target,
) -> Result<Plan> {
    if let Some(timeline) = timeline {
        all.retain(|history| history.timeline == timeline);
        if all.is_empty() {
            return refuse(format!("the archive has no timeline {timeline}; see --list"));
        }
    }
    if all.iter().all(|history| history.windows.is_empty()) {
        return refuse(match timeline {
            Some(timeline) => format!("timeline {timeline} has no complete snapshot; see --list"),
            None => "the archive has no complete snapshot, so nothing can be restored. If its \
                     store is lost, delete its objects or use another location for a new store"
                .into(),
        });
    }
    match target {
        Target::Latest => in_current(&all, u64::MAX, latest),
        Target::Time(time_ms) => in_current(&all, time_ms, |history| at_time(history, time_ms)),
        Target::Frame(frame) => {
            let having: Vec<_> = all.iter().filter(|it| it.window_of(frame).is_some()).collect();
            match having[..] {
                [history] => at_frame(history, frame),
                [] => refuse(format!("frame {frame} cannot be restored: {}", describe(&all))),
                _ => ambiguous(&format!("frame {frame} is in several timelines"), &having),
            }
        }
        Target::BeforeFlush => before_flush(&all),
    }
}

fn describe(all: &[History]) -> String {
    let windows = all.iter().flat_map(|history| &history.windows);
    let frames: Vec<_> =
        windows.map(|it| format!("{} to {}", it.first_frame, it.last_frame)).collect();
    format!("the archive has the frames {}; see --list", frames.join(", "))
}

fn name(history: &History) -> String {
    let (timeline, since) = (history.timeline, show(history.started_ms));
    match history.changed_ms {
        0 => format!("{timeline} (since {since}, without writes)"),
        changed_ms => format!("{timeline} (since {since}, last write {})", show(changed_ms)),
    }
}

fn ambiguous<T>(why: &str, among: &[&History]) -> Result<T> {
    let names: Vec<_> = among.iter().copied().map(name).collect();
    refuse(format!("{why}: {}. Choose one with --timeline; see --list", names.join(" and ")))
}

/// The timeline that was in use at a time: the one that was last begun or written to. That is in
/// doubt if a newer one has writes too, or an older one was still written to shortly before.
fn current(all: &[History], time_ms: u64) -> Result<&History> {
    let changed = |it: &History| it.changed_ms.min(time_ms);
    let activity = |it: &History| changed(it).max(it.started_ms);
    // A server that was stopped at once has nothing that its parent lacks.
    let counts = |it: &&History| !it.windows.is_empty() || it.changed_ms > 0;
    let begun = || all.iter().filter(counts).filter(|it| it.started_ms <= time_ms);
    let oldest = || all.iter().find(counts).unwrap_or(&all[0]);
    let chosen = begun().max_by_key(|it| (activity(it), it.started_ms)).unwrap_or_else(oldest);
    let is_candidate = |it: &&History| match it.started_ms > chosen.started_ms {
        _ if it.timeline == chosen.timeline => true,
        true => it.changed_ms > 0,
        false => changed(it) > chosen.started_ms && changed(it) + RIVALRY_MS > activity(chosen),
    };
    match &begun().filter(is_candidate).collect::<Vec<_>>()[..] {
        [] | [_] => Ok(chosen),
        candidates => ambiguous("several timelines were in use at the same time", candidates),
    }
}

/// Plans in the timeline that was in use at a time, and names those that existed beside it.
fn in_current(
    all: &[History],
    time_ms: u64,
    plan_in: impl FnOnce(&History) -> Result<Plan>,
) -> Result<Plan> {
    let chosen = current(all, time_ms)?;
    if chosen.windows.is_empty() {
        let earlier = all.iter().filter(|it| !it.windows.is_empty()).collect::<Vec<_>>();
        let why = format!("timeline {} has no complete snapshot. Others have", name(chosen));
        return ambiguous(&why, &earlier);
    }
    let mut plan = plan_in(chosen)?;
    let is_beside = |it: &&History| {
        it.timeline != chosen.timeline
            && it.started_ms <= time_ms
            && it.changed_ms.max(it.started_ms) > chosen.started_ms
    };
    plan.notes.extend(all.iter().filter(is_beside).map(passed_over));
    Ok(plan)
}

fn passed_over(history: &History) -> String {
    format!("timeline {} was passed over; --timeline chooses it", name(history))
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
    match history.windows.last() {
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
        notes: Vec::new(),
    }
}

fn at_frame(history: &History, frame: u64) -> Result<Plan> {
    let Some(window) = history.window_of(frame) else {
        let has = describe(std::slice::from_ref(history));
        return refuse(format!("frame {frame} cannot be restored: {has}"));
    };
    Ok(Plan { end_frame: frame + 1, ..within(history, window, |it| it.frame <= frame + 1) })
}

fn at_time(history: &History, time_ms: u64) -> Result<Plan> {
    let (windows, time) = (&history.windows, show(time_ms));
    // Rounded up, as the first time that can be asked for.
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

fn before_flush(all: &[History]) -> Result<Plan> {
    let flushes = || all.iter().flat_map(|it| it.flushes.iter().map(move |flush| (flush, it)));
    let Some((flush, history)) =
        flushes().max_by_key(|(it, of)| (it.time_ms, of.started_ms, it.frame))
    else {
        return refuse("the archive has no FLUSHALL or FLUSHDB that has deleted keys".into());
    };
    let command = if flush.kind == Flush::All { "FLUSHALL" } else { "flush" };
    let what = format!("the {command} of {}", show(flush.time_ms));
    // The flush may be that of a copy which ran beside the store.
    let in_use = current(all, flush.time_ms.max(history.started_ms))?;
    if in_use.timeline != history.timeline {
        return ambiguous(&format!("two timelines were in use at {what}"), &[history, in_use]);
    }
    let mut plan = at_frame(history, flush.frame - 1)
        .or_else(|why| refuse(format!("the state before {what} is not in the archive: {why}")))?;
    let last_window = history.windows.last();
    if history.awaits_snapshot || last_window.is_some_and(|it| it.first_frame > flush.frame) {
        return refuse(format!(
            "a gap follows {what}, and a later flush may lie in it; see --list. `--timeline {} \
             --frame {}` restores the state before {what}",
            history.timeline,
            flush.frame - 1
        ));
    }
    plan.notes.push(format!("this is the state just before {what}"));
    plan.notes.extend(all.iter().filter(|it| it.started_ms > history.started_ms).map(passed_over));
    if flushes().count() > 1 {
        plan.notes.push("the archive has earlier flushes too; see --list".into());
    }
    Ok(plan)
}
