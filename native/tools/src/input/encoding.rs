//! Decodes UTF-16, in which Windows saves text.

use std::io::{self, Read};

use super::Input;

/// Bytes read at a time.
pub(super) const BLOCK_BYTES: usize = 64 << 10;

/// UTF-16 that is read as UTF-8. An invalid character becomes U+FFFD.
pub(super) struct Utf16 {
    input: Input,
    unit: fn([u8; 2]) -> u16,
    /// Bytes that are not decoded yet.
    pending: Vec<u8>,
    text: io::Cursor<String>,
}

impl Read for Utf16 {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.text.read(out)?;
            if count > 0 || out.is_empty() {
                return Ok(count);
            }
            let mut block = vec![0; BLOCK_BYTES];
            let count = self.input.read(&mut block)?;
            self.pending.extend_from_slice(&block[..count]);
            if self.pending.is_empty() {
                return Ok(0);
            }
            self.text = io::Cursor::new(self.decode(count == 0));
        }
    }
}

impl Utf16 {
    pub(super) fn new(input: Input, unit: fn([u8; 2]) -> u16) -> Utf16 {
        Utf16 { input, unit, pending: Vec::new(), text: io::Cursor::default() }
    }

    /// Decodes the pending bytes. Unless the input `ends`, an incomplete character stays pending.
    fn decode(&mut self, ends: bool) -> String {
        let (pairs, odd) = self.pending.as_chunks::<2>();
        let mut units: Vec<u16> = pairs.iter().map(|pair| (self.unit)(*pair)).collect();
        let mut rest = odd.to_vec();
        if ends {
            units.extend(rest.drain(..).map(|_| 0xfffd));
        } else if let Some(0xd800..0xdc00) = units.last() {
            units.pop();
            rest = self.pending.split_off(units.len() * 2);
        }
        self.pending = rest;
        char::decode_utf16(units).map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    }
}
