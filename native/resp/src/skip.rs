//! Passes over the rest of a command that is refused before it has arrived, without keeping it.

use crate::error::ProtocolError;
use crate::limits::Limits;
use crate::multibulk::{Outcome, Progress, long_bulk_header};

/// The rest of an incomplete command. See [`Decoder::abandon`](crate::Decoder::abandon).
#[derive(Debug)]
pub struct Skip {
    /// What is left of the current argument, with its line end.
    bytes: usize,
    /// The arguments after it.
    args: usize,
    /// The start of the next length line, at most [`Limits::max_inline`], and its parser's state.
    line: Vec<u8>,
    progress: Progress,
}

impl Skip {
    /// `received` is the start of the command, which has been parsed up to `progress`.
    pub(crate) fn new(received: &[u8], progress: &Progress) -> Skip {
        Skip {
            bytes: progress.announced().saturating_sub(received.len()),
            args: progress.unannounced(),
            line: received.get(progress.announced()..).unwrap_or_default().to_vec(),
            progress: Progress::default(),
        }
    }

    /// Takes the next input. Returns what follows the command, once that has ended.
    ///
    /// # Errors
    /// The client broke the protocol.
    pub fn feed<'b>(
        &mut self,
        mut input: &'b [u8],
        limits: &Limits,
    ) -> Result<Option<&'b [u8]>, ProtocolError> {
        loop {
            let skipped = self.bytes.min(input.len());
            self.bytes -= skipped;
            input = &input[skipped..];
            if self.bytes == 0 && self.args == 0 {
                return Ok(Some(input));
            }
            let Some(byte) = input.split_off_first() else { return Ok(None) };
            self.line.push(*byte);
            match long_bulk_header(&self.line, 0, &mut self.progress, limits) {
                Ok((length, _)) => {
                    self.bytes = length + 2;
                    self.args -= 1;
                    self.line.clear();
                    self.progress = Progress::default();
                }
                Err(Outcome::Failed(error)) => return Err(error),
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Decoder, Step};

    fn abandoned(start: &[u8]) -> Skip {
        let mut decoder = Decoder::new();
        assert!(matches!(decoder.feed(start, &Limits::default()).next(), Step::Incomplete { .. }));
        decoder.abandon().expect("an array has begun")
    }

    #[test]
    fn a_command_is_skipped_exactly_wherever_it_is_cut() {
        let command = b"*4\r\n$3\r\nSET\r\n$0\r\n\r\n$14\r\n*1\r\n$4\r\nPING\r\n\r\n$2\r\nNX\r\n";
        let limits = Limits::default();
        for first in 4..command.len() {
            for second in first..command.len() {
                let mut skip = abandoned(&command[..first]);
                assert_eq!(skip.feed(&command[first..second], &limits), Ok(None));
                let rest = [&command[second..], b"next"].concat();
                assert_eq!(skip.feed(&rest, &limits), Ok(Some(&b"next"[..])));
            }
        }
    }

    #[test]
    fn a_skipped_command_must_follow_the_protocol() {
        let skipped = abandoned(b"*2\r\n$1\r\n").feed(b"a\r\n:1\r\n", &Limits::default());
        assert_eq!(skipped, Err(ProtocolError::ExpectedBulk(b':')));
    }
}
