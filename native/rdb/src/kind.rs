//! The types of values: one for each encoding that Redis has ever written.

use crate::{Error, NEWEST_VERSION};

/// The logical type of a value, regardless of its encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Bytes.
    String,
    /// A sequence of strings.
    List,
    /// Distinct strings.
    Set,
    /// Distinct strings, each with a score.
    SortedSet,
    /// Fields with values.
    Hash,
    /// A log of entries.
    Stream,
}

/// The type byte of a value, which gives its encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are Redis's: RDB_TYPE_…")]
pub enum ValueType {
    String = 0,
    List = 1,
    Set = 2,
    SortedSet = 3,
    Hash = 4,
    SortedSet2 = 5,
    HashZipmap = 9,
    ListZiplist = 10,
    SetIntset = 11,
    SortedSetZiplist = 12,
    HashZiplist = 13,
    ListQuicklist = 14,
    StreamListpacks = 15,
    HashListpack = 16,
    SortedSetListpack = 17,
    ListQuicklist2 = 18,
    StreamListpacks2 = 19,
    SetListpack = 20,
    StreamListpacks3 = 21,
    HashMetadataPreGa = 22,
    HashListpackExPreGa = 23,
    HashMetadata = 24,
    HashListpackEx = 25,
    StreamListpacks4 = 26,
    StreamListpacks5 = 27,
    HashTemplateListpack = 29,
    HashTemplateArray = 31,
    /// Valkey 9's hash with fields that expire. Its byte is 22, which other versions of the format
    /// give to [`ValueType::HashMetadataPreGa`].
    ValkeyHash = 0x80 | 22,
}

/// A module value as the release candidates of Redis 4.0 wrote it. Only the module can find its
/// end.
pub(crate) const MODULE_PRE_GA: u8 = 6;

/// A module value, annotated so that any reader can skip it.
pub(crate) const MODULE_2: u8 = 7;

/// The versions of Valkey's own format (9.0 and later). Lower versions are Redis's.
pub(crate) const VALKEY: std::ops::RangeInclusive<u16> = 80..=99;

use ValueType as T;

const ALL: [ValueType; 28] = [
    T::String,
    T::List,
    T::Set,
    T::SortedSet,
    T::Hash,
    T::SortedSet2,
    T::HashZipmap,
    T::ListZiplist,
    T::SetIntset,
    T::SortedSetZiplist,
    T::HashZiplist,
    T::ListQuicklist,
    T::StreamListpacks,
    T::HashListpack,
    T::SortedSetListpack,
    T::ListQuicklist2,
    T::StreamListpacks2,
    T::SetListpack,
    T::StreamListpacks3,
    T::HashMetadataPreGa,
    T::HashListpackExPreGa,
    T::HashMetadata,
    T::HashListpackEx,
    T::StreamListpacks4,
    T::StreamListpacks5,
    T::HashTemplateListpack,
    T::HashTemplateArray,
    T::ValkeyHash,
];

impl ValueType {
    /// The type for this byte in Redis's format.
    ///
    /// # Errors
    /// The byte is unknown, or denotes a module value.
    pub fn of(byte: u8) -> Result<ValueType, Error> {
        ValueType::of_version(byte, NEWEST_VERSION)
    }

    /// The type for this byte in the given format version.
    ///
    /// # Errors
    /// The byte is unknown, or denotes a module value.
    pub fn of_version(byte: u8, version: u16) -> Result<ValueType, Error> {
        let valkey = VALKEY.contains(&version);
        match ALL.iter().find(|value_type| value_type.byte() == byte) {
            Some(_) if valkey && byte == T::ValkeyHash.byte() => Ok(T::ValkeyHash),
            Some(value_type) if !valkey || byte < T::ValkeyHash.byte() => Ok(*value_type),
            _ if valkey && byte == 23 => Err(Error::Unsupported("a hash of paths".into())),
            _ if valkey && byte == 24 => {
                Err(Error::Unsupported("a set whose members expire".into()))
            }
            _ if matches!(byte, MODULE_PRE_GA | MODULE_2) => {
                Err(Error::Unsupported("a value of a module".into()))
            }
            _ => Err(Error::Unsupported(format!("a value of type {byte}"))),
        }
    }

    /// The type byte.
    pub fn byte(self) -> u8 {
        self as u8 & 0x7f
    }

    /// The logical type of values with this encoding.
    pub fn shape(self) -> Shape {
        match self {
            T::String => Shape::String,
            T::List | T::ListZiplist | T::ListQuicklist | T::ListQuicklist2 => Shape::List,
            T::Set | T::SetIntset | T::SetListpack => Shape::Set,
            T::SortedSet | T::SortedSet2 | T::SortedSetZiplist | T::SortedSetListpack => {
                Shape::SortedSet
            }
            T::Hash
            | T::HashZipmap
            | T::HashZiplist
            | T::HashListpack
            | T::HashMetadata
            | T::HashMetadataPreGa
            | T::HashListpackEx
            | T::HashListpackExPreGa
            | T::HashTemplateListpack
            | T::HashTemplateArray
            | T::ValkeyHash => Shape::Hash,
            T::StreamListpacks
            | T::StreamListpacks2
            | T::StreamListpacks3
            | T::StreamListpacks4
            | T::StreamListpacks5 => Shape::Stream,
        }
    }

    /// Whether it is a hash whose fields may expire.
    pub fn has_field_expiry(self) -> bool {
        matches!(
            self,
            T::HashMetadataPreGa
                | T::HashListpackExPreGa
                | T::HashMetadata
                | T::HashListpackEx
                | T::ValkeyHash
        )
    }

    /// The version of the format that a payload of this type claims: 10 (Redis 7.0) unless the type
    /// is newer, so that every server that knows the type accepts it.
    pub fn version(self) -> u16 {
        match self as u8 {
            0x80.. => *VALKEY.start(),
            28.. => 15,
            27 => 14,
            26 => 13,
            22.. => 12,
            20.. => 11,
            _ => 10,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_found_by_their_byte() {
        let known = (0..=255).filter(|byte| ValueType::of(*byte).is_ok()).count();
        assert_eq!(known, ALL.len() - 1);
        assert_eq!(ValueType::of(22).ok(), Some(ValueType::HashMetadataPreGa));
        let valkey: Vec<_> =
            (0..=255).filter_map(|byte| ValueType::of_version(byte, 80).ok()).collect();
        assert_eq!((valkey.len(), valkey.last()), (20, Some(&ValueType::ValkeyHash)));
        assert_eq!(ValueType::of(18).ok(), Some(ValueType::ListQuicklist2));
        let name = |byte| ValueType::of(byte).expect_err("not a type").to_string();
        assert_eq!(name(7), "a value of a module cannot be read");
        assert_eq!(name(8), "a value of type 8 cannot be read");
    }

    #[test]
    fn a_payload_claims_the_version_that_brought_its_type() {
        assert_eq!(ValueType::StreamListpacks2.version(), 10);
        assert_eq!(ValueType::SetListpack.version(), 11);
        assert_eq!(ValueType::HashListpackEx.version(), 12);
    }
}
