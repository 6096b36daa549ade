pub(crate) mod index;
#[path = "../../../../engine/src/keyspace/size_bound.rs"]
pub(crate) mod size_bound;
