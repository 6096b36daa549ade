//! The thread of a link: it sends the snapshot, and then the log in *rounds* of whole frames.

use std::convert::Infallible;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc;
use std::time::Duration;

use ferric_engine::feed::{FeedError, Position};
use ferric_engine::{Engine, Lsn};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::thread;

use super::Begin;
use super::history::History;
use super::link::{End, Milestone, Part};
use super::offsets::Standing;
use super::pipe::{CHECK_INTERVAL, Pipe};
use super::standby::{self, Marker};
use super::translate::Translator;
use crate::base::clock::steady_ms;
use crate::features::replication::export::queue::{Event, Transfer};
use crate::features::replication::export::summary::Error;

/// The log is polled, because waking for each commit would cost more than translating it.
const ROUND_INTERVAL: Duration = Duration::from_millis(10);
/// A round ends with the frame in which it has read this much.
const ROUND_BYTES: u64 = 1 << 20;
/// Every fourth ping of an idle link needs a write of its [limit](super::limit).
const PING_INTERVAL_MS: u64 = 3000;
const KEEPALIVE_INTERVAL_MS: u64 = 1000;
/// How often an acknowledgement is requested, and `async` writes are committed.
const HURRY_INTERVAL_MS: u64 = 100;
/// After a failed snapshot, the next one waits this many times as long as that took.
const RETRY_FACTOR: u64 = 4;
const MIN_RETRY_MS: u64 = 5_000;
const MAX_RETRY_MS: u64 = 300_000;

pub(super) fn run(pipe: &Pipe, begin: Begin, receipt: &str) {
    let serve = || {
        let history = pipe.await_current().inspect_err(|end| refuse(pipe, end, 0))?;
        let is_confirmed = standby::check_receipt(pipe, &history, receipt)?;
        let (position, offset) = match begin {
            Begin::Snapshot { id, offset, listener, export } => {
                let snapshot = super::consent::check(pipe, &history, &id, offset, listener)
                    .and_then(|()| export(&*pipe.server()?, &pipe.link.plan).map_err(End::Closed))
                    .inspect_err(|end| refuse(pipe, end, 0))?;
                (send_snapshot(pipe, snapshot)?, 0)
            }
            Begin::At(at, offset) => (standby::continue_at(pipe, at, is_confirmed)?, offset),
        };
        // A run may have begun before the snapshot's end.
        let mut sender = Sender::new(pipe, position, offset, pipe.history()?);
        sender.run().inspect_err(|end| standby::report_end(&mut sender.translator.out, end))
    };
    let outcome = catch_unwind(AssertUnwindSafe(serve));
    let Err(end) = outcome.unwrap_or_else(|_| Err(End::Stopped("internal error".into())));
    let Pipe { link, node, replication, .. } = pipe;
    let address = &link.plan.address;
    match &end {
        End::Closed(reason) => log::info!("the stream to the replica {address} ends: {reason}"),
        End::Restart(reason) => {
            log::warn!("the replica {address} is dropped, and needs a new snapshot: {reason}");
            replication.replicas.dropped.fetch_add(1, Relaxed);
        }
        End::Stopped(_) if link.ended().as_ref() == Some(&end) => {}
        End::Stopped(reason) => replication.replicas.stop(&link.plan, reason, 0),
    }
    // A cluster's replica may have moved to another node, and a standby has its consumer.
    let is_single = node.openings.current.get().is_some_and(|it| !it.is_clustered());
    if is_single
        && link.plan.standby.is_none()
        && link.acked().is_some()
        && node.observer.config.tunables().serves_replicas()
    {
        replication.replicas.note_gone(&link.plan);
    }
    link.end(end);
    replication.replicas.remove(link);
}

/// Answers PSYNC with an error.
fn refuse(pipe: &Pipe, end: &End, pause_ms: u64) {
    if let End::Stopped(reason) = end {
        pipe.replication.replicas.stop(&pipe.link.plan, reason, pause_ms);
    }
    pipe.link.refuse(end.clone(), &super::refusal(end.reason()));
}

