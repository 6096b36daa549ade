//! Data written by Redis modules.
//!
//! It is a sequence of numbers and strings, each prefixed with its kind, and terminated by an end
//! marker. Only the module knows their meaning. Here they can be read one by one, or skipped.

use std::io::Read;

use crate::file::Item;
use crate::input::Input;
use crate::kind::MODULE_2;
use crate::{Error, payload, search};

pub(crate) const END: u64 = 0;
pub(crate) const SIGNED: u64 = 1;
pub(crate) const UNSIGNED: u64 = 2;
pub(crate) const FLOAT: u64 = 3;
pub(crate) const DOUBLE: u64 = 4;
pub(crate) const STRING: u64 = 5;

pub(crate) const MALFORMED: Error = Error::Malformed("a module's data are malformed");

/// The alphabet of type names, 6 bits per character.
const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The length of a type name.
const NAME_LEN: usize = 9;

/// The type of a module's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleType {
    /// Nine characters.
    pub name: String,
    /// The version of the module's own format.
    pub version: u16,
}

impl ModuleType {
    /// Decodes a type id: the name, and the version in the lowest ten bits.
    pub(crate) fn of(id: u64) -> ModuleType {
        let letters = (0..NAME_LEN).map(|at| LETTERS[(id >> (58 - 6 * at)) as usize & 63]);
        ModuleType { name: letters.map(char::from).collect(), version: (id & 1023) as u16 }
    }

    /// The type id, or `None` if the name or version is invalid.
    pub fn id(&self) -> Option<u64> {
        let letters = self.name.bytes().map(|byte| LETTERS.iter().position(|one| *one == byte));
        let id = letters.into_iter().try_fold(0, |id, letter| Some(id << 6 | letter? as u64))?;
        (self.name.len() == NAME_LEN && self.version < 1024)
            .then(|| id << 10 | u64::from(self.version))
    }
}

impl std::fmt::Display for ModuleType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (version {})", self.name, self.version)
    }
}

/// Reads a module's value part by part.
#[derive(Debug)]
pub struct Data<'d> {
    rest: &'d [u8],
}

impl<'d> Data<'d> {
    /// The type of the value in a payload, and its parts.
    ///
    /// # Errors
    /// The value was not written by a module.
    pub fn of(value: payload::Value<'d>) -> Result<(ModuleType, Data<'d>), Error> {
        let mut rest = value.bytes.strip_prefix(&[MODULE_2]).ok_or(MALFORMED)?;
        let id = Input(&mut rest).count()?;
        Ok((ModuleType::of(id), Data { rest }))
    }

    fn expect(&mut self, kind: u64) -> Result<Input<&mut &'d [u8]>, Error> {
        let mut input = Input(&mut self.rest);
        if input.count()? == kind { Ok(input) } else { Err(MALFORMED) }
    }

    /// Reads an unsigned integer.
    ///
    /// # Errors
    /// The next part is of another kind.
    pub fn unsigned(&mut self) -> Result<u64, Error> {
        self.expect(UNSIGNED)?.count()
    }

    /// Reads a signed integer.
    ///
    /// # Errors
    /// The next part is of another kind.
    pub fn signed(&mut self) -> Result<i64, Error> {
        let mut input = Input(&mut self.rest);
        // Redis defines a marker for signed integers, but writes them with the unsigned one.
        match input.count()? {
            SIGNED | UNSIGNED => Ok(input.count()? as i64),
            _ => Err(MALFORMED),
        }
    }

    /// Reads a double.
    ///
    /// # Errors
    /// The next part is of another kind.
    pub fn double(&mut self) -> Result<f64, Error> {
        self.expect(DOUBLE)?.double()
    }

    /// Reads a string.
    ///
    /// # Errors
    /// The next part is of another kind.
    pub fn string(&mut self) -> Result<Vec<u8>, Error> {
        self.expect(STRING)?.string()
    }

    /// Reads the end marker.
    ///
    /// # Errors
    /// The value does not end here.
    pub fn end(mut self) -> Result<(), Error> {
        self.expect(END)?;
        if self.rest.is_empty() { Ok(()) } else { Err(MALFORMED) }
    }
}

