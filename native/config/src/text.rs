//! Decodes hand-written text files: users, settings, configuration.
//!
//! Editors may save them with a byte-order mark, in UTF-16 (Notepad, PowerShell's `>`), or with
//! other line endings. Invalid UTF-8 is left unchanged, because Redis's names and patterns can be
//! arbitrary bytes.

use std::borrow::Cow;

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// Converts the text to UTF-8 with `\n` line endings and no byte-order mark.
///
/// # Errors
/// The file is invalid UTF-16.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, [u8]>, String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => Cow::Owned(utf16(rest, u16::from_le_bytes)?),
        [0xfe, 0xff, rest @ ..] => Cow::Owned(utf16(rest, u16::from_be_bytes)?),
        // Without a byte-order mark, UTF-16 is detected by the zero byte in each ASCII character.
        [1..=0xff, 0, 1..=0xff, 0, ..] => Cow::Owned(utf16(bytes, u16::from_le_bytes)?),
        [0, 1..=0xff, 0, 1..=0xff, ..] => Cow::Owned(utf16(bytes, u16::from_be_bytes)?),
        _ => Cow::Borrowed(bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes)),
    };
    if !text.contains(&b'\r') {
        return Ok(text);
    }
    let mut lines = Vec::with_capacity(text.len());
    for (index, &byte) in text.iter().enumerate() {
        match byte {
            // `\r\n` is the Windows line ending, a lone `\r` that of classic Mac OS.
            b'\r' if text.get(index + 1) == Some(&b'\n') => {}
            b'\r' => lines.push(b'\n'),
            _ => lines.push(byte),
        }
    }
    Ok(Cow::Owned(lines))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Vec<u8>, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = String::from_utf16(&pairs.iter().map(|pair| unit(*pair)).collect::<Vec<_>>());
    match text {
        Ok(text) if rest.is_empty() => Ok(text.into_bytes()),
        _ => Err("the file begins as UTF-16 but is truncated or damaged".to_owned()),
    }
}

/// Whether a line is blank or a comment.
pub fn is_blank_or_comment(line: &[u8]) -> bool {
    let line = line.trim_ascii_start();
    line.is_empty() || line.starts_with(b"#")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes `text` as UTF-16, prefixed with `mark`.
    fn utf16_of(text: &str, mark: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("{mark}{text}").encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn all_encodings_and_line_endings_decode_alike() {
        let text = "user käthe on\n# 用户\n";
        let marked = format!("\u{feff}{text}").into_bytes();
        let windows = text.replace('\n', "\r\n").into_bytes();
        let mac = text.replace('\n', "\r").into_bytes();
        for saved in [
            text.as_bytes().to_vec(),
            marked,
            windows,
            mac,
            utf16_of(text, "\u{feff}", u16::to_le_bytes),
            utf16_of(text, "\u{feff}", u16::to_be_bytes),
            utf16_of(text, "", u16::to_le_bytes),
            utf16_of(text, "", u16::to_be_bytes),
            utf16_of(&text.replace('\n', "\r\n"), "\u{feff}", u16::to_le_bytes),
        ] {
            assert_eq!(decode(&saved).as_deref(), Ok(text.as_bytes()), "{saved:?}");
        }
    }

    #[test]
    fn invalid_utf8_is_kept_and_truncated_utf16_is_rejected() {
        assert_eq!(decode(b"~k\xffy\n").as_deref(), Ok(&b"~k\xffy\n"[..]));
        assert_eq!(decode(b"").as_deref(), Ok(&b""[..]));
        assert!(decode(b"\xff\xfeu\0s").is_err());
    }
}
