//! Tests of whole servers over their sockets: FerricStore, with redis-server for comparison.
//!
//! - [`server`] starts, stops and kills servers; [`client`] talks to them.
//! - [`differential`] sends the same random commands to two servers and compares the replies.
//! - [`import`] compares imported append-only files with what their writers load.
//! - [`crash`] kills a server under load and checks the data that it recovers.
//! - [`power_cut`] cuts off or fills the server's disk, which [`disk`] provides.
//! - [`cluster`] runs three nodes under faults, and checks the replies that their clients got.
//! - [`large`] loads a server with far more data than it has memory for, and measures it.
//!
//! Everything random comes from a seed ([`rng`]), which is printed, so that a failure can be run
//! again.

pub use ferric_test_support::client;

pub mod certificate;
pub mod cluster;
pub mod contest;
pub mod crash;
pub mod dataset;
pub mod differential;
pub mod disk;
pub mod elements;
pub mod exchange;
pub mod import;
pub mod large;
pub mod machine;
pub mod memory;
pub mod memory_mix;
pub mod options;
pub mod power_cut;
pub mod report;
pub mod rng;
pub mod server;
pub mod text;
