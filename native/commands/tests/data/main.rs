//! Data commands on a real engine, for behavior that shows only with a store.

mod conditions;
mod json;
mod keys;
mod lists;
mod probabilistic;
mod sort;
mod store;
mod streams;
mod strings;