/// The search module's records of its indexes, and of its spelling dictionaries. It writes them
/// into every snapshot, and each begins with a count.
const SEARCH_RECORDS: [&str; 2] = [search::RECORD, "scdtype00"];

/// The memory that the parts of a record of search indexes may take.
const MAX_RECORD_BYTES: usize = 64 << 20;

/// A number or string of a module's data.
pub(crate) enum Part {
    Integer(u64),
    Double(f64),
    String(Vec<u8>),
}

/// Reads module data that belongs to no key. Returns nothing if the data is known to be empty.
pub(crate) fn read_auxiliary(input: &mut Input<impl Read>) -> Result<Option<Item>, Error> {
    let module = ModuleType::of(input.count()?);
    if input.count()? != UNSIGNED {
        return Err(MALFORMED);
    }
    // Skip the flag that places the data before or after the keys.
    input.count()?;
    let (mut parts, mut is_empty, mut bytes) = (Vec::new(), true, 0);
    while let Some(part) = read_part(input)? {
        is_empty &= matches!(part, Part::Integer(0));
        bytes += size_of::<Part>() + if let Part::String(text) = &part { text.len() } else { 0 };
        if module.name == search::RECORD && bytes <= MAX_RECORD_BYTES {
            parts.push(part);
        }
    }
    if is_empty && SEARCH_RECORDS.contains(&&*module.name) {
        return Ok(None);
    }
    Ok(Some(
        search::translate(&module, parts).map_or(Item::ModuleData(module), Item::SearchIndexes),
    ))
}

/// Skips numbers and strings up to and including the end marker.
pub(crate) fn skip_data(input: &mut Input<impl Read>) -> Result<(), Error> {
    while read_part(input)?.is_some() {}
    Ok(())
}

/// The next part, or `None` at the end marker.
fn read_part(input: &mut Input<impl Read>) -> Result<Option<Part>, Error> {
    Ok(Some(match input.count()? {
        END => return Ok(None),
        SIGNED | UNSIGNED => Part::Integer(input.count()?),
        FLOAT => Part::Double(f32::from_le_bytes(input.array()?).into()),
        DOUBLE => Part::Double(input.double()?),
        STRING => Part::String(input.string()?),
        _ => return Err(MALFORMED),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_records_of_the_search_module_are_passed_over() {
        let skip = |name: &str, data: &[u8]| {
            let id = ModuleType { name: name.into(), version: 1 }.id().expect("a name");
            let bytes = [&[0x81][..], &id.to_be_bytes(), b"\x02\x01", data, b"\0"].concat();
            read_auxiliary(&mut Input(&bytes[..])).expect("well formed").is_none()
        };
        assert!(skip("scdtype00", b"") && skip("ft_index0", b"\x02\0"));
        assert!(!skip("ft_index0", b"\x02\x01") && !skip("scdtype00", b"\x05\0"));
        assert!(!skip("other-mod", b"\x02\0"));
    }

    #[test]
    fn data_are_read_part_by_part() {
        // The type that RedisJSON 2 registers.
        let json = ModuleType { name: "ReJSON-RL".into(), version: 3 };
        let id = json.id().expect("a name");
        assert_eq!(ModuleType::of(id), json);
        assert_eq!(json.to_string(), "ReJSON-RL (version 3)");
        let mut bytes = vec![MODULE_2, 0x81];
        bytes.extend(id.to_be_bytes());
        bytes.extend(b"\x01\x07\x02\x05\x04\0\0\0\0\0\0\xf0\x3f\x05\x02hi\x00");
        let value = payload::Value { bytes: &bytes, version: 10 };
        let (found, mut data) = Data::of(value).expect("a module's");
        assert_eq!(found, json);
        assert_eq!((data.signed().ok(), data.unsigned().ok()), (Some(7), Some(5)));
        assert_eq!((data.double().ok(), data.string().ok()), (Some(1.0), Some(b"hi".to_vec())));
        assert!(data.end().is_ok());
        let (_, mut data) = Data::of(value).expect("a module's");
        assert!(data.string().is_err());
        assert!(skip_data(&mut Input(&b"\x06"[..])).is_err());
    }
}
