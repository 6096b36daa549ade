//! Receiving frames from the leader.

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

impl Engine {
    /// Accepts consecutive whole frames as [`Engine::read_frame`] returns them. They are on disk
    /// when the `Agreement` is notified, and readable when this returns. That may take long,
    /// because the records that they replace are read from disk.
    ///
    /// # Errors
    /// See [`ReceiveError`].
    pub fn receive(&self, frames: &[u8]) -> Result<(), ReceiveError> {
        let received = self.with_committer(|committer| committer.receive(frames));
        let (received, outcome) = received.ok_or(ReceiveError::NotFollowing)?;
        self.enter_frames(frames, &received)?;
        outcome.map_err(|error| match error {
            ReceiveError::Full { .. } => {
                let taken = received.iter().map(|one| one.at.len as usize).sum();
                ReceiveError::Full { taken }
            }
            error => error,
        })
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
