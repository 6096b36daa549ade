//! JSON documents, in the four forms that RedisJSON has had.

use ferric_rdb::Error;
use ferric_rdb::module::Data;
use ferric_values::json::{Document, Json, MAX_DEPTH, MemberTable, text};
use minicbor::Decoder;
use minicbor::data::Type;

use super::{Built, MALFORMED, built};
use crate::stored::charge_copies;

// Node types of version 0.
const NULL: u64 = 0x01;
const STRING: u64 = 0x02;
const NUMBER: u64 = 0x04;
const INTEGER: u64 = 0x08;
const BOOLEAN: u64 = 0x10;
const OBJECT: u64 = 0x20;
const ARRAY: u64 = 0x40;
const MEMBER: u64 = 0x80;

pub(super) fn build(version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    let root = match version {
        0 => node(data, MAX_DEPTH)?,
        2 | 3 => {
            let root = parse(&data.string()?)?;
            // Skip the index that the document belonged to, if any.
            if version == 2 && data.unsigned()? > 0 {
                data.string()?;
                data.string()?;
            }
            root
        }
        4 => of_cbor(&mut Decoder::new(&data.string()?), MAX_DEPTH)?,
        _ => return Err(Error::Unsupported(format!("version {version} of RedisJSON's documents"))),
    };
    built(Ok(Document::new(root)))
}

fn parse(bytes: &[u8]) -> Result<Json, Error> {
    let text = str::from_utf8(bytes).map_err(|_| MALFORMED)?;
    // The executor replaces the error of a command that was denied memory.
    text::parse_within(text, &mut |bytes| charge_copies(bytes as u64).is_ok())
        .map_err(|_| MALFORMED)
}

fn utf8(bytes: Vec<u8>) -> Result<String, Error> {
    String::from_utf8(bytes).map_err(|_| MALFORMED)
}

fn double(number: f64) -> Result<Json, Error> {
    if number.is_finite() { Ok(Json::Double(number)) } else { Err(MALFORMED) }
}

/// Widens a float of up to 32 bits to the double with the same decimal digits.
fn single(number: f32) -> Result<Json, Error> {
    double(number.to_string().parse().map_err(|_| MALFORMED)?)
}

/// A value of version 0, node by node.
fn node(data: &mut Data<'_>, depth: usize) -> Result<Json, Error> {
    Ok(match data.unsigned()? {
        NULL => Json::Null,
        STRING => Json::String(utf8(data.string()?)?.into()),
        NUMBER => double(data.double()?)?,
        INTEGER => Json::Integer(data.signed()?),
        BOOLEAN => Json::Boolean(data.string()? == b"1"),
        ARRAY => {
            let depth = depth.checked_sub(1).ok_or(MALFORMED)?;
            let elements = (0..data.unsigned()?).map(|_| node(data, depth));
            Json::array(elements.collect::<Result<_, _>>()?)
        }
        OBJECT => {
            let depth = depth.checked_sub(1).ok_or(MALFORMED)?;
            let mut members = MemberTable::default();
            for _ in 0..data.unsigned()? {
                if data.unsigned()? != MEMBER {
                    return Err(MALFORMED);
                }
                let name = utf8(data.string()?)?;
                members.insert(&name, node(data, depth)?);
            }
            Json::Object(members.into())
        }
        _ => return Err(MALFORMED),
    })
}

