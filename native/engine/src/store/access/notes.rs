//! Lets a caller log [notes](crate::log::notes) with its writes.

use super::Access;
use crate::base::sync::pause;
use crate::format::error::WriteError;
use crate::log::notes::{FrameHold, NOTE};
use crate::log::{Tier, Write};

/// The note that is appended together with a write.
pub type Label = [u8; 24];

#[derive(Default)]
pub(super) struct Notes<'e> {
    /// For the next write, which therefore cannot change a record in place.
    pub(super) label: Option<Label>,
    hold: Option<FrameHold<'e>>,
}

impl Access<'_> {
    /// Sets the label of the next write, and returns the previous one unless a write has taken it.
    /// That write holds its frame open, and so delays all commits, until [`Access::release_frame`].
    pub fn replace_label(&mut self, label: Option<Label>) -> Option<Label> {
        std::mem::replace(&mut self.notes.label, label)
    }

    /// Waits while the open frame is about to end. Call it between commands, without a hold and
    /// before setting a label. Otherwise the holds of many threads could overlap for ever.
    pub fn let_frame_end(&mut self) {
        let log = &self.core.log;
        if log.is_frame_ending() {
            self.keep_locked(false);
            (0..).take_while(|_| log.is_frame_ending()).for_each(pause);
        }
    }

    /// Whether a write with a label holds its frame open.
    #[inline]
    pub fn holds_frame(&self) -> bool {
        self.notes.hold.is_some()
    }

    /// Whether that frame should be released before any further command.
    pub fn should_release_frame(&self) -> bool {
        self.notes.hold.as_ref().is_some_and(FrameHold::is_due)
    }

    /// Appends a note that consists of two parts. False if no frame is held, or the log refuses it.
    pub fn append_note(&mut self, parts: [&[u8]; 2]) -> bool {
        self.notes.hold.as_ref().is_some_and(|hold| hold.append_note(parts, &self.guard).is_ok())
    }

    /// Lets the held frame be committed.
    pub fn release_frame(&mut self) {
        self.notes.hold = None;
    }

    /// The bytes that the next write's label takes in the log.
    pub(super) fn label_len(&self) -> u64 {
        self.notes.label.map_or(0, |label| Write { lead: &label, ..NOTE }.total_len())
    }

    /// Appends a batch, after the label if there is one. The writer's shard must be locked.
    #[inline]
    pub(super) fn append(
        &mut self,
        writer: (u16, Tier),
        writes: &[Write<'_>],
        mut placed: impl FnMut(u64),
    ) -> Result<(), WriteError> {
        self.pass_if_paced(writer.1, writes);
        match self.notes.label {
            None => self.core.log.append_in(writer, writes, &self.guard, |_, at| placed(at)),
            Some(label) => self.append_labeled(&label, writer, writes, &mut placed),
        }
    }

    #[inline(never)]
    fn append_labeled(
        &mut self,
        label: &Label,
        writer: (u16, Tier),
        writes: &[Write<'_>],
        placed: &mut dyn FnMut(u64),
    ) -> Result<(), WriteError> {
        let was_held = self.holds_frame();
        let log = &self.core.log;
        let hold = || log.hold_frame(writer, writes.iter().map(Write::total_len).sum());
        let hold = self.notes.hold.get_or_insert_with(hold);
        let outcome = hold.append_labeled(label, writer, writes, &self.guard, placed);
        match outcome {
            Ok(()) => self.notes.label = None,
            Err(_) if was_held => {}
            Err(_) => self.release_frame(),
        }
        outcome
    }
}
