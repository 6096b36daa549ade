//! JSON text (RFC 8259): parsed by serde_json, printed as RedisJSON prints it.

use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::weight::own_bytes;
use super::{Json, MemberTable, Members};

/// A growing tree or text asks for memory again after this many bytes.
const METER_STEP_BYTES: usize = 256 << 10;
/// A member of a table, apart from the bytes of its name.
const MEMBER_BYTES: usize = 48;

/// Parses JSON text.
///
/// # Errors
/// A syntax error with its position, or nesting beyond [`super::MAX_DEPTH`].
pub fn parse(text: &str) -> Result<Json, serde_json::Error> {
    // serde_json's own limit of nesting is the same.
    serde_json::from_str(text)
}

/// [`parse`] that reports the tree's memory to `allows` as it grows, and at the end.
///
/// # Errors
/// Also as soon as `allows` returns false.
pub fn parse_within(
    text: &str,
    allows: &mut dyn FnMut(usize) -> bool,
) -> Result<Json, serde_json::Error> {
    let mut source = serde_json::Deserializer::from_str(text);
    let mut builder = Builder { bytes: 0, allowed: METER_STEP_BYTES, allows };
    let value = source.deserialize_any(&mut builder)?;
    source.end()?;
    builder.ask().map(|()| value)
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Json, D::Error> {
        deserializer.deserialize_any(&mut Builder {
            bytes: 0,
            allowed: usize::MAX,
            allows: &mut |_| true,
        })
    }
}

/// The serde visitor that builds values, and estimates their memory.
struct Builder<'a> {
    bytes: usize,
    /// The estimate from which `allows` is asked again.
    allowed: usize,
    allows: &'a mut dyn FnMut(usize) -> bool,
}

impl Builder<'_> {
    #[inline]
    fn add<E: Error>(&mut self, bytes: usize) -> Result<(), E> {
        self.bytes += bytes;
        if self.bytes > self.allowed { self.ask() } else { Ok(()) }
    }

    fn ask<E: Error>(&mut self) -> Result<(), E> {
        self.allowed = self.bytes + METER_STEP_BYTES;
        if (self.allows)(self.bytes) { Ok(()) } else { Err(E::custom("out of memory")) }
    }

    /// Counts a finished value instead of the `estimate` for it.
    #[inline]
    fn finish(&mut self, value: Json, estimate: usize) -> Json {
        self.bytes = self.bytes - estimate + own_bytes(&value);
        value
    }
}

