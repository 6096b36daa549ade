//! Three nodes in one thread, with links and leader changes that the test controls.

mod behaviour;
mod client;
mod global_locks;
mod groups;
mod lanes;
mod messages;
mod receipts;
mod rights;
mod seeded;
mod streamed;
mod world;
