//! Checks that the archive can be reached and restored, and the running server's archive lag.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use ferric_archive::restore::{History, Ownership, check_owner_records, histories};
use ferric_archive::{Archive, group_location, marked_group, marked_timeline, time};
use ferric_bucket::Location;
use ferric_config::{Environment, Settings};
use ferric_engine::io::{Io, PosixIo};
use ferric_engine::origin::{ARCHIVE_MARKER, Marker, TAKE_OVER_COMMAND};
use ferric_engine::{Clock, SystemClock};

use super::finding::Finding;
use crate::{Outcome, health, restore, variables};

const SUBJECT: &str = "archive";
/// The threshold of the alert rule, in seconds.
const MAX_LAG_SECONDS: f64 = 60.0;
/// The threshold of the alert rule.
const MAX_VERIFICATION_AGE_MS: u64 = 3 * 86_400_000;

/// `running` is the environment of a server that runs with these settings.
pub(super) fn examine(settings: &Settings, running: Option<&Environment>) -> Vec<Finding> {
    let location = settings.get("archive").text().and_then(|text| Location::parse(text).ok());
    let Some(location) = location else { return Vec::new() };
    let data = Path::new(settings.get("data-dir").text().unwrap_or_default());
    let group = marked_group(&Marker::new(Arc::new(PosixIo), data, ARCHIVE_MARKER));
    let location = group_location(&location, group.ok().flatten().map_or(0, |(_, id)| id));
    let all = read(&location, settings);
    let io: Arc<dyn Io> = Arc::new(PosixIo);
    let part = ferric_server::groups::describe_directory(&io, data);
    let mut findings = match &all {
        Ok(all) => contents(&location, all),
        Err(error) => {
            vec![Finding::new(SUBJECT, failure_at(&location, &error.to_string())).problem(
                "Nothing is archived. Check the location, its permissions and credentials.",
            )]
        }
    };
    let device = |path: &Path| path.ancestors().find_map(|it| Some(it.metadata().ok()?.dev()));
    findings.extend(part.map(|part| {
        Finding::new(SUBJECT, part).advise("Run doctor on a node of each other group too.")
    }));
    if matches!(&location, Location::Directory(dir) if device(dir) == device(data)) {
        findings.push(
            Finding::new(SUBJECT, "on the same file system as the data")
                .advise("It protects against mistakes, but not against the loss of that disk."),
        );
    }
    let metrics = running.zip(settings.get("health-port").integer().filter(|port| *port > 0));
    let metrics = metrics.and_then(|(env, port)| {
        health::ask(&variables::own_host(env, &["health-bind", "bind"]).ok()?, port, "/metrics")
            .ok()
    });
    findings.extend(metrics.as_deref().and_then(lag));
    let is_copy = is_copied(data, ARCHIVE_MARKER)
        || all.is_ok_and(|all| writes_as_copy(data, &all))
        || metrics.is_some_and(|it| it.lines().any(|line| line == "ferricstore_archive_copy 1"));
    findings.extend(is_copy.then(|| not_the_owner("archive owner")));
    findings
}

/// Whether a directory's marker was written in another directory.
pub(super) fn is_copied(data: &Path, marker: &str) -> bool {
    Marker::new(Arc::new(PosixIo), data, marker)
        .read()
        .is_ok_and(|it| it.is_some_and(|it| it.is_copy))
}

/// A copy that has been started has a marker of its own, but not the owner's timeline.
fn writes_as_copy(data: &Path, all: &[History]) -> bool {
    let timeline = marked_timeline(&Marker::new(Arc::new(PosixIo), data, ARCHIVE_MARKER));
    let own = timeline.ok().flatten().and_then(|own| all.iter().find(|it| it.timeline == own));
    own.is_some_and(|it| matches!(it.ownership, Ownership::Copy | Ownership::Former))
}