/// Returns the position at which the snapshot ends.
fn send_snapshot(pipe: &Pipe, snapshot: Transfer) -> Result<Position, End> {
    let Pipe { link, replication, .. } = pipe;
    let began_ms = steady_ms();
    // The export has checked all data by then, so a replica that is refused keeps what it has.
    let (position, length) = match next_event(pipe, &snapshot, b"\n")? {
        Event::Start { position, length } => (position, length),
        event => {
            let end = failure(event);
            let pause_ms =
                (RETRY_FACTOR * (steady_ms() - began_ms)).clamp(MIN_RETRY_MS, MAX_RETRY_MS);
            refuse(pipe, &end, pause_ms);
            return Err(end);
        }
    };
    // A standby finds the end by decoding, so the mark need not be secret.
    let (head, mark, size) = match length {
        0 => (format!("EOF:{}", link.id), link.id.as_str(), String::new()),
        _ => (length.to_string(), "", format!(" of {length} bytes")),
    };
    log::info!("sending a snapshot{size} to the replica {}", link.plan.address);
    if link.plan.standby.is_none() {
        super::roster::record(pipe, Standing::Served)?;
    }
    replication.replicas.clear_stop(&link.plan);
    replication.replicas.full_syncs.fetch_add(1, Relaxed);
    pipe.send(Part::Preamble, format!("+FULLRESYNC {} 0\r\n${head}\r\n", link.id).as_bytes())?;
    let mut sent = 0;
    loop {
        match next_event(pipe, &snapshot, b"")? {
            Event::Chunk(chunk) => {
                sent += chunk.len() as u64;
                // The replica is about to take the ID. Failed snapshots must not displace others'.
                if sent == length {
                    pipe.reserve(0)?;
                }
                pipe.send(Part::Preamble, &chunk)?;
            }
            Event::End(Ok(_)) => {
                pipe.send(Part::Preamble, mark.as_bytes())?;
                return Ok(position);
            }
            event => return Err(failure(event)),
        }
    }
}

fn failure(event: Event) -> End {
    match event {
        Event::End(Err(Error::Unsupported(what))) => super::translate::unsupported(&what),
        Event::End(Err(Error::Failed(reason))) => End::Stopped(reason),
        _ => End::Stopped("internal error".into()),
    }
}

/// Waits for the export, and sends `keepalive` meanwhile.
fn next_event(pipe: &Pipe, snapshot: &Transfer, keepalive: &[u8]) -> Result<Event, End> {
    let mut pings = Interval::new(KEEPALIVE_INTERVAL_MS);
    loop {
        let job = match snapshot.poll() {
            Ok(event) => return Ok(event),
            Err(job) => job,
        };
        let (sender, woken) = mpsc::channel();
        if job.wait(Box::new(move || _ = sender.send(()))).is_none() {
            _ = recv_timeout(&woken, CHECK_INTERVAL);
        }
        pipe.check()?;
        if pings.is_due() {
            pipe.send(Part::Preamble, keepalive)?;
        }
    }
}

struct Interval {
    length_ms: u64,
    began_ms: u64,
}

impl Interval {
    fn new(length_ms: u64) -> Interval {
        Interval { length_ms, began_ms: steady_ms() }
    }

    /// Begins the next interval if this one is over.
    fn is_due(&mut self) -> bool {
        let is_due = steady_ms() >= self.began_ms + self.length_ms;
        if is_due {
            self.began_ms = steady_ms();
        }
        is_due
    }
}

struct Sender<'p> {
    pipe: &'p Pipe,
    translator: Translator,
    marker: Option<Marker>,
    position: Position,
    /// What the rounds so far amount to.
    progress: Milestone,
    /// An end of the committed log that has not been reached, and when it was the end.
    goal: Option<(Lsn, u64)>,
    /// The offset of which an acknowledgement was last requested.
    asked: u64,
    pings: Interval,
    hurries: Interval,
}

