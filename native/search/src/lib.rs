//! Secondary indexes over hashes and JSON documents, and the `FT.*` queries on them.
//!
//! The crate has no I/O, threads or clocks. A [`Definition`] extracts a [`Document`] from a value,
//! an [`Index`] holds the documents, and a [`Request`] leads through a [`Run`] to a [`Reply`].

#![forbid(unsafe_code)]

mod aggregate;
mod arguments;
mod blocks;
mod context;
mod document;
mod envelope;
mod error;
mod execute;
mod expression;
mod geo;
mod hybrid;
mod index;
mod language;
mod layout;
pub mod limits;
mod query;
mod rank;
mod request;
mod results;
mod row;
mod scanner;
mod schema;
mod shape;
mod synonyms;
mod vector;
mod vocabulary;
mod words;

pub use aggregate::{Delivery, seed_samples};
pub use arguments::with_dialect;
pub use context::{Context, KeyFilter};
pub use document::{Document, Source};
pub use error::{
    ALIAS_EXISTS, DUPLICATE_FIELD, Error, INDEX_EXISTS, UNKNOWN_ALIAS, UNKNOWN_INDEX,
    UNKNOWN_INDEX_CAPITALIZED, no_such_index,
};
pub use hybrid::{HybridReply, hybrid_searches};
pub use index::{Index, Progress, Stamp};
pub use rank::{Hit, SortKey};
pub use request::{CursorOptions, Request};
pub use results::{MergedRun, Need, Reply, Run};
pub use schema::{Definition, KeyType};
pub use synonyms::Synonyms;
pub use vocabulary::{Spelling, SpellingOptions};
