//! A value's metadata: type, flags and expiry.

use crate::format::record::Header;

/// A record of this type with this flag stores the expiry of the value's contents in place of the
/// key's.
const CONTENTS: u8 = 2 | CONTENTS_FLAG << 4;
const CONTENTS_FLAG: u8 = 2;
/// The tag bits to compare with `CONTENTS`: the type and the flag.
const CONTENTS_MASK: u8 = 15 | CONTENTS_FLAG << 4;

/// A value's type, flags and expiry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// The expiry that the key was given: absolute, Unix milliseconds; 0 = none. The key is gone
    /// when the clock has passed it.
    pub expiry_ms: u64,
    /// When the last of the value's contents expires, if all of them do, as the fields of a hash
    /// can; otherwise 0. The key is then gone too, though it was given no expiry. Stored only for
    /// values of type 2, using their flag 2, and only while the key has no expiry of its own.
    pub contents_expiry_ms: u64,
    /// The caller's type tag, 0 to 15.
    pub kind: u8,
    /// The caller's flags, 4 bits.
    pub flags: u8,
}

impl Meta {
    /// When the key expires, for either reason; 0 = never.
    #[inline]
    pub fn end_ms(self) -> u64 {
        self.end().at_ms
    }

    #[inline]
    pub(crate) fn end(self) -> End {
        let of_contents = self.expiry_ms == 0 && self.contents_expiry_ms != 0;
        let at_ms = if of_contents { self.contents_expiry_ms } else { self.expiry_ms };
        End { at_ms, of_contents }
    }

    #[inline]
    pub(crate) fn tag(self) -> u8 {
        let of_contents = self.end().of_contents;
        debug_assert!(!of_contents || self.kind | CONTENTS_FLAG << 4 == CONTENTS);
        self.kind & 15 | (self.flags | if of_contents { CONTENTS_FLAG } else { 0 }) << 4
    }

    #[inline]
    pub(crate) fn of(header: &Header) -> Meta {
        let End { at_ms, of_contents } = header.end();
        let (kind, flags) = (header.tag & 15, header.tag >> 4);
        match of_contents {
            true => {
                let flags = flags & !CONTENTS_FLAG;
                Meta { expiry_ms: 0, contents_expiry_ms: at_ms, kind, flags }
            }
            false => Meta { expiry_ms: at_ms, contents_expiry_ms: 0, kind, flags },
        }
    }
}

/// When a key expires, and why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct End {
    /// Unix milliseconds; 0 = never.
    pub at_ms: u64,
    /// Whether this is the expiry of the last of the value's contents, and not one that the key was
    /// given.
    pub of_contents: bool,
}

impl End {
    /// Whether the clock has passed it.
    #[inline]
    pub(crate) fn is_over(self, now_ms: u64) -> bool {
        self.at_ms != 0 && now_ms > self.at_ms
    }

    /// How the expiry is reported to observers.
    pub(crate) fn change(self) -> Change {
        if self.of_contents { Change::Emptied } else { Change::Expired }
    }
}

/// An expiry that a key was given; 0 = none.
impl From<u64> for End {
    fn from(at_ms: u64) -> End {
        End { at_ms, of_contents: false }
    }
}

impl Header {
    /// When the record's key expires.
    #[inline]
    pub(crate) fn end(&self) -> End {
        let of_contents = self.tag & CONTENTS_MASK == CONTENTS && self.expiry_ms != 0;
        End { at_ms: self.expiry_ms, of_contents }
    }
}

/// The kind of change to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The key was given a value, and had none.
    Created,
    /// The key's value or expiry changed.
    Updated,
    /// Data changed that belongs to the value but is not read with it, such as the state of a
    /// stream's consumers.
    Tended,
    /// The key was deleted.
    Deleted,
    /// The key expired and was removed.
    Expired,
    /// All of the value's contents expired, so the key was removed. It had no expiry of its own.
    Emptied,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::Kind;

    #[test]
    fn a_record_distinguishes_key_and_contents_expiry() {
        for (expiry_ms, contents_expiry_ms, end_ms, change) in [
            (0, 0, 0, Change::Expired),
            (7, 0, 7, Change::Expired),
            (0, 5, 5, Change::Emptied),
            // The contents' expiry is not stored if the key has its own.
            (7, 5, 7, Change::Expired),
        ] {
            let meta = Meta { expiry_ms, contents_expiry_ms, kind: 2, flags: 5 };
            assert_eq!((meta.end_ms(), meta.end().change()), (end_ms, change));
            let header = Header {
                key_len: 1,
                value_len: 1,
                space: 0,
                sequence: 1,
                kind: Kind::Put,
                tag: meta.tag(),
                expiry_ms: meta.end_ms(),
            };
            let contents_expiry_ms = if expiry_ms == 0 { contents_expiry_ms } else { 0 };
            assert_eq!(Meta::of(&header), Meta { contents_expiry_ms, ..meta });
        }
        // For any other type, the flag belongs to the caller.
        let meta = Meta { expiry_ms: 7, kind: 0, flags: 2, ..Meta::default() };
        assert_eq!((meta.tag(), meta.end().of_contents), (2 << 4, false));
    }
}
