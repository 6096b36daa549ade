//! Counting replies in RESP2 without decoding them.

use std::io::{Error, Result};

/// Maximum length of a value's header line, in bytes.
const MAX_LINE_BYTES: usize = 1 << 20;

/// Parser state for a reply stream that may be split at any byte.
#[derive(Default)]
pub struct Replies {
    /// Outstanding values, including array elements.
    awaited: u64,
    /// Remaining bytes of the current bulk string, including its CRLF.
    skip: usize,
    /// The partial header line received so far.
    line: Vec<u8>,
}

impl Replies {
    pub fn are_complete(&self) -> bool {
        self.awaited == 0 && self.skip == 0
    }

    pub fn await_more(&mut self, replies: u32) {
        self.awaited += u64::from(replies);
    }

    /// Consumes received bytes. Fails on an error reply.
    pub fn take(&mut self, mut bytes: &[u8]) -> Result<()> {
        loop {
            let skipped = self.skip.min(bytes.len());
            self.skip -= skipped;
            bytes = &bytes[skipped..];
            let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else {
                self.line.extend_from_slice(bytes);
                return if self.line.len() > MAX_LINE_BYTES {
                    Err(Error::other("the reply is not valid RESP"))
                } else {
                    Ok(())
                };
            };
            let (line, rest) = bytes.split_at(end + 1);
            bytes = rest;
            if self.line.is_empty() {
                self.value(line)?;
            } else {
                self.line.extend_from_slice(line);
                let line = std::mem::take(&mut self.line);
                self.value(&line)?;
            }
        }
    }

    /// Processes a value's header line.
    fn value(&mut self, line: &[u8]) -> Result<()> {
        match line[0] {
            b'+' | b':' => {}
            // A missing value has the length -1.
            b'$' => self.skip = length(line).map_or(0, |length| length + 2),
            b'*' => self.awaited += length(line).unwrap_or_default() as u64,
            _ => {
                return Err(Error::other(format!(
                    "the server replied {}",
                    String::from_utf8_lossy(line).trim_end()
                )));
            }
        }
        let awaited = self.awaited.checked_sub(1);
        self.awaited =
            awaited.ok_or_else(|| Error::other("the command has more than one reply"))?;
        Ok(())
    }
}

fn length(line: &[u8]) -> Option<usize> {
    let digits = line[1..].iter().take_while(|byte| **byte != b'\r');
    digits.into_iter().try_fold(0, |length, digit| match digit {
        b'0'..=b'9' => Some(length * 10 + usize::from(digit - b'0')),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &[u8] =
        b"+OK\r\n$5\r\na\r\nbc\r\n$-1\r\n*2\r\n:1\r\n*1\r\n$0\r\n\r\n*0\r\n$2\r\nab\r\n";

    #[test]
    fn replies_are_counted_wherever_they_are_cut() {
        for first in 0..STREAM.len() {
            for second in first..STREAM.len() {
                let mut replies = Replies::default();
                replies.await_more(6);
                for part in [&STREAM[..first], &STREAM[first..second], &STREAM[second..]] {
                    assert!(!replies.are_complete());
                    replies.take(part).expect("no error");
                }
                assert!(replies.are_complete());
            }
        }
    }

    #[test]
    fn an_error_reply_fails() {
        let mut replies = Replies::default();
        replies.await_more(1);
        assert!(replies.take(b"-ERR no\r\n").is_err());
    }
}
