//! Listpack: consecutive elements, each followed by its own length.
//!
//! The total length in bytes (32 bits), the number of elements (16 bits, 65535 if unknown), the
//! elements, and the end byte 255. Each element has its encoding and length, its bytes, and then
//! the length of both in groups of seven bits, most significant first, with the top bit set in all
//! but the first group.
//!
//! Before Redis 8.8 and Valkey 9.1, three [lengths](is_ambiguous) took one group more than they
//! need. Each server knows only its own [`Width`], and misreads the rest of a listpack in the other.

use super::{Bytes, Element, canonical_integer, until_end};
use crate::Error;

const MALFORMED: &str = "a listpack is malformed";
const END: u8 = 255;
const HEADER: usize = 6;
const UNKNOWN: u16 = u16::MAX;
/// Up to this length, which nearly all elements have, the back-length is that length in one byte.
const MAX_SHORT_ELEMENT: usize = 0x7f;

/// The form of an ambiguous length behind an element.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Width {
    /// With a first group of 0.
    #[default]
    Padded,
    /// Without it.
    Shortest,
}

/// Whether servers disagree about the back-length of an element of `len` bytes.
fn is_ambiguous(len: usize) -> bool {
    matches!(len, 0x3fff | 0x1f_ffff | 0xfff_ffff)
}

/// Whether all servers read this string in a listpack alike.
pub fn is_portable(element: &[u8]) -> bool {
    // A string that long has a header of five bytes.
    !is_ambiguous(element.len() + 5)
}

/// Reads the elements of a listpack.
struct Parser<'a> {
    bytes: Bytes<'a>,
    count: u16,
    seen: u64,
}

/// Iterates over the elements of `blob`.
///
/// # Errors
/// The length in the header differs from the actual one.
pub fn elements(blob: &[u8]) -> Result<impl Iterator<Item = Result<Element<'_>, Error>>, Error> {
    let mut bytes = Bytes { rest: blob, malformed: MALFORMED };
    let len = u32::from_le_bytes(bytes.array()?);
    let count = u16::from_le_bytes(bytes.array()?);
    if u64::from(len) != blob.len() as u64 {
        return Err(bytes.error());
    }
    let mut parser = Parser { bytes, count, seen: 0 };
    Ok(until_end(move || parser.step()))
}

impl<'a> Parser<'a> {
    #[inline]
    fn step(&mut self) -> Result<Option<Element<'a>>, Error> {
        let before = self.bytes.rest.len();
        let element = match self.bytes.byte()? {
            END => return self.end(),
            form => self.element(form)?,
        };
        let len = before - self.bytes.rest.len();
        let is_valid = if len <= MAX_SHORT_ELEMENT {
            self.bytes.byte()? == len as u8
        } else {
            let is_padded = self.bytes.rest.first() == Some(&0);
            let (back, used) =
                back_length(len, if is_padded { Width::Padded } else { Width::Shortest });
            self.bytes.take(used)? == &back[..used]
        };
        if !is_valid {
            return Err(self.bytes.error());
        }
        self.seen += 1;
        Ok(Some(element))
    }

    #[inline]
    fn element(&mut self, form: u8) -> Result<Element<'a>, Error> {
        let bytes = &mut self.bytes;
        let len = match form {
            0x00..=0x7f => return Ok(Element::Integer(i64::from(form))),
            0xc0..=0xdf => {
                // 13 bits, the highest of which is the sign.
                let number = i64::from(form & 0x1f) << 8 | i64::from(bytes.byte()?);
                return Ok(Element::Integer(number << 51 >> 51));
            }
            0xf1 => return bytes.signed::<2>().map(Element::Integer),
            0xf2 => return bytes.signed::<3>().map(Element::Integer),
            0xf3 => return bytes.signed::<4>().map(Element::Integer),
            0xf4 => return bytes.signed::<8>().map(Element::Integer),
            0x80..=0xbf => usize::from(form & 0x3f),
            0xe0..=0xef => usize::from(form & 0x0f) << 8 | usize::from(bytes.byte()?),
            0xf0 => u32::from_le_bytes(bytes.array()?) as usize,
            0xf5.. => return Err(bytes.error()),
        };
        Ok(Element::Bytes(bytes.take(len)?))
    }

    fn end(&mut self) -> Result<Option<Element<'a>>, Error> {
        let counted = self.count == UNKNOWN || u64::from(self.count) == self.seen;
        if counted && self.bytes.rest.is_empty() { Ok(None) } else { Err(self.bytes.error()) }
    }
}

