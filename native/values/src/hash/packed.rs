//! A hash as its image: a count, and fields one after another.

use std::ops::Range;

use ferric_engine::Malformed;

use super::{Field, Target, op};
use crate::wire::{self, Reader, put_bytes, put_number};

/// Maximum bytes for a field's three numbers: name length, value length and expiry.
pub(super) const MAX_NUMBERS: usize = 3 * wire::MAX_NUMBER;

/// The fields of an image.
#[derive(Clone, Copy)]
pub(super) struct Packed<'a> {
    len: usize,
    /// Whether a field has an expiry, or may have had one.
    expiring: bool,
    entries: &'a [u8],
}

/// Reads a field and its name.
#[inline]
pub(super) fn read<'b>(reader: &mut Reader<'b>) -> Result<(&'b [u8], Field<'b>), Malformed> {
    let head = reader.size()?;
    let name = reader.take(head >> 1)?;
    let expiry_ms = if head & 1 == 1 { reader.number()? } else { 0 };
    Ok((name, Field { value: reader.bytes()?, expiry_ms }))
}

/// Appends a field to an image.
pub(super) fn write(out: &mut Vec<u8>, name: &[u8], field: Field<'_>) {
    put_number(out, (name.len() as u64) << 1 | u64::from(field.expiry_ms != 0));
    out.extend_from_slice(name);
    if field.expiry_ms != 0 {
        put_number(out, field.expiry_ms);
    }
    put_bytes(out, field.value);
}

/// Appends an image's header.
pub(super) fn write_header(out: &mut Vec<u8>, len: usize, expiring: bool) {
    put_number(out, (len as u64) << 1 | u64::from(expiring));
}

/// The image of the hash of `len` fields that a delta creates, without a search for any of them.
/// `None` if the delta names a field twice.
pub(super) fn image_of_new(
    delta: &[u8],
    len: usize,
    expiring: bool,
) -> Result<Option<Vec<u8>>, Malformed> {
    let mut image = Vec::with_capacity(delta.len() + wire::MAX_NUMBER);
    write_header(&mut image, len, expiring);
    let mut reader = Reader::new(delta);
    for _ in 0..len {
        let operation @ (op::SET | op::SET_EXPIRING) = reader.byte()? else { return Ok(None) };
        let name = reader.bytes()?;
        let value = reader.bytes()?;
        let expiry_ms = if operation == op::SET { 0 } else { reader.number()? };
        write(&mut image, name, Field { value, expiry_ms });
    }
    Ok(reader.is_empty().then_some(image))
}

impl<'a> Packed<'a> {
    /// The hash with this image.
    #[inline]
    pub(super) fn of(image: &'a [u8]) -> Packed<'a> {
        let mut reader = Reader::new(image);
        let head = reader.size().unwrap_or(0);
        Packed { len: head >> 1, expiring: head & 1 == 1, entries: reader.rest() }
    }

    /// Validates the image.
    ///
    /// # Errors
    /// The image is malformed.
    pub(super) fn check(self) -> Result<(), Malformed> {
        let (mut reader, mut count, mut expiring) = (Reader::new(self.entries), 0, false);
        while !reader.is_empty() {
            expiring |= read(&mut reader)?.1.expiry_ms != 0;
            count += 1;
        }
        if count == self.len && (self.expiring || !expiring) { Ok(()) } else { Err(Malformed) }
    }

    /// Bytes of the fields, with their lengths.
    pub(super) fn bytes(self) -> usize {
        self.entries.len()
    }

    /// Names and fields.
    #[inline]
    pub(super) fn entries(self) -> impl Iterator<Item = (&'a [u8], Field<'a>)> + Clone + use<'a> {
        let mut reader = Reader::new(self.entries);
        std::iter::from_fn(move || read(&mut reader).ok())
    }

