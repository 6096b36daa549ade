//! Self-describing collection elements.

/// An element: the number of the command that wrote it, and its position in that command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Element {
    pub(super) sequence: u64,
    pub(super) position: u32,
}

/// Minimum and maximum padding, in bytes.
const PADDING_BYTES: (u64, u64) = (10, 220);

impl Element {
    /// The bytes that `writer` writes: `writer.sequence.position.`, then padding whose length and
    /// letters are derived from these numbers.
    pub(super) fn bytes(self, writer: usize) -> Vec<u8> {
        let Element { sequence, position } = self;
        let mut bytes = format!("{writer}.{sequence}.{position}.").into_bytes();
        let salt = sequence.wrapping_mul(31).wrapping_add(u64::from(position) * 7);
        let len = PADDING_BYTES.0 + salt % (PADDING_BYTES.1 - PADDING_BYTES.0);
        bytes.extend((0..len).map(|at| b'a' + ((salt + at) % 26) as u8));
        bytes
    }

    /// The element with these bytes.
    ///
    /// # Errors
    /// `writer` never wrote them.
    pub(super) fn parse(writer: usize, bytes: &[u8]) -> Result<Element, String> {
        let wrong = || format!("no element: {}", crate::text::quote(bytes));
        let mut parts = bytes.splitn(4, |&byte| byte == b'.');
        let mut number =
            || -> Option<u64> { std::str::from_utf8(parts.next()?).ok()?.parse().ok() };
        let (_, sequence, position) =
            (number(), number().ok_or_else(wrong)?, number().ok_or_else(wrong)?);
        let position = u32::try_from(position).map_err(|_| wrong())?;
        let element = Element { sequence, position };
        if element.bytes(writer) == bytes { Ok(element) } else { Err(wrong()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_parsed_from_their_bytes() {
        for (sequence, position) in [(1, 0), (77, 3), (1 << 40, 99)] {
            let element = Element { sequence, position };
            let mut bytes = element.bytes(4);
            assert_eq!(Element::parse(4, &bytes), Ok(element));
            assert!(Element::parse(3, &bytes).is_err());
            *bytes.last_mut().expect("a filling") ^= 1;
            assert!(Element::parse(4, &bytes).is_err());
            bytes.pop();
            assert!(Element::parse(4, &bytes).is_err());
        }
        assert!(Element::parse(0, b"").is_err() && Element::parse(0, b"0.1.").is_err());
    }
}
