//! Reads RDB files: `REDIS` and a version, a sequence of keys with their values and metadata, an
//! end opcode, and a checksum of all preceding bytes.
//!
//! Valkey writes `VALKEY` since 9.0, and gives some opcodes another meaning. Redis Enterprise,
//! KeyDB and Dragonfly extend the format without changing the header, but with opcodes that Redis
//! does not use.

mod others;
mod tap;

use std::collections::BTreeMap;
use std::io::{BufRead, Read};

use crate::functions::FUNCTION;
use crate::input::{Input, buffered, split_string};
use crate::kind::{MODULE_2, MODULE_PRE_GA, VALKEY};
use crate::module::ModuleType;
use crate::search::{self, SearchIndex};
use crate::skip::{ARRAY, CRON, Skipper, Stop};
use crate::{Error, MAX_STRING, Sink, ValueType, decode, is_known, module};
use tap::Tap;

/// The type of strings, in all versions.
const STRING: u8 = ValueType::String as u8;

const MAX_TYPE: u8 = 127;
const MAX_SHOWN_NAME_BYTES: usize = 200;

/// The first of the opcodes, which introduce items other than values.
const HASH_TEMPLATE: u8 = 242;
/// Redis 8.6: modules' metadata for a key. Valkey: slots that are being migrated.
const KEY_META: u8 = 243;
const SLOT_INFO: u8 = 244;
const FUNCTION_PRE_GA: u8 = 246;
const MODULE_AUX: u8 = 247;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
pub(crate) const AUX: u8 = 250;
pub(crate) const RESIZE: u8 = 251;
pub(crate) const EXPIRY_MS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
pub(crate) const DATABASE: u8 = 254;
pub(crate) const END: u8 = 255;

/// The first bytes of a Redis file.
pub const MAGIC: &[u8; 5] = b"REDIS";
/// The first bytes of a Valkey file since 9.0.
pub const VALKEY_MAGIC: &[u8; 6] = b"VALKEY";

/// Length of the header (magic and version), in bytes.
const HEADER_BYTES: usize = 9;

/// First version with a checksum at the end.
const CHECKSUM_SINCE: u16 = 5;

/// Maximum number of auxiliary fields read to identify the writer of a file of an unknown version.
const MAX_AUX_FIELDS: usize = 16;

/// An item of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// An auxiliary field, such as which server wrote the file and when.
    Auxiliary {
        /// Its name.
        name: Vec<u8>,
        /// Its value.
        value: Vec<u8>,
    },
    /// The keys that follow belong to this database.
    Database(u64),
    /// The approximate number of keys in this database, and of those that expire.
    Size(u64, u64),
    /// A library of functions: its source text.
    Function(Vec<u8>),
    /// Definitions of search indexes. They precede the keys.
    SearchIndexes(Vec<SearchIndex>),
    /// Other module data that belongs to no key.
    ModuleData(ModuleType),
    /// A key. Its value is next: see [`Reader::whole_value`] and [`Reader::value`].
    Key(Key),
    /// A key whose value is none of Redis's own types.
    Foreign(Foreign),
}

/// A key of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// Its name.
    pub name: Vec<u8>,
    /// How its value is stored.
    pub value_type: ValueType,
    /// Its expiry time in Unix milliseconds, or `None` for never.
    pub expiry_ms: Option<i64>,
    /// Describes information about the value that is in the file but cannot be preserved.
    pub lost: Option<&'static str>,
}

/// A key whose value is none of Redis's own types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Foreign {
    /// Its name.
    pub name: Vec<u8>,
    /// Its expiry time in Unix milliseconds, or `None` for never.
    pub expiry_ms: Option<i64>,
    /// The kind of its value.
    pub kind: ForeignKind,
}

/// The kind of a foreign value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForeignKind {
    /// A module's value as stored, prefixed with the type byte. The bytes are empty if it exceeds
    /// 512 MiB.
    Module(ModuleType, Vec<u8>),
    /// Another type, of which only this description is known.
    Other(&'static str),
}

