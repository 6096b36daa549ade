//! Decodes, admits, routes and runs commands. It reaches handlers and features only
//! through the tables and [features](crate::node::features) that the server was opened with.

mod async_databases;
mod audit;
pub mod cold;
pub mod executor;
pub mod memory;
pub mod nested;
pub mod once;
pub mod order;
pub mod own_call;
pub mod preview;
pub mod redirect;
mod run;
pub mod scripts;
mod sentinel;
