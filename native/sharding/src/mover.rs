//! Drives a move on the leader of its source, and on that of its target asks whether it goes on.
//!
//! The host calls [`Mover::step`] again and again, and only delivers its requests. All that matters
//! is in the two groups' logs, so any later leader continues where this one has stopped. A pause is
//! not logged: it ends with the leadership, unless the handover that follows it is committed.

use crate::leader::{Batch, CopyError, Leader, Stage};
use crate::map::GroupId;
use crate::messages::{Question, Reply, Request};
use crate::moves::{Incoming, Move, MoveChange, MoveId};
use crate::record::Record;

const MAX_BATCH_BYTES: u64 = 2 << 20;
const MIN_BATCH_BYTES: u64 = 16 << 10;
/// A batch takes at most a second of the rate divided by this.
const BATCHES_PER_SECOND: u64 = 4;
/// While clients use either group, a copy with a rate rests for as long as each batch took, up to this.
/// A rate that the machines cannot reach would otherwise leave the clients nothing.
const MAX_REST_MS: u64 = 250;
const IDLE_MS: u64 = 100;
const RETRY_MS: u64 = 100;
const INQUIRY_INTERVAL_MS: u64 = 500;
const REQUEST_TIMEOUT_MS: u64 = 45_000;
/// The slots are paused once a round of catching up takes no longer, or after this many rounds.
const SHORT_ROUND_MS: u64 = 30;
const MAX_CAUGHT_UP_ROUNDS: u64 = 4;
/// They are also paused when the backlog has not shrunk for this long. Such pauses slow their writers
/// until the target keeps up.
const MAX_STALL_MS: u64 = 2000;
/// A backlog has shrunk when it has lost a tenth, or this much.
const SHRINK_BYTES: u64 = 1 << 20;
/// A pause that has not led to the last batch ends after the first time. Unless the backlog has
/// shrunk since the pause before, the next one may last a quarter longer, up to the second.
const FIRST_PAUSE_MS: u64 = 120;
const MAX_PAUSE_MS: u64 = 2000;
/// The slots are served for at least this long between two pauses.
const PAUSE_GAP_MS: u64 = 100;
/// How much longer than the pause's limit a reply is awaited.
const PAUSED_REPLY_MS: u64 = 500;

/// What the host does before the next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// It sends this, and waits for the reply for so many milliseconds.
    Send(Request, u64),
    /// It waits for so many milliseconds.
    Wait(u64),
}

/// The state of a leader between two steps.
#[derive(Debug, Default)]
pub struct Mover {
    /// The move that the last request was about.
    asked: Option<MoveId>,
    session: Option<Session>,
    activity: String,
    work: u64,
    /// Why the move with this number has last begun again.
    restart: Option<(u64, String)>,
}

#[derive(Debug, Default)]
struct Session {
    id: MoveId,
    token: u64,
    /// The batch that awaits its reply. It is sent again if none comes.
    batch: Option<Batch>,
    asked_ms: u64,
    /// The length of the last batch, if it was part of the copy.
    copied_bytes: u64,
    rests_until_ms: u64,
    rejected: Vec<u8>,
    /// The shortest backlog so far, and since when.
    backlog: Option<(u64, u64)>,
    caught_up_rounds: u64,
    wants_pause: bool,
    paused_since_ms: Option<u64>,
    max_pause_ms: u64,
    next_pause_ms: u64,
}

impl Mover {
    /// What the move is doing, and a number that changes while it makes progress.
    pub fn progress(&self) -> (String, u64) {
        let restart = self.restart.iter().map(|(_, reason)| format!(" (begun again: {reason})"));
        let activity = if self.activity.is_empty() { "starting" } else { &self.activity };
        (activity.to_owned() + &restart.collect::<String>(), self.work)
    }

    /// Whether it has a session with a target.
    pub fn is_copying(&self) -> bool {
        self.session.is_some()
    }

    /// Takes the outcome of the last [`Action::Send`], whose map the leader has merged.
    pub fn step(
        &mut self,
        leader: &mut impl Leader,
        reply: Result<Reply, String>,
        now_ms: u64,
    ) -> Action {
        self.try_step(leader, reply, now_ms).unwrap_or_else(|reason| {
            (self.session, self.activity) = (None, reason);
            // A handover may have been written. The slots stay paused until that is known.
            if leader.record().is_ok() {
                leader.resume();
            }
            Action::Wait(RETRY_MS)
        })
    }

