//! The Redis serialization protocol, versions 2 and 3, without any input or output of its own.
//!
//! - [`Decoder`]: a client's requests, RESP arrays and inline commands, incrementally and in place.
//! - [`Encoder`]: replies in the version a connection speaks.
//! - [`Value`]: replies decoded, for callers that are clients themselves.
//! - [`scan`]: where replies end, for callers that pass them on.
//!
//! Formats, limits and error texts are those of Redis 7.0. The format is described at
//! <https://redis.io/docs/latest/develop/reference/protocol-spec/>.

#![forbid(unsafe_code)]

mod args;
mod decoder;
mod double;
mod encoder;
mod error;
mod inline;
mod limits;
mod line;
#[cfg(test)]
mod linearity_tests;
mod multibulk;
pub mod pool;
pub mod scan;
mod skip;
mod value;
mod window;
mod work;

pub use args::{ArgSlices, Args};
pub use decoder::{Decoder, Feed, Step};
pub use double::{DoubleFormat, DoubleText};
pub use encoder::{DeferredLength, Encoder, Meter, Protocol};
pub use error::ProtocolError;
pub use inline::words;
pub use limits::Limits;
pub use skip::Skip;
pub use value::{MAX_DEPTH, ParseError, Value};
pub use window::Window;
