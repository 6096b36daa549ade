//! Secondary indexes over hashes and JSON documents, and the `FT.*` queries on them.
//!
//! Only the interface exists so far: every operation that can fail returns an error.

use std::convert::Infallible;
use std::io::{Read, Write};
use std::sync::Arc;

use ferric_resp::Encoder;
use ferric_values::json::Json;

/// Why an operation failed. `Display` gives the complete text of the error reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// A request, definition or document is invalid, unsupported or exceeds a limit.
    Invalid(String),
    /// [`Context::interrupted`] returned `true`.
    Interrupted,
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Error::Invalid(text) => f.write_str(text),
            Error::Interrupted => f.write_str("Timeout limit was reached"),
        }
    }
}

impl std::error::Error for Error {}

/// Error reply for a missing index. Libraries match this text.
pub const UNKNOWN_INDEX: &str = "Unknown index name";
/// Error reply for a second `FT.CREATE`. Libraries match this text.
pub const INDEX_EXISTS: &str = "Index already exists";

/// Error reply of `FT.SEARCH` and `FT.AGGREGATE` for a missing index. Libraries match this text.
pub fn no_such_index(name: &[u8]) -> String {
    format!("{}: no such index", String::from_utf8_lossy(name))
}

fn unimplemented<T>() -> Result<T, Error> {
    Err(Error::Invalid("Search is not implemented yet".into()))
}

/// The type of the keys that an index covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// `ON HASH`.
    Hash,
    /// `ON JSON`.
    Json,
}

/// The value of a key.
#[derive(Clone, Copy)]
pub enum Source<'a> {
    /// The unexpired fields of a hash, with their values.
    Hash(&'a [(&'a [u8], &'a [u8])]),
    /// A JSON document.
    Json(&'a Json),
}

/// The parsed arguments of `FT.CREATE`.
pub struct Definition(Infallible);

impl Definition {
    /// Parses the arguments after the index's name.
    pub fn parse(_arguments: &[&[u8]]) -> Result<Definition, Error> {
        unimplemented()
    }
    /// The arguments that it was parsed from.
    pub fn arguments(&self) -> &[Vec<u8>] {
        match self.0 {}
    }
    /// The type of the indexed keys.
    pub fn key_type(&self) -> KeyType {
        match self.0 {}
    }
    /// The prefixes of the indexed keys. There is at least one, which may be empty.
    pub fn prefixes(&self) -> &[Vec<u8>] {
        match self.0 {}
    }
    /// Whether the key has one of the prefixes.
    pub fn covers(&self, _key: &[u8]) -> bool {
        match self.0 {}
    }
    /// Whether a hash field is indexed.
    pub fn reads_field(&self, _name: &[u8]) -> bool {
        match self.0 {}
    }
    /// Reads the indexed fields of a value. If one does not fit its field, the document records
    /// the failure, and [`Index::put`] leaves the key out and counts it.
    pub fn extract(&self, _source: Source<'_>) -> Document {
        match self.0 {}
    }
}

/// The indexed fields of one value.
pub struct Document(Infallible);

/// The caller's metadata of a document. Times are in Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Identifies the state of the key, for example by a sequence number. Not interpreted.
    pub version: u64,
    /// Queries omit the document when [`Context::now_ms`] is at or after this time.
    pub expires_at_ms: Option<u64>,
    /// From this time, [`Index::due`] lists the key. For hash fields that expire.
    pub refresh_at_ms: Option<u64>,
}

/// Decides whether a query may see a key.
pub type KeyFilter<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The execution context of a query.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The time, in Unix milliseconds.
    pub now_ms: u64,
    /// Keys for which this returns `false` are neither returned nor counted.
    pub visible: Option<KeyFilter<'a>>,
    /// Polled during a query, which fails with [`Error::Interrupted`] once this returns `true`.
    pub interrupted: &'a dyn Fn() -> bool,
}

/// How far the caller is with indexing the existing keys, for `FT.INFO`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Progress {
    /// Whether the index is being built.
    pub indexing: bool,
    /// From 0 to 1.
    pub fraction: f64,
}

/// The documents of one definition.
pub struct Index(Infallible);

