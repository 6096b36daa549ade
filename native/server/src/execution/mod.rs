//! Layer 4: decodes, admits, routes and runs commands. It reaches the handlers of layer 6 only
//! through the tables that the server was opened with.

pub(crate) mod cold;
mod executor;
pub(crate) mod indexed_writes;
pub(crate) mod nested;
pub(crate) mod once;
pub(crate) mod redirect;
mod run;
pub(crate) mod scripts;
mod sentinel;
