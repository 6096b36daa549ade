//! Reads files however they were saved: compressed, with a byte order mark, or in UTF-16.
//!
//! The content decides, not the name. No more is read than the decision needs, so a program that
//! writes one command to a pipe and waits for the reply gets it.

mod encoding;
pub(crate) mod words;

use std::fs::File;
use std::io::{self, BufReader, Cursor, ErrorKind, Read};
use std::path::Path;

use encoding::Utf16;

/// Bytes read from a file at a time.
pub(crate) const READ_SIZE: usize = 256 << 10;

/// How many formats may be nested.
const MAX_LAYERS: usize = 4;

/// The longest script, password file, manifest or configuration file, in bytes.
const MAX_TEXT_BYTES: u64 = 512 << 20;

/// A source of bytes.
pub(crate) type Input = Box<dyn Read + Send>;

#[derive(Clone, Copy)]
enum Format {
    Gzip,
    Zstd,
    Bzip2,
    Xz,
    Lz4,
    /// A byte order mark, or Valkey's envelope around a compressed snapshot.
    Prefix,
    Utf16(fn([u8; 2]) -> u16),
    /// An unsupported format, with the error message and remedy.
    Unsupported(&'static str),
}

const UTF_32: Format = Format::Unsupported("UTF-32 is not supported: save the file as UTF-8");

/// The magic bytes of formats. The first match counts.
type Signatures = &'static [(&'static [u8], Format)];

const COMPRESSIONS: Signatures = &[
    (b"\x1f\x8b", Format::Gzip),
    (b"\x28\xb5\x2f\xfd", Format::Zstd),
    (b"BZh", Format::Bzip2),
    (b"\xfd7zXZ\0", Format::Xz),
    (b"\x04\x22\x4d\x18", Format::Lz4),
    // Version 1, codec 1 (LZ4), a reserved byte, kind 1 (snapshot).
    (b"VCS\x01\x01\x00\x01", Format::Prefix),
    (b"VCS", Format::Unsupported("unknown Valkey compression: save with `rdbcompression yes`")),
    (b"PK\x03\x04", Format::Unsupported("zip archives are not supported: unzip it first")),
];

const ENCODINGS: Signatures = &[
    (b"\xef\xbb\xbf", Format::Prefix),
    (b"\xff\xfe\0\0", UTF_32),
    (b"\0\0\xfe\xff", UTF_32),
    (b"\xff\xfe", Format::Utf16(u16::from_le_bytes)),
    (b"\xfe\xff", Format::Utf16(u16::from_be_bytes)),
];

/// The content of `input`: decompressed, and in UTF-8 if it is text.
pub(crate) fn decode(input: Input) -> io::Result<Input> {
    decode_as(input, &[COMPRESSIONS, ENCODINGS].concat())
}

fn decode_as(mut input: Input, signatures: &[(&[u8], Format)]) -> io::Result<Input> {
    for _ in 0..=MAX_LAYERS {
        let head = read_signature(&mut input, signatures)?;
        let found = signatures.iter().find(|(signature, _)| head.starts_with(signature));
        let (format, skipped) = match (found, &head[..]) {
            (Some((mark, format @ (Format::Prefix | Format::Utf16(_)))), _) => {
                (*format, mark.len())
            }
            (Some((_, format)), _) => (*format, 0),
            // UTF-16 without a mark: no command or snapshot has a NUL byte here.
            (None, [1..=0x7f, 0, 1..=0xff, ..]) => (Format::Utf16(u16::from_le_bytes), 0),
            (None, [0, 1..=0x7f, ..]) => (Format::Utf16(u16::from_be_bytes), 0),
            (None, _) => return Ok(Box::new(Cursor::new(head).chain(input))),
        };
        let rest: Input = Box::new(Cursor::new(head[skipped..].to_vec()).chain(input));
        let buffered = |input| BufReader::with_capacity(READ_SIZE, input);
        input = match format {
            Format::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(buffered(rest))),
            Format::Zstd => Box::new(zstd::Decoder::with_buffer(buffered(rest))?),
            Format::Bzip2 => Box::new(bzip2::bufread::MultiBzDecoder::new(buffered(rest))),
            Format::Xz => Box::new(lzma_rust2::XzReader::new(buffered(rest), true)),
            Format::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(buffered(rest))),
            Format::Prefix => rest,
            Format::Utf16(unit) => Box::new(Utf16::new(rest, unit)),
            Format::Unsupported(advice) => {
                return Err(io::Error::new(ErrorKind::InvalidData, advice));
            }
        };
    }
    Err(io::Error::new(ErrorKind::InvalidData, "too many nested compression formats"))
}

