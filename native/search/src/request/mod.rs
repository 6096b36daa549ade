//! A parsed `FT.SEARCH` or `FT.AGGREGATE`.

pub(crate) mod aggregate;
mod column;
mod common;
mod highlight;
pub(crate) mod search;

use std::sync::Arc;

use crate::aggregate::{Step, rows_wanted};
use crate::error::Error;
use crate::query::Query;
use crate::rank::Order;
use crate::schema::{Definition, FieldType};
use crate::words::is_word_byte;
pub(crate) use column::{Column, Loader, Origin, json_text};
pub(crate) use common::Scorer;
use highlight::Highlighter;

/// Beyond this many of an aggregation's first rows, sorting all matches takes less memory than
/// ranking them.
const MAX_RANKED_ROWS: usize = 10_000;

/// The options of `WITHCURSOR`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CursorOptions {
    /// Rows per reply.
    pub count: usize,
    /// `MAXIDLE`, if given.
    pub max_idle_ms: Option<u64>,
}

/// A parsed `FT.SEARCH` or `FT.AGGREGATE`. Clones share their data.
#[derive(Clone)]
pub struct Request {
    pub(crate) plan: Arc<Plan>,
}

impl Request {
    /// Parses the arguments of `FT.SEARCH` after the index's name.
    ///
    /// # Errors
    /// An argument is invalid or unsupported, or a limit is exceeded.
    pub fn search(definition: &Arc<Definition>, arguments: &[&[u8]]) -> Result<Request, Error> {
        Ok(Request { plan: Arc::new(search::parse(definition, arguments)?) })
    }

    /// Parses the arguments of `FT.AGGREGATE` after the index's name.
    ///
    /// # Errors
    /// An argument is invalid or unsupported, or a limit is exceeded.
    pub fn aggregate(definition: &Arc<Definition>, arguments: &[&[u8]]) -> Result<Request, Error> {
        Ok(Request { plan: Arc::new(aggregate::parse(definition, arguments, Vec::new())?) })
    }

    /// The same request for the index that `FT.ALTER` is replacing, if that gives the same answer.
    /// `arguments` are those that this request was parsed from.
    pub fn for_predecessor(&self, older: &Arc<Definition>, arguments: &[&[u8]]) -> Option<Request> {
        let plan = &*self.plan;
        let added = plan.definition.fields.get(older.fields.len()..)?;
        // A name may be anywhere in a query or an expression. A false alarm only makes it wait.
        let is_named = |name: &[u8]| {
            let first_word = name.split(|byte| !is_word_byte(*byte)).find(|it| !it.is_empty());
            let filter = older.filter.as_ref().map(|filter| &filter.text[..]);
            let texts = arguments.iter().copied().chain(filter);
            let mut words = texts.flat_map(|it| it.split(|byte| !is_word_byte(*byte)));
            first_word.is_none_or(|word| words.any(|it| it == word))
        };
        let searches_added_text = plan.query.searched_field_count > older.fields.len();
        if searches_added_text || added.iter().any(|field| is_named(&field.name)) {
            return None;
        }
        let older = &match plan.definition.synonyms.is_empty() {
            true => Arc::clone(older),
            false => Arc::new(older.with_synonyms(plan.definition.synonyms.clone()).ok()?),
        };
        let older_plan = match plan.output {
            Output::Documents { .. } => search::parse(older, arguments),
            Output::Rows { .. } => aggregate::parse(older, arguments, Vec::new()),
        };
        let successor = Some(plan.definition.clone());
        Some(Request { plan: Arc::new(Plan { successor, ..older_plan.ok()? }) })
    }

    /// The syntax tree of its query, for `FT.EXPLAIN`.
    pub fn explain(&self) -> String {
        self.plan.query.explain(&self.plan.definition)
    }

    /// The request's `TIMEOUT`, which the caller enforces. Zero asks for no timeout.
    pub fn timeout_ms(&self) -> Option<u64> {
        self.plan.timeout_ms
    }

