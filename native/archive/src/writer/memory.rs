//! The workers' memory, which comes from the store's budget.

use std::sync::Arc;

use ferric_engine::Engine;
use ferric_engine::account::{Account, Charge, Purpose};
use ferric_engine::history::{LogError, LogPosition};

use super::shared::Shared;
use crate::Result;

/// Data exists once as it is, and once compressed.
pub(super) const COPIES: u64 = 2;
/// The charge for frames is a multiple of this, so that most of them leave the account alone.
const STEP_BYTES: u64 = 256 << 10;

/// Memory that is charged until this is dropped. It does not keep the engine in memory.
pub(super) struct Memory {
    account: Arc<Account>,
    charge: Charge,
}

impl Memory {
    pub(super) fn new(engine: &Engine) -> Memory {
        Memory { account: Arc::clone(engine.account()), charge: Charge::new(Purpose::Transfers) }
    }

    /// The size of a part of a snapshot.
    pub(super) fn part_bytes(&self) -> u64 {
        self.account.buffer_bytes()
    }

    /// Waits until the worker may hold `bytes` in all. A denial is an error like any other.
    pub(super) fn reserve(&mut self, shared: &Shared, bytes: u64) -> Result<()> {
        let reserved =
            self.charge.reserve(&self.account, bytes, &|| shared.state.lock().is_stopping);
        Ok(reserved.map_err(std::io::Error::from)?)
    }

    /// Releases all but `bytes`.
    pub(super) fn keep(&mut self, bytes: usize) {
        self.charge.set(&self.account, bytes as u64);
    }

    /// [`Engine::read_log`], with memory for the frames and their compressed form.
    pub(super) fn read_log(
        &mut self,
        engine: &Engine,
        from: LogPosition,
        max_bytes: usize,
        out: &mut Vec<u8>,
    ) -> std::result::Result<LogPosition, LogError> {
        let mut reserved = Ok(());
        let to = engine.read_log_within(from, max_bytes, out, &mut |len| {
            let bytes = (COPIES * len).next_multiple_of(STEP_BYTES);
            reserved = self.charge.reserve(&self.account, bytes, &|| engine.is_closed());
            reserved.is_ok()
        })?;
        match reserved {
            Err(error) if to == from => Err(LogError::Io(error.into())),
            _ => Ok(to),
        }
    }
}

/// Bytes of frames at which a chunk is full.
pub(super) fn chunk_bytes(shared: &Shared, engine: &Engine) -> usize {
    shared.settings.chunk_bytes.min(engine.account().buffer_bytes() as usize)
}
