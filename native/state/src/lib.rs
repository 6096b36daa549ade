//! The server's two lowest layers: what a server and its sessions store. Only `ferric_executor` and
//! `ferric_server` depend on this crate. The latter's README describes the layers.
#![allow(
    missing_docs,
    clippy::len_without_is_empty,
    clippy::new_without_default,
    reason = "most items are public only for the server's higher layers"
)]

pub mod base;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
