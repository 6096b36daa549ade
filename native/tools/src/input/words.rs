//! Reads stored commands: RESP, or one inline command per line.

use std::io::{BufRead, BufReader, Read};

use ferric_rdb::{Error, MAX_STRING};

/// Bytes that are allocated for an argument before any of its data has been read.
const INITIAL_ARG_BYTES: usize = 64 << 10;

/// The longest line of an append-only file (a comment or a length), and the longest inline command.
const MAX_LINE_BYTES: usize = 1024;
const MAX_INLINE_BYTES: usize = 64 << 20;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(crate) const MALFORMED: Error = Error::Malformed("expected a command in RESP format");

/// A command's name and arguments.
pub(crate) type Args = Vec<Vec<u8>>;

/// Reads commands.
pub(crate) struct Reader<R> {
    input: R,
    /// Bytes read so far, and the number of inline lines.
    pub position: u64,
    pub lines: u64,
    /// Whether inline commands are accepted.
    typed: bool,
    /// The byte that ends an inline command. Known after the first line.
    line_end: Option<u8>,
}

impl<R> Reader<BufReader<R>> {
    /// Whether reading the next command may have to wait for input.
    pub(crate) fn is_drained(&self) -> bool {
        self.input.buffer().is_empty()
    }
}

impl<R: BufRead> Reader<R> {
    pub(crate) fn new(input: R, position: u64, typed: bool) -> Reader<R> {
        Reader { input, position, lines: 0, typed, line_end: None }
    }

    /// Whether lines may be plain text.
    pub(crate) fn is_typed(&self) -> bool {
        self.typed
    }

    /// The next command; `None` at the end.
    pub(crate) fn command(&mut self) -> Result<Option<Args>, Error> {
        loop {
            let first = match self.input.fill_buf()? {
                [] => return Ok(None),
                [first, ..] => *first,
            };
            if self.typed && first != b'*' {
                let line = self.typed_line()?;
                if line.is_empty() || line.starts_with(b"#") {
                    continue;
                }
                // A line with unbalanced quotes yields an empty command.
                return Ok(Some(ferric_resp::words(&line).unwrap_or_default()));
            }
            let head = self.line()?;
            // A comment, such as a timestamp.
            if head.starts_with(b"#") {
                continue;
            }
            return match number(&head, b'*', i32::MAX as u64)? {
                0 => Err(MALFORMED),
                count => (0..count).map(|_| self.word()).collect::<Result<_, _>>().map(Some),
            };
        }
    }

    /// Reads an inline line and trims it. The last line needs no terminator.
    fn typed_line(&mut self) -> Result<Vec<u8>, Error> {
        let mut line = Vec::new();
        let used = match self.line_end {
            Some(end) => {
                self.input.by_ref().take(MAX_INLINE_BYTES as u64).read_until(end, &mut line)?
            }
            None => self.first_line(&mut line)?,
        };
        self.position += used as u64;
        self.lines += 1;
        if used >= MAX_INLINE_BYTES {
            return Err(Error::Malformed("a line is longer than 64 MiB"));
        }
        // Files that were concatenated have a byte order mark each.
        Ok(line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line).trim_ascii().to_vec())
    }

    /// Reads the first line, and learns from it whether lines end with CR alone.
    fn first_line(&mut self, line: &mut Vec<u8>) -> Result<usize, Error> {
        while line.len() < MAX_INLINE_BYTES {
            let Some(&byte) = self.input.fill_buf()?.first() else { break };
            let ended = line.last() == Some(&b'\r') && !matches!(byte, b'\n' | b'\r');
            if ended && (line.starts_with(b"#") || ferric_resp::words(line).is_ok()) {
                self.line_end = Some(b'\r');
                break;
            }
            self.input.consume(1);
            line.push(byte);
            if byte == b'\n' {
                self.line_end = Some(b'\n');
                break;
            }
        }
        Ok(line.len())
    }

    /// Reads a RESP line, without its CRLF.
    fn line(&mut self) -> Result<Vec<u8>, Error> {
        let mut line = Vec::new();
        loop {
            let buffer = self.input.fill_buf()?;
            let end = buffer.iter().position(|byte| *byte == b'\n');
            let used = end.map_or(buffer.len(), |at| at + 1);
            if used == 0 {
                return Err(Error::Truncated);
            }
            line.extend_from_slice(&buffer[..used]);
            self.input.consume(used);
            self.position += used as u64;
            if line.len() > MAX_LINE_BYTES {
                return Err(MALFORMED);
            }
            if end.is_some() {
                line.pop();
                return line.strip_suffix(b"\r").map(<[u8]>::to_vec).ok_or(MALFORMED);
            }
        }
    }

    /// Reads a bulk string. The buffer grows as the bytes arrive, since the declared length is
    /// untrusted.
    fn word(&mut self) -> Result<Vec<u8>, Error> {
        let head = self.line()?;
        let mut left = number(&head, b'$', MAX_STRING)? as usize;
        let mut word = Vec::new();
        while left > 0 {
            let (start, part) = (word.len(), left.min(word.len().max(INITIAL_ARG_BYTES)));
            word.resize(start + part, 0);
            self.input.read_exact(&mut word[start..])?;
            self.position += part as u64;
            left -= part;
        }
        let mut end = [0; 2];
        self.input.read_exact(&mut end)?;
        self.position += 2;
        if end == *b"\r\n" { Ok(word) } else { Err(MALFORMED) }
    }
}

