//! The crash test with lists, hashes, sets, sorted sets and long strings.
//!
//! Each writer owns several of each (`Model`). They are large, so that changes are logged as deltas
//! and the base is rewritten now and then, both in the background and on eviction: together they
//! exceed the memory budget of [`super::large`]. An element is derived from the number of the
//! command that wrote it and its position in that command ([`element::Element`]), so the server's
//! data identifies its origin.
//!
//! After a kill, all of a writer's collections must match one prefix of its commands that includes
//! the acknowledged ones ([`check`]). This detects a lost change, a change applied twice, and a
//! partly applied command (only some of its elements, or an element halfway between two lists).

mod check;
mod element;
mod model;
mod observe;
mod op;
mod owner;
mod rounds;
mod text;

pub use rounds::CollectionsTest;
