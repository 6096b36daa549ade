//! The query language: its syntax tree, bound to a schema, and its parser.

mod condition;
mod divided;
mod explain;
mod parse;
mod pattern;
mod precedence;
mod restriction;
mod text;
mod vector;

use std::sync::Arc;

use crate::error::{Result, excerpt, invalid};
use crate::geo::Point;
use crate::language::Language;
use crate::shape::{Relation, Shape};
use crate::vector::Vector;
pub(crate) use parse::parse;
pub(crate) use pattern::Pattern;
pub(crate) use restriction::Restriction;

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
    pub language: Language,
    pub restrictions: Vec<Restriction<'a>>,
}

impl<'a> QueryOptions<'a> {
    pub fn parameter(&self, name: &[u8]) -> Result<&'a [u8]> {
        let pair = self.parameters.as_chunks::<2>().0.iter().find(|pair| pair[0] == name);
        pair.map(|pair| pair[1]).ok_or_else(|| invalid!("No such parameter `{}`", excerpt(name)))
    }
}

pub(crate) struct Query {
    pub filter: Clause,
    /// Whether the filter has words, and so ranks its matches.
    pub has_words: bool,
    /// No word is sought in a field from this position on.
    pub searched_field_count: usize,
    pub vectors: Vec<VectorClause>,
    pub nearest: Option<Nearest>,
    pub language: Language,
}

impl Query {
    /// The words and patterns that are not negated, each with the fields in which it is sought.
    pub fn sought_words(&self) -> Vec<(&[usize], &Pattern)> {
        let rows = self.sought_rows().into_iter();
        rows.flat_map(|(fields, row)| row.into_iter().map(move |word| (fields, word))).collect()
    }

    /// The same, with the characters of each Chinese word together.
    pub fn sought_rows(&self) -> Vec<(&[usize], Vec<&Pattern>)> {
        let mut words: Vec<(&[usize], Vec<&Pattern>)> = Vec::new();
        let mut pending = vec![(&self.filter, false)];
        while let Some((clause, is_joined)) = pending.pop() {
            match clause {
                Clause::And(parts, proximity) => {
                    let parts = parts.iter().enumerate().rev();
                    pending.extend(parts.map(|(at, part)| (part, proximity.joins(at))));
                }
                Clause::Or(parts) => pending.extend(parts.iter().rev().map(|part| (part, false))),
                Clause::Optional(inner) | Clause::Weighted(_, inner) => {
                    pending.push((inner, false))
                }
                Clause::Word(fields, pattern) => match words.last_mut() {
                    Some((_, row)) if is_joined => row.push(pattern),
                    _ => words.push((&**fields, vec![pattern])),
                },
                _ => (),
            }
        }
        words
    }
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
    Shape {
        field: usize,
        relation: Relation,
        /// See [`Shape::placements`].
        placements: Vec<Shape>,
    },
    Missing(usize),
    /// `INKEYS`.
    Keys(Vec<Vec<u8>>),
    /// `VECTOR_RANGE`, by its position in [`Query::vectors`].
    VectorRange(usize),
}

/// How close the words of an intersection must be.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Proximity {
    /// The maximum number of other words between them.
    pub slop: Option<usize>,
    pub in_order: bool,
    /// A bit for each of a phrase's first 128 parts, set if it continues a Chinese word. Later parts
    /// only have to be in a row.
    pub joined: u128,
}

impl Proximity {
    /// Whether this part must touch the one before it.
    pub fn joins(self, part: usize) -> bool {
        let is_phrase = self.slop == Some(0) && self.in_order;
        is_phrase && part < u128::BITS as usize && self.joined >> part & 1 == 1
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
