//! Opcodes and value types of Redis Enterprise and Dragonfly, and the types of Redis 8.10 for
//! hashes that share their field names.

use std::io::{BufRead, Cursor, Read};

use super::{Foreign, ForeignKind, Item, Key, Next, Reader};
use crate::encode::Writer;
use crate::input::Input;
use crate::module::ModuleType;
use crate::packed::listpack;
use crate::{Error, ValueType};

/// Redis Enterprise: when a key was last used, and its slot.
const ENTERPRISE: [u8; 2] = [107, 121];

/// Dragonfly: the start of a compressed part (zstd or LZ4), and its end.
const ZSTD: u8 = 201;
const LZ4: u8 = 202;
const PART_END: u8 = 203;
/// Dragonfly: 8-byte offsets in its log.
const OFFSETS: [u8; 2] = [200, 211];
/// Dragonfly: a mask of additional key attributes.
const MASK: u8 = 220;
const HAS_FLAGS: u32 = 1 << 1;

/// Dragonfly's types of values.
const JSON: u8 = 30;
const EXPIRING_HASH: u8 = 31;
const EXPIRING_SET: u8 = 32;
/// Dragonfly's epoch, in Unix seconds.
const EPOCH: i64 = 1_675_209_600;

/// Redis's types with the same type bytes, and the version that introduced them.
const TEMPLATE_LISTPACK: u8 = 30;
const TEMPLATE_ARRAY: u8 = 32;
const TEMPLATES_SINCE: u16 = 15;

impl<R: BufRead> Reader<R> {
    /// If `mark` is another program's opcode, consumes its operands and returns true.
    pub(super) fn skip_vendor_opcode(&mut self, mark: u8) -> Result<bool, Error> {
        let mut input = Input(&mut self.input);
        match mark {
            _ if ENTERPRISE.contains(&mark) => drop(input.count()?),
            _ if OFFSETS.contains(&mark) => drop(input.u64_le()?),
            MASK => {
                if u32::from_le_bytes(input.array()?) & HAS_FLAGS != 0 {
                    input.array::<4>()?;
                }
            }
            ZSTD | LZ4 => {
                let part = Cursor::new(input.string()?);
                self.input.enter(match mark {
                    ZSTD => Box::new(zstd::Decoder::with_buffer(part)?),
                    _ => Box::new(lz4_flex::frame::FrameDecoder::new(part)),
                });
            }
            PART_END if self.input.leave() => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Reads a key with one of this module's value types, and converts the value into a known type.
    pub(super) fn vendor_key(
        &mut self,
        value_type: u8,
        expiry_ms: Option<i64>,
    ) -> Result<Option<Item>, Error> {
        let redis = self.version >= TEMPLATES_SINCE;
        let mut input = Input(&mut self.input);
        let mut writer = Writer::default();
        let (name, value_type, lost) = match value_type {
            TEMPLATE_LISTPACK | TEMPLATE_ARRAY if self.version == TEMPLATES_SINCE => {
                let name = input.string()?;
                let values = match value_type {
                    TEMPLATE_LISTPACK => values_of_listpack(&input.string()?)?,
                    _ => values(&mut input, &self.templates)?,
                };
                let names =
                    self.templates.get(&values.0).filter(|names| names.len() == values.1.len());
                let names = names.ok_or(Error::Malformed("a hash has no names for its fields"))?;
                let fields = names.iter().zip(&values.1);
                writer.hash(names.len(), fields.map(|(name, value)| (&name[..], &value[..])));
                (name, ValueType::Hash, None)
            }
            JSON if !redis => {
                let name = input.string()?;
                let kind = ModuleType { name: "ReJSON-RL".into(), version: 3 };
                let bytes = writer.module_string(&kind, &input.string()?);
                let kind = ForeignKind::Module(kind, bytes);
                return Ok(Some(Item::Foreign(Foreign { name, expiry_ms, kind })));
            }
            EXPIRING_HASH if !redis => {
                let (name, count) = (input.string()?, input.count()?);
                let fields = (0..count)
                    .map(|_| Ok((input.string()?, input.string()?, time(&input.string()?)?)));
                let fields = fields.collect::<Result<Vec<_>, Error>>()?;
                writer.valkey_hash(
                    fields.iter().map(|(name, value, time)| (&name[..], &value[..], *time)),
                );
                (name, ValueType::ValkeyHash, None)
            }
            EXPIRING_SET if !redis => {
                let (name, count) = (input.string()?, input.count()?);
                let members = (0..count).map(|_| {
                    let member = input.string()?;
                    input.string()?;
                    Ok(member)
                });
                let members = members.collect::<Result<Vec<_>, Error>>()?;
                writer.set(members.len(), members.iter().map(Vec::as_slice));
                (name, ValueType::Set, Some("when members of sets expire"))
            }
            _ => return Ok(None),
        };
        self.next_value = Some(Next::Ready(value_type, writer.finish()));
        Ok(Some(Item::Key(Key { name, value_type, expiry_ms, lost })))
    }
}

/// A template's id, and a hash's values in the template's order.
type Values = (u64, Vec<Vec<u8>>);

fn values_of_listpack(blob: &[u8]) -> Result<Values, Error> {
    let mut elements = listpack::elements(blob)?;
    let id = elements.next().transpose()?.and_then(|id| id.integer());
    let id = id.ok_or(Error::Malformed("a hash does not say which fields it has"))?;
    let values = elements.map(|value| Ok(value?.text().to_vec()));
    Ok((id as u64, values.collect::<Result<_, Error>>()?))
}

fn values(
    input: &mut Input<impl Read>,
    templates: &std::collections::BTreeMap<u64, Vec<Vec<u8>>>,
) -> Result<Values, Error> {
    let id = input.count()?;
    let count = templates.get(&id).map_or(0, Vec::len);
    Ok((id, (0..count).map(|_| input.string()).collect::<Result<_, _>>()?))
}

/// Converts a field's expiry from Dragonfly's seconds to Unix milliseconds, or -1 for never.
fn time(seconds: &[u8]) -> Result<i64, Error> {
    let seconds = str::from_utf8(seconds).ok().and_then(|text| text.parse::<i64>().ok());
    match seconds.ok_or(Error::Malformed("a field expires at an impossible time"))? {
        ..0 => Ok(-1),
        seconds => Ok(seconds.saturating_add(EPOCH).saturating_mul(1000)),
    }
}