/// Reads a file from its beginning to its end.
#[derive(Debug)]
pub struct Reader<R> {
    input: Tap<R>,
    version: u16,
    next_value: Option<Next>,
    /// Hash templates: lists of field names that many hashes share (Redis 8.10).
    templates: BTreeMap<u64, Vec<Vec<u8>>>,
}

/// The value of the most recent key.
#[derive(Debug)]
enum Next {
    /// The value is next in the file.
    Stored(ValueType),
    /// The value has already been read, and converted into this encoding.
    Ready(ValueType, Vec<u8>),
}

impl<R: BufRead> Reader<R> {
    /// Reads the header of a file.
    ///
    /// # Errors
    /// The input is not an RDB file, or its version is unknown.
    pub fn new(input: R) -> Result<Reader<R>, Error> {
        let mut input = Tap::new(input);
        let head: [u8; HEADER_BYTES] = Input(&mut input).array()?;
        let digits = head.strip_prefix(MAGIC).or_else(|| head.strip_prefix(VALKEY_MAGIC));
        let digits = digits.ok_or(Error::Malformed("it has no RDB file header"))?;
        let version = str::from_utf8(digits).ok().and_then(|digits| digits.parse::<u16>().ok());
        let version = version.ok_or(Error::Malformed("its version is not a number"))?;
        let mut reader = Reader { input, version, next_value: None, templates: BTreeMap::new() };
        if is_known(version) && VALKEY.contains(&version) == head.starts_with(VALKEY_MAGIC) {
            return Ok(reader);
        }
        Err(Error::Version { version: version.into(), writer: reader.writer() })
    }

    /// Identifies the program that wrote an unsupported file. Auxiliary fields have the same
    /// position in every version.
    fn writer(&mut self) -> String {
        let mut writer = String::new();
        for _ in 0..MAX_AUX_FIELDS {
            match self.next_item() {
                Ok(Some(Item::Auxiliary { name, value })) => {
                    writer = program(&name, &value).unwrap_or(writer);
                }
                _ => break,
            }
        }
        writer
    }

    /// The version of the format.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Bytes read so far.
    pub fn position(&self) -> u64 {
        self.input.position()
    }

    /// The input after the RDB data, once [`Reader::next_item`] has returned `None`. An append-only
    /// file may start with an RDB preamble.
    pub fn into_inner(self) -> R {
        self.input.into_inner()
    }

    /// The next item, or `None` at the end of the file once its checksum is verified. The previous
    /// key's value must have been read.
    ///
    /// # Errors
    /// The file is malformed, or has an item that cannot even be skipped.
    pub fn next_item(&mut self) -> Result<Option<Item>, Error> {
        debug_assert!(self.next_value.is_none(), "the previous key's value has not been read");
        let mut expiry_ms = None;
        loop {
            let mut input = Input(&mut self.input);
            let item = match input.byte()? {
                EXPIRY_MS => {
                    expiry_ms = Some(input.u64_le()? as i64);
                    continue;
                }
                EXPIRY_SECONDS => {
                    expiry_ms = Some(i64::from(i32::from_le_bytes(input.array()?)) * 1000);
                    continue;
                }
                IDLE => {
                    input.count()?;
                    continue;
                }
                FREQUENCY => {
                    input.byte()?;
                    continue;
                }
                SLOT_INFO => {
                    // The slot, its number of keys, and its number of expiring keys.
                    for _ in 0..3 {
                        input.count()?;
                    }
                    continue;
                }
                KEY_META => {
                    self.skip_key_meta()?;
                    continue;
                }
                HASH_TEMPLATE => {
                    let (id, count) = (input.count()?, input.count()?);
                    let names = (0..count).map(|_| input.string()).collect::<Result<_, _>>()?;
                    self.templates.insert(id, names);
                    continue;
                }
                AUX => match (input.string()?, input.string()?) {
                    (name, value) if name == search::FIELD.as_bytes() => {
                        Item::SearchIndexes(vec![SearchIndex::of_field(&value)?])
                    }
                    (name, value) => Item::Auxiliary { name, value },
                },
                DATABASE => Item::Database(input.count()?),
                RESIZE => Item::Size(input.count()?, input.count()?),
                FUNCTION => Item::Function(input.string()?),
                FUNCTION_PRE_GA => Item::Function(early_function(&mut input)?),
                MODULE_AUX => match module::read_auxiliary(&mut input)? {
                    Some(item) => item,
                    None => continue,
                },
                END => return self.end(),
                mark if self.skip_vendor_opcode(mark)? => continue,
                value_type => self.key(value_type, expiry_ms)?,
            };
            return Ok(Some(item));
        }
    }

