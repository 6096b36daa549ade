//! Epochs: a writer's claim to a timeline. Only the newest may delete anything.

use super::Folder;
use super::chunk::WRITER_MASK;
use super::codec::{Decoder, Encoder};
use crate::error::optional;
use crate::{Error, Result};

const MAGIC: &[u8; 8] = b"FRCAEPOC";
const FOLDER: &str = "epochs";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Epoch {
    /// Consecutive, from 1.
    pub number: u64,
    pub claimed_ms: u64,
    /// Distinguishes a writer's own claim from another writer's after a lost reply.
    nonce: u64,
    /// The cluster node, or empty.
    pub writer: String,
}

impl Epoch {
    /// Identifies the claim, among those of all archives. It is not 0.
    pub(crate) fn writer_id(&self) -> u64 {
        (self.nonce & WRITER_MASK).max(1)
    }
}

impl Folder {
    pub(crate) fn epoch_name(&self, number: u64) -> String {
        self.name(FOLDER, [number])
    }

    pub(crate) fn epoch(&self, number: u64) -> Result<Epoch> {
        let name = self.epoch_name(number);
        let object = self.bucket.get(&name)?;
        let mut input = Decoder::new(&name, MAGIC, &object)?;
        let (claimed_ms, nonce) = (input.number()?, input.number()?);
        let writer = String::from_utf8_lossy(input.bytes()?).into_owned();
        Ok(Epoch { number, claimed_ms, nonce, writer })
    }

    /// The number of the newest epoch, or 0.
    pub(crate) fn newest_epoch(&self) -> Result<u64> {
        Ok(self.list::<1>(FOLDER, None, usize::MAX)?.last().map_or(0, |([number], _)| *number))
    }

    /// `None` if the epoch is missing or corrupt. Only the writer's name and the time are lost
    /// then.
    pub(crate) fn intact_epoch(&self, number: u64) -> Result<Option<Epoch>> {
        match self.epoch(number) {
            Err(error) if error.is_loss() => Ok(None),
            epoch => epoch.map(Some),
        }
    }

    /// Creates the epoch after `newest`.
    ///
    /// # Errors
    /// [`Error::Superseded`] if another writer has created it first.
    pub(crate) fn claim(&self, newest: u64, writer: &str, now_ms: u64) -> Result<Epoch> {
        let (number, nonce) = (newest + 1, fastrand::u64(..));
        let object = Encoder::new(MAGIC).numbers([now_ms, nonce]).bytes(writer.as_bytes()).finish();
        let epoch = Epoch { number, claimed_ms: now_ms, nonce, writer: writer.to_owned() };
        if !self.create(&self.epoch_name(number), object)? {
            self.confirm(&epoch)?;
        }
        Ok(epoch)
    }

    /// Checks that `epoch` is still there, and is the newest.
    pub(crate) fn confirm(&self, epoch: &Epoch) -> Result<()> {
        let is_own = self.intact_epoch(epoch.number)?.is_some_and(|found| found == *epoch);
        let next = self.bucket.head(&self.epoch_name(epoch.number + 1));
        match optional(next.map_err(Error::from))? {
            None if is_own => Ok(()),
            _ => Err(Error::Superseded),
        }
    }
}
