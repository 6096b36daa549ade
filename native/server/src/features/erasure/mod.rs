//! Erasure: removes deleted, overwritten and expired data from the files of a group's nodes.
//!
//! A command only writes a new [record]. A thread on every node acts on it:
//! the leader [prepares](prepare) the log, and then [each node](local) compacts its own files. It
//! [reports](leader) its progress in the record, from which the [status] is made.

pub(crate) mod commands;
mod copies;
pub(crate) mod leader;
mod local;
mod prepare;
mod record;
mod requests;
pub(crate) mod status;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::{thread, time};

use crate::base::job::Done;
use crate::features::replication::Replication;
use crate::node::catalog::explain;
use crate::node::server::Server;
use local::LocalErasure;
use record::{Erasure, Report, State};
pub(crate) use requests::Requests;

/// The bounds of the pause between two steps. It grows while nothing changes.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// Each report is a write, so progress alone is reported only this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a client waits for the first report of a node. One of an earlier release sends none.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(15);

/// Starts the thread that erases, which ends with the server. It calls `woken` after it may have
/// woken clients.
///
/// # Errors
/// The thread cannot be started.
pub fn run_erasures(
    server: &Arc<Server>,
    woken: impl Fn() + Send + 'static,
) -> std::io::Result<()> {
    let current = server.current();
    let requests = Arc::clone(Requests::of(server));
    let run = move || {
        let mut eraser = Eraser::default();
        let mut pause = MAX_PAUSE;
        let is_running = |it: &Arc<Server>| it.is_clustered() || !it.engine().is_closed();
        while let Some(server) = current.get().filter(is_running) {
            let has_progressed = eraser.step(&server);
            drop(server);
            woken();
            pause = if has_progressed { MIN_PAUSE } else { MAX_PAUSE.min(pause * 2) };
            requests.sleep(pause);
        }
        requests.waiters.lock().clear();
        woken();
    };
    thread::Builder::named("ferric-erase").spawn(run).map(drop)
}

/// The state of the thread.
#[derive(Default)]
pub(crate) struct Eraser {
    local: Option<LocalErasure>,
    last_report: Option<Report>,
    reported_at: Option<Instant>,
    /// The calls of `BGREWRITEAOF` that are under way, and the number of their erasure.
    rewrites: Vec<Done>,
    rewrite_number: u64,
}

impl Eraser {
    /// Does what is due. Returns whether that has changed this node's report.
    pub(crate) fn step(&mut self, server: &Server) -> bool {
        let is_open = server.is_open() && !server.engine().is_closed();
        if !is_open || server.engine().follows() {
            let why = "the leader has changed; the erasure continues: see FERRICSTORE.ERASE STATUS";
            release_waiters(server, u64::MAX, &Err(why.into()));
        }
        if !is_open {
            return false;
        }
        let outcome = match server.engine().failure() {
            Some(failure) => Err(failure),
            None => self.begin_rewrites(server),
        };
        if let Err(why) = outcome {
            self.rewrites.append(&mut Requests::of(server).rewrites.lock());
            self.fail_rewrites(server, &why);
            release_waiters(server, u64::MAX, &Err(why));
        }
        // The status reports a record that stays unreadable.
        let Ok(Some(erasure)) = committed_erasure(server) else { return false };
        *Replication::of(server).saving.latest_erasure.lock() = Some(erasure.name());
        self.local.take_if(|local| !local.is_for(server, &erasure));
        let local = self.local.get_or_insert_with(|| LocalErasure::new(server, &erasure));
        let report = local.step(server, &erasure);
        let is_late = local.age() > FIRST_REPORT_TIMEOUT;
        let has_changed = self.last_report.replace(report.clone()).as_ref() != Some(&report);
        let sent = self.send_report(server, &erasure, &report, has_changed);
        self.end_rewrites(server, &erasure, &report);
        if status::is_settled(server, &erasure, is_late) {
            release_waiters(server, erasure.number, &Ok(()));
        } else if let (Err(why), State::Blocked) = (sent, report.state) {
            release_waiters(server, erasure.number, &Err(why));
        }
        has_changed
    }

    /// Stores this node's report if that is due. After a failure, a later step tries again.
    fn send_report(
        &mut self,
        server: &Server,
        erasure: &Erasure,
        report: &Report,
        has_changed: bool,
    ) -> Result<(), String> {
        let is_due = has_changed && matches!(report.state, State::Blocked | State::Erased)
            || self.reported_at.is_none_or(|at| time::since(at) >= REPORT_INTERVAL);
        if !is_due || erasure.report_of(&report.node) == Some(report) {
            return Ok(());
        }
        let sent = leader::send(server, &leader::Request::Report(erasure.number, report.clone()));
        self.reported_at = Some(time::now());
        sent.map(drop)
    }

    /// Later calls wait for those under way, so that a series of them cannot keep one from ending.
    fn begin_rewrites(&mut self, server: &Server) -> Result<(), String> {
        if self.rewrites.is_empty() {
            self.rewrites = std::mem::take(&mut Requests::of(server).rewrites.lock());
            if !self.rewrites.is_empty() {
                self.rewrite_number = leader::send(server, &leader::Request::Begin)?;
            }
        }
        Ok(())
    }

    fn end_rewrites(&mut self, server: &Server, erasure: &Erasure, own: &Report) {
        let blocked = match own.state {
            _ if erasure.number < self.rewrite_number => None,
            State::Erased => return self.rewrites.drain(..).for_each(|done| done(Ok(()))),
            State::Blocked => Some(own),
            State::Waiting if local::awaits_long_delete_delay(server, own) => Some(own),
            State::Waiting if server.engine().follows() => {
                erasure.reports.iter().find(|other| other.state == State::Blocked)
            }
            State::Running | State::Waiting => None,
        };
        match blocked {
            // The files are rewritten, and the operator has chosen to keep the objects.
            Some(report) if local::awaits_long_delete_delay(server, report) => {
                self.rewrites.drain(..).for_each(|done| done(Ok(())));
            }
            Some(report) => self.fail_rewrites(server, &report.detail),
            None => {}
        }
    }

    /// Ends the calls of `BGREWRITEAOF` with a compaction, which frees what space it can.
    fn fail_rewrites(&mut self, server: &Server, why: &str) {
        for done in self.rewrites.drain(..) {
            log::warn!("BGREWRITEAOF has not erased all deleted data: {why}");
            let why = why.to_owned();
            server.engine().compact_now(Box::new(move |outcome| done(outcome.and(Err(why)))));
        }
    }
}

fn committed_erasure(server: &Server) -> Result<Option<Erasure>, String> {
    let read = server.with_access(|it| Ok((Erasure::read(server.engine(), it)?, it.depends_on())));
    let (erasure, position) = read.map_err(explain)?;
    Ok(erasure.filter(|_| server.engine().is_durable(position)))
}

/// Answers the clients that wait for the erasures up to this one.
fn release_waiters(server: &Server, number: u64, outcome: &Result<(), String>) {
    let waiters = &Requests::of(server).waiters;
    let due: Vec<_> = waiters.lock().extract_if(.., |(awaited, _)| *awaited <= number).collect();
    due.into_iter().for_each(|(_, done)| done(outcome.clone()));
}
