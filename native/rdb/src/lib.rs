//! Redis's serialization format, up to its version 15 (Redis 8.10), with the extensions of Valkey,
//! Redis Enterprise, KeyDB and Dragonfly: the files that SAVE and BGSAVE write, and the payloads of
//! DUMP and RESTORE. This crate depends on neither the engine nor commands.
//!
//! Reading is streaming: [`decode::value`] passes a value's elements to a [`Sink`] one by one,
//! whatever its encoding, so a value need not fit in memory. Input is not trusted: a malformed
//! input is an [`Error`], and allocations stay proportional to the bytes actually present (see
//! [`decode::value`]). Writing ([`encode`]) yields what redis-server 7.0 writes for the same value,
//! byte for byte where possible.
//!
//! The format is documented by its implementation, Redis's `rdb.c`. The names of types are Redis's.

pub mod chunked;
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
pub mod search;
mod sink;
mod skip;

pub use error::Error;
pub use id::Id;
pub use kind::{Shape, ValueType};
pub use sink::{Consumer, Discard, Group, Idempotence, Pending, Producer, Sink, StreamState};

/// The newest version of Redis's format whose types are all known.
pub const NEWEST_VERSION: u16 = 15;

/// Whether this is a format version of Redis, or of Valkey since 9.0. Each new one has only added
/// types and opcodes, so it is read until one of those appears.
pub(crate) fn is_known(version: u16) -> bool {
    (1..=*kind::VALKEY.end()).contains(&version)
}

/// Maximum length of a string, in bytes: Redis's default `proto-max-bulk-len`.
pub const MAX_STRING: u64 = 512 << 20;

/// Redis's CRC-64 (Jones polynomial), which can be computed incrementally.
pub(crate) static CRC: crc::Crc<u64, crc::Table<16>> =
    crc::Crc::<u64, crc::Table<16>>::new(&crc::CRC_64_REDIS);