/// The back-length that follows an element of `len` bytes, and its size.
fn back_length(len: usize, width: Width) -> ([u8; 5], usize) {
    let needed = (len.max(1).ilog2() as usize / 7 + 1).min(5);
    let used = needed + usize::from(width == Width::Padded && is_ambiguous(len));
    let mut back = [0; 5];
    for (at, byte) in back[..used].iter_mut().enumerate() {
        let more = if at == 0 { 0 } else { 0x80 };
        *byte = (len >> (7 * (used - 1 - at))) as u8 & 0x7f | more;
    }
    (back, used)
}

/// A listpack that is being written.
#[derive(Debug)]
pub struct Builder {
    bytes: Vec<u8>,
    count: u64,
    width: Width,
    is_portable: bool,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder::with_width(Width::default())
    }
}

impl Builder {
    /// An empty listpack for a server that reads this width.
    pub fn with_width(width: Width) -> Builder {
        Builder { bytes: vec![0; HEADER], count: 0, width, is_portable: true }
    }

    /// Whether all its elements [are portable](is_portable).
    pub fn is_portable(&self) -> bool {
        self.is_portable
    }

    /// Its elements as text.
    pub(crate) fn into_texts(self) -> Vec<Vec<u8>> {
        let blob = self.finish();
        let read = || elements(&blob)?.map(|it| Ok(it?.text().to_vec())).collect();
        let texts: Result<_, Error> = read();
        texts.expect("a builder writes valid listpacks")
    }

    /// Its length in bytes once it is finished.
    pub fn len(&self) -> usize {
        self.bytes.len() + 1
    }

    /// Whether it has no elements.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Appends an element; one that looks like an integer is stored as one.
    pub fn push(&mut self, element: &[u8]) {
        match canonical_integer(element) {
            Some(number) => self.push_integer(number),
            None => self.push_bytes(element),
        }
    }

    /// Appends an integer.
    pub fn push_integer(&mut self, number: i64) {
        let start = self.bytes.len();
        let out = &mut self.bytes;
        let wide = number.to_le_bytes();
        match number {
            0..=0x7f => out.push(number as u8),
            -0x1000..=0xfff => out.extend([0xc0 | (number >> 8) as u8 & 0x1f, number as u8]),
            -0x8000..=0x7fff => put(out, 0xf1, &wide[..2]),
            -0x80_0000..=0x7f_ffff => put(out, 0xf2, &wide[..3]),
            -0x8000_0000..=0x7fff_ffff => put(out, 0xf3, &wide[..4]),
            _ => put(out, 0xf4, &wide),
        }
        self.end_element(start);
    }

    /// Appends the elements of another one.
    pub fn append(&mut self, other: &Builder) {
        self.bytes.extend_from_slice(&other.bytes[HEADER..]);
        self.count += other.count;
        self.is_portable &= other.is_portable;
    }

    fn push_bytes(&mut self, element: &[u8]) {
        let (start, len) = (self.bytes.len(), element.len());
        match len {
            0..=0x3f => self.bytes.push(0x80 | len as u8),
            0x40..=0xfff => self.bytes.extend([0xe0 | (len >> 8) as u8, len as u8]),
            _ => put(&mut self.bytes, 0xf0, &(len as u32).to_le_bytes()),
        }
        self.bytes.extend_from_slice(element);
        self.end_element(start);
    }

    fn end_element(&mut self, start: usize) {
        let len = self.bytes.len() - start;
        if len <= MAX_SHORT_ELEMENT {
            self.bytes.push(len as u8);
        } else {
            let (back, used) = back_length(len, self.width);
            self.bytes.extend_from_slice(&back[..used]);
            self.is_portable &= !is_ambiguous(len);
        }
        self.count += 1;
    }

    /// The bytes of the listpack.
    pub fn finish(mut self) -> Vec<u8> {
        self.bytes.push(END);
        let count = u16::try_from(self.count).unwrap_or(UNKNOWN);
        let len = self.bytes.len() as u32;
        self.bytes[..4].copy_from_slice(&len.to_le_bytes());
        self.bytes[4..HEADER].copy_from_slice(&count.to_le_bytes());
        self.bytes
    }
}