/// Reads bytes for as long as they may be the start of a signature or of UTF-16.
fn read_signature(input: &mut Input, signatures: &[(&[u8], Format)]) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    while matches!(head[..], [] | [_] | [_, 0])
        || signatures.iter().any(|(known, _)| known.len() > head.len() && known.starts_with(&head))
    {
        if input.take(1).read_to_end(&mut head)? == 0 {
            break;
        }
    }
    Ok(head)
}

/// A whole text in UTF-8. It is not decompressed: a password may begin like any format.
pub(crate) fn read_text(input: Input) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    if decode_as(input, ENCODINGS)?.take(MAX_TEXT_BYTES + 1).read_to_end(&mut text)? as u64
        > MAX_TEXT_BYTES
    {
        return Err(io::Error::new(ErrorKind::FileTooLarge, "the text is longer than 512 MiB"));
    }
    Ok(text)
}

/// Like `read_text`, for a file. The error names the file.
pub(crate) fn read_text_file(path: &Path) -> Result<Vec<u8>, String> {
    let text = File::open(path).and_then(|file| read_text(Box::new(file)));
    text.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn content(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        decode(Box::new(Cursor::new(bytes.to_vec())))?.read_to_end(&mut content)?;
        Ok(content)
    }

    #[test]
    fn compressed_input_is_decompressed() {
        let text = "SET a 1\r\n".repeat(500).into_bytes();
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&text).unwrap();
        let gzip = gzip.finish().unwrap();
        let mut valkey = lz4_flex::frame::FrameEncoder::new(b"VCS\x01\x01\x00\x01".to_vec());
        valkey.write_all(&text).unwrap();
        let zstd = zstd::encode_all(&gzip[..], 0).unwrap();
        for bytes in [&text, &gzip, &zstd, &valkey.finish().unwrap()] {
            assert_eq!(content(bytes).unwrap(), text);
        }
        assert_eq!(content(&gzip.repeat(2)).unwrap(), text.repeat(2));
        assert_eq!(content(b"").unwrap(), b"");
        assert!(content(&gzip[..gzip.len() - 9]).is_err());
    }

    #[test]
    fn text_in_any_encoding_becomes_utf_8() {
        // The surrogate pair spans the end of the first block that is read.
        let text = format!("{}€𝄞\r\n", "a".repeat(encoding::BLOCK_BYTES / 2 - 2));
        for saved in [text.clone(), format!("\u{feff}{text}")] {
            let little = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [little, big, saved.into_bytes()] {
                assert!(content(&bytes).unwrap() == text.as_bytes());
            }
        }
        let replaced = content(b"\xff\xfea\0\0\xd8b\0c").unwrap();
        assert_eq!(replaced, "a\u{fffd}b\u{fffd}".as_bytes());
    }

    #[test]
    fn unsupported_formats_are_named() {
        for (bytes, cause) in [
            (&b"PK\x03\x04..."[..], "zip"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"VCS\x02\x01\x00\x01...", "rdbcompression"),
        ] {
            assert!(content(bytes).unwrap_err().to_string().contains(cause));
        }
    }

    #[test]
    fn a_line_is_available_before_the_next_one_arrives() {
        for line in [&b"PING\n"[..], b"\xff\xfeP\0I\0N\0G\0\n\0"] {
            let (reader, mut writer) = io::pipe().unwrap();
            writer.write_all(line).unwrap();
            let mut read = [0; 5];
            decode(Box::new(reader)).unwrap().read_exact(&mut read).unwrap();
            assert_eq!(&read, b"PING\n");
        }
    }
}