    fn try_step(
        &mut self,
        leader: &mut impl Leader,
        reply: Result<Reply, String>,
        now_ms: u64,
    ) -> Result<Action, String> {
        let asked = self.asked.take();
        let record = leader.record()?;
        let id = record.outgoing.as_ref().map(|it| it.id);
        self.session.take_if(|session| Some(session.id) != id);
        self.restart.take_if(|(number, _)| Some(*number) != id.map(|it| it.number));
        if self.session.is_none() {
            leader.resume();
        }
        let reply_about = |id| (asked == Some(id)).then_some(reply);
        match (&record.outgoing, &record.incoming) {
            (Some(outgoing), _) if outgoing.is_handed_over() => {
                self.conclude(leader, &record, outgoing, reply_about(outgoing.id))
            }
            (Some(outgoing), _) => {
                match self.copy(leader, &record, outgoing, reply_about(outgoing.id), now_ms) {
                    Ok(action) => Ok(action),
                    Err(CopyError::Interrupted(reason)) => Err(reason),
                    Err(CopyError::Outdated(reason)) => {
                        leader.commit(MoveChange::Restart(outgoing.id))?;
                        self.restart = Some((outgoing.id.number, reason));
                        Ok(Action::Wait(0))
                    }
                }
            }
            (None, Some(incoming)) => self.inquire(leader, incoming, reply_about(incoming.id)),
            (None, None) => {
                self.activity.clear();
                Ok(Action::Wait(IDLE_MS))
            }
        }
    }

    fn ask(&mut self, leader: &impl Leader, id: MoveId, to: GroupId, question: Question) -> Action {
        self.asked = Some(id);
        let paused = self.session.as_ref().filter(|session| session.paused_since_ms.is_some());
        let timeout_ms = paused.map_or(REQUEST_TIMEOUT_MS, |it| it.max_pause_ms + PAUSED_REPLY_MS);
        Action::Send(Request { to, clock_ms: leader.clock_ms(), question }, timeout_ms)
    }

    fn copy(
        &mut self,
        leader: &mut impl Leader,
        record: &Record,
        outgoing: &Move,
        reply: Option<Result<Reply, String>>,
        now_ms: u64,
    ) -> Result<Action, CopyError> {
        let (id, target) = (outgoing.id, outgoing.target);
        if reply == Some(Ok(Reply::Declined)) || leader.is_retired(target) {
            leader.commit(MoveChange::Abort)?;
            return Ok(Action::Wait(0));
        }
        match (reply, &mut self.session) {
            (Some(Ok(Reply::Restart(reason))), _) => {
                return Err(CopyError::Outdated(format!("group {target}: {reason}")));
            }
            (Some(Ok(Reply::Refused(reason))), _) | (Some(Err(reason)), None) => {
                return Err(format!("waiting for group {target}: {reason}").into());
            }
            (Some(Ok(Reply::Begun { token, checkpoint })), None) => {
                let held_log = leader.open_source(outgoing, &checkpoint)?;
                leader.commit(MoveChange::Hold(id, held_log))?;
                leader.confirm()?;
                let max_pause_ms = FIRST_PAUSE_MS;
                self.session = Some(Session { id, token, max_pause_ms, ..Session::default() });
            }
            (Some(Err(reason)), Some(session)) => {
                session.end_pause(leader, now_ms);
                self.activity = format!("waiting for group {target}: {reason}");
                return Ok(Action::Wait(RETRY_MS));
            }
            (Some(Ok(Reply::Applied { rejected, has_clients })), Some(session)) => {
                let batch = session.acknowledge(rejected, now_ms).ok_or_else(unexpected)?;
                if leader.has_clients() || has_clients {
                    session.rest(now_ms);
                }
                if session.paused_since_ms.is_none() && outgoing.held_log != Some(batch.held_log) {
                    leader.commit(MoveChange::Hold(id, batch.held_log))?;
                }
                (self.activity, self.work) = (describe(&batch, outgoing), self.work + 1);
            }
            (Some(Ok(Reply::Sealed(seal))), Some(Session { paused_since_ms: Some(_), .. })) => {
                leader.commit(MoveChange::HandOver(id, seal))?;
                self.session = None;
                return Ok(Action::Wait(0));
            }
            (Some(Ok(_)), _) => return Err(unexpected().into()),
            (None, _) => {}
        }
        let question = match &mut self.session {
            Some(session) => match session.wait_ms(outgoing.bytes_per_second, now_ms) {
                0 => session.next_question(leader, outgoing, now_ms)?,
                // The rate may change, or the move end.
                wait_ms => return Ok(Action::Wait(wait_ms.min(IDLE_MS))),
            },
            None => {
                Question::Begin(Incoming { id, slots: outgoing.slots.clone(), source: record.id })
            }
        };
        Ok(self.ask(leader, id, target, question))
    }

