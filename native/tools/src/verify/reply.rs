//! RESP2 replies in which long strings are hashed as they arrive, so that they take no memory.

use std::io::{self, BufRead, ErrorKind, Read};

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

const MAX_LINE_BYTES: u64 = 64 << 10;
const MAX_DEPTH: usize = 8;

/// The longest strings that are kept, at even and at odd positions of an array.
#[derive(Clone, Copy)]
pub(super) struct Keep(pub [u64; 2]);

impl Keep {
    pub(super) const ALL: Keep = Keep([u64::MAX; 2]);
    pub(super) const NOTHING: Keep = Keep([0; 2]);
    /// Cursors, IDs and numbers.
    pub(super) const SHORT: Keep = Keep([64; 2]);
    /// The names in a list of names and values.
    pub(super) const NAMES: Keep = Keep([u64::MAX, 0]);
}

#[derive(Debug, PartialEq)]
pub(super) enum Reply {
    /// `bytes` is empty if the string was not kept.
    Text {
        hash: u128,
        len: u64,
        bytes: Vec<u8>,
    },
    Integer(i64),
    Null,
    Error(String),
    Array(Vec<Reply>),
}

/// Hashes a sequence, given the hash of its beginning and of its next element.
pub(super) fn chain(first: u128, next: u128) -> u128 {
    xxh3_128([first.to_le_bytes(), next.to_le_bytes()].as_flattened())
}

impl Reply {
    pub(super) fn read(input: &mut impl BufRead, keep: Keep) -> io::Result<Reply> {
        read(input, &mut Vec::new(), keep, (0, 0))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        if let Reply::Text { bytes, .. } = self { bytes } else { &[] }
    }

    pub(super) fn items(&self) -> &[Reply] {
        if let Reply::Array(items) = self { items } else { &[] }
    }

    /// The element at an index of an array.
    pub(super) fn at(&self, index: usize) -> &Reply {
        self.items().get(index).unwrap_or(&Reply::Null)
    }

    /// The value of a name in a list of names and values.
    pub(super) fn field(&self, name: &str) -> &Reply {
        let pair =
            self.items().as_chunks::<2>().0.iter().find(|pair| pair[0].bytes() == name.as_bytes());
        pair.map_or(&Reply::Null, |pair| &pair[1])
    }

    pub(super) fn integer(&self) -> Option<i64> {
        if let Reply::Integer(number) = self { Some(*number) } else { self.parse() }
    }

    pub(super) fn parse<T: std::str::FromStr>(&self) -> Option<T> {
        str::from_utf8(self.bytes()).ok()?.parse().ok()
    }

    pub(super) fn hash(&self) -> u128 {
        match self {
            Reply::Text { hash, .. } => *hash,
            Reply::Integer(number) => chain(1, *number as u128),
            Reply::Null | Reply::Error(_) => 0,
            Reply::Array(items) => items.iter().map(Reply::hash).fold(2, chain),
        }
    }

    /// Bytes of its strings, kept or not.
    pub(super) fn size(&self) -> u64 {
        match self {
            Reply::Text { len, .. } => *len,
            _ => self.items().iter().map(Reply::size).sum(),
        }
    }
}

fn read(
    input: &mut impl BufRead,
    line: &mut Vec<u8>,
    keep: Keep,
    (depth, index): (usize, usize),
) -> io::Result<Reply> {
    line.clear();
    input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', line)?;
    let invalid = || io::Error::other("the reply is not valid RESP2");
    let (kind, text) = match &line[..] {
        [] => return Err(closed()),
        [0x15, 3, ..] => return Err(io::Error::other("the server expects TLS: use rediss://")),
        [kind, text @ .., b'\r', b'\n'] => (*kind, text),
        [.., b'\n'] => return Err(invalid()),
        cut => return Err(if (cut.len() as u64) < MAX_LINE_BYTES { closed() } else { invalid() }),
    };
    let number = str::from_utf8(text).ok().and_then(|digits| digits.parse::<i64>().ok());
    Ok(match (kind, number) {
        (b'+', _) => {
            Reply::Text { hash: xxh3_128(text), len: text.len() as u64, bytes: text.to_vec() }
        }
        (b'-', _) => Reply::Error(String::from_utf8_lossy(text).into_owned()),
        (b':', Some(number)) => Reply::Integer(number),
        (b'$' | b'*', Some(-1)) => Reply::Null,
        (b'$', Some(len @ 0..)) => read_text(input, len as u64, keep.0[index % 2])?,
        (b'*', Some(len @ 0..)) if depth < MAX_DEPTH => {
            let items = (0..len as usize).map(|index| read(input, line, keep, (depth + 1, index)));
            Reply::Array(items.collect::<io::Result<_>>()?)
        }
        _ => return Err(invalid()),
    })
}

fn read_text(input: &mut impl BufRead, len: u64, keep: u64) -> io::Result<Reply> {
    let (mut bytes, mut left) = (Vec::new(), len);
    let mut hasher: Option<Box<Xxh3>> = None;
    let hash = loop {
        let buffer = match input.fill_buf() {
            Ok([]) => return Err(closed()),
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            buffer => buffer?,
        };
        let part = &buffer[..left.min(buffer.len() as u64) as usize];
        if len <= keep {
            bytes.extend_from_slice(part);
        }
        let used = part.len();
        left -= used as u64;
        let hash = if used as u64 == len {
            Some(xxh3_128(part))
        } else {
            let hasher = hasher.get_or_insert_with(|| Box::new(Xxh3::new()));
            hasher.update(part);
            (left == 0).then(|| hasher.digest128())
        };
        input.consume(used);
        if let Some(hash) = hash {
            break hash;
        }
    };
    input.read_exact(&mut [0; 2])?;
    Ok(Reply::Text { hash, len, bytes })
}

fn closed() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_does_not_depend_on_how_the_string_arrives_or_whether_it_is_kept() {
        let bytes = format!("*3\r\n$1000\r\n{}\r\n$0\r\n\r\n:7\r\n", "x".repeat(1000));
        let whole = Reply::read(&mut bytes.as_bytes(), Keep::ALL).expect("a reply");
        let mut input = io::BufReader::with_capacity(7, bytes.as_bytes());
        let pieces = Reply::read(&mut input, Keep::SHORT).expect("a reply");
        assert_eq!((whole.hash(), whole.size()), (pieces.hash(), 1000));
        assert_eq!((whole.at(0).bytes().len(), pieces.at(0).bytes().len()), (1000, 0));
        for cut in 0..bytes.len() {
            let error = Reply::read(&mut &bytes.as_bytes()[..cut], Keep::ALL).expect_err("cut");
            assert_eq!(error.kind(), ErrorKind::UnexpectedEof, "{cut}");
        }
    }
}
