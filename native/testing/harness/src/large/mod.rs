//! Far more data than memory: loads a server, reads and overwrites at random, checks every value
//! that comes back, and measures.
//!
//! - [`wire`] is a connection for many small commands; [`load`] fills a server through it.
//! - [`drive`] is the measured workload; [`picks`] chooses its keys, and [`versions`] tracks which
//!   values a read may return.
//! - [`fio`] measures the device's upper bound.

pub mod drive;
pub mod fio;
pub mod load;
pub mod picks;
pub mod versions;
pub mod wire;