    /// Whether [`Context::interrupted`](crate::Context::interrupted) is polled at short intervals.
    /// Comparing vectors or shapes, highlighting, and JSON paths that search can take long.
    pub fn polls_often(&self) -> bool {
        let plan = &*self.plan;
        let loaders = plan.columns.iter().filter_map(|column| column.origin.loader());
        plan.query.vectors.is_empty()
            && !plan.highlighter.is_active()
            && !plan.definition.fields.iter().any(|it| matches!(it.kind, FieldType::Shape(..)))
            && loaders.chain(plan.sort_loader()).all(Loader::is_direct)
    }

    /// The request's `WITHCURSOR`. The caller keeps the [`Run`](crate::Run) between reads.
    pub fn cursor(&self) -> Option<CursorOptions> {
        match self.plan.output {
            Output::Rows { cursor, .. } => cursor,
            Output::Documents { .. } => None,
        }
    }
}

pub(crate) struct Plan {
    pub definition: Arc<Definition>,
    pub query: Query,
    pub scorer: Scorer,
    /// `WITHSCORES` or `ADDSCORES`.
    pub returns_scores: bool,
    pub timeout_ms: Option<u64>,
    /// `SORTBY` of a search. An aggregation sorts in its steps.
    pub sort: Option<Sort>,
    /// The values that are taken from each hit and its document.
    pub columns: Vec<Column>,
    /// Whether the rest of the document is returned after the columns.
    pub loads_all: bool,
    /// Dialect 3: a JSON path yields the array of its matches instead of the first.
    pub wraps_json: bool,
    pub highlighter: Highlighter,
    /// `WITHCOUNT` of an aggregation: its total is exact even if that needs all documents.
    pub counts_all: bool,
    /// Release 0.2.0 gives this aggregation other columns, or another order of its steps. Their
    /// parts must not be merged.
    pub differs_in_0_2: bool,
    /// `WITHPAYLOADS`.
    pub returns_payloads: bool,
    /// `WITHSORTKEYS`.
    pub returns_sort_keys: bool,
    /// The altered definition, if the request runs on the index that it replaces.
    pub successor: Option<Arc<Definition>>,
    pub output: Output,
}

pub(crate) enum Output {
    /// Of `FT.SEARCH`.
    Documents { offset: usize, count: usize, with_content: bool },
    /// Of `FT.AGGREGATE`, with the names of the columns after the last step.
    Rows { steps: Vec<Step>, names: Vec<Vec<u8>>, cursor: Option<CursorOptions> },
}

pub(crate) struct Sort {
    pub source: SortSource,
    pub descending: bool,
}

pub(crate) enum SortSource {
    /// By the position of the vector clause.
    Distance(usize),
    /// A field whose values the index holds.
    Index(usize),
    /// Any other field. All matches are loaded before they are sorted.
    Document(Loader),
}

impl Plan {
    /// The loader of the sort key, if only the documents have it.
    pub fn sort_loader(&self) -> Option<&Loader> {
        match (&self.sort, &self.output) {
            (_, Output::Documents { count: 0, .. }) => None,
            (Some(Sort { source: SortSource::Document(loader), .. }), _) => Some(loader),
            _ => None,
        }
    }

    /// The steps of an aggregation.
    pub fn steps(&self) -> &[Step] {
        if let Output::Rows { steps, .. } = &self.output { steps } else { &[] }
    }

    /// How many of the first matches an index must return in order. `None` for all.
    pub fn hits_wanted(&self) -> Option<usize> {
        match &self.output {
            // Merging needs every neighbor, to choose the nearest before sorting them.
            _ if self.query.nearest.is_some() => Some(usize::MAX),
            _ if self.sort_loader().is_some() => None,
            Output::Documents { count: 0, .. } => Some(0),
            Output::Documents { offset, count, .. } => Some(offset + count),
            Output::Rows { steps, .. } => {
                rows_wanted(steps).filter(|rows| *rows <= MAX_RANKED_ROWS)
            }
        }
    }

    pub fn needs_scores(&self) -> bool {
        self.query.has_words && (self.returns_scores || matches!(self.order(), Order::Relevance))
    }

    pub fn order(&self) -> Order {
        match (&self.sort, &self.output) {
            (Some(sort), _) => Order::SortKey { descending: sort.descending },
            (None, Output::Documents { .. }) => Order::Relevance,
            (None, Output::Rows { .. }) => Order::Distance,
        }
    }
}