    /// A fast path for [`Reader::next_item`]. If the next item is a string key without expiry, and
    /// both name and value are buffered and uncompressed, passes them to `use_both` and returns
    /// true. False implies nothing about the next item.
    ///
    /// # Errors
    /// The file cannot be read, or `use_both` fails.
    #[inline]
    pub fn next_string<E: From<Error>>(
        &mut self,
        use_both: impl FnOnce(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<bool, E> {
        let buffer = buffered(&mut self.input)?;
        if let Some((&STRING, rest)) = buffer.split_first()
            && let Some((name, rest)) = split_string(rest)
            && let Some((value, rest)) = split_string(rest)
        {
            let (used, result) = (buffer.len() - rest.len(), use_both(&name.text(), &value.text()));
            self.input.consume(used);
            return result.map(|()| true);
        }
        Ok(false)
    }

    fn skip_key_meta(&mut self) -> Result<(), Error> {
        let mut input = Input(&mut self.input);
        if VALKEY.contains(&self.version) {
            input.string()?;
            for _ in 0..input.count()? {
                input.count()?;
                input.count()?;
            }
            return Ok(());
        }
        for _ in 0..input.count()? {
            input.array::<4>()?;
            module::skip_data(&mut input)?;
        }
        Ok(())
    }

    fn key(&mut self, value_type: u8, expiry_ms: Option<i64>) -> Result<Item, Error> {
        if let Some(item) = self.vendor_key(value_type, expiry_ms)? {
            return Ok(item);
        }
        let kind = match value_type {
            MODULE_2 => None,
            ARRAY if self.version >= 14 && !VALKEY.contains(&self.version) => Some("arrays"),
            CRON => Some("KeyDB cron scripts"),
            MODULE_PRE_GA => {
                let what = "a module value from a Redis 4.0 release candidate";
                return Err(Error::Unsupported(what.into()));
            }
            _ => {
                let value_type = ValueType::of_version(value_type, self.version)
                    .map_err(|error| self.name_unknown(value_type, error))?;
                let name = Input(&mut self.input).string()?;
                self.next_value = Some(Next::Stored(value_type));
                return Ok(Item::Key(Key { name, value_type, expiry_ms, lost: None }));
            }
        };
        let name = Input(&mut self.input).string()?;
        let mut kept = Skipper::new(&mut self.input, Vec::new(), MAX_STRING as usize);
        let skipped = kept.foreign(value_type);
        let mut bytes = kept.bytes;
        match skipped {
            Ok(_) => {}
            Err(Stop::Error(error)) => return Err(error),
            Err(Stop::Limit) if kind.is_some() => {
                return Err(Error::Unsupported("a value of more than 512 MiB".into()));
            }
            Err(Stop::Limit) => {
                let id = Input(&mut &bytes[..]).count()?;
                self.input.unread(bytes);
                let mut input = Input(&mut self.input);
                input.count()?;
                module::skip_data(&mut input)?;
                let kind = ForeignKind::Module(ModuleType::of(id), Vec::new());
                return Ok(Item::Foreign(Foreign { name, expiry_ms, kind }));
            }
        }
        let kind = match kind {
            Some(what) => ForeignKind::Other(what),
            None => {
                let id = Input(&mut &bytes[..]).count()?;
                bytes.insert(0, MODULE_2);
                ForeignKind::Module(ModuleType::of(id), bytes)
            }
        };
        Ok(Item::Foreign(Foreign { name, expiry_ms, kind }))
    }

    /// Adds the key and the file's version to the error for an unknown type. Types are numbered
    /// upward and opcodes downward, and an opcode has no key.
    #[cold]
    fn name_unknown(&mut self, byte: u8, error: Error) -> Error {
        let Error::Unsupported(what) = error else { return error };
        let version = self.version;
        if byte > MAX_TYPE {
            return Error::Unsupported(format!("the opcode {byte} of RDB version {version}"));
        }
        let Ok(name) = Input(&mut self.input).string() else { return Error::Unsupported(what) };
        let name = name[..name.len().min(MAX_SHOWN_NAME_BYTES)].escape_ascii();
        Error::Unsupported(format!("the key \"{name}\" of RDB version {version}, {what},"))
    }

    /// The most recent key's value as stored, prefixed with its type byte. Returns `None` if it
    /// exceeds `limit` bytes; then read it with [`Reader::value`]. The value is not validated here,
    /// so the rest of the file can be read even if it is malformed.
    ///
    /// # Errors
    /// The end of the value cannot be found.
    ///
    /// # Panics
    /// The last item was not a key.
    pub fn whole_value(&mut self, limit: usize) -> Result<Option<Vec<u8>>, Error> {
        let value_type = match self.next_value.take().expect("the last item was a key") {
            Next::Ready(_, bytes) => return Ok(Some(bytes)),
            Next::Stored(value_type) => value_type,
        };
        let mut kept = Skipper::new(&mut self.input, vec![value_type.byte()], limit);
        let skipped = kept.value(value_type);
        let bytes = kept.bytes;
        match skipped {
            Ok(()) => Ok(Some(bytes)),
            Err(Stop::Error(error)) => Err(error),
            Err(Stop::Limit) => {
                self.input.unread(bytes[1..].to_vec());
                self.next_value = Some(Next::Stored(value_type));
                Ok(None)
            }
        }
    }

    /// Reads the most recent key's value.
    ///
    /// # Errors
    /// The value is malformed, or the sink fails. The rest of the file cannot be read then.
    ///
    /// # Panics
    /// The last item was not a key.
    pub fn value<S: Sink>(&mut self, sink: &mut S) -> Result<(), S::Error> {
        match self.next_value.take().expect("the last item was a key") {
            Next::Ready(value_type, bytes) => decode::value(value_type, &mut &bytes[1..], sink),
            Next::Stored(value_type) => decode::value(value_type, &mut self.input, sink),
        }
    }

    /// Reads the checksum; 0 stands for none.
    fn end(&mut self) -> Result<Option<Item>, Error> {
        if self.version >= CHECKSUM_SINCE {
            let sum = self.input.sum()?;
            let stored = Input(&mut self.input).u64_le()?;
            if stored != 0 && stored != sum {
                return Err(Error::Checksum);
            }
        }
        Ok(None)
    }
}

/// The name and version of the program that wrote a file, if this auxiliary field gives them.
pub fn program(name: &[u8], value: &[u8]) -> Option<String> {
    let program = match name {
        b"redis-ver" => "Redis",
        b"valkey-ver" => "Valkey",
        b"df-ver" => "Dragonfly",
        _ => return None,
    };
    let version = String::from_utf8_lossy(&value[..value.len().min(40)]).into_owned();
    Some(format!("{program} {}", version.escape_debug()))
}

/// Reads a library as the first release candidates of Redis 7.0 wrote it, when its name and
/// language were not yet in the first line of its text.
fn early_function(input: &mut Input<impl Read>) -> Result<Vec<u8>, Error> {
    let (name, mut text) = (input.string()?, b"#!".to_vec());
    text.extend(input.string()?.to_ascii_lowercase());
    if input.count()? != 0 {
        // Skip the description.
        input.string()?;
    }
    text.extend(b" name=");
    text.extend(name);
    text.push(b'\n');
    text.extend(input.string()?);
    Ok(text)
}