/// A value of version 4, which is CBOR (RFC 8949).
fn of_cbor(input: &mut Decoder<'_>, depth: usize) -> Result<Json, Error> {
    let malformed = |_| MALFORMED;
    Ok(match input.datatype().map_err(malformed)? {
        Type::Null | Type::Undefined => {
            input.skip().map_err(malformed)?;
            Json::Null
        }
        Type::Bool => Json::Boolean(input.bool().map_err(malformed)?),
        Type::F16 => {
            let at = input.position() + 1;
            input.skip().map_err(malformed)?;
            let bits = input.input()[at..].first_chunk().ok_or(MALFORMED)?;
            double(half(u16::from_be_bytes(*bits)).into())?
        }
        Type::F32 => double(input.f32().map_err(malformed)?.into())?,
        Type::F64 => double(input.f64().map_err(malformed)?)?,
        Type::String | Type::StringIndef => Json::String(cbor_text(input)?.into()),
        Type::Array | Type::ArrayIndef => {
            let depth = depth.checked_sub(1).ok_or(MALFORMED)?;
            let mut left = input.array().map_err(malformed)?;
            let mut elements = Vec::new();
            while has_next(input, &mut left)? {
                elements.push(of_cbor(input, depth)?);
            }
            Json::array(elements)
        }
        Type::Map | Type::MapIndef => {
            let depth = depth.checked_sub(1).ok_or(MALFORMED)?;
            let mut left = input.map().map_err(malformed)?;
            let mut members = MemberTable::default();
            while has_next(input, &mut left)? {
                let name = cbor_text(input)?;
                members.insert(&name, of_cbor(input, depth)?);
            }
            Json::Object(members.into())
        }
        Type::Tag => {
            depth.checked_sub(1).ok_or(MALFORMED)?;
            let tag = input.tag().map_err(malformed)?.as_u64();
            Json::array(numbers(tag, input.bytes().map_err(malformed)?)?)
        }
        // All other valid types are integers.
        _ => {
            let number = i128::from(input.int().map_err(malformed)?);
            match (i64::try_from(number), u64::try_from(number)) {
                (Ok(number), _) => Json::Integer(number),
                (_, Ok(number)) => Json::Unsigned(number),
                _ => return Err(MALFORMED),
            }
        }
    })
}

fn cbor_text(input: &mut Decoder<'_>) -> Result<String, Error> {
    input.str_iter().and_then(Iterator::collect).map_err(|_| MALFORMED)
}

/// Whether another element follows. `left` is the remaining count, or `None` if a break marker ends
/// the sequence.
fn has_next(input: &mut Decoder<'_>, left: &mut Option<u64>) -> Result<bool, Error> {
    if let Some(left) = left {
        let has_next = *left > 0;
        *left = left.saturating_sub(1);
        return Ok(has_next);
    }
    let ends = input.datatype().map_err(|_| MALFORMED)? == Type::Break;
    if ends {
        input.skip().map_err(|_| MALFORMED)?;
    }
    Ok(!ends)
}

/// Decodes a half-precision float: a sign, five exponent bits and ten fraction bits.
fn half(bits: u16) -> f32 {
    let fraction = f32::from(bits & 0x3ff);
    let size = match bits >> 10 & 0x1f {
        0 => fraction * 2f32.powi(-24),
        31 if fraction == 0.0 => f32::INFINITY,
        31 => f32::NAN,
        exponent => (1024.0 + fraction) * 2f32.powi(i32::from(exponent) - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}

/// Decodes a little-endian typed array (RFC 8746).
fn numbers(tag: u64, bytes: &[u8]) -> Result<Vec<Json>, Error> {
    fn each<const N: usize>(
        bytes: &[u8],
        number: impl Fn([u8; N]) -> Result<Json, Error>,
    ) -> Result<Vec<Json>, Error> {
        let (chunks, rest) = bytes.as_chunks::<N>();
        if rest.is_empty() {
            chunks.iter().map(|chunk| number(*chunk)).collect()
        } else {
            Err(MALFORMED)
        }
    }
    let integer = |number: i64| Ok(Json::Integer(number));
    match tag {
        64 => each(bytes, |[byte]| integer(byte.into())),
        69 => each(bytes, |two| integer(u16::from_le_bytes(two).into())),
        70 => each(bytes, |four| integer(u32::from_le_bytes(four).into())),
        71 => each(bytes, |eight| {
            let number = u64::from_le_bytes(eight);
            Ok(i64::try_from(number).map_or(Json::Unsigned(number), Json::Integer))
        }),
        72 => each(bytes, |[byte]| integer((byte as i8).into())),
        77 => each(bytes, |two| integer(i16::from_le_bytes(two).into())),
        78 => each(bytes, |four| integer(i32::from_le_bytes(four).into())),
        79 => each(bytes, |eight| integer(i64::from_le_bytes(eight))),
        84 => each(bytes, |two| single(half(u16::from_le_bytes(two)))),
        85 => each(bytes, |four| single(f32::from_le_bytes(four))),
        86 => each(bytes, |eight| double(f64::from_le_bytes(eight))),
        // RedisJSON's own tag: the upper half of a 32-bit float.
        0x10000 => {
            each(bytes, |two| single(f32::from_bits(u32::from(u16::from_le_bytes(two)) << 16)))
        }
        _ => Err(MALFORMED),
    }
}