    /// Repeats the news of the handover until the target has committed it.
    fn conclude(
        &mut self,
        leader: &mut impl Leader,
        record: &Record,
        outgoing: &Move,
        reply: Option<Result<Reply, String>>,
    ) -> Result<Action, String> {
        let target = outgoing.target;
        let has_taken = matches!(reply, Some(Ok(Reply::Epoch(epoch))) if epoch >= record.epoch);
        // A group is removed only after it has passed on all slots that it was given.
        if has_taken || leader.is_retired(target) {
            leader.commit(MoveChange::Finish(outgoing.id))?;
            return Ok(Action::Wait(0));
        }
        let reason = match reply {
            None => return Ok(self.ask(leader, outgoing.id, target, Question::Conclude)),
            Some(Ok(Reply::Refused(reason)) | Err(reason)) => reason,
            Some(Ok(_)) => "it has yet to hear of the handover".into(),
        };
        Err(format!("waiting for group {target} to take the slots: {reason}"))
    }

    /// A target never decides alone that a move is over.
    fn inquire(
        &mut self,
        leader: &mut impl Leader,
        &Incoming { id, source, .. }: &Incoming,
        reply: Option<Result<Reply, String>>,
    ) -> Result<Action, String> {
        if reply == Some(Ok(Reply::IsCurrent(false))) || leader.is_retired(source) {
            leader.commit(MoveChange::Cancel(id))?;
        } else if reply.is_none() {
            return Ok(self.ask(leader, id, source, Question::Inquire(id)));
        }
        Ok(Action::Wait(INQUIRY_INTERVAL_MS))
    }
}

impl Session {
    fn next_question(
        &mut self,
        leader: &mut impl Leader,
        outgoing: &Move,
        now_ms: u64,
    ) -> Result<Question, CopyError> {
        if let Some(batch) = &self.batch {
            return Ok(Question::Batch {
                token: self.token,
                is_last: false,
                data: batch.data.clone(),
            });
        }
        match self.paused_since_ms {
            Some(since_ms) if now_ms >= since_ms + self.max_pause_ms || !self.wants_pause => {
                self.end_pause(leader, now_ms);
            }
            None if self.wants_pause && now_ms >= self.next_pause_ms => {
                self.paused_since_ms = Some(now_ms);
                if !leader.pause(&outgoing.slots) {
                    self.end_pause(leader, now_ms + MAX_STALL_MS);
                }
            }
            _ => {}
        }
        let max_bytes = match outgoing.bytes_per_second {
            rate if rate == 0 || self.backlog.is_some() => MAX_BATCH_BYTES,
            rate => (rate / BATCHES_PER_SECOND).clamp(MIN_BATCH_BYTES, MAX_BATCH_BYTES),
        };
        let batch = leader.next_batch(max_bytes as usize, &std::mem::take(&mut self.rejected))?;
        let is_last = self.paused_since_ms.is_some() && batch.stage == Stage::CaughtUp;
        let data = batch.data.clone();
        self.copied_bytes = if batch.stage == Stage::Copying { data.len() as u64 } else { 0 };
        (self.batch, self.asked_ms) = (Some(batch), now_ms);
        Ok(Question::Batch { token: self.token, is_last, data })
    }

    fn end_pause(&mut self, leader: &mut impl Leader, now_ms: u64) {
        if self.paused_since_ms.take().is_some() {
            leader.resume();
            self.plan_next_pause(now_ms);
        }
    }

    fn plan_next_pause(&mut self, now_ms: u64) {
        let last_end_ms = self.next_pause_ms.saturating_sub(PAUSE_GAP_MS);
        if self.backlog.is_none_or(|(_, since_ms)| since_ms <= last_end_ms) {
            self.max_pause_ms = (self.max_pause_ms * 5 / 4).min(MAX_PAUSE_MS);
        }
        self.next_pause_ms = now_ms + PAUSE_GAP_MS;
    }

    fn rest(&mut self, now_ms: u64) {
        if self.copied_bytes > 0 {
            self.rests_until_ms = now_ms + now_ms.saturating_sub(self.asked_ms).min(MAX_REST_MS);
        }
    }

