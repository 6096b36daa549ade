//! Finds where replies end without decoding them. Unlike [`crate::Value`], this has no recursion
//! and no limit on depth.

/// The first line of a reply, or of one of its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The byte that gives its type.
    pub kind: u8,
    /// The length of a string or aggregate that is not null.
    pub len: Option<usize>,
}

impl Header {
    /// Reads a line, which may include its end. `None` if it is empty.
    #[inline]
    pub fn of(line: &[u8]) -> Option<Header> {
        let (&kind, digits) = line.split_first()?;
        let has_len = matches!(kind, b'$' | b'=' | b'!' | b'*' | b'~' | b'>' | b'%' | b'|');
        let parse = || str::from_utf8(digits).ok()?.trim_end().parse::<u32>().ok();
        Some(Header { kind, len: has_len.then(parse).flatten().map(|len| len as usize) })
    }

    /// The bytes of a string that follow the line, with their own line end.
    #[inline]
    pub fn body_bytes(self) -> usize {
        self.len.filter(|_| matches!(self.kind, b'$' | b'=' | b'!')).map_or(0, |len| len + 2)
    }

    /// The number of values that follow as part of this one.
    #[inline]
    pub fn children(self) -> usize {
        match (self.kind, self.len) {
            (b'*' | b'~' | b'>', Some(len)) => len,
            (b'%', Some(len)) => 2 * len,
            // Attributes precede the value that they describe.
            (b'|', Some(len)) => 2 * len + 1,
            _ => 0,
        }
    }
}

/// A scalar, or the header of an aggregate.
pub struct Item<'r> {
    /// Its type and length.
    pub header: Header,
    /// A string's contents, or else the line without its type.
    pub text: &'r [u8],
    /// Its complete encoding.
    pub encoded: &'r [u8],
}

impl<'r> Item<'r> {
    /// Takes the first item of `rest`. `None` if that is incomplete.
    #[inline]
    pub fn split_off(rest: &mut &'r [u8]) -> Option<Item<'r>> {
        let line_len = memchr::memchr(b'\n', rest)? + 1;
        let header = Header::of(&rest[..line_len])?;
        let encoded = rest.split_off(..line_len + header.body_bytes())?;
        let start = if header.body_bytes() == 0 { 1 } else { line_len };
        Some(Item { header, text: encoded.get(start..encoded.len().checked_sub(2)?)?, encoded })
    }
}

/// Splits consecutive replies. An incomplete one is left out.
pub fn each_reply(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (start, mut missing) = (rest, 1);
        while missing > 0 {
            missing = missing - 1 + Item::split_off(&mut rest)?.header.children();
        }
        Some(&start[..start.len() - rest.len()])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_of_every_shape_are_split_and_an_incomplete_one_is_left_out() {
        let replies: [&[u8]; 7] = [
            b"+OK\r\n",
            b"$-1\r\n",
            b"$0\r\n\r\n",
            b"$4\r\n*1\r\n\r\n",
            b"*2\r\n*-1\r\n%1\r\n:1\r\n~0\r\n",
            b"|1\r\n+a\r\n+b\r\n_\r\n",
            b">2\r\n=5\r\ntxt:a\r\n!1\r\nE\r\n",
        ];
        let all = replies.concat();
        assert_eq!(each_reply(&all).collect::<Vec<_>>(), replies);
        assert_eq!(each_reply(&all[..all.len() - 1]).collect::<Vec<_>>(), replies[..6]);
    }
}
