//! Receiving frames from the leader.

use std::collections::VecDeque;

use smallvec::SmallVec;

use crate::engine::Engine;
use crate::format::error::ReceiveError;
use crate::format::record::frame;
use crate::log::Received;
use crate::log::expiry_mark::{self, RESET};
use crate::maintenance::sweep::reset_horizon;
use crate::store::access::{Hint, Key};
use crate::store::core::LOG_TIME_UNIT_MS;

/// Number of records that are looked up ahead, so that their cache misses overlap.
const PREFETCH_RECORDS: usize = 16;

/// Frames that are being written: those that were accepted, and why the rest were not.
struct Batch<B> {
    frames: B,
    received: Vec<Received>,
    outcome: Result<(), ReceiveError>,
}

impl Engine {
    /// Accepts consecutive whole frames as [`Engine::read_frame`] returns them. They are on disk
    /// when the `Agreement` is notified, and readable when this returns. That may take long,
    /// because the records that they replace are read from disk.
    ///
    /// # Errors
    /// See [`ReceiveError`].
    pub fn receive(&self, frames: &[u8]) -> Result<(), ReceiveError> {
        self.receive_batches(frames, || None).map_err(|(error, _)| error)
    }

    /// [`Engine::receive`] for `first`. On a slow disk, it asks for `more` while frames are being
    /// written, and writes those at the same time. It returns when no batch is left in flight.
    ///
    /// # Errors
    /// With the batch at which it has stopped. All earlier ones are readable.
    pub fn receive_batches<B: AsRef<[u8]>>(
        &self,
        first: B,
        mut more: impl FnMut() -> Option<B>,
    ) -> Result<(), (ReceiveError, B)> {
        let start = |frames: B| {
            let started = self.with_committer(|committer| committer.receive(frames.as_ref()));
            let (received, outcome) =
                started.unwrap_or((Vec::new(), Err(ReceiveError::NotFollowing)));
            Batch { frames, received, outcome }
        };
        let mut batches = VecDeque::from([start(first)]);
        while let Some(oldest) = batches.pop_front() {
            let last = oldest.received.last().map_or(0, |it| it.at.number);
            let is_whole = batches.back().unwrap_or(&oldest).outcome.is_ok();
            let is_written = self.with_committer(|committer| {
                // One more than the leader has in flight, since its frames arrive unevenly.
                let depth = committer.depth();
                committer.finish_received(last, is_whole && depth > 1 && batches.len() < depth)
            });
            match is_written.unwrap_or(Err(ReceiveError::NotFollowing)) {
                Ok(true) => self.enter_batch(oldest)?,
                Ok(false) => {
                    batches.push_front(oldest);
                    batches.extend(more().map(start));
                }
                Err(error) => return Err((error, oldest.frames)),
            }
        }
        Ok(())
    }

    fn enter_batch<B: AsRef<[u8]>>(&self, batch: Batch<B>) -> Result<(), (ReceiveError, B)> {
        let Batch { frames, received, outcome } = batch;
        let outcome = outcome.map_err(|error| match error {
            ReceiveError::Full { .. } => {
                let taken = received.iter().map(|one| one.at.len as usize).sum();
                ReceiveError::Full { taken }
            }
            error => error,
        });
        self.enter_frames(frames.as_ref(), &received).and(outcome).map_err(|error| (error, frames))
    }

    /// Indexes the records of frames that have been written.
    fn enter_frames(&self, mut frames: &[u8], received: &[Received]) -> Result<(), ReceiveError> {
        let core = self.core();
        for Received { at, records, mark, written_ms, holds_expiry } in received {
            core.log.expiry_holds.follow(*holds_expiry);
            // A leader that has restarted, or is of an earlier release, logs no reset.
            if (1..=core.expiry.marks().horizon_ms().saturating_sub(LOG_TIME_UNIT_MS))
                .contains(written_ms)
            {
                reset_horizon(core);
            }
            let mut records = frame::records(frames, at.address, *records);
            let mut access = self.enter(*written_ms);
            access.set_caller_syncs(true);
            let large =
                records.clone().next().and_then(|(_, it)| access.large_space(it.header.space));
            loop {
                let key_of = |bytes| access.key(large.unwrap_or(0), core.shard_of(bytes), bytes);
                let keys: SmallVec<[Key<'_>; PREFETCH_RECORDS]> =
                    records.clone().take(PREFETCH_RECORDS).map(|(_, it)| key_of(it.key)).collect();
                if keys.is_empty() {
                    break;
                }
                if large.is_some() {
                    let hints: SmallVec<[Hint; PREFETCH_RECORDS]> =
                        keys.iter().map(|it| (*it).into()).collect();
                    access.warm_up(&hints);
                }
                for key in keys {
                    let Some((address, record)) = records.next() else { break };
                    match expiry_mark::time_of(&record.header, record.key) {
                        Some(RESET) => {
                            access.keep_locked(false);
                            reset_horizon(core);
                        }
                        Some(before_ms) => core.expiry.marks().receive(before_ms, address),
                        None => {}
                    }
                    core.log.expiry_holds.note_record(&record.header, record.key);
                    access.keep_locked(true);
                    let entered = access.enter_record((address, &record), key, &records);
                    entered.map_err(|error| ReceiveError::Damaged(error.to_string()))?;
                }
            }
            drop(access);
            core.time.follow(*written_ms);
            // Must come last: a checkpoint that begins after this frame must include its records.
            core.log.entered(*mark, core.time.now_ms());
            frames = &frames[at.len as usize..];
        }
        Ok(())
    }
}
