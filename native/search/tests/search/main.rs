//! Tests of the crate through its public interface.

mod aggregation;
mod definitions;
mod graphs;
mod hybrid;
mod limits;
mod memory;
mod model;
mod parts;
mod queries;
mod replies;
mod saving;
mod shapes;
mod streaming;
mod support;
mod text;
mod vectors;
