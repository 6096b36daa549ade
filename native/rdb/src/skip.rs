//! Finds the end of a value without decoding it.
//!
//! Values in a file have no length prefix, but their parts do, so the end can be found even if a
//! part is malformed. The skipped bytes are kept, so that the caller can decode the value from
//! them.

use std::io::BufRead;

use crate::input::{buffered, split_string};
use crate::kind::MODULE_2;
use crate::{Error, MAX_STRING, ValueType, module};

const MALFORMED: Error = Error::Malformed("a length is malformed");

/// Types that, like module values, can only be skipped.
pub(crate) const ARRAY: u8 = 28;
pub(crate) const CRON: u8 = 64;

/// Reads from an input, and keeps a copy of the bytes.
pub(crate) struct Skipper<'i, R> {
    input: &'i mut R,
    pub bytes: Vec<u8>,
    /// Maximum number of bytes to keep.
    limit: usize,
}

/// Why skipping stopped before the end of the value.
pub(crate) enum Stop {
    /// The value exceeds the limit. All bytes read so far have been kept.
    Limit,
    Error(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Error(error)
    }
}

impl From<std::io::Error> for Stop {
    fn from(error: std::io::Error) -> Stop {
        Stop::Error(error.into())
    }
}

type Skipped<T = ()> = Result<T, Stop>;

