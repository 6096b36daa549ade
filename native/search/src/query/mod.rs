//! The query language: its syntax tree, bound to a schema, and its parser.

mod condition;
mod parse;
pub(crate) mod scanner;
mod text;
mod vector;

use std::sync::Arc;

use crate::error::{Result, excerpt, invalid};
use crate::geo::Point;
use crate::vector::Vector;
pub(crate) use parse::parse;

/// The options of a request that affect how its query is read.
pub(crate) struct QueryOptions<'a> {
    pub dialect: usize,
    /// Names and values, alternating.
    pub parameters: &'a [&'a [u8]],
    /// `VERBATIM`: no stemming.
    pub verbatim: bool,
    pub keeps_stop_words: bool,
    /// The fields in which a word without a field name is searched.
    pub text_fields: Arc<[usize]>,
    /// `SLOP` and `INORDER`, for every intersection that has none of its own.
    pub proximity: Proximity,
}

impl<'a> QueryOptions<'a> {
    pub fn parameter(&self, name: &[u8]) -> Result<&'a [u8]> {
        let pair = self.parameters.chunks_exact(2).find(|pair| pair[0] == name);
        pair.map(|pair| pair[1]).ok_or_else(|| invalid!("No such parameter `{}`", excerpt(name)))
    }
}

pub(crate) struct Query {
    pub filter: Clause,
    /// Whether the filter has words, and so ranks its matches.
    pub has_words: bool,
    pub vectors: Vec<VectorClause>,
    pub nearest: Option<Nearest>,
}

/// A condition on documents. Fields are given by their position in the schema.
pub(crate) enum Clause {
    All,
    Nothing,
    And(Vec<Clause>, Proximity),
    Or(Vec<Clause>),
    Not(Box<Clause>),
    /// Matches every document, and adds to the score of those that match the inner clause.
    Optional(Box<Clause>),
    Weighted(f64, Box<Clause>),
    Word(Arc<[usize]>, Pattern),
    Tags(usize, Vec<Pattern>),
    /// Both ends are included.
    Range {
        field: usize,
        min: f64,
        max: f64,
    },
    Radius {
        field: usize,
        center: Point,
        meters: f64,
    },
    Missing(usize),
    /// `VECTOR_RANGE`, by its position in [`Query::vectors`].
    VectorRange(usize),
}

/// How close the words of an intersection must be.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Proximity {
    /// The maximum number of other words between them.
    pub slop: Option<usize>,
    pub in_order: bool,
}

/// Which tags or words match. The text is folded unless the field is case-sensitive.
pub(crate) enum Pattern {
    Exact(Vec<u8>),
    /// Every form of the word.
    Stemmed(Vec<u8>),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    /// A glob pattern.
    Wildcard(Vec<u8>),
    /// With the maximum number of edits.
    Fuzzy(Vec<char>, usize),
}

impl Pattern {
    /// The pattern for a text with or without a `*` on each side.
    fn affixed(star_before: bool, text: Vec<u8>, star_after: bool) -> Pattern {
        match (star_before, star_after) {
            (false, false) => Pattern::Exact(text),
            (false, true) => Pattern::Prefix(text),
            (true, false) => Pattern::Suffix(text),
            (true, true) => Pattern::Infix(text),
        }
    }
}

/// A `KNN` or `VECTOR_RANGE` clause.
pub(crate) struct VectorClause {
    pub field: usize,
    pub vector: Vector,
    /// The name under which the distance is returned.
    pub alias: Option<Vec<u8>>,
    /// Infinite for `KNN`.
    pub radius: f32,
    /// `None` for an exact search.
    pub epsilon: Option<f64>,
}

/// The `KNN` clause.
pub(crate) struct Nearest {
    /// Its position in [`Query::vectors`].
    pub clause: usize,
    pub count: usize,
    /// `EF_RUNTIME`. `None` for an exact search.
    pub width: Option<usize>,
}
