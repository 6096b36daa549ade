//! The limits of definitions and requests. Exceeding one is an error, never a partial result.

/// Total bytes of the arguments of `FT.CREATE`.
pub const MAX_DEFINITION_BYTES: usize = 256 << 10;

/// Bytes of an index's synonyms, in which each word counts with the name of its group.
pub const MAX_SYNONYM_BYTES: usize = 256 << 10;

/// Groups of synonyms that one word belongs to.
pub const MAX_GROUPS_PER_WORD: usize = 256;

/// Fields in a schema.
pub const MAX_FIELDS: usize = 1024;

/// Dimensions of a vector.
pub const MAX_DIMENSIONS: usize = 32_768;

/// `M` of a graph.
pub const MAX_GRAPH_DEGREE: usize = 512;

/// `EF_CONSTRUCTION` of a graph, which bounds one step of maintenance.
pub const MAX_EF_CONSTRUCTION: usize = 4096;

/// Words, tags, numbers, locations or elements of vectors in one field of a document.
pub const MAX_FIELD_VALUES: usize = 1 << 20;

/// Bytes of a query, and of the parameters that it uses as words and tags.
pub const MAX_QUERY_BYTES: usize = 1 << 20;

/// Nesting of parentheses and operators in a query. Redis's parser takes less.
pub const MAX_QUERY_NESTING: usize = 256;

/// Points of a polygon, including those that make its edges follow the sphere.
pub const MAX_SHAPE_POINTS: usize = 1 << 16;

/// Bytes of a tag of `HIGHLIGHT`, or of the separator of `SUMMARIZE`.
pub const MAX_MARKUP_BYTES: usize = 256;

/// Nesting of parentheses and operators in an expression.
pub const MAX_NESTING: usize = 64;

/// Words and field conditions in a query. The alternatives of a tag condition count as one.
pub const MAX_CLAUSES: usize = 4096;

/// `KNN` and `VECTOR_RANGE` clauses in a query.
pub const MAX_VECTOR_CLAUSES: usize = 16;

/// Indexed words and tags that the prefixes and other patterns of one query may match.
pub const MAX_EXPANSIONS: usize = 100_000;

/// Bytes of a fuzzy word or a wildcard pattern, whose cost per indexed word grows with its length.
pub const MAX_PATTERN_BYTES: usize = 256;

/// Offset plus count of a search's `LIMIT`, `K` of `KNN`, and rows in one reply of a cursor.
pub const MAX_RESULTS: usize = 1_000_000;

/// The text of one JSON value.
pub const MAX_RESULT_BYTES: usize = 512 << 20;

/// Parameters, returned fields, columns of an aggregation, and its steps.
pub const MAX_LIST_ITEMS: usize = 1024;

/// Operands in an expression of `APPLY` or `FILTER`.
pub const MAX_EXPRESSION_TERMS: usize = 8192;

/// Bytes of an expression, and of the parameters that it uses.
pub const MAX_EXPRESSION_BYTES: usize = 128 << 10;

/// Bytes of the values that one call of a function takes.
pub const MAX_COMPUTED_BYTES: usize = 64 << 20;

/// The size of a `RANDOM_SAMPLE`.
pub const MAX_SAMPLE_VALUES: usize = 1000;
