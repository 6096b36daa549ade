//! The server's middle layers, which every request runs through. Only `ferric_server` depends on
//! this crate. It opens a server, so it also has the tests that need one.
#![allow(missing_docs, reason = "most items are public only for the server's higher layers")]

pub mod execution;
pub mod node;

use ferric_state::{self as state, base};
