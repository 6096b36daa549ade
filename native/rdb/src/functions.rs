//! A sequence of function libraries, each a type byte and its source text, as in FUNCTION DUMP and
//! in files.

use crate::encode::Writer;
use crate::input::Input;
use crate::{Error, payload};

/// The type of a library's text.
pub(crate) const FUNCTION: u8 = 245;

/// The format version that introduced libraries: that of Redis 7.0, which reads nothing newer.
const VERSION: u16 = 10;

/// Encodes libraries from their source texts.
pub fn write<'a>(texts: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut writer = Writer::default();
    texts.for_each(|text| writer.library(text));
    writer.finish()
}

/// Decodes the source texts of libraries.
///
/// # Errors
/// The input is not a sequence of libraries.
pub fn read(libraries: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    texts(libraries).collect()
}

/// Like [`read`], one text at a time, because compressed ones can be far longer than their input.
/// An error is the last item.
pub fn texts(mut libraries: &[u8]) -> impl Iterator<Item = Result<Vec<u8>, Error>> {
    std::iter::from_fn(move || {
        let (&kind, mut rest) = libraries.split_first()?;
        let text = match kind {
            FUNCTION => Input(&mut rest).string(),
            _ => Err(Error::Malformed("given type is not a function")),
        };
        libraries = if text.is_ok() { rest } else { &[] };
        Some(text)
    })
}

/// The payload of FUNCTION DUMP. [`payload::verify`] opens it.
pub fn seal(libraries: Vec<u8>) -> Vec<u8> {
    payload::seal_as(libraries, VERSION)
}
