//! Layer 4: decodes, admits, routes and runs commands. It reaches handlers and features only
//! through the [seams](crate::node::seams) that the server was opened with.

mod async_databases;
pub(crate) mod cold;
pub(crate) mod executor;
pub(crate) mod memory;
pub(crate) mod nested;
pub(crate) mod once;
pub(crate) mod redirect;
mod run;
pub(crate) mod scripts;
mod sentinel;