    /// Notes that the target has stored the batch, and decides whether to pause the slots.
    fn acknowledge(&mut self, rejected: Vec<u8>, now_ms: u64) -> Option<Batch> {
        let batch = self.batch.take()?;
        let is_caught_up = batch.stage == Stage::CaughtUp && rejected.is_empty();
        (self.token, self.rejected) = (self.token.wrapping_add(1), rejected);
        self.caught_up_rounds = if is_caught_up { self.caught_up_rounds + 1 } else { 0 };
        let bytes = match batch.stage {
            Stage::Copying => {
                (self.backlog, self.wants_pause) = (None, false);
                return Some(batch);
            }
            Stage::CatchingUp(bytes) => bytes,
            Stage::CaughtUp => 0,
        };
        let shortest = self.backlog.filter(|(it, _)| bytes >= it - (it / 10).min(SHRINK_BYTES));
        let (_, since_ms) = *self.backlog.insert(shortest.unwrap_or((bytes, now_ms)));
        self.wants_pause |= is_caught_up && now_ms <= self.asked_ms + SHORT_ROUND_MS
            || self.caught_up_rounds >= MAX_CAUGHT_UP_ROUNDS
            || now_ms >= since_ms + MAX_STALL_MS;
        Some(batch)
    }

    /// The rate limits only the copy. A move that caught up more slowly might never end.
    fn wait_ms(&self, bytes_per_second: u64, now_ms: u64) -> u64 {
        if self.batch.is_some() || self.paused_since_ms.is_some() || bytes_per_second == 0 {
            return 0;
        }
        let due_ms = self.asked_ms + self.copied_bytes * 1000 / bytes_per_second;
        due_ms.max(self.rests_until_ms).saturating_sub(now_ms)
    }
}

fn unexpected() -> String {
    "the target's reply does not fit the request".into()
}

fn describe(batch: &Batch, outgoing: &Move) -> String {
    let (keys, sent, planned) = (batch.keys, batch.bytes >> 20, outgoing.planned_bytes >> 20);
    match batch.stage {
        Stage::Copying => format!("copied {keys} keys, {sent} of about {planned} MiB"),
        Stage::CatchingUp(bytes) => format!("catching up, {} MiB of log behind", bytes >> 20),
        Stage::CaughtUp => "handing over".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn acknowledge(session: &mut Session, stage: Stage, now_ms: u64) {
        session.batch = Some(Batch { data: Vec::new(), stage, held_log: 0, keys: 0, bytes: 0 });
        session.acknowledge(Vec::new(), now_ms).expect("a batch");
    }

    /// The wait after a batch while there are clients.
    fn wait_after(copied_bytes: u64, elapsed_ms: u64, rate: u64) -> u64 {
        let mut session = Session { copied_bytes, ..Session::default() };
        session.rest(elapsed_ms);
        session.wait_ms(rate, elapsed_ms)
    }

    #[test]
    fn a_copy_that_is_slower_than_its_rate_leaves_half_of_the_time_to_clients() {
        assert_eq!(wait_after(MIB, 40, 100 * MIB), 40);
        assert_eq!(wait_after(MIB, 2, 100 * MIB), 8);
        assert_eq!(wait_after(MIB, 30_000, 100 * MIB), MAX_REST_MS);
    }

    #[test]
    fn a_move_does_not_rest_without_a_rate_or_while_it_catches_up() {
        assert_eq!(wait_after(MIB, 40, 0), 0);
        assert_eq!(wait_after(0, 40, 100 * MIB), 0);
    }

    #[test]
    fn a_long_backlog_causes_a_pause_only_once_it_stops_shrinking() {
        let mut session = Session::default();
        for second in 0..=10 {
            acknowledge(&mut session, Stage::CatchingUp((2000 - 20 * second) * MIB), second * 1000);
            assert!(!session.wants_pause, "after {second} s");
        }
        acknowledge(&mut session, Stage::CatchingUp(1800 * MIB), 10_000 + MAX_STALL_MS);
        assert!(session.wants_pause);
    }

    #[test]
    fn pauses_grow_only_while_the_backlog_does_not_shrink() {
        let mut session = Session { max_pause_ms: FIRST_PAUSE_MS, ..Session::default() };
        for round in 1..=20 {
            acknowledge(&mut session, Stage::CatchingUp((800 - 10 * round) * MIB), round * 200);
            session.plan_next_pause(round * 200);
        }
        assert_eq!(session.max_pause_ms, FIRST_PAUSE_MS);
        acknowledge(&mut session, Stage::CatchingUp(600 * MIB), 4200);
        session.plan_next_pause(4200);
        assert_eq!(session.max_pause_ms, FIRST_PAUSE_MS * 5 / 4);
    }
}
