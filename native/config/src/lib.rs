//! Every setting of FerricStore, defined once.
//!
//! [`table`] has one row per setting. Variables ([`Environment`]), flags and redis.conf ([`conf`]),
//! CONFIG, `start --help` and the reference page ([`mod@reference`]) all derive from it. README.md
//! explains how to add a setting.

pub mod conf;
pub mod reference;
pub mod table;
pub mod text;

mod announcement;
mod cluster;
mod environment;
mod setting;
mod settings;
#[cfg(test)]
mod tests;
mod value;

pub use announcement::Announcement;
pub use cluster::{Cluster, Node, PUBLIC_COOKIE};
pub use environment::Environment;
pub use setting::{Access, PREFIX, Setting, has_credentials};
pub use settings::{Settings, loopback_address};
pub use value::size::{parse_redis_size, parse_size};
pub use value::{Kind, Value, parse_databases};