impl Index {
    /// An empty index.
    pub fn new(definition: Arc<Definition>) -> Index {
        match definition.0 {}
    }
    /// Its definition.
    pub fn definition(&self) -> &Arc<Definition> {
        match self.0 {}
    }
    /// Adds or replaces a key's document, which must come from this index's definition.
    pub fn put(&mut self, _key: &[u8], _document: Document, _stamp: Stamp) {
        match self.0 {}
    }
    /// Removes a key. Returns whether it was present.
    pub fn remove(&mut self, _key: &[u8]) -> bool {
        match self.0 {}
    }
    /// The stamp of a key, also if its document failed.
    pub fn stamp(&self, _key: &[u8]) -> Option<Stamp> {
        match self.0 {}
    }
    /// All keys with their versions, including those whose document failed.
    pub fn versions(&self) -> impl Iterator<Item = (&[u8], u64)> {
        std::iter::empty()
    }
    /// The keys of the indexed documents, for `FT.DROPINDEX DD`.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::empty()
    }
    /// The keys whose [`Stamp::refresh_at_ms`] is at or before `now_ms`.
    pub fn due(&self, _now_ms: u64) -> impl Iterator<Item = &[u8]> {
        std::iter::empty()
    }
    /// Number of indexed documents, including expired ones that have not been removed.
    pub fn document_count(&self) -> usize {
        match self.0 {}
    }
    /// Estimated heap memory in bytes. The cost does not depend on the number of documents.
    pub fn memory_bytes(&self) -> usize {
        match self.0 {}
    }
    /// Whether [`Index::maintain`] has work to do.
    pub fn needs_maintenance(&self) -> bool {
        match self.0 {}
    }
    /// Links up to `steps` vectors into their graphs, at about a millisecond each. Returns whether
    /// work remains. Queries compare unlinked vectors exactly.
    pub fn maintain(&mut self, _steps: usize) -> bool {
        match self.0 {}
    }
    /// Finds the documents that match a request.
    pub fn query(&self, _request: &Request, _context: &Context<'_>) -> Result<Hits, Error> {
        match self.0 {}
    }
    /// Writes the reply of `FT.INFO`.
    pub fn write_info(&self, _name: &[u8], _now_ms: u64, _progress: Progress, _out: &mut Encoder) {
        match self.0 {}
    }
    /// Writes the index in checksummed blocks.
    pub fn save(&self, _out: &mut dyn Write) -> std::io::Result<()> {
        match self.0 {}
    }
    /// Reads a saved index. Fails with `InvalidData` if the bytes are corrupt, or are of another
    /// format version or definition.
    pub fn load(definition: Arc<Definition>, _input: &mut dyn Read) -> std::io::Result<Index> {
        match definition.0 {}
    }
}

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
pub struct Request(Infallible);

impl Request {
    /// Parses the arguments of `FT.SEARCH` after the index's name.
    pub fn search(definition: &Arc<Definition>, _arguments: &[&[u8]]) -> Result<Request, Error> {
        match definition.0 {}
    }
    /// Parses the arguments of `FT.AGGREGATE` after the index's name.
    pub fn aggregate(definition: &Arc<Definition>, _arguments: &[&[u8]]) -> Result<Request, Error> {
        match definition.0 {}
    }
    /// The request's `TIMEOUT`, which the caller enforces. Zero asks for no timeout.
    pub fn timeout_ms(&self) -> Option<u64> {
        match self.0 {}
    }
    /// The request's `WITHCURSOR`. The caller keeps the [`Reply`] between reads.
    pub fn cursor(&self) -> Option<CursorOptions> {
        match self.0 {}
    }
}

/// A value by which hits are sorted.
#[derive(Clone, Debug, PartialEq)]
pub enum SortKey {
    /// Of a numeric field, or a distance.
    Number(f64),
    /// Of any other field.
    Text(Box<[u8]>),
}

/// A matching document.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit {
    /// Its key.
    pub key: Arc<[u8]>,
    /// [`Stamp::version`] when it matched.
    pub version: u64,
    /// Its relevance, if the request needs it.
    pub score: f64,
    /// Its distance for each vector clause of the query that it matched.
    pub distances: Vec<Option<f32>>,
    /// Its value of the `SORTBY` field.
    pub sort_key: Option<SortKey>,
}

/// The best matches in one or more indexes, before `LIMIT`'s offset is applied.
pub struct Hits(Infallible);

impl Hits {
    /// Adds the hits of the same request in an index with other keys.
    pub fn merge(&mut self, _other: Hits) {
        match self.0 {}
    }
    /// Selects the hits that the reply is made of.
    pub fn into_page(self) -> Page {
        match self.0 {}
    }
}

/// The hits of a reply, to which the caller adds their documents.
pub struct Page(Infallible);

impl Page {
    /// The hits, in order.
    pub fn hits(&self) -> &[Hit] {
        match self.0 {}
    }
    /// Whether [`Page::load`] must be called for each hit.
    pub fn needs_documents(&self) -> bool {
        match self.0 {}
    }
    /// Copies the requested fields of the hit at `position`. Repeating a call replaces them.
    pub fn load(&mut self, _position: usize, _source: Source<'_>) -> Result<(), Error> {
        match self.0 {}
    }
    /// Runs the steps of an aggregation, if any, and returns the reply.
    pub fn finish(self, _context: &Context<'_>) -> Result<Reply, Error> {
        match self.0 {}
    }
}

/// The result of a request.
pub struct Reply(Infallible);

impl Reply {
    /// Writes the reply in the encoder's protocol.
    pub fn write(&self, _out: &mut Encoder) {
        match self.0 {}
    }
    /// Removes the first `count` rows and returns them as a reply, for a cursor.
    pub fn take_rows(&mut self, _count: usize) -> Reply {
        match self.0 {}
    }
    /// Number of rows.
    pub fn row_count(&self) -> usize {
        match self.0 {}
    }
    /// Estimated heap memory in bytes.
    pub fn memory_bytes(&self) -> usize {
        match self.0 {}
    }
}