    /// The field of this name.
    #[inline]
    pub(super) fn get(self, name: &[u8]) -> Option<Field<'a>> {
        Some(self.find(name)?.1)
    }

    /// The field and its byte range.
    #[inline(always)]
    fn find(self, name: &[u8]) -> Option<(Range<usize>, Field<'a>)> {
        let mut reader = Reader::new(self.entries);
        loop {
            let start = self.entries.len() - reader.rest().len();
            let head = reader.size().ok()?;
            let found = reader.take(head >> 1).ok()?;
            let expiry_ms = if head & 1 == 1 { reader.number().ok()? } else { 0 };
            let value = reader.bytes().ok()?;
            if wire::is_same(found, name) {
                let end = self.entries.len() - reader.rest().len();
                return Some((start..end, Field { value, expiry_ms }));
            }
        }
    }

    /// Number of fields, including expired ones.
    #[inline]
    pub(super) fn len(self) -> usize {
        self.len
    }

    /// Whether a field may have an expiry.
    #[inline]
    pub(super) fn is_expiring(self) -> bool {
        self.expiring
    }
}

/// A mutable packed hash. The image's header is updated at the end.
#[derive(Clone, Default)]
pub(super) struct Draft {
    len: usize,
    expiring: bool,
    image: Vec<u8>,
    /// Where the fields begin.
    start: usize,
}

impl Draft {
    /// Copies an image, with spare capacity for `more` bytes.
    #[inline(always)]
    pub(super) fn of(image: &[u8], more: usize) -> Draft {
        let Packed { len, expiring, entries } = Packed::of(image);
        let mut copy = Vec::with_capacity(image.len() + more + MAX_NUMBERS);
        copy.extend_from_slice(image);
        Draft { len, expiring, image: copy, start: image.len() - entries.len() }
    }

    pub(super) fn as_ref(&self) -> Packed<'_> {
        Packed { len: self.len, expiring: self.expiring, entries: &self.image[self.start..] }
    }

    fn header(&self) -> u64 {
        (self.len as u64) << 1 | u64::from(self.expiring)
    }

    /// Length of the image, in bytes.
    pub(super) fn image_len(&self) -> usize {
        wire::number_len(self.header()) + self.image.len() - self.start
    }

    /// The image.
    #[inline(always)]
    pub(super) fn into_image(mut self) -> Vec<u8> {
        match u8::try_from(self.header()) {
            Ok(header @ ..0x80) if self.start == 1 => self.image[0] = header,
            _ => {
                let mut header = Vec::with_capacity(wire::MAX_NUMBER);
                write_header(&mut header, self.len, self.expiring);
                self.image.splice(..self.start, header);
            }
        }
        self.image
    }

    /// Replaces the range `old` with the bytes that `add` appends to the image.
    fn replace(&mut self, old: Range<usize>, add: impl FnOnce(&mut Vec<u8>)) {
        let before = self.image.len();
        add(&mut self.image);
        let new = self.image.len() - before;
        self.image[old.start..].rotate_right(new);
        self.image.drain(old.start + new..old.end + new);
    }

    fn forget_expiry(&mut self) {
        if self.expiring {
            let any = self.as_ref().entries().any(|(_, field)| field.expiry_ms != 0);
            self.expiring = any;
        }
    }
}

impl Target for Draft {
    /// An existing field keeps its position, as in Redis's listpacks.
    #[inline]
    fn set(&mut self, name: &[u8], field: Field<'_>) {
        self.expiring |= field.expiry_ms != 0;
        let Some((Range { start, end }, old)) = self.as_ref().find(name) else {
            self.len += 1;
            self.image.reserve(name.len() + field.value.len() + MAX_NUMBERS);
            return write(&mut self.image, name, field);
        };
        let (start, end) = (self.start + start, self.start + end);
        let same_expiry = old.expiry_ms == field.expiry_ms;
        if same_expiry && old.value.len() == field.value.len() {
            self.image[end - field.value.len()..end].copy_from_slice(field.value);
        } else if same_expiry {
            let old = wire::bytes_len(old.value);
            self.replace(end - old..end, |image| put_bytes(image, field.value));
        } else {
            self.replace(start..end, |image| write(image, name, field));
        }
    }

    /// Removes a field, if it is there.
    fn remove(&mut self, name: &[u8]) {
        if let Some((range, _)) = self.as_ref().find(name) {
            self.image.drain(self.start + range.start..self.start + range.end);
            self.len -= 1;
        }
        self.forget_expiry();
    }

    /// Changes the expiry of a field, if it is there.
    fn set_expiry(&mut self, name: &[u8], expiry_ms: u64) {
        if let Some(field) = self.as_ref().get(name) {
            let value = field.value.to_vec();
            self.set(name, Field { value: &value, expiry_ms });
        }
        self.forget_expiry();
    }
}
