//! `doctor --report`: one file for a bug report, without secrets, keys or values.
//!
//! The server or its disk may be stuck. So each section is collected on a thread of its own, which
//! is abandoned at a deadline, and is written as soon as it is there.

mod redaction;
mod server;
mod system;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use ferric_config::Environment;
use ferric_engine::{Clock, SystemClock};

use super::finding::Finding;
use super::{Target, check, locate};
use crate::instance::Server;
use crate::{Outcome, start, version};

/// The path that stands for the standard output.
pub(super) const STANDARD_OUTPUT: &str = "-";

/// For finding the server, and again for all sections together.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The checks wait for the disk, the server, other nodes and buckets, one after another.
const CHECKS_TIMEOUT: Duration = Duration::from_secs(60);

/// A part of the report that is being collected.
struct Section {
    title: &'static str,
    text: Receiver<String>,
}

impl Section {
    fn start(title: &'static str, collect: impl FnOnce() -> String + Send + 'static) -> Section {
        Section { title, text: in_background(move |sender| _ = sender.send(collect())) }
    }

    fn write(self, out: &mut dyn Write, deadline: Instant) -> io::Result<()> {
        let text = receive(&self.text, deadline).unwrap_or_else(|error| match error {
            RecvTimeoutError::Timeout => unavailable("no answer in time"),
            RecvTimeoutError::Disconnected => unavailable("collecting it has failed"),
        });
        write_section(out, self.title, &text)
    }
}

/// Passes findings on as they are made, so that a check that hangs loses no earlier one.
struct Forwarded(Sender<Finding>);

impl Extend<Finding> for Forwarded {
    fn extend<I: IntoIterator<Item = Finding>>(&mut self, findings: I) {
        findings.into_iter().for_each(|finding| _ = self.0.send(finding));
    }
}

/// Runs the checks and writes the report. Returns the findings.
pub(super) fn write(path: &str, arguments: Vec<String>) -> Outcome<Vec<Finding>> {
    // Before this process becomes the server's user. An existing file may be readable by others.
    let mut out: Box<dyn Write> = match path {
        STANDARD_OUTPUT => Box::new(io::stdout()),
        _ => Box::new(
            (OpenOptions::new().write(true).create_new(true).mode(0o600).open(path))
                .map_err(|error| format!("cannot create {path}: {error}; name a new file"))?,
        ),
    };
    Ok(collect(&mut out, arguments).map_err(|error| format!("cannot write {path}: {error}"))?)
}

fn collect(out: &mut dyn Write, arguments: Vec<String>) -> io::Result<Vec<Finding>> {
    let now = ferric_archive::time::show(SystemClock.now_ms());
    writeln!(out, "Report of {now} by {}", version::line().trim_end())?;
    let located = in_background(move |sender| {
        let mut findings = Vec::new();
        let target = locate(arguments, &mut findings);
        _ = sender.send((target, findings));
    });
    let (target, mut findings) = receive(&located, Instant::now() + TIMEOUT)
        .unwrap_or_else(|_| (Err(unfinished("the search for the server")), Vec::new()));

    let mut environments = vec![Environment::of_process()];
    let mut sections = vec![Section::start("Machine", system::machine)];
    if let Ok(target) = &target {
        environments.push(target.env.clone());
        environments.extend(target.server.as_ref().and_then(Server::settings));
        sections.extend(start_sections(target));
    }
    let secrets = in_background(move |sender| _ = sender.send(redaction::secrets(&environments)));
    let deadline = Instant::now() + TIMEOUT;
    sections.into_iter().try_for_each(|section| section.write(out, deadline))?;

    match target {
        Ok(target) => run_checks(target, &mut findings),
        Err(problem) => findings.push(problem),
    }
    let secrets = receive(&secrets, deadline).ok();
    let shown = findings.iter().map(|finding| redaction::finding(finding, secrets.as_deref()));
    write_section(out, "Findings", &shown.collect::<String>())?;
    out.flush()?;
    Ok(findings)
}

fn start_sections(target: &Target) -> Vec<Section> {
    let running = target.server.as_ref().and_then(Server::settings);
    let title = if running.is_some() { "Settings at the server's start" } else { "Settings" };
    let env = running.unwrap_or_else(|| target.env.clone());
    let of_settings = env.clone();
    let of_files = env.clone();
    let mut sections = vec![
        Section::start(title, move || redaction::settings(&of_settings)),
        Section::start("Data directory", move || system::files(&start::data_dir(&of_files))),
    ];
    let Some(server) = &target.server else {
        sections.push(Section::start("Server", || unavailable("none is running")));
        return sections;
    };
    if let Some(pid) = server.pid {
        sections.push(Section::start("Process", move || system::process(pid)));
        sections.push(Section::start("Threads", move || system::threads(pid)));
    }
    sections.extend(server::start_sections(server, env));
    sections
}

fn run_checks(target: Target, findings: &mut Vec<Finding>) {
    let deadline = Instant::now() + CHECKS_TIMEOUT;
    let found = in_background(move |sender| {
        let mut findings = Forwarded(sender);
        let problem = check(target, &mut findings).err();
        findings.extend(problem);
    });
    findings.extend(std::iter::from_fn(|| receive(&found, deadline).ok()));
    if Instant::now() >= deadline {
        findings.push(unfinished("the next check"));
    }
}

fn unfinished(what: &str) -> Finding {
    Finding::new("doctor", format!("{what} has not finished in time"))
        .problem("A disk or a bucket may not be answering.")
}

/// A thread that cannot be started drops the sender, which the receiver notices.
fn in_background<T: Send + 'static>(work: impl FnOnce(Sender<T>) + Send + 'static) -> Receiver<T> {
    let (sender, receiver) = channel();
    _ = std::thread::Builder::new().spawn(move || work(sender));
    receiver
}

fn receive<T>(receiver: &Receiver<T>, deadline: Instant) -> Result<T, RecvTimeoutError> {
    receiver.recv_timeout(deadline.saturating_duration_since(Instant::now()))
}

fn write_section(out: &mut dyn Write, title: &str, text: &str) -> io::Result<()> {
    writeln!(out, "\n== {title} ==\n{}", text.trim_end())
}

fn unavailable(why: impl std::fmt::Display) -> String {
    format!("(unavailable: {why})\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_that_never_ends_is_abandoned_at_the_deadline() {
        let (_held, never) = channel::<String>();
        let section = Section::start("Stuck", move || never.recv().unwrap_or_default());
        let mut out = Vec::new();
        section.write(&mut out, Instant::now()).expect("in memory");
        assert_eq!(out, b"\n== Stuck ==\n(unavailable: no answer in time)\n");
    }
}
