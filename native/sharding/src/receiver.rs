//! Answers the requests of another group's [`crate::Mover`].
//!
//! Only the batches of the newest session are applied, each once and in order. A source confirms
//! its leadership after a session has begun, so a deposed leader cannot overwrite newer data.

use crate::leader::{CopyError, Leader};
use crate::messages::{Question, Reply, Request};
use crate::moves::{Incoming, MoveChange, Seal};
use crate::record::Record;

/// A move waits while the leaders' clocks differ by more, because keys would expire early or late.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 2000;
/// The same for a batch, which may have been under way for longer.
const MAX_BATCH_AGE_MS: u64 = 60_000;

/// The state of a target's leader between two requests.
#[derive(Debug, Default)]
pub struct Receiver {
    session: Option<Session>,
}

#[derive(Debug)]
struct Session {
    next_token: u64,
    /// The keys that the previous batch has rejected. Its reply may have been lost.
    rejected: Option<Vec<u8>>,
}

impl Receiver {
    /// The reply to a request, whose map the leader has merged.
    pub fn answer(&mut self, leader: &mut impl Leader, request: Request) -> Reply {
        self.try_answer(leader, request).unwrap_or_else(|error| match error {
            CopyError::Interrupted(reason) => Reply::Refused(reason),
            CopyError::Outdated(reason) => Reply::Restart(reason),
        })
    }

    fn try_answer(
        &mut self,
        leader: &mut impl Leader,
        request: Request,
    ) -> Result<Reply, CopyError> {
        let ahead_ms = i128::from(leader.clock_ms()) - i128::from(request.clock_ms);
        let mut record = leader.record()?;
        if record.id != request.to {
            return Err(format!("its leader belongs to group {}", record.id).into());
        }
        match request.question {
            // Moves that were planned at once may wait for each other. One of them goes to a lower ID.
            Question::Begin(Incoming { source, .. })
                if record.is_closed || record.outgoing.is_some() && record.id < source =>
            {
                Ok(Reply::Declined)
            }
            Question::Begin(incoming) if record.has_abandoned(&incoming) => Ok(Reply::Declined),
            Question::Begin(incoming) => {
                let has_data = record.incoming.as_ref() == Some(&incoming);
                check_clock(ahead_ms, MAX_CLOCK_DIFFERENCE_MS, has_data)?;
                leader.commit(MoveChange::Accept(incoming.clone()))?;
                self.session = None;
                let (checkpoint, token) = (leader.open_target(&incoming)?, leader.random());
                self.session = Some(Session { next_token: token, rejected: None });
                Ok(Reply::Begun { token, checkpoint, follows_flushes: true })
            }
            Question::Batch { token, is_last, data, wanted_bytes } => {
                check_clock(ahead_ms, MAX_BATCH_AGE_MS, true)?;
                let rejected = self.apply(leader, token, &data)?;
                if !is_last || !rejected.is_empty() {
                    // Without clients, the only commits to yield to are the move's own.
                    let has_clients = leader.has_clients();
                    let granted_bytes = match has_clients && wanted_bytes > 0 {
                        true => leader.pace(wanted_bytes as usize) as u64,
                        false => 0,
                    };
                    return Ok(Reply::Applied { rejected, has_clients, granted_bytes });
                }
                let feed_cursor = leader.seal()?;
                if let Some(incoming) = record.incoming.as_ref().filter(|_| !record.is_sealed) {
                    record = leader.commit(MoveChange::Seal(incoming.id))?;
                }
                let Record { epoch, handovers, slots, .. } = record;
                Ok(Reply::Sealed(Seal { epoch, handovers, slots, feed_cursor }))
            }
            Question::Conclude => Ok(Reply::Epoch(record.epoch)),
            Question::Inquire(id) => {
                let is_current = record.outgoing.is_some_and(|outgoing| outgoing.id == id);
                if !is_current {
                    // The target is about to delete the keys.
                    leader.confirm()?;
                }
                Ok(Reply::IsCurrent(is_current))
            }
        }
    }

    fn apply(
        &mut self,
        leader: &mut impl Leader,
        token: u64,
        data: &[u8],
    ) -> Result<Vec<u8>, CopyError> {
        let next_token = token.wrapping_add(1);
        if let Some(Session { rejected: Some(rejected), .. }) =
            self.session.as_ref().filter(|session| session.next_token == next_token)
        {
            return Ok(rejected.clone());
        }
        // A batch that fails may be partly applied, so the session ends with it.
        let current = self.session.take_if(|session| session.next_token == token);
        current.ok_or_else(|| "its leader has changed".to_owned())?;
        let rejected = leader.apply(data)?;
        self.session = Some(Session { next_token, rejected: Some(rejected.clone()) });
        Ok(rejected)
    }
}

/// A clock that is ahead may have expired some of the keys that the target has received.
fn check_clock(ahead_ms: i128, max_ms: u64, has_data: bool) -> Result<(), CopyError> {
    if ahead_ms.abs() <= i128::from(max_ms) {
        return Ok(());
    }
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let reason = format!("its clock is {} s {direction} the source's", ahead_ms.abs() / 1000);
    Err(if has_data && ahead_ms > 0 { CopyError::Outdated(reason) } else { reason.into() })
}
