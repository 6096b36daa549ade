//! The output of `restore --list` and `restore --verify`.

use ferric_archive::restore::{History, Ownership, Verification};
use ferric_archive::time;
use ferric_engine::history::Flush;

pub(super) fn show(all: &[History]) -> String {
    if all.is_empty() {
        return "the archive has no snapshot yet\n".into();
    }
    all.iter().flat_map(lines).map(|line| line + "\n").collect()
}

fn lines(history: &History) -> Vec<String> {
    let (timeline, count) = (history.timeline, history.snapshot_count());
    let since = time::show(history.started_ms);
    let whose = match history.ownership {
        Ownership::Owner => ", the owner's",
        Ownership::Former => ", an earlier owner's",
        Ownership::Copy => ", a copy's",
        Ownership::Unrecorded => "",
    };
    let mut lines = vec![format!("timeline {timeline}, since {since}, snapshots: {count}{whose}")];
    lines.extend(history.parent().map(|parent| format!("  continues   {parent}")));
    for (at, window) in history.windows.iter().enumerate() {
        // Rounded up, so that both times can be given to `--to`.
        let from_ms = window.from_ms + 999;
        let (from, to) = (time::show(from_ms), time::show(window.to_ms.max(from_ms)));
        let (first, last) = (window.first_frame, window.last_frame);
        lines.push(format!("  restorable  {from} to {to}, frames {first} to {last}"));
        match history.windows.get(at + 1) {
            Some(next) => {
                lines.push(format!("  gap         {to} to {}", time::show(next.from_ms + 999)))
            }
            None if history.awaits_snapshot => lines.push(format!("  gap         since {to}")),
            None => {}
        }
    }
    lines.push(format!("  verified    {}", verification(history)));
    for flush in &history.flushes {
        let command = if flush.kind == Flush::All { "FLUSHALL" } else { "flush" };
        let before = match history.window_of(flush.frame - 1) {
            Some(_) => format!("--frame {} is the state before it", flush.frame - 1),
            None => "the state before it is not in the archive".into(),
        };
        lines.push(format!("  {command:10}  {}; {before}", time::show(flush.time_ms)));
    }
    lines
}

/// The result of its server's last verification.
pub(crate) fn verification(history: &History) -> String {
    let Some(report) = history.report else { return "never".into() };
    let (time, frame) = (time::show(report.time_ms), report.frame);
    match report.damaged {
        0 => format!("{time}: frame {frame} was intact"),
        count => format!("{time}: frame {frame} was DAMAGED in {count} objects"),
    }
}

pub(super) fn show_verification(found: &Verification) -> String {
    let problems: String = found.problems.iter().map(|problem| format!("{problem}\n")).collect();
    let (intact, lost) = (found.objects, found.problems.len());
    format!("{problems}{intact} objects are intact, and {lost} damaged or missing\n")
}
