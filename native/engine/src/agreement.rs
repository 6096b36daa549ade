//! What a store that shares its log tells whoever brings the stores to agree.

use crate::Lsn;
use crate::history::Timeline;
use crate::record::frame::Frame;

/// A frame of the log: what one group commit writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameAt {
    /// Consecutive, from 1.
    pub number: u64,
    /// The incarnation of the log that it was written in.
    pub incarnation: u32,
    /// Where it begins.
    pub address: Lsn,
    /// Its length, without the padding behind it.
    pub len: u64,
}

impl FrameAt {
    pub(crate) fn of(frame: &Frame) -> FrameAt {
        let Frame { number, incarnation, address, .. } = *frame;
        FrameAt { number, incarnation, address, len: frame.len }
    }
}

/// Finds out which frames most of the stores have that share a log, and tells [`Engine::agree`].
///
/// [`Engine::agree`]: crate::Engine::agree
pub trait Agreement: Send + Sync + 'static {
    /// The store is about to write a frame of its own. It can be read by now, see [`Engine::read_frame`].
    ///
    /// [`Engine::read_frame`]: crate::Engine::read_frame
    fn sealed(&self, frame: FrameAt);

    /// The store's disk has all frames up to this number, which is of this incarnation.
    fn written(&self, number: u64, incarnation: u32);

    /// Whether no store of this log can go back to a program that reads only format 4. Asked when
    /// the store is opened, and before each frame that it writes until the answer is true.
    fn is_finalized(&self) -> bool {
        false
    }

    /// The history that all stores of this log continue. Asked when the store is opened.
    fn timeline(&self) -> Timeline {
        Timeline::default()
    }

    /// Whether replies wait until a majority has confirmed that this store still leads.
    fn confirms_reads(&self) -> bool {
        false
    }

    /// Replies have begun to wait for that: see [`Engine::take_unconfirmed`].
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
    /// Number and incarnation of the frame before the first one in `frames`; zeros if there is none.
    pub before: (u64, u32),
    /// All frames behind that.
    pub frames: Vec<FrameAt>,
    /// The store knows that most stores have the frames up to this number.
    pub agreed: u64,
}
