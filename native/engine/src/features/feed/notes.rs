//! Reads the [notes](crate::log::notes) of the committed log.

use super::{FeedError, Kept, Position};
use crate::engine::Engine;
use crate::format::record::frame::Term;
use crate::format::spaces::SpaceTable;
use crate::format::timeline::LogPosition;
use crate::log::notes::is_note;

impl Engine {
    /// Visits all labels and notes that are committed after a boundary. Waits for the disk.
    ///
    /// # Errors
    /// See [`FeedError`].
    pub fn read_notes(
        &self,
        from: LogPosition,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), FeedError> {
        let position = Position {
            number: from.frame.checked_sub(1).ok_or(FeedError::Diverged)?,
            address: from.address,
            len: 0,
            term: Term::default(),
            digest: 0,
            offset: 0,
            part: 0,
            spaces: SpaceTable::first(0),
        };
        let mut reader = self.read_changes(position, None, true)?;
        reader.kept = Kept::Notes;
        while reader.enter_next_frame()? {
            while !reader.position.is_at_frame_end() {
                let header = reader.read_record()?;
                reader.position.offset += header.total_len();
                let (key, value) = reader.record.split_at(header.key_len as usize);
                if is_note(&header, key) {
                    visit(value);
                }
            }
        }
        Ok(())
    }
}
