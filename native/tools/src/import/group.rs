//! Batches new strings into one command, which costs the server a third as much as separate
//! commands.

use std::ops::Range;

use crate::client::command::{put_bulk, put_count};

/// The number of keys, and of bytes, at which a group is full.
const MAX_KEYS: usize = 128;
const MAX_BYTES: usize = 16 << 10;

/// The initial buffer capacity in bytes, enough for a typical group.
const INITIAL_CAPACITY: usize = 8 << 10;

/// The maximum length in bytes of a key and its value for which batching pays off.
pub(super) const MAX_STRING: usize = 1024;

/// Keys with their values.
#[derive(Default)]
pub(super) struct Group {
    /// Keys and values, encoded as RESP bulk strings.
    encoded: Vec<u8>,
    /// For each pair: its start, the range of its key, and its end.
    pairs: Vec<(usize, Range<usize>, usize)>,
}

impl Group {
    /// Adds a key. Returns whether the group is now full.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> bool {
        if self.pairs.is_empty() {
            self.encoded.reserve(INITIAL_CAPACITY);
            self.pairs.reserve(MAX_KEYS);
        }
        let start = self.encoded.len();
        put_bulk(&mut self.encoded, key);
        let end = self.encoded.len() - b"\r\n".len();
        put_bulk(&mut self.encoded, value);
        self.pairs.push((start, end - key.len()..end, self.encoded.len()));
        self.pairs.len() >= MAX_KEYS || self.encoded.len() >= MAX_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pairs.is_empty()
    }

    /// Encodes the command that sets all keys. Without `replace` it sets none if any key exists.
    pub(super) fn put_command(&self, out: &mut Vec<u8>, replace: bool) {
        put_count(out, 1 + 2 * self.pairs.len());
        put_bulk(out, if replace { b"MSET" } else { b"MSETNX" });
        out.extend_from_slice(&self.encoded);
    }

    /// Each key with a command that sets only that key. Without `replace` an existing key is kept.
    pub(super) fn single_commands(&self, replace: bool) -> impl Iterator<Item = (&[u8], Vec<u8>)> {
        self.pairs.iter().map(move |(start, key, end)| {
            let mut out = Vec::new();
            put_count(&mut out, if replace { 3 } else { 4 });
            put_bulk(&mut out, b"SET");
            out.extend_from_slice(&self.encoded[*start..*end]);
            if !replace {
                put_bulk(&mut out, b"NX");
            }
            (&self.encoded[key.clone()], out)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::command::encode;

    #[test]
    fn a_group_encodes_as_one_command_or_one_per_key() {
        let mut group = Group::default();
        assert!(group.is_empty());
        assert!(!group.add(b"a", b"1") && !group.add(b"b", b""));
        for (replace, name) in [(false, "MSETNX"), (true, "MSET")] {
            let mut out = Vec::new();
            group.put_command(&mut out, replace);
            assert_eq!(out, encode(&[name, "a", "1", "b", ""]));
        }
        let single: Vec<_> = group.single_commands(false).collect();
        let expected = [(&b"a"[..], ["SET", "a", "1", "NX"]), (b"b", ["SET", "b", "", "NX"])];
        assert_eq!(single, expected.map(|(key, encoded)| (key, encode(&encoded))));
        assert_eq!(
            group.single_commands(true).next(),
            Some((&b"a"[..], encode(&["SET", "a", "1"])))
        );
        assert!((0..MAX_KEYS).any(|_| group.add(b"k", b"v")));
    }
}
