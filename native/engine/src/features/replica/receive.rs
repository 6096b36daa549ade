//! Receiving frames from the leader.

use std::collections::VecDeque;

use super::indexing::enter_frames;
use crate::engine::Engine;
use crate::format::error::ReceiveError;
use crate::log::Received;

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
        let log = &self.core().log;
        log.wait_for_memory(first.as_ref().len() as u64);
        let mut batches = VecDeque::from([start(first)]);
        while let Some(oldest) = batches.pop_front() {
            let last = oldest.received.last().map_or(0, |it| it.at.number);
            let is_whole = batches.back().unwrap_or(&oldest).outcome.is_ok();
            let takes_more = is_whole && !log.lacks_memory();
            let is_written = self.with_committer(|committer| {
                // One more than the leader has in flight, since its frames arrive unevenly.
                let depth = committer.depth();
                committer.finish_received(last, takes_more && depth > 1 && batches.len() < depth)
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
        let entered =
            enter_frames(self.core(), &mut self.indexing.lock(), frames.as_ref(), &received);
        entered.and(outcome).map_err(|error| (error, frames))
    }
}