pub(super) fn not_the_owner(subject: &'static str) -> Finding {
    Finding::new(subject, "this store is a copy, a backup or a restore, and not the owner").advise(
        &format!(
            "If it replaces the original, run `ferricstore cli {TAKE_OVER_COMMAND}`. With several \
             groups, send `FERRICSTORE.GROUP USE ID` before it, on the same connection."
        ),
    )
}

fn verification(history: &History, now_ms: u64) -> Finding {
    let finding = Finding::new("archive check", restore::listing::verification(history));
    match history.report {
        Some(report) if report.damaged > 0 => {
            finding.problem("A restore may fail. The running server repairs that with a snapshot.")
        }
        Some(report) if now_ms < report.time_ms + MAX_VERIFICATION_AGE_MS => finding,
        _ => finding.advise("Run FERRICSTORE.ARCHIVE VERIFY, or `ferricstore restore --verify`."),
    }
}

fn read(location: &Location, settings: &Settings) -> Outcome<Vec<History>> {
    let bucket = match location {
        // A directory is not probed, because this user's files could lock the server out.
        Location::Directory(_) => location.open(&Default::default())?,
        Location::Service(_) => {
            let bucket = location.open(&settings.bucket_options()?)?;
            ferric_bucket::probe(&*bucket)?;
            bucket
        }
    };
    Ok(histories(&Archive::new(bucket))?)
}

/// Names the location once: the errors of requests already begin with it.
pub(super) fn failure_at(location: &Location, error: &str) -> String {
    let prefix = format!("{location}: ");
    format!("{prefix}{}", error.strip_prefix(&prefix).unwrap_or(error))
}

fn contents(location: &Location, all: &[History]) -> Vec<Finding> {
    if let Err(error) = check_owner_records(all) {
        let finding = Finding::new(SUBJECT, failure_at(location, &error.to_string()));
        return vec![finding.problem("A restore needs --timeline until the records are back.")];
    }
    let eligible = all.iter().filter(|history| !history.is_copy());
    let order =
        |it: &&History| (it.ownership == Ownership::Owner, it.windows.last().map(|it| it.to_ms));
    let newest = eligible.max_by_key(order).and_then(|it| Some((it, it.windows.last()?)));
    match newest {
        Some((history, window)) => {
            let (from, to) = (time::show(window.from_ms), time::show(window.to_ms));
            let found = format!("{location} has the states from {from} to {to}");
            vec![Finding::new(SUBJECT, found), verification(history, SystemClock.now_ms())]
        }
        None => vec![
            Finding::new(SUBJECT, format!("{location} has no snapshot yet"))
                .advise("Nothing can be restored before the server has uploaded one."),
        ],
    }
}

fn lag(metrics: &str) -> Option<Finding> {
    let value = |name: &str| {
        let name = format!("ferricstore_archive_{name} ");
        metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse::<f64>().ok())
    };
    let (seconds, is_failing) = (value("lag_seconds")?, value("failing")? > 0.0);
    let text = format!("{seconds:.1} s behind{}", if is_failing { ", and failing" } else { "" });
    let finding = Finding::new("archive lag", text);
    let remedy = "Recent writes are not archived. `archive_error` in INFO says why.";
    Some(if is_failing || seconds > MAX_LAG_SECONDS { finding.problem(remedy) } else { finding })
}

#[cfg(test)]
mod tests {
    use super::super::finding::Severity;

    #[test]
    fn a_failure_names_its_location_once() {
        let location = super::Location::Directory("/a".into());
        for error in ["/a: refused", "refused"] {
            assert_eq!(super::failure_at(&location, error), "/a: refused");
        }
    }

    #[test]
    fn a_long_lag_or_a_failure_is_a_problem() {
        let severity = |lag: f64, failing: u8| {
            let text = format!(
                "ferricstore_archive_failing {failing}\nferricstore_archive_lag_seconds {lag}\n"
            );
            super::lag(&text).map(|finding| finding.severity)
        };
        assert_eq!(severity(0.4, 0), Some(Severity::Good));
        assert_eq!([severity(61.0, 0), severity(0.0, 1)], [Some(Severity::Problem); 2]);
    }
}
