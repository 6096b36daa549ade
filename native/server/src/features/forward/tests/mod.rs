//! Three nodes in one thread, with links and leader changes that the test controls.

mod behaviour;
mod client;
mod groups;
mod lanes;
mod messages;
mod seeded;
mod streamed;
mod world;
