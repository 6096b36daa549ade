//! Streams a whole collection that can only be read by cursor.
//!
//! A step of a scan cannot be interrupted, and its elements may have any size. If a part fills up
//! during a step, the next part repeats the step and skips what was written. The value is a
//! snapshot, so the step gives the same elements again.

use ferric_resp::Encoder;

use super::Part;
use crate::fault::{Fault, Outcome};

/// A step covers about this many bytes of the value, and at most this many elements.
const STEP_BYTES: u64 = 256 << 10;
const MAX_STEP_ELEMENTS: u64 = 4096;
/// Maximum steps per part. It bounds the work where the reply omits most bytes, as that of HKEYS.
const MAX_STEPS: usize = 64;

/// How far a scan has got.
pub(crate) struct ScanPosition {
    /// The cursor of the current step; `None` after the last one.
    cursor: Option<u64>,
    /// Elements of that step that are written.
    written: usize,
}

/// Takes the elements of one step.
pub(crate) struct Step<'s, 'p> {
    part: &'s mut Part<'p>,
    written: &'s mut usize,
    visited: usize,
}

impl Step<'_, '_> {
    /// Adds the element that `write` encodes, if it belongs to this part.
    #[inline]
    pub(crate) fn put(&mut self, write: impl FnOnce(&mut Encoder)) {
        if self.visited == *self.written && !self.part.is_full() {
            let _ = self.part.put(write);
            *self.written += 1;
        }
        self.visited += 1;
    }
}

impl ScanPosition {
    /// The beginning of a scan.
    pub(crate) const START: ScanPosition = ScanPosition { cursor: Some(0), written: 0 };

    /// Fills a part. `scan` takes a cursor and a count, and returns the next cursor, 0 at the end.
    ///
    /// # Errors
    /// Those of `scan`.
    pub(crate) fn write(
        &mut self,
        part: &mut Part<'_>,
        mut scan: impl FnMut(u64, usize, &mut Step<'_, '_>) -> Result<u64, Fault>,
    ) -> Outcome {
        let count = part.elements_in(STEP_BYTES).clamp(1, MAX_STEP_ELEMENTS) as usize;
        for _ in 0..MAX_STEPS {
            let Some(cursor) = self.cursor.filter(|_| !part.is_full()) else { return Ok(()) };
            let mut step = Step { part, written: &mut self.written, visited: 0 };
            let next = scan(cursor, count, &mut step)?;
            if step.visited == self.written {
                *self = ScanPosition { cursor: (next != 0).then_some(next), written: 0 };
            }
        }
        part.close();
        Ok(())
    }
}