fn put(out: &mut Vec<u8>, form: u8, rest: &[u8]) {
    out.push(form);
    out.extend_from_slice(rest);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn listpack(elements: &[Vec<u8>]) -> Vec<u8> {
        let mut builder = Builder::default();
        elements.iter().for_each(|element| builder.push(element));
        let len = builder.len();
        let blob = builder.finish();
        assert_eq!(blob.len(), len);
        blob
    }

    fn texts(blob: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
        elements(blob)?.map(|element| Ok(element?.text().to_vec())).collect()
    }

    #[test]
    fn lengths_behind_elements() {
        for (len, expected) in [
            (1, &[1][..]),
            (127, &[127]),
            (128, &[1, 128]),
            (16382, &[127, 254]),
            (16383, &[0, 255, 255]),
            (2_097_150, &[127, 255, 254]),
            (2_097_151, &[0, 255, 255, 255]),
            (268_435_454, &[127, 255, 255, 254]),
            (268_435_455, &[0, 255, 255, 255, 255]),
        ] {
            let (back, used) = back_length(len, Width::Padded);
            assert_eq!(&back[..used], expected, "{len}");
        }
        assert_eq!(back_length(16383, Width::Shortest), ([127, 255, 0, 0, 0], 2));
    }

    #[test]
    fn both_widths_of_an_ambiguous_length_are_read() {
        for len in [16_378, 2_097_146] {
            let elements = [vec![b'x'; len], b"next".to_vec()];
            let [padded, shortest] = [Width::Padded, Width::Shortest].map(|width| {
                let mut builder = Builder::with_width(width);
                elements.iter().for_each(|element| builder.push(element));
                assert!(!builder.is_portable() && !is_portable(&elements[0]));
                let blob = builder.finish();
                assert_eq!(texts(&blob).expect("intact"), elements);
                blob.len()
            });
            assert_eq!(padded, shortest + 1);
        }
    }

    #[test]
    fn elements_at_the_edges_of_every_form() {
        let edges = [0, 127, 128, 4095, 4096, 32767, 32768, 8_388_607, 8_388_608, 2_147_483_647];
        let numbers = edges.into_iter().flat_map(|edge: i64| [edge, -edge, -edge - 1]);
        let numbers = numbers.chain([2_147_483_648, i64::MIN, i64::MAX]);
        let strings = [0, 63, 64, 4095, 4096, 16380, 70_000].map(|len| vec![b'x'; len]);
        let elements: Vec<_> =
            numbers.map(|number| number.to_string().into_bytes()).chain(strings).collect();
        assert_eq!(texts(&listpack(&elements)).expect("intact"), elements);
    }

    #[test]
    fn the_number_of_many_elements_is_not_known() {
        for (len, count) in [(65_534, 65_534), (65_535, UNKNOWN), (65_536, UNKNOWN)] {
            let blob = listpack(&vec![b"1".to_vec(); len]);
            assert_eq!(blob[4..6], count.to_le_bytes());
            assert_eq!(texts(&blob).expect("intact").len(), len);
        }
    }

    #[test]
    fn a_malformed_listpack_is_refused() {
        let blob = listpack(&[b"1".to_vec(), b"ab".to_vec()]);
        for (at, byte) in [(0, 1), (4, 3), (6, 0xff), (6, 0xf5), (7, 2), (8, 0x83), (11, 1)] {
            let mut blob = blob.clone();
            blob[at] = byte;
            assert!(texts(&blob).is_err(), "{at} {byte}");
        }
        for len in 0..blob.len() {
            assert!(texts(&blob[..len]).is_err());
        }
    }

    proptest! {
        #[test]
        fn elements_round_trip(elements in prop::collection::vec(any::<Vec<u8>>(), 0..50)) {
            prop_assert_eq!(texts(&listpack(&elements)).expect("intact"), elements);
        }

        #[test]
        fn any_bytes_are_read_within_bounds(mut blob: Vec<u8>) {
            let len = (blob.len() as u32).to_le_bytes();
            if let Some(head) = blob.first_chunk_mut::<4>() {
                *head = len;
            }
            if let Ok(elements) = elements(&blob) {
                prop_assert!(elements.count() <= blob.len());
            }
        }
    }
}
