//! The keys of the page key space.
//!
//! ```text
//! page   = "p" family number           16 hexadecimal digits each
//! holder = "h" family salt name        the salt has 8; no value
//! ```
//!
//! A holder says that a key of this name, in whatever key space, may name pages of the family. Page
//! numbers and salts are chosen so that the key belongs to the shard of the root that is locked.
//! Nothing relies on that later: roots are renamed, and the number of shards changes.

use crate::format::record::Kind;
use crate::format::spaces::PAGES;
use crate::keyspace::paged::PageId;
use crate::log::Write;
use crate::store::core::Core;

const PAGE: u8 = b'p';
const HOLDER: u8 = b'h';
/// Where the family ends, and where a holder's name begins.
const FAMILY_END: usize = 17;
const NAME: usize = FAMILY_END + 8;
/// Maximum candidates tried to find a key of a given shard.
const MAX_TRIES: u32 = 1 << 20;

/// Precedes a record that changes only how a value is stored, so that the change feed can skip it.
/// As the tombstone of a key that never exists, it has no effect on any other reader of the log.
pub(crate) const UNCHANGED: Write<'static> = Write {
    kind: Kind::Delete,
    space: PAGES,
    tag: 0,
    expiry_ms: 0,
    key: b"unchanged",
    lead: &[0; 8],
    value: &[],
};

/// Precedes a new base of a value that is not a root. A write in the same frame may take the place
/// of such a record, so the marker's value is the [digest](Core::base_digest) of the base.
pub(crate) const REBASED: Write<'static> = Write { key: b"rebased", ..UNCHANGED };

pub(crate) type PageKey = [u8; FAMILY_END + 16];

/// A parsed key of the page key space.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Parsed {
    Page(PageId),
    /// A holder for this family.
    Holder(u64),
}

fn put_hex(out: &mut [u8], mut number: u64) {
    for digit in out.iter_mut().rev() {
        *digit = b"0123456789abcdef"[(number & 15) as usize];
        number >>= 4;
    }
}

fn parse_hex(digits: &[u8]) -> Option<u64> {
    u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

pub(crate) fn of_page(id: PageId) -> PageKey {
    let mut key: PageKey = [PAGE; _];
    put_hex(&mut key[1..FAMILY_END], id.family);
    put_hex(&mut key[FAMILY_END..], id.number);
    key
}

/// The name in a holder's key.
pub(crate) fn name_in(holder: &[u8]) -> &[u8] {
    &holder[NAME..]
}

pub(crate) fn parse(key: &[u8]) -> Option<Parsed> {
    let family = parse_hex(key.get(1..FAMILY_END)?)?;
    match key[0] {
        PAGE if key.len() == size_of::<PageKey>() => {
            Some(Parsed::Page(PageId { family, number: parse_hex(&key[FAMILY_END..])? }))
        }
        HOLDER if key.len() >= NAME => Some(Parsed::Holder(family)),
        _ => None,
    }
}

impl Core {
    /// A random page of a family that belongs to `shard`.
    pub(crate) fn random_page(&self, family: u64, shard: u16) -> Option<PageId> {
        let ids = (0..MAX_TRIES).map(|_| PageId { family, number: fastrand::u64(..) });
        ids.into_iter().find(|&id| self.shard_of(&of_page(id)) == shard)
    }

    /// The key of a holder, which belongs to the same shard as `name`.
    pub(crate) fn holder_key(&self, family: u64, name: &[u8]) -> Option<Box<[u8]>> {
        let (mut key, shard) = ([&[HOLDER; NAME], name].concat(), self.shard_of(name));
        put_hex(&mut key[1..FAMILY_END], family);
        (0..MAX_TRIES).find(|&salt| {
            put_hex(&mut key[FAMILY_END..NAME], salt.into());
            self.shard_of(&key) == shard
        })?;
        Some(key.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_parsed_back() {
        let id = PageId { family: 0xabc, number: u64::MAX - 1 };
        assert_eq!(&of_page(id), b"p0000000000000abcfffffffffffffffe");
        assert_eq!(parse(&of_page(id)), Some(Parsed::Page(id)));
        let holder = b"h0000000000000abc00000003queue";
        assert_eq!((parse(holder), name_in(holder)), (Some(Parsed::Holder(0xabc)), &b"queue"[..]));
        for key in [&b""[..], b"p0000000000000abc", b"h0000000000000abc0", b"x0000000000000abc"] {
            assert_eq!(parse(key), None);
        }
    }
}
