//! The interface between a store with a replicated log and its replication layer.

use crate::Lsn;
use crate::format::record::frame::Frame;
use crate::format::timeline::Timeline;
use crate::format::version::Format;

/// A frame of the log: what one group commit writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameInfo {
    /// Consecutive, from 1.
    pub number: u64,
    /// The term in which the frame was written.
    pub term: u32,
    /// The log address at which the frame begins.
    pub address: Lsn,
    /// Length in bytes, without the trailing padding.
    pub len: u64,
}

impl FrameInfo {
    pub(crate) fn of(frame: &Frame) -> FrameInfo {
        let Frame { number, term, address, .. } = *frame;
        FrameInfo { number, term, address, len: frame.len }
    }
}

/// Tracks which frames a majority of the log's stores has synced, and reports them to
/// [`Engine::commit`].
///
/// [`Engine::commit`]: crate::Engine::commit
pub trait Replication: Send + Sync + 'static {
    /// Called before the store writes a frame of its own. The frame is already readable; see
    /// [`Engine::read_frame`].
    ///
    /// [`Engine::read_frame`]: crate::Engine::read_frame
    fn sealed(&self, frame: FrameInfo);

    /// Called when all frames up to `number` are on the store's disk. `term` is the term of
    /// that frame.
    fn written(&self, number: u64, term: u32);

    /// The newest format that every program which may open a store of this log can read. Asked
    /// when the store is opened, and before each frame that it writes.
    fn format(&self) -> Format {
        Format::V4
    }

    /// The history that all stores of this log continue. Asked when the store is opened.
    fn timeline(&self) -> Timeline {
        Timeline::default()
    }

    /// Whether replies wait until a majority has confirmed that this store still leads.
    fn confirms_reads(&self) -> bool {
        false
    }

    /// Called when replies have begun to wait for leadership confirmation; see
    /// [`Engine::take_unconfirmed`].
    ///
    /// [`Engine::take_unconfirmed`]: crate::Engine::take_unconfirmed
    fn confirmation_wanted(&self) {}

    /// A read barrier has been requested: see [`Engine::take_barrier`].
    ///
    /// [`Engine::take_barrier`]: crate::Engine::take_barrier
    fn barrier_wanted(&self) {}
}

/// The end of a store's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// Number and term of the frame before the first one in `frames`; zeros if there is none.
    pub before: (u64, u32),
    /// All frames after `before`.
    pub frames: Vec<FrameInfo>,
    /// The highest frame number that the store knows a majority to have.
    pub committed: u64,
}