impl<'de> DeserializeSeed<'de> for &mut Builder<'_> {
    type Value = Json;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Json, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Builder<'_> {
    type Value = Json;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Boolean(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Json, E> {
        Ok(Json::Integer(number))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Json, E> {
        Ok(i64::try_from(number).map_or(Json::Unsigned(number), Json::Integer))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Json, E> {
        if number.is_finite() { Ok(Json::Double(number)) } else { Err(E::custom("no JSON number")) }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Json, E> {
        self.add(text.len())?;
        Ok(self.finish(Json::String(text.into()), text.len()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut source: A) -> Result<Json, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = source.next_element_seed(&mut *self)? {
            self.add(size_of::<Json>())?;
            elements.push(element);
        }
        let estimate = size_of_val(&elements[..]);
        Ok(self.finish(Json::array(elements), estimate))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut source: A) -> Result<Json, A::Error> {
        let mut members = MemberTable::default();
        let mut estimate = 0;
        // The last of several members with the same name wins.
        while let Some(name) = source.next_key::<std::borrow::Cow<'_, str>>()? {
            estimate += MEMBER_BYTES + name.len();
            self.add(MEMBER_BYTES + name.len())?;
            members.insert(&name, source.next_value_seed(&mut *self)?);
        }
        let members = Members::from(members);
        self.bytes += members.new_layout_bytes();
        Ok(self.finish(Json::Object(members), estimate))
    }
}

/// How values are laid out, as JSON.GET's options say; nothing is between tokens by default.
#[derive(Clone, Copy, Default)]
pub struct Format<'a> {
    /// Once for each level, at the beginning of a line.
    pub indent: &'a [u8],
    /// Between elements or members, and around all of them.
    pub newline: &'a [u8],
    /// Between the colon after a name and the value.
    pub space: &'a [u8],
}

/// The text would exceed the limit.
#[derive(Debug, PartialEq, Eq)]
pub struct TooLong;

/// Prints values.
pub struct Printer<'o, 'f> {
    out: &'o mut Vec<u8>,
    format: Format<'f>,
    /// Maximum length of `out`.
    limit: usize,
    /// The length up to which nothing needs to be checked.
    allowed: usize,
    allows: fn(usize) -> bool,
    level: usize,
}

impl<'o, 'f> Printer<'o, 'f> {
    /// Prints to `out`, which will not grow much beyond `limit` bytes.
    pub fn new(out: &'o mut Vec<u8>, format: Format<'f>, limit: usize) -> Printer<'o, 'f> {
        Printer { out, format, limit, allowed: limit, allows: |_| true, level: 0 }
    }

    /// Makes a long text also depend on `allows`, which is given its length in advance.
    pub fn within(self, allows: fn(usize) -> bool) -> Printer<'o, 'f> {
        Printer { allowed: self.limit.min(METER_STEP_BYTES), allows, ..self }
    }

    /// Prints a value.
    ///
    /// # Errors
    /// The output exceeds the limit. Part of the value has been printed.
    pub fn value(&mut self, value: &Json) -> Result<(), TooLong> {
        match value {
            Json::Null => self.out.extend_from_slice(b"null"),
            Json::Boolean(false) => self.out.extend_from_slice(b"false"),
            Json::Boolean(true) => self.out.extend_from_slice(b"true"),
            Json::Integer(number) => self.digits(itoa::Buffer::new().format(*number)),
            Json::Unsigned(number) => self.digits(itoa::Buffer::new().format(*number)),
            Json::Double(number) => self.digits(ryu::Buffer::new().format_finite(*number)),
            Json::String(text) => self.string(text)?,
            Json::Array(elements) => self.array(elements.iter())?,
            Json::Object(members) => {
                let members = members.iter();
                self.object(members, |printer, value| printer.value(value))?;
            }
        }
        self.check(0)
    }

    /// Prints an array of these elements.
    ///
    /// # Errors
    /// As for [`Printer::value`].
    pub fn array<'j>(
        &mut self,
        mut elements: impl ExactSizeIterator<Item = &'j Json>,
    ) -> Result<(), TooLong> {
        self.list(b"[]", elements.len(), |printer| {
            elements.next().map_or(Ok(()), |element| printer.value(element))
        })
    }

    /// Prints an object of these members, whose values `print` prints.
    ///
    /// # Errors
    /// As for [`Printer::value`].
    pub fn object<'j, T>(
        &mut self,
        mut members: impl ExactSizeIterator<Item = (&'j str, T)>,
        mut print: impl FnMut(&mut Self, T) -> Result<(), TooLong>,
    ) -> Result<(), TooLong> {
        self.list(b"{}", members.len(), |printer| {
            let Some((name, value)) = members.next() else { return Ok(()) };
            printer.string(name)?;
            printer.out.push(b':');
            printer.out.extend_from_slice(printer.format.space);
            print(printer, value)
        })
    }

    fn list(
        &mut self,
        brackets: &[u8; 2],
        count: usize,
        mut item: impl FnMut(&mut Self) -> Result<(), TooLong>,
    ) -> Result<(), TooLong> {
        self.out.push(brackets[0]);
        self.level += 1;
        for at in 0..count {
            if at > 0 {
                self.out.push(b',');
            }
            self.line();
            item(self)?;
            self.check(0)?;
        }
        self.level -= 1;
        if count > 0 {
            self.line();
        }
        self.out.push(brackets[1]);
        Ok(())
    }

    fn line(&mut self) {
        self.out.extend_from_slice(self.format.newline);
        for _ in 0..self.level {
            self.out.extend_from_slice(self.format.indent);
        }
    }

    fn digits(&mut self, digits: &str) {
        self.out.extend_from_slice(digits.as_bytes());
    }

    fn string(&mut self, text: &str) -> Result<(), TooLong> {
        self.check(text.len())?;
        // Writing to a Vec cannot fail.
        let _ = serde_json::to_writer(&mut *self.out, text);
        Ok(())
    }

    fn check(&mut self, more: usize) -> Result<(), TooLong> {
        let len = self.out.len().saturating_add(more);
        if len > self.allowed { self.ask(len) } else { Ok(()) }
    }

    #[cold]
    fn ask(&mut self, len: usize) -> Result<(), TooLong> {
        self.allowed = self.limit.min(len.saturating_add(METER_STEP_BYTES));
        if len <= self.limit && (self.allows)(self.allowed) { Ok(()) } else { Err(TooLong) }
    }
}

/// A value's text.
pub fn print(value: &Json) -> Vec<u8> {
    let mut out = Vec::new();
    // No text is that long.
    let _ = Printer::new(&mut out, Format::default(), usize::MAX).value(value);
    out
}
