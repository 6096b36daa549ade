//! A quick look at the commands ahead of the decoder.

/// Arguments of a command that may be a key and elements. Those that it lacks are empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Peeked<'b> {
    /// The two arguments after the command's name.
    pub leading: [&'b [u8]; 2],
    /// The last argument.
    pub last: &'b [u8],
}

/// Takes a whole array of bulk strings off the start of `input`; `None` if there is none. The
/// result is only a hint: it is not validated, and the decoder may still refuse the command.
#[inline]
pub fn peek<'b>(input: &mut &'b [u8]) -> Option<Peeked<'b>> {
    let (count, mut rest) = length(input.strip_prefix(b"*")?)?;
    let mut peeked = Peeked::default();
    for at in 0..count {
        let (len, contents) = length(rest.get(1..)?)?;
        (rest, peeked.last) = (contents.get(len + 2..)?, contents.get(..len)?);
        match at {
            1 => peeked.leading[0] = peeked.last,
            2 => peeked.leading[1] = peeked.last,
            _ => {}
        }
    }
    *input = rest;
    Some(peeked)
}

/// A number of up to nine digits, and the bytes after its line.
#[inline]
fn length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let digit = |byte: &u8| usize::from(byte & 0xf);
    match bytes {
        [ones, b'\r', _, rest @ ..] => Some((digit(ones), rest)),
        [tens, ones, b'\r', _, rest @ ..] => Some((10 * digit(tens) + digit(ones), rest)),
        _ => {
            let end = bytes.iter().take(10).position(|&byte| byte == b'\r')?;
            let number = bytes[..end].iter().fold(0, |number, byte| 10 * number + digit(byte));
            Some((number, bytes.get(end + 2..)?))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_arrays_are_taken() {
        let (field, value) = ("f".repeat(12), "v".repeat(345));
        let hset = format!("*4\r\n$4\r\nHSET\r\n$1\r\nk\r\n$12\r\n{field}\r\n$345\r\n{value}\r\n");
        let text = format!("{hset}*1\r\n$4\r\nPING\r\nPING\r\n");
        let input = &mut text.as_bytes();
        let expected = Peeked { leading: [b"k", field.as_bytes()], last: value.as_bytes() };
        assert_eq!(peek(input), Some(expected));
        assert_eq!(peek(input), Some(Peeked { last: b"PING", ..Peeked::default() }));
        assert_eq!((peek(input), *input), (None, &b"PING\r\n"[..]));
        assert!((0..hset.len()).all(|len| peek(&mut &hset.as_bytes()[..len]).is_none()));
        for odd in ["*-1\r\n", "*999999999\r\n$0\r\n\r\n", "*1\r\n$99999999999999999999\r\n"] {
            assert_eq!(peek(&mut odd.as_bytes()), None, "{odd}");
        }
    }
}
