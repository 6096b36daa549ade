//! Encodes commands as RESP.

/// Appends a bulk string.
pub(crate) fn put_word(out: &mut Vec<u8>, word: &[u8]) {
    put_number(out, b'$', word.len());
    out.extend_from_slice(word);
    out.extend_from_slice(b"\r\n");
}

/// Appends the array header of a command.
pub(crate) fn put_count(out: &mut Vec<u8>, words: usize) {
    put_number(out, b'*', words);
}

fn put_number(out: &mut Vec<u8>, mark: u8, number: usize) {
    out.push(mark);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Encodes a command.
pub(crate) fn encode<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut out = Vec::new();
    put_count(&mut out, words.len());
    words.iter().for_each(|word| put_word(&mut out, word.as_ref()));
    out
}

/// Encodes the bytes before and after the argument at index `large`, which avoids copying that
/// argument.
pub(crate) fn encode_around(words: &[&[u8]], large: usize) -> (Vec<u8>, Vec<u8>) {
    let (mut front, mut behind) = (Vec::new(), b"\r\n".to_vec());
    put_count(&mut front, words.len());
    words[..large].iter().for_each(|word| put_word(&mut front, word));
    put_number(&mut front, b'$', words[large].len());
    words[large + 1..].iter().for_each(|word| put_word(&mut behind, word));
    (front, behind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_around_a_word() {
        let words = [&b"RESTORE"[..], b"key", b"0", b"value", b"ABSTTL"];
        for large in 0..words.len() {
            let (front, behind) = encode_around(&words, large);
            assert_eq!([&front, words[large], &behind].concat(), encode(&words));
        }
    }
}