impl Sender<'_> {
    fn new(pipe: &Pipe, position: Position, offset: u64, history: History) -> Sender<'_> {
        Sender {
            pipe,
            translator: Translator::new(pipe.clone(), offset, history),
            progress: Milestone { offset, address: position.unread(), current_ms: steady_ms() },
            position,
            marker: pipe.link.plan.standby.as_deref().map(Marker::new),
            goal: None,
            asked: offset,
            pings: Interval::new(PING_INTERVAL_MS),
            hurries: Interval::new(HURRY_INTERVAL_MS),
        }
    }

    fn run(&mut self) -> Result<Infallible, End> {
        loop {
            let engine = self.pipe.check()?;
            // A replica reads nothing while it loads its snapshot.
            let has_more = self.pipe.link.acked().is_some() && self.step(&engine)?;
            drop(engine);
            if !has_more {
                thread::sleep(ROUND_INTERVAL);
            }
        }
    }

    /// Sends a round, and what else is due. Returns whether the round has left frames to read.
    fn step(&mut self, engine: &Engine) -> Result<bool, End> {
        let committed = engine.durable();
        let (goal, goal_ms) = *self.goal.get_or_insert((committed, steady_ms()));
        let has_work = committed > self.progress.address || !self.translator.is_exact();
        let has_more = has_work && self.round(engine)?;
        if self.progress.address >= goal {
            self.progress.current_ms = goal_ms;
            self.goal = None;
        }
        if self.translator.is_exact() {
            self.pipe.link.add_milestone(self.progress);
            self.pipe.link.set_ticket(&self.translator.ticket, self.progress.offset);
            self.pipe.hold.set(self.progress.address);
        }
        if let Some(marker) = self.marker.as_mut().filter(|_| self.translator.is_exact()) {
            marker.step(&mut self.translator, &self.position, self.progress)?;
            // Marks take the place of pings.
            self.pings = Interval::new(PING_INTERVAL_MS);
        }
        let out = &mut self.translator.out;
        if self.hurries.is_due() {
            if std::mem::replace(&mut self.asked, self.progress.offset) != self.asked {
                out.bare(&[b"REPLCONF", b"GETACK", b"*"]);
            }
            if !engine.follows() && engine.written() > committed {
                engine.sync_soon();
            }
        }
        // Without pings, the replica of a node that is cut off reports its link as down.
        if self.pings.is_due() && self.pipe.node.gates.knows_leader() {
            out.bare(&[b"PING"]);
        }
        out.flush();
        Ok(has_more)
    }

    fn round(&mut self, engine: &Engine) -> Result<bool, End> {
        let unreadable = |error: FeedError| {
            let is_temporary = matches!(error, FeedError::Io(_));
            let end = if is_temporary { End::Closed } else { End::Restart };
            end(format!("cannot read the log: {error}"))
        };
        let reader = engine.read_changes(self.position.clone(), None, true);
        let mut reader = reader.map_err(unreadable)?;
        let past = engine.past();
        let offset = self.translator.out.offset();
        self.translator.begin_round(engine);
        let has_more = loop {
            let record = match reader.read_logged() {
                // It has waited for memory. The link's bounds end these attempts.
                Err(FeedError::WouldBlock) => {
                    self.pipe.check()?;
                    continue;
                }
                record => record.map_err(unreadable)?,
            };
            let Some(record) = record else { break false };
            self.translator.add(record, &past)?;
            if reader.work() >= ROUND_BYTES && reader.position().is_at_frame_end() {
                break true;
            }
        };
        self.translator.end_round(&past, !has_more)?;
        self.position = reader.position().clone();
        self.progress.address = if has_more { self.position.unread() } else { reader.end() };
        if self.translator.out.offset() != offset {
            self.progress.offset = self.translator.out.offset();
        }
        Ok(has_more)
    }
}