/// Parses the number after the type byte `mark`.
fn number(line: &[u8], mark: u8, limit: u64) -> Result<u64, Error> {
    let digits = line.strip_prefix(&[mark]).and_then(|digits| str::from_utf8(digits).ok());
    let number = digits.and_then(|digits| digits.parse().ok());
    number.filter(|number| *number <= limit).ok_or(MALFORMED)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(bytes: &[u8], typed: bool) -> (Vec<String>, Option<Error>) {
        let mut reader = Reader::new(bytes, 0, typed);
        let mut found = Vec::new();
        loop {
            match reader.command() {
                Ok(Some(words)) => found.push(words.join(&b' ').escape_ascii().to_string()),
                Ok(None) => {
                    assert_eq!(reader.position, bytes.len() as u64);
                    return (found, None);
                }
                Err(error) => return (found, Some(error)),
            }
        }
    }

    #[test]
    fn comments_are_skipped_and_truncation_is_detected() {
        let bytes = b"#TS:1700000000\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*1\r\n$0\r\n\r\n";
        let (found, error) = commands(bytes, false);
        assert_eq!(found, ["SELECT 0", ""]);
        assert!(error.is_none());
        for len in 1..bytes.len() {
            let (found, error) = commands(&bytes[..len], false);
            assert!(found.len() <= 1);
            // Input that ends between two commands, or after a comment, is not truncated.
            assert!(matches!(error, Some(Error::Truncated)) || [16, 39].contains(&len), "{len}");
        }
    }

    #[test]
    fn inline_commands_are_parsed() {
        let text = b"# greetings\r\n\r\n  SET a \"b c\\x41\" \r\nset 'd e' f\n*1\r\n$4\r\nPING\r\nSET \"a\nGET x";
        let (found, error) = commands(text, true);
        assert_eq!(found, ["SET a b cA", "set d e f", "PING", "", "GET x"]);
        assert!(error.is_none());
    }

    #[test]
    fn any_line_end_separates_commands() {
        for end in ["\n", "\r\n", "\r", "\r\r\n", "\n\u{feff}"] {
            let text = ["SET a 'x\ry'", "", "# no", "RPUSH l 1", "RPUSH l 2"].join(end);
            let (found, error) = commands(text.as_bytes(), true);
            assert_eq!(found, ["SET a x\\ry", "RPUSH l 1", "RPUSH l 2"], "{end:?}");
            assert!(error.is_none());
        }
    }

    #[test]
    #[ignore = "slow"]
    fn more_arguments_than_redis_6_allows_are_read() {
        let count = (1 << 20) + 1;
        let bytes = [format!("*{count}\r\n").into_bytes(), b"$1\r\na\r\n".repeat(count)].concat();
        let words =
            Reader::new(&bytes[..], 0, false).command().expect("intact").expect("a command");
        assert_eq!(words.len(), count);
    }

    #[test]
    fn malformed_commands_are_refused() {
        for bytes in [
            &b"SET a b\r\n"[..],
            b"*0\r\n",
            b"*-1\r\n",
            b"*1\n$1\na\n",
            b"*1\r\n$1\r\nab\r\n",
            b"*1\r\n:1\r\n",
            b"*99999999999\r\n",
            b"*1\r\n$999999999999\r\n",
            &[b'#'; 2000],
        ] {
            let (found, error) = commands(bytes, false);
            assert!(found.is_empty() && matches!(error, Some(Error::Malformed(_))), "{bytes:?}");
        }
    }
}
