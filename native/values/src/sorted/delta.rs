//! The logged encoding of a change to a sorted set.
//!
//! A delta is a sequence of steps, each of which begins with an opcode byte:
//!
//! | byte | operands | effect |
//! |---|---|---|
//! | 1 | score, member | adds the member or changes its score |
//! | 2 | member | removes the member |
//! | 3 | first rank, count | removes the entries with these ranks |

use std::ops::Range;

use ferric_engine::Malformed;

use super::packed::{entry_len, put_entry};
use super::score;
use crate::wire::{Reader, put_bytes, put_number};

const SET: u8 = 1;
const REMOVE: u8 = 2;
const REMOVE_RANGE: u8 = 3;

/// A delta under construction.
#[derive(Debug, Default)]
pub struct Delta(Vec<u8>);

impl Delta {
    /// Adds a member or changes its score, which must not be NaN.
    pub fn set(&mut self, score: f64, member: &[u8]) {
        self.0.reserve(1 + entry_len(score, member));
        self.0.push(SET);
        put_entry(&mut self.0, score, member);
    }

    /// Removes a member.
    pub fn remove(&mut self, member: &[u8]) {
        self.0.push(REMOVE);
        put_bytes(&mut self.0, member);
    }

    /// Removes the entries with these ranks, which must exist when the step is applied.
    pub fn remove_range(&mut self, ranks: Range<usize>) {
        self.0.push(REMOVE_RANGE);
        put_number(&mut self.0, ranks.start as u64);
        put_number(&mut self.0, ranks.len() as u64);
    }

    /// Whether the delta has no steps.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }
}

/// A step of a delta.
pub enum Step<'a> {
    /// Adds a member or changes its score.
    Set(f64, &'a [u8]),
    /// Removes a member.
    Remove(&'a [u8]),
    /// Removes the entries with these ranks.
    RemoveRange(Range<usize>),
}

/// Reads the next step.
///
/// # Errors
/// The step is malformed.
pub fn read<'a>(reader: &mut Reader<'a>) -> Result<Step<'a>, Malformed> {
    match reader.byte()? {
        SET => Ok(Step::Set(score::read(reader)?, reader.bytes()?)),
        REMOVE => Ok(Step::Remove(reader.bytes()?)),
        REMOVE_RANGE => {
            let (start, count) = (reader.size()?, reader.size()?);
            Ok(Step::RemoveRange(start..start.checked_add(count).ok_or(Malformed)?))
        }
        _ => Err(Malformed),
    }
}
