//! Data commands on a real engine, for behavior that shows only with a store.

mod bitmaps;
mod conditions;
mod dump;
mod dump_modules;
mod field_expiry;
mod geo;
mod hashes;
mod json;
mod keys;
mod lists;
mod notifications;
mod probabilistic;
mod sets;
mod sort;
mod sorted_sets;
mod store;
mod streams;
mod strings;
mod vector_sets;