impl<'i, R: BufRead> Skipper<'i, R> {
    /// The kept bytes are appended to `bytes`.
    pub(crate) fn new(input: &'i mut R, bytes: Vec<u8>, limit: usize) -> Skipper<'i, R> {
        Skipper { input, bytes, limit }
    }

    fn take(&mut self, len: u64) -> Skipped {
        let mut left = len;
        if left > (self.limit - self.bytes.len().min(self.limit)) as u64 {
            return Err(Stop::Limit);
        }
        while left > 0 {
            let buffer = match self.input.fill_buf() {
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                buffer => buffer?,
            };
            if buffer.is_empty() {
                return Err(Error::Truncated.into());
            }
            let used = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
            self.bytes.extend_from_slice(&buffer[..used]);
            self.input.consume(used);
            left -= used as u64;
        }
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> Skipped<[u8; N]> {
        self.take(N as u64)?;
        Ok(*self.bytes.last_chunk().unwrap_or(&[0; N]))
    }

    /// A length, and whether it denotes a special string encoding.
    fn length(&mut self) -> Skipped<(u64, bool)> {
        let [first] = self.array()?;
        let low = u64::from(first & 0x3f);
        Ok(match first {
            0..0x40 => (low, false),
            0x40..0x80 => (low << 8 | u64::from(self.array::<1>()?[0]), false),
            0x80 => (u32::from_be_bytes(self.array()?).into(), false),
            0x81 => (u64::from_be_bytes(self.array()?), false),
            0xc0.. => (low, true),
            _ => return Err(MALFORMED.into()),
        })
    }

    fn count(&mut self) -> Skipped<u64> {
        match self.length()? {
            (count, false) => Ok(count),
            _ => Err(Error::Malformed("expected a number, found a string").into()),
        }
    }

    fn counts(&mut self, number: usize) -> Skipped {
        (0..number).try_for_each(|_| self.count().map(drop))
    }

    fn string(&mut self) -> Skipped {
        let len = match self.length()? {
            (len, false) => len,
            (form @ 0..=2, true) => 1 << form,
            (3, true) => {
                let len = self.count()?;
                self.count()?;
                len
            }
            _ => return Err(Error::Malformed("a string has an unknown encoding").into()),
        };
        if len > MAX_STRING {
            return Err(Error::Malformed("a string is longer than 512 MiB").into());
        }
        self.take(len)
    }

    fn strings(&mut self, number: u64) -> Skipped {
        let mut left = number;
        while left > 0 {
            // Strings that are already buffered are copied in one step.
            let buffer = buffered(self.input)?;
            let mut rest = buffer;
            while left > 0
                && let Some((_, behind)) = split_string(rest)
            {
                (left, rest) = (left - 1, behind);
            }
            let len = buffer.len() - rest.len();
            self.take(len as u64)?;
            if left > 0 {
                self.string()?;
                left -= 1;
            }
        }
        Ok(())
    }

    /// Reads a count, then calls `skip` that many times.
    fn each(&mut self, mut skip: impl FnMut(&mut Self) -> Skipped) -> Skipped {
        let count = self.count()?;
        (0..count).try_for_each(|_| skip(self))
    }

    /// Skips a value of the given type.
    pub(crate) fn value(&mut self, value_type: ValueType) -> Skipped {
        use ValueType as T;
        match value_type {
            T::String
            | T::HashZipmap
            | T::ListZiplist
            | T::SetIntset
            | T::SortedSetZiplist
            | T::HashZiplist
            | T::HashListpack
            | T::SortedSetListpack
            | T::SetListpack
            | T::HashListpackExPreGa => self.string(),
            T::List | T::Set | T::ListQuicklist => {
                let count = self.count()?;
                self.strings(count)
            }
            T::ListQuicklist2 => self.each(|kept| {
                kept.count()?;
                kept.string()
            }),
            T::SortedSet => self.each(|kept| {
                kept.string()?;
                // The lengths from 253 stand for NaN and the infinities, and have no digits.
                match kept.array::<1>()?[0] {
                    253.. => Ok(()),
                    len => kept.take(len.into()),
                }
            }),
            T::SortedSet2 => self.each(|kept| {
                kept.string()?;
                kept.take(8)
            }),
            T::Hash => {
                let count = self.count()?;
                self.strings(count.saturating_mul(2))
            }
            T::HashMetadataPreGa => self.timed_fields(),
            T::HashMetadata => {
                self.take(8)?;
                self.timed_fields()
            }
            T::HashListpackEx => {
                self.take(8)?;
                self.string()
            }
            T::ValkeyHash => self.each(|kept| {
                kept.strings(2)?;
                kept.take(8)
            }),
            // Only payloads have these.
            T::HashTemplateListpack | T::HashTemplateArray => {
                Err(Error::Malformed("a hash has a type that files do not have").into())
            }
            T::StreamListpacks => self.stream(1),
            T::StreamListpacks2 => self.stream(2),
            T::StreamListpacks3 => self.stream(3),
            T::StreamListpacks4 => self.stream(4),
            T::StreamListpacks5 => self.stream(5),
        }
    }

    fn timed_fields(&mut self) -> Skipped {
        self.each(|kept| {
            kept.count()?;
            kept.strings(2)
        })
    }

    fn stream(&mut self, version: u32) -> Skipped {
        self.each(|kept| kept.strings(2))?;
        self.counts(if version < 2 { 3 } else { 8 })?;
        self.each(|kept| {
            kept.string()?;
            kept.counts(if version < 2 { 2 } else { 3 })?;
            kept.each(|kept| {
                kept.take(24)?;
                kept.counts(1)
            })?;
            kept.each(|kept| {
                kept.string()?;
                kept.take(if version < 3 { 8 } else { 16 })?;
                kept.each(|kept| kept.take(16))
            })?;
            if version < 5 { Ok(()) } else { kept.each(|kept| kept.take(16)) }
        })?;
        if version < 4 {
            return Ok(());
        }
        self.counts(2)?;
        self.each(|kept| {
            kept.string()?;
            kept.each(|kept| {
                kept.string()?;
                kept.counts(2)
            })
        })?;
        self.counts(2)
    }

    /// Skips a module value, or a value of a type that can only be skipped. Returns false if it is
    /// neither.
    pub(crate) fn foreign(&mut self, value_type: u8) -> Skipped<bool> {
        match value_type {
            MODULE_2 => {
                self.counts(1)?;
                loop {
                    match self.count()? {
                        module::END => break,
                        module::SIGNED | module::UNSIGNED => self.counts(1)?,
                        module::FLOAT => self.take(4)?,
                        module::DOUBLE => self.take(8)?,
                        module::STRING => self.string()?,
                        _ => return Err(module::MALFORMED.into()),
                    }
                }
            }
            // Redis 8.8: elements with their indexes.
            ARRAY => {
                let count = self.count()?;
                if self.count()? == 1 {
                    self.counts(1)?;
                }
                for _ in 0..count {
                    self.counts(1)?;
                    match self.count()? {
                        1 | 2 => self.take(8)?,
                        _ => self.string()?,
                    }
                }
            }
            // KeyDB: a script, when it runs, its keys and arguments.
            CRON => {
                self.string()?;
                self.take(16)?;
                self.each(Self::string)?;
                self.each(Self::string)?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}
