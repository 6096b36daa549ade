//! Encodes commands as RESP.

/// Appends a bulk string.
pub(crate) fn put_bulk(out: &mut Vec<u8>, arg: &[u8]) {
    put_number(out, b'$', arg.len());
    out.extend_from_slice(arg);
    out.extend_from_slice(b"\r\n");
}

/// Appends the array header of a command.
pub(crate) fn put_count(out: &mut Vec<u8>, args: usize) {
    put_number(out, b'*', args);
}

fn put_number(out: &mut Vec<u8>, mark: u8, number: usize) {
    out.push(mark);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Encodes a command.
pub(crate) fn encode<W: AsRef<[u8]>>(args: &[W]) -> Vec<u8> {
    let mut out = Vec::new();
    put_count(&mut out, args.len());
    args.iter().for_each(|arg| put_bulk(&mut out, arg.as_ref()));
    out
}

/// Encodes the bytes before and after the argument at index `large`, which avoids copying that
/// argument.
pub(crate) fn encode_around(args: &[&[u8]], large: usize) -> (Vec<u8>, Vec<u8>) {
    let (mut front, mut behind) = (Vec::new(), b"\r\n".to_vec());
    put_count(&mut front, args.len());
    args[..large].iter().for_each(|arg| put_bulk(&mut front, arg));
    put_number(&mut front, b'$', args[large].len());
    args[large + 1..].iter().for_each(|arg| put_bulk(&mut behind, arg));
    (front, behind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_around_an_argument_matches_encode() {
        let args = [&b"RESTORE"[..], b"key", b"0", b"value", b"ABSTTL"];
        for large in 0..args.len() {
            let (front, behind) = encode_around(&args, large);
            assert_eq!([&front, args[large], &behind].concat(), encode(&args));
        }
    }
}
