//! Redis's serialization format, up to its version 15 (Redis 8.10), with what Valkey, Redis Enterprise,
//! KeyDB and Dragonfly have added: the files that SAVE and BGSAVE write, and the payloads of DUMP and
//! RESTORE. Knows neither the engine nor commands.
//!
//! Reading is a walk: [`decode::value`] hands the elements of a value to a [`Sink`] one after the
//! other, whichever of the many encodings it is in, so a value need not fit memory. Nothing that is
//! read is believed: a malformed input is an [`Error`], and what is allocated on its behalf stays
//! in proportion to the bytes that were really there (see [`decode::value`]). Writing ([`encode`])
//! yields what redis-server 7.0 writes for the same value, byte for byte where it can.
//!
//! The format is documented by its implementation, `rdb.c` of Redis; names of types are Redis's.

pub mod decode;
pub mod encode;
mod error;
pub mod file;
pub mod functions;
mod id;
mod input;
pub mod kind;
pub mod lzf;
pub mod module;
pub mod packed;
pub mod payload;
pub mod pieces;
mod sink;
mod skip;

pub use error::Error;
pub use id::Id;
pub use kind::{Shape, ValueType};
pub use sink::{Consumer, Discard, Group, Idempotence, Pending, Producer, Sink, StreamState};

/// Newest version of Redis's format that is understood.
pub const NEWEST_VERSION: u16 = 15;

/// Whether what claims this version is understood: Redis's, or Valkey's since 9.0.
pub(crate) fn is_known(version: u16) -> bool {
    (1..=NEWEST_VERSION).contains(&version) || kind::VALKEY.contains(&version)
}

/// The longest string there is, in bytes: Redis's default `proto-max-bulk-len`.
pub const MAX_STRING: u64 = 512 << 20;

/// CRC-64 as Redis uses it (polynomial of Jones), continued over several pieces of input.
pub(crate) static CRC: crc::Crc<u64, crc::Table<16>> =
    crc::Crc::<u64, crc::Table<16>>::new(&crc::CRC_64_REDIS);
