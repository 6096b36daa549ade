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
pub fn read(mut libraries: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let mut texts = Vec::new();
    while let Some((&kind, rest)) = libraries.split_first() {
        if kind != FUNCTION {
            return Err(Error::Malformed("given type is not a function"));
        }
        libraries = rest;
        texts.push(Input(&mut libraries).string()?);
    }
    Ok(texts)
}

/// The payload of FUNCTION DUMP. [`payload::verify`] opens it.
pub fn seal(libraries: Vec<u8>) -> Vec<u8> {
    payload::seal_as(libraries, VERSION)
}
